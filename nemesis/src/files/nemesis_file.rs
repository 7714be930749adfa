//! Reads `nemesis.toml`: a list of faults with their timing.
//!
//! The key `faults` has the same notation as `--nemesis`, as in `faults = ["kill", "partition:ring"]`. A file
//! with `[[fault]]` tables in its place is upgraded by `stored`.

use crate::DurationRange;
use crate::notation::{FaultList, Registry, Selection};
use crate::request::Request;
use crate::schedule::{Order, Schedule, Timing};
use crate::stored::tables::Table;
use crate::toml_values::Notation;
use serde::Deserialize;
use std::time::Duration;
use toml::{Spanned, Value};

/// The faults that a user has requested, in a file or on the command line.
#[derive(Debug, Clone, PartialEq)]
pub struct NemesisFile {
    /// The faults and their order.
    pub list: FaultList,
    /// The approximate duration of faults, and the time between them, if the file sets that.
    pub interval: Option<Duration>,
    /// Explicit times, which override those that follow from `interval`.
    pub timing: Timing,
}

/// The whole file, as written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    /// One text with commas, or a list of texts.
    faults: Option<Spanned<Value>>,
    interval: Option<Notation<Duration>>,
    between: Option<Notation<DurationRange>>,
    lasting: Option<Notation<DurationRange>>,
    start: Option<Notation<Duration>>,
    stop: Option<Notation<Duration>>,

    // The keys of a file with tables.
    #[serde(default)]
    together: bool,
    #[serde(default)]
    fault: Vec<Table>,
}

impl From<FaultList> for NemesisFile {
    fn from(list: FaultList) -> NemesisFile {
        NemesisFile { list, interval: None, timing: Timing::default() }
    }
}

impl NemesisFile {
    /// Parses the text of a file.
    ///
    /// # Errors
    /// If it is invalid: with the line and the reason.
    pub fn read(text: &str, registry: &Registry) -> Result<NemesisFile, String> {
        let written: Written = toml::from_str(text).map_err(|error| explained(&error))?;
        let timing = Timing {
            between: written.between.map(|Notation(span)| span),
            lasting: written.lasting.map(|Notation(span)| span),
            start: written.start.map_or(Duration::ZERO, |Notation(start)| start),
            stop: written.stop.map(|Notation(stop)| stop),
        };
        if timing.stop.is_some_and(|stop| stop <= timing.start) {
            return Err("stop is not after start: no fault would be injected".to_owned());
        }

        let mut list = match (written.faults, &written.fault[..]) {
            (Some(faults), []) => read_list(faults.get_ref(), registry).map_err(|why| {
                format!("`faults` at line {}: {why}", text[..faults.span().start].matches('\n').count() + 1)
            })?,
            (Some(_), _) => {
                return Err(
                    "the file has both `faults` and [[fault]]: move all faults to the list".to_owned()
                );
            }
            (None, []) => return Err(NO_FAULTS.to_owned()),
            (None, tables) => of_tables(tables, registry),
        };
        list.order.together |= written.together;
        list.order.check()?;

        let file =
            NemesisFile { list, interval: written.interval.map(|Notation(interval)| interval), timing };
        file.check_rounds()?;
        Ok(file)
    }

    /// Rejects `between` and `lasting` together with the order `rounds`, which would ignore them.
    fn check_rounds(&self) -> Result<(), String> {
        let has_times = self.timing.between.is_some() || self.timing.lasting.is_some();
        if self.list.order.rounds && has_times {
            return Err(
                "with rounds, only `interval` sets how long faults last; remove `between` and `lasting`"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Returns the schedule. `all` lists the faults that the word `all` stands for. `interval` applies unless
    /// the file sets one.
    pub fn schedule(&self, all: &[Request], interval: Duration) -> Schedule {
        Schedule {
            nodes: 0,
            faults: self.list.faults.or_all(all).to_vec(),
            last: self.list.last.or_all(all).to_vec(),
            interval: self.interval.unwrap_or(interval),
            timing: self.timing,
            order: self.list.order,
        }
    }
}

const NO_FAULTS: &str = "the file has no faults: list some, as in faults = [\"kill\", \"partition\"]";

fn read_list(written: &Value, registry: &Registry) -> Result<FaultList, String> {
    let mut items = Vec::new();
    for item in written.as_array().map_or(std::slice::from_ref(written), Vec::as_slice) {
        let Some(text) = item.as_str() else {
            return Err(format!("{item} is no fault: write it in quotation marks, as \"kill:one\""));
        };
        items.push(text);
    }

    if items.is_empty() {
        return Err(NO_FAULTS.to_owned());
    }
    registry.parse_list(&items.join(",")).map_err(|error| error.to_string())
}

/// Converts the `[[fault]]` tables of a file. Their order and duplicates are kept, so that a seed
/// still gives the same plan.
fn of_tables(tables: &[Table], registry: &Registry) -> FaultList {
    let requests = tables.iter().map(|Table(request)| Request {
        when: request.when.map(|written| registry.trigger(written)),
        ..request.clone()
    });
    let faults = Selection::These(requests.collect());
    FaultList { faults, last: Selection::These(Vec::new()), order: Order::default() }
}

/// Returns the library's message for a mistake, and a remedy where the message does not give one.
fn explained(error: &toml::de::Error) -> String {
    let message = error.message();
    let remedy = if message.contains("map, expected a sequence") {
        "\nfaults are a list: write [[fault]], with two brackets"
    } else if message.contains("floating point") && message.contains("expected u16") {
        "\nrates are whole numbers in thousandths: write 100 for 0.1"
    } else {
        ""
    };
    format!("{}{remedy}", error.to_string().trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<NemesisFile, String> {
        NemesisFile::read(text, &Registry::default())
    }

    #[test]
    fn a_file_has_the_faults_and_words_of_the_command_line() {
        let list = Registry::default().parse_list("partition:ring,kill:all@end,paced,streaks").unwrap();
        for faults in [
            "['partition:ring', 'kill:all@end', 'paced', 'streaks']",
            "'streaks, paced,kill:all@end,partition:ring'",
        ] {
            assert_eq!(read(&format!("faults = {faults}")), Ok(list.clone().into()));
        }
    }

    #[test]
    fn tables_mean_the_same_as_the_notation() {
        for (table, fault) in [
            (
                "kind = 'partition'\ngrudge = { n1 = ['n2', 'n3'], n4 = ['n1'] }",
                "partition:drop=n2+n3/n1:drop=n1/n4",
            ),
            ("kind = 'partition'\nhow = 'flap'\nweight = 3", "partition:flap:weight=3"),
            ("kind = 'kill'\nhow = 'loop'\ntimes = [3, 8]\ndown_ms = 50", "kill:loop:times=3..8:down=50ms"),
            ("kind = 'kill'\nwhen = 'new-leader'\nlasting = '4s'", "kill:lasting=4s@new-leader"),
            ("kind = 'packets'\npackets = { delay_ms = 50, loss = 100 }", "packets:delay=50ms:loss=10%"),
            ("kind = 'packets'\nhow = 'hold'\nonly = 'vote'", "packets:hold=vote"),
            ("kind = 'clock'\njump_ms = [-5, 9]\nrate_ppm = 800000", "clock:by=-5ms..9ms:rate=0.8"),
            ("kind = 'disk'\nhow = 'slow'\ndelay_ms = 7", "disk:slow=7ms"),
        ] {
            assert_eq!(
                read(&format!("[[fault]]\n{table}")).unwrap(),
                read(&format!("faults = '{fault}'")).unwrap()
            );
        }
    }

    #[test]
    fn mistakes_name_the_line_and_the_fault() {
        for (text, expected) in [
            (
                "start = 1\nfaults = ['kill', 'pause:times=3']",
                "`faults` at line 2: pause:times=3: unknown parameter",
            ),
            ("faults = [3]", "3 is no fault"),
            ("faults = []", "the file has no faults"),
            ("faults = 'kill'\n[[fault]]\nkind = 'pause'", "both `faults` and [[fault]]"),
            ("faults = 'kill,rounds'\nlasting = '1s'", "remove `between` and `lasting`"),
            ("faults = 'kill,sparse'\ntogether = true", "one at a time"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn the_examples_of_the_manual_are_valid() {
        let page = include_str!("../../../docs/reference/scenarios.md");
        let example = page.split_once("```toml\n").unwrap().1.split("```").next().unwrap();
        assert_eq!(read(example).unwrap().list.faults.or_all(&[]).len(), 6);
    }
}
