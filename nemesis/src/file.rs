//! Reads `nemesis.toml`, a nemesis specification in a file.

use crate::check::check_link_fault;
use crate::flap::{FLAP, USUAL_EVERY_MS};
use crate::spec::variant_names;
use crate::{DurationRange, FaultParameters, FaultSpec, FaultVariant, NemesisSpec, NumberRange, Selector};
use history::{AwaitedEvent, FaultKind, LinkFault, MessageKind, NodeId, typed};
use serde::de::{Deserialize, Deserializer, Error as _};
use std::collections::BTreeMap;
use std::time::Duration;
use toml::Value;

/// The whole file, as written.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct NemesisFile {
    interval: Option<Notation<Duration>>,
    between: Option<Notation<DurationRange>>,
    lasting: Option<Notation<DurationRange>>,
    start: Option<Notation<Duration>>,
    stop: Option<Notation<Duration>>,
    #[serde(default)]
    together: bool,
    fault: Vec<Notation<FaultSpec>>,
}

/// One `[[fault]]` table, as written.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultTable {
    kind: Option<Notation<FaultKind>>,
    #[serde(rename = "how")]
    variant: Option<String>,
    of: Option<Notation<Selector>>,
    when: Option<Notation<AwaitedEvent>>,
    weight: Option<Notation<u32>>,
    lasting: Option<Notation<DurationRange>>,
    #[serde(alias = "packets")]
    trouble: Option<Notation<LinkFault>>,
    only: Option<MessageKind>,
    jump_ms: Option<Notation<NumberRange>>,
    rate_ppm: Option<Notation<NumberRange>>,
    every_ms: Option<Notation<NumberRange>>,
    times: Option<Notation<NumberRange>>,
    down_ms: Option<Notation<NumberRange>>,
    up_ms: Option<Notation<NumberRange>>,
    delay_ms: Option<Notation<NumberRange>>,
    grudge: Option<BTreeMap<String, Vec<Notation<NodeId>>>>,
    /// The name of a fault of the definition, in place of `kind`.
    own: Option<MessageKind>,
}

/// A value with its own notation in this file.
struct Notation<T>(T);

impl NemesisSpec {
    /// Parses the text of a `nemesis.toml`. `interval` is the time between faults and their duration if the file sets none.
    ///
    /// # Errors
    /// If the text is invalid: with the line and the reason.
    pub fn read(text: &str, interval: Duration) -> Result<NemesisSpec, String> {
        let form: NemesisFile = toml::from_str(text).map_err(|error| explained(&error))?;
        let start = form.start.map_or(Duration::ZERO, |Notation(start)| start);
        let stop = form.stop.map(|Notation(stop)| stop);
        if stop.is_some_and(|stop| stop <= start) {
            return Err("stop is not after start: no fault would be injected".to_owned());
        }
        if form.fault.is_empty() {
            return Err("the file has no [[fault]]: no fault would be injected".to_owned());
        }
        Ok(NemesisSpec {
            fault_specs: form.fault.into_iter().map(|Notation(spec)| spec).collect(),
            interval: form.interval.map_or(interval, |Notation(interval)| interval),
            between: form.between.map(|Notation(span)| span),
            lasting: form.lasting.map(|Notation(span)| span),
            start,
            stop,
            together: form.together,
        })
    }
}

/// Returns the library's message for a mistake, and a remedy where the message does not give one.
fn explained(error: &toml::de::Error) -> String {
    let message = error.message();
    let instead = if message.contains("map, expected a sequence") {
        "\nfaults are a list: write [[fault]], with two brackets"
    } else if message.contains("floating point") && message.contains("expected u16") {
        "\nrates are whole numbers in thousandths: write 100 for 0.1"
    } else {
        ""
    };
    format!("{}{instead}", error.to_string().trim_end())
}

impl FaultTable {
    fn spec(self) -> Result<FaultSpec, String> {
        let kind = match (self.kind, self.own, self.only) {
            (Some(Notation(kind)), None, only) if only.is_none() || kind != FaultKind::Damage => kind,
            (None, Some(_), None) if self.of.is_some() && self.variant.is_none() => FaultKind::Damage,
            (None, None, _) => return Err("missing field `kind`".to_owned()),
            (_, None, _) => return Err("only variants of packets can have `only`".to_owned()),
            _ => return Err("`own` needs `of`, and excludes `kind`, `how` and `only`".to_owned()),
        };
        let mut name = self.variant.map(|name| typed::name(&name));
        let flaps = name.take_if(|name| kind == FaultKind::Partition && name == FLAP).is_some();
        let variant = name.map(|name| variant_named(kind, &name)).transpose()?;
        let range = |written: Option<Notation<NumberRange>>| written.map(|Notation(range)| range);
        let numbers = FaultParameters {
            trouble: self.trouble.map(|Notation(trouble)| trouble),
            only: self.only.or(self.own),
            jump_ms: range(self.jump_ms),
            rate_ppm: range(self.rate_ppm),
            every_ms: range(self.every_ms).or(flaps.then_some(USUAL_EVERY_MS)),
            times: range(self.times),
            down_ms: range(self.down_ms),
            up_ms: range(self.up_ms),
            delay_ms: range(self.delay_ms),
            grudge: self.grudge.map(grudge).transpose()?,
        };
        numbers.check(kind, variant, flaps)?;
        let spec = FaultSpec {
            kind,
            variant: variant.or(numbers.grudge.as_ref().map(|_| FaultVariant::Grudge)),
            of: self.of.map(|Notation(of)| of),
            when: self.when.map(|Notation(when)| when),
            weight: self.weight.map_or(1, |Notation(weight)| weight),
            lasting: self.lasting.map(|Notation(span)| span),
            parameters: numbers,
        };
        spec.check().map(|()| spec)
    }
}

fn variant_named(kind: FaultKind, name: &str) -> Result<FaultVariant, String> {
    let variant = FaultVariant::of(kind).find(|(_, other, _)| *other == name);
    variant.map(|(variant, _, _)| variant).ok_or_else(|| match variant_names(kind) {
        Some(variants) => format!("unknown variant {name:?} of {kind}; known: {variants}"),
        None => format!("{kind} has no variants; remove `how`"),
    })
}

fn grudge(written: BTreeMap<String, Vec<Notation<NodeId>>>) -> Result<BTreeMap<NodeId, Vec<NodeId>>, String> {
    let row = |(receiver, senders): (String, Vec<Notation<NodeId>>)| {
        Ok((typed::name(&receiver).parse()?, senders.into_iter().map(|Notation(node)| node).collect()))
    };
    written.into_iter().map(row).collect()
}

impl FaultParameters {
    /// Checks that the parameters fit this kind and variant of fault.
    ///
    /// # Errors
    /// If a parameter is set that this kind and variant does not have, or that is out of range.
    fn check(&self, kind: FaultKind, variant: Option<FaultVariant>, flaps: bool) -> Result<(), String> {
        let (clock, strobe) = (kind == FaultKind::Clock, variant == Some(FaultVariant::Strobe));
        let restart = matches!(variant, Some(FaultVariant::Restart | FaultVariant::Loop));
        let steady = matches!(variant, Some(FaultVariant::Jump | FaultVariant::Strobe));
        let limit = i64::from(u32::MAX);
        for (name, range, fits, low, high) in [
            ("jump_ms", self.jump_ms, clock && variant != Some(FaultVariant::Drift), -limit, limit),
            ("rate_ppm", self.rate_ppm, clock && !steady, 1, limit),
            ("every_ms", self.every_ms, strobe || flaps, 1, if flaps { 10_000 } else { 60_000 }),
            ("times", self.times, restart || strobe || flaps, 1, 10_000),
            ("down_ms", self.down_ms, restart, 0, 60_000),
            ("up_ms", self.up_ms, restart, 0, 60_000),
            ("delay_ms", self.delay_ms, variant == Some(FaultVariant::Slow), 1, 600_000),
        ] {
            let Some(range) = range else { continue };
            let what = variant.map_or(kind.to_string(), |variant| format!("{kind} with how = \"{variant}\""));
            if !fits {
                return Err(format!(
                    "{name} does not apply to {what}: remove it, or set `how` to a variant that has it"
                ));
            }
            if range.low < low || range.high > high {
                let wrong = if range.low < low { range.low } else { range.high };
                return Err(format!("{name} must be {low} to {high}, not {wrong}"));
            }
        }
        if let Some(trouble) = &self.trouble {
            if kind != FaultKind::Packets || variant.is_some() {
                return Err(
                    "the key `packets` applies only to packets without `how`, and excludes other parameters"
                        .to_owned(),
                );
            }
            check_link_fault(trouble)?;
        }
        if self.grudge.is_some()
            && (kind != FaultKind::Partition
                || variant.is_some_and(|variant| variant != FaultVariant::Grudge))
        {
            return Err("a grudge applies only to partitions, and excludes other parameters".to_owned());
        }
        if self.grudge.as_ref().is_some_and(|grudge| grudge.values().all(Vec::is_empty)) {
            return Err("the grudge cuts no link: list senders to cut off for some node".to_owned());
        }
        Ok(())
    }
}

/// A value read from a string, or from another TOML value that the file may contain.
trait ReadNotation: Sized {
    fn read(value: &Value) -> Result<Self, String>;
}

impl<'de, T: ReadNotation> Deserialize<'de> for Notation<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::read(&Value::deserialize(deserializer)?).map(Notation).map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Notation<FaultSpec> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = <FaultTable as Deserialize>::deserialize(deserializer)?;
        form.spec().map(Notation).map_err(D::Error::custom)
    }
}

fn text<'v>(value: &'v Value, what: &str) -> Result<&'v str, String> {
    value.as_str().ok_or_else(|| format!("{value} is not {what}"))
}

fn name(value: &Value, what: &str) -> Result<String, String> {
    text(value, what).map(typed::name)
}

fn whole_number(value: &Value) -> Result<i64, String> {
    let number = value.as_integer().or_else(|| value.as_float().and_then(typed::whole_float));
    number.ok_or_else(|| format!("{value} is not a whole number"))
}

/// Reads one value, or a list of the lowest and the highest.
fn low_and_high<T: Copy + PartialOrd>(
    value: &Value,
    read: impl Fn(&Value) -> Result<T, String>,
) -> Result<(T, T), String> {
    let (low, high) = match value.as_array().map(Vec::as_slice) {
        None => (read(value)?, read(value)?),
        Some([low, high]) => (read(low)?, read(high)?),
        Some(_) => return Err("expected one value, or a list of the lowest and the highest".to_owned()),
    };
    if low <= high { Ok((low, high)) } else { Err("the highest value is below the lowest".to_owned()) }
}

impl ReadNotation for Duration {
    fn read(value: &Value) -> Result<Duration, String> {
        match value {
            Value::Integer(_) | Value::Float(_) => crate::duration(&value.to_string()),
            _ => crate::duration(text(value, "a duration such as \"30s\"")?),
        }
    }
}

impl ReadNotation for u32 {
    fn read(value: &Value) -> Result<u32, String> {
        u32::try_from(whole_number(value)?).map_err(|_| format!("{value} is not 0 to {}", u32::MAX))
    }
}

impl ReadNotation for LinkFault {
    fn read(value: &Value) -> Result<LinkFault, String> {
        let value = serde_json::to_value(value).map(crate::typed_json::normalized);
        value.and_then(serde_json::from_value).map_err(|error| error.to_string())
    }
}

impl ReadNotation for DurationRange {
    fn read(value: &Value) -> Result<DurationRange, String> {
        low_and_high(value, Duration::read).map(|(low, high)| DurationRange { low, high })
    }
}

impl ReadNotation for NumberRange {
    fn read(value: &Value) -> Result<NumberRange, String> {
        low_and_high(value, whole_number).map(|(low, high)| NumberRange { low, high })
    }
}

impl ReadNotation for Selector {
    fn read(value: &Value) -> Result<Selector, String> {
        name(value, "a selector such as \"primaries\" or \"n1+n3\"")?.parse()
    }
}

impl ReadNotation for NodeId {
    fn read(value: &Value) -> Result<NodeId, String> {
        name(value, "a node such as \"n1\"")?.parse()
    }
}

impl ReadNotation for AwaitedEvent {
    fn read(value: &Value) -> Result<AwaitedEvent, String> {
        name(value, "an event such as \"new-leader\"")?.parse()
    }
}

impl ReadNotation for FaultKind {
    fn read(value: &Value) -> Result<FaultKind, String> {
        let name = name(value, "a kind of fault such as \"kill\"")?;
        FaultKind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            let names = FaultKind::ALL.map(FaultKind::name).join(", ");
            format!("unknown kind of fault {name:?}; known: {names}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn read(text: &str) -> Result<NemesisSpec, String> {
        NemesisSpec::read(text, SECOND * 5)
    }

    #[test]
    fn a_file_sets_everything_that_options_set_and_more() {
        let specs = read(
            r#"
            between = ["2s", "6s"]
            lasting = "1500ms"
            start = "2s"
            stop = "1m"

            [[fault]]
            kind = "partition"
            how = "mute"
            of = "n1+n3"
            weight = 3

            [[fault]]
            kind = "partition"
            grudge = { n1 = ["n2", "n3"], n2 = ["n1"] }

            [[fault]]
            kind = "kill"
            how = "loop"
            of = "primaries"
            when = "new-leader"
            times = [3, 8]
            down_ms = 50
            lasting = ["4s", "5s"]

            [[fault]]
            kind = "packets"
            trouble = { delay_ms = 50, loss = 200 }
            "#,
        );
        let specs = specs.unwrap();
        let span = |low, high| Some(DurationRange { low, high });
        assert_eq!((specs.interval, specs.between), (SECOND * 5, span(SECOND * 2, SECOND * 6)));
        assert_eq!(specs.lasting, span(SECOND * 3 / 2, SECOND * 3 / 2));
        assert_eq!((specs.start, specs.stop), (SECOND * 2, Some(SECOND * 60)));
        let written: Vec<String> = specs.fault_specs.iter().map(FaultSpec::to_string).collect();
        let flags = ["partition:mute:n1+n3", "partition:grudge", "kill:loop:primaries@new-leader", "packets"];
        assert_eq!(written, flags);
        assert_eq!(specs.fault_specs[0].weight, 3);
        let grudge = specs.fault_specs[1].parameters.grudge.as_ref().unwrap();
        assert_eq!(grudge[&NodeId(1)], [NodeId(2), NodeId(3)]);
        assert_eq!(specs.fault_specs[2].lasting, span(SECOND * 4, SECOND * 5));
        assert_eq!(specs.fault_specs[2].parameters.times, Some(NumberRange { low: 3, high: 8 }));
        let trouble = LinkFault { delay_ms: 50, loss: 200, ..LinkFault::default() };
        assert_eq!(specs.fault_specs[3].parameters.trouble, Some(trouble));
    }

    #[test]
    fn errors_name_the_line_and_the_reason() {
        for (lines, line, why) in [
            ("kind = \"kil\"", 2, "unknown kind of fault \"kil\"; known: partition, kill"),
            ("kind = \"kill\"\nhows = \"loop\"", 3, "unknown field `hows`, expected one of `kind`, `how`"),
            (
                "kind = \"kill\"\nhow = \"ring\"",
                1,
                "unknown variant \"ring\" of kill; known: restart, loop, terminate",
            ),
            ("kind = \"pause\"\nhow = \"long\"", 1, "pause has no variants"),
            ("kind = \"kill\"\nof = \"leaders\"", 3, "unknown selector \"leaders\""),
            ("kind = \"kill\"\nof = 1", 3, "1 is not a selector"),
            ("kind = \"kill\"\nwhen = \"noon\"", 3, "unknown event \"noon\""),
            ("kind = \"kill\"\nweight = -1", 3, "-1 is not 0 to"),
            ("kind = \"kill\"\nweight = 0", 1, "weight 0"),
            ("kind = \"kill\"\nlasting = \"soon\"", 3, "\"soon\" is not a duration"),
            ("kind = \"kill\"\nlasting = [\"5s\", \"1s\"]", 3, "the highest value is below the lowest"),
            ("kind = \"kill\"\nlasting = [\"5s\"]", 3, "a list of the lowest and the highest"),
            ("kind = \"kill\"\ntimes = 3", 1, "times does not apply to kill"),
            ("kind = \"kill\"\nhow = \"loop\"\ntimes = 0", 1, "times must be 1 to 10000"),
            ("kind = \"kill\"\nhow = \"loop\"\ntimes = \"3\"", 4, "is not a whole number"),
            ("kind = \"clock\"\nrate_ppm = 0", 1, "rate_ppm must be 1 to"),
            ("kind = \"packets\"\ntrouble = { los = 3 }", 3, "unknown field `los`"),
            (
                "kind = \"packets\"\ntrouble = { loss = 2000 }",
                1,
                "loss must be 0 to 1000 thousandths of messages, not 2000",
            ),
            ("kind = \"packets\"\ntrouble = {}", 1, "the packet fault has no effect"),
            ("kind = \"kill\"\ntrouble = { loss = 3 }", 1, "`packets` applies only to packets"),
            ("kind = \"partition\"\ngrudge = { n1 = [2] }", 3, "2 is not a node such as \"n1\""),
            ("kind = \"partition\"\ngrudge = { one = [\"n2\"] }", 1, "\"one\" is not a node"),
            ("kind = \"partition\"\ngrudge = {}", 1, "cuts no link"),
            ("how = \"ring\"", 1, "missing field `kind`"),
            ("kind = ", 2, "TOML parse error"),
        ] {
            let error = read(&format!("[[fault]]\n{lines}\n")).unwrap_err();
            assert!(error.contains(why), "{lines}\n{error}");
            assert!(error.contains(&format!("at line {line},")), "{lines}\n{error}");
        }
    }

    #[test]
    fn errors_outside_of_faults_name_the_reason() {
        for (text, why) in [
            ("", "missing field `fault`"),
            ("fault = []", "the file has no [[fault]]"),
            ("interval = true\n[[fault]]\nkind = \"kill\"", "true is not a duration such as \"30s\""),
            ("[fault]\nkind = \"kill\"", "write [[fault]], with two brackets"),
            ("[[fault]]\nkind = \"packets\"\ntrouble = { loss = 0.1 }", "write 100 for 0.1"),
            ("pace = \"5s\"\n[[fault]]\nkind = \"kill\"", "unknown field `pace`"),
            ("start = \"9s\"\nstop = \"3s\"\n[[fault]]\nkind = \"kill\"", "stop is not after start"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(why), "{text}\n{error}");
        }
    }

    /// Returns the first code block in this language on the pages about nemesis files and plans.
    fn example(language: &str) -> &'static str {
        let page = concat!(
            include_str!("../../docs/reference/nemesis-file.md"),
            include_str!("../../docs/reference/plans.md")
        );
        let block = page.split_once(&format!("```{language}\n")).expect("there is an example").1;
        block.split("```").next().expect("split yields at least one part")
    }

    #[test]
    fn the_examples_in_the_documentation_are_valid() {
        let specs = read(example("toml")).unwrap();
        assert_eq!(specs.fault_specs.len(), 6);
        let plan = crate::plan(&specs, SECOND * 60, history::Rng::new(1));
        let json = serde_json::to_string(&plan).unwrap();
        assert_eq!(
            crate::Plan::read(&json, 5),
            Ok(plan),
            "a drawn plan can be read like one written by hand"
        );
        assert_eq!(crate::Plan::read(example("json"), 5).unwrap().0.len(), 5);
    }

    #[test]
    fn names_in_any_case_and_whole_floats_are_accepted() {
        let typed = "interval = 2.5\n[[fault]]\nkind = \"Disk\"\nhow = \"SLOW\"\nof = \"Minority_Third\"\nweight = 2.0\n\
                     delay_ms = [1.0, 1e2]\n[[fault]]\nkind = \"packets\"\nwhen = \"New Leader\"\npackets = { loss = 50.0 }";
        let exact = "interval = \"2500ms\"\n[[fault]]\nkind = \"disk\"\nhow = \"slow\"\nof = \"minority-third\"\nweight = 2\n\
                     delay_ms = [1, 100]\n[[fault]]\nkind = \"packets\"\nwhen = \"new-leader\"\ntrouble = { loss = 50 }";
        assert_eq!(read(typed).unwrap(), read(exact).unwrap());
    }
}
