//! `report.html`: one file that explains a history in a browser, without network access.
//!
//! It consists of `page.html`, `page.css`, `page.js` and the data, a gzip stream in base64: the length of the
//! following JSON as a `u32`, the JSON padded to four bytes, the columns of operations and messages
//! (`columns.rs`), and a line of text for each operation. All numbers are little-endian.

mod bodies;
mod cause;
mod columns;
mod hits;
mod leases;
mod merged_logs;
mod node_states;
mod steps;

use super::sequence::Sequence;
use crate::check::analyze::{Analysis, AnomalyEvent};
use crate::check::fault_results::FaultAttempt;
use crate::check::scenario::Names;
use crate::report::cause_in_words::CauseInWords;
use crate::report::course::Sources;
use crate::report::fault_words;
use crate::report::panics::Panics;
use crate::store::cause::Cause;
use crate::store::node_logs::{self, LogLine};
use crate::store::observations::Observations;
use crate::store::{clocks, traffic};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use checkers::markup::escaped;
use checkers::{Anomaly, Report, Verdict};
use columns::{Columns, Window};
use flate2::Compression;
use flate2::write::GzEncoder;
use history::{Event, EventNumber, FaultKind, History, NodeId, Op, Time};
use node_states::{Involved, NodeState};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

/// The largest number of anomalies on a page.
const MAX_ANOMALIES: usize = 60;
/// The largest number of anomalies that are drawn.
const MAX_PICTURES: usize = 24;
/// The largest number of kinds of anomalies that get merged logs.
const MAX_MERGED_LOGS: usize = 5;
/// The largest number of events that are listed for an anomaly.
const MAX_EVENTS: usize = 300;
/// The largest number of characters that are shown of an event.
const MAX_CHARACTERS: usize = 2_000;

/// The remark on pages of runs with `--retry`.
const RETRY_NOTE: &str = "Clients sent unanswered and rejected operations to other nodes, too (--retry). This page names the node to \
                          which each operation was sent first.";

/// The period before and after an anomaly from which logs are shown.
const LOGS_AROUND: Duration = Duration::from_secs(30);

/// What the report page of a run shows besides its history and its verdict.
#[derive(Debug, Default)]
pub struct ReportPage {
    /// The title of the page, such as the system and the workload.
    pub title: String,
    /// Properties of the run, such as its seed, by name.
    pub facts: Vec<(&'static str, String)>,
    /// The names of the nodes, if they have roles.
    pub names: Vec<String>,
    /// The names that are shown, which may be those of a scenario.
    pub shown: Names,
    /// The command that repeats the run; `None` if it is not known.
    pub reproduce: Option<String>,
    /// The number of clients; `None` if it is not known.
    pub clients: Option<u32>,
    /// Whether clients sent unanswered operations to other nodes, too. The history names only the first node
    /// of each.
    pub retry: bool,
    /// What to call the nodes in `observations.leaders`, such as `leader` or `coordinator`.
    pub leader_name: &'static str,
    /// The leaders, terms and messages that were observed.
    pub observations: Observations,
    /// The readings of the nodes' clocks.
    pub clocks: Vec<clocks::ClockRecord>,
    /// The run directory, from which the logs of the nodes are read; `None` to show no logs.
    pub run: Option<PathBuf>,
}

impl ReportPage {
    /// Returns the page as HTML, with the history and the result of checking it.
    ///
    /// # Errors
    /// If the data for the page is too large or cannot be compressed.
    pub fn render(&self, analysis: &Analysis, history: &History) -> io::Result<String> {
        self.shown.apply(|| self.html(analysis, history))
    }

    fn html(&self, analysis: &Analysis, history: &History) -> io::Result<String> {
        let window = Window::of(history, &analysis.reports);
        let columns = Columns::new(history, &window, &analysis.reports, &self.observations.messages);
        let known = crate::spec::secrets::known();
        let meta = known.masked(&self.meta(analysis, history, &window, &columns).to_string());

        // With a higher level, a history takes longer to compress than to check.
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&u32::try_from(meta.len()).map_err(io::Error::other)?.to_le_bytes())?;
        packed.write_all(meta.as_bytes())?;
        packed.write_all(&vec![0; meta.len().next_multiple_of(4) - meta.len()])?;
        columns.write(&mut packed)?;
        let data = BASE64_STANDARD.encode(packed.finish()?);

        let title = escaped(&known.masked(&self.title));
        let page = include_str!("page.html")
            .replace("{{TITLE}}", &format!("{}: {title}", analysis.verdict))
            .replace("{{STYLE}}", include_str!("page.css"))
            .replace("{{SCRIPT}}", include_str!("page.js"));
        // The data is inserted last, so that the other replacements need not scan it.
        Ok(page.replacen("{{DATA}}", &data, 1))
    }

    /// Returns the JSON part of the data.
    fn meta(&self, analysis: &Analysis, history: &History, window: &Window, columns: &Columns) -> Value {
        let retried = if self.retry { Some(RETRY_NOTE.to_owned()) } else { None };
        let notes: Vec<&String> = window.note.iter().chain(&analysis.torn).chain(&retried).collect();
        let found: usize = analysis.reports.iter().map(|report| report.anomalies.len()).sum();
        let sources = self.sources(analysis, history);
        let entries = history.entries();
        let phases = entries.iter().filter_map(|entry| match &entry.event {
            Event::Phase(phase) => Some((phase.to_string(), seconds(entry.time))),
            _ => None,
        });
        let exits = entries.iter().filter_map(|entry| match &entry.event {
            Event::Died { node, how } => Some((seconds(entry.time), node.0, how)),
            _ => None,
        });
        let measured = analysis.reports.iter().filter(|report| !report.measures.is_empty());
        let measures = measured.map(|report| (&report.checker, &report.measures));
        let leaders = self.observations.leaders.iter().map(|(time, nodes)| json!([seconds(*time), nodes]));
        let terms = self.observations.terms.iter().map(|(time, node, term)| (seconds(*time), node.0, *term));
        let indexes =
            self.observations.indexes.iter().map(|(time, node, index)| (seconds(*time), node.0, *index));
        let clocks = self.clocks.iter().map(|row| (seconds(row.time), row.node.0, row.ahead_ns as f64 / 1e9));

        json!({
            "verdict": analysis.verdict,
            "title": self.title,
            "facts": self.facts,
            "reproduce": self.reproduce,
            "notes": notes,
            "clients": self.clients,
            "retry": self.retry,
            "begin": seconds(window.begin),
            "end": seconds(window.end),
            "tick": window.tick as f64 / 1e9,
            "operations": columns.operations(),
            "messages": columns.messages(),
            "kinds": columns.kinds,
            "bodies": self.run.as_ref().map(|run| bodies::read(run, &self.names, columns)),
            "nodes": self.nodes(analysis, history, columns),
            "names": self.shown.nodes,
            "scenario": self.run.as_deref().and_then(|run| steps::of_scenario(run, analysis)),
            "phases": phases.collect::<Vec<_>>(),
            "exits": exits.collect::<Vec<_>>(),
            "leaders": leaders.collect::<Vec<_>>(),
            "leader": self.leader_name,
            "terms": terms.collect::<Vec<_>>(),
            "indexes": indexes.collect::<Vec<_>>(),
            "clocks": clocks.collect::<Vec<_>>(),
            "logs": self.logs(history, window, &analysis.reports),
            "exact_logs": self.run.as_deref().is_some_and(node_logs::are_exact),
            "panics": Panics::of(sources),
            "faults": analysis.faults.iter().map(|attempt| fault(attempt, sources)).collect::<Vec<_>>(),
            "promises": super::promises::table(&analysis.promises),
            "measures": measures.collect::<Vec<_>>(),
            "anomalies": anomalies(self, analysis, history, window, columns),
            "cause": self.run.as_deref().and_then(Cause::read).as_ref().and_then(cause::shown),
            "traffic": self.run.as_deref().map(traffic::read).unwrap_or_default(),
            "hits": self.run.as_deref().map(|run| hits::rows(run, history)).unwrap_or_default(),
            "timeless": window.is_timeless,
            "more": found.saturating_sub(MAX_ANOMALIES),
        })
    }

    fn sources<'s>(&'s self, analysis: &'s Analysis, history: &'s History) -> Sources<'s> {
        Sources { analysis, history, observations: &self.observations, run: self.run.as_deref() }
    }

    /// Returns every node about which the page shows something. With few clients, some nodes have no
    /// operations.
    fn nodes(&self, analysis: &Analysis, history: &History, columns: &Columns) -> BTreeSet<NodeId> {
        let exited = history.entries().iter().filter_map(|entry| match &entry.event {
            Event::Died { node, .. } => Some(node),
            _ => None,
        });
        let leaders = self.observations.leaders.iter().flat_map(|(_, nodes)| nodes);
        let terms = self.observations.terms.iter().map(|(_, node, _)| node);
        let clocks = self.clocks.iter().map(|row| &row.node);
        let faulty = analysis.faults.iter().flat_map(|attempt| &attempt.victims);
        let observed = exited.chain(leaders).chain(terms).chain(clocks).chain(faulty);
        columns.nodes.iter().chain(observed).copied().chain(self.nodes_with_roles()).collect()
    }

    /// Returns all nodes if they have several roles, and otherwise none. With roles, the node that received
    /// an operation may have passed it on to any other node.
    fn nodes_with_roles(&self) -> Vec<NodeId> {
        let roles: BTreeSet<&str> = self.names.iter().map(|name| cluster::Roles::in_name(name)).collect();
        if roles.len() > 1 { NodeId::all(self.names.len() as u16) } else { Vec::new() }
    }

    /// Returns the lines of the nodes' logs around the first anomaly, or of the whole run.
    fn logs(&self, history: &History, window: &Window, reports: &[Report]) -> Vec<(f64, u16, String)> {
        let (Some(run), Some(epoch)) = (&self.run, self.observations.epoch_ns) else { return Vec::new() };
        let first =
            reports.iter().flat_map(|report| &report.anomalies).find_map(|found| found.events.first());
        let near = first.and_then(|event| history.entries().get(*event)).map(|entry| entry.time);
        let period = match near {
            Some(time) => time - LOGS_AROUND..=time + LOGS_AROUND,
            None => window.begin..=window.end,
        };
        let lines = node_logs::read(run, epoch, &period).into_iter();
        lines.map(|LogLine { time, node, text }| (seconds(time), node.0, text)).collect()
    }

    /// Returns the period and the nodes of an anomaly with these operations.
    fn involved(
        &self,
        anomaly: &Anomaly,
        ops: &[Op<'_>],
        history: &History,
        window: &Window,
    ) -> Option<Involved> {
        let with_roles = self.nodes_with_roles();
        let mut involved = match Involved::of(anomaly, ops, history, &self.observations) {
            Some(involved) => involved,
            None if with_roles.is_empty() => return None,
            // The output of a check need not name an event.
            None => Involved { from: window.begin, to: window.end, nodes: BTreeSet::new() },
        };
        involved.nodes.extend(with_roles);
        Some(involved)
    }

    /// Returns the nodes whose logs are merged for an anomaly. Without a known leader, the node that received
    /// an operation may have passed it on to any other.
    fn nodes_with_logs(&self, involved: Option<&Involved>, sources: Sources<'_>) -> Vec<NodeId> {
        let has_leader = sources.changes_of_leader().iter().any(|(_, leaders)| !leaders.is_empty());
        match involved {
            Some(involved) if has_leader => involved.nodes.iter().copied().collect(),
            _ => self.run.as_deref().map(node_logs::nodes).unwrap_or_default(),
        }
    }

    /// Returns for each anomaly the states of the nodes that took part in it.
    fn node_states(&self, involved: &[Option<Involved>], faults: &[FaultAttempt]) -> Vec<Vec<NodeState>> {
        let ends: Vec<Time> = involved
            .iter()
            .map(|involved| involved.as_ref().map_or(Time::ZERO, |involved| involved.to))
            .collect();
        let mut logs = BTreeMap::new();
        if let (Some(run), Some(epoch)) = (&self.run, self.observations.epoch_ns) {
            for node in involved.iter().flatten().flat_map(|involved| &involved.nodes) {
                logs.entry(*node).or_insert_with(|| node_logs::last_lines(run, epoch, *node, &ends));
            }
        }

        let mut states = Vec::new();
        for (index, involved) in involved.iter().enumerate() {
            states.push(match involved {
                Some(involved) => involved.states(&self.observations, self.leader_name, faults, |node| {
                    logs.get(&node).map(|lines| lines[index].clone()).unwrap_or_default()
                }),
                None => Vec::new(),
            });
        }
        states
    }
}

fn seconds(time: Time) -> f64 {
    time.0 as f64 / 1e9
}

fn fault(attempt: &FaultAttempt, sources: Sources<'_>) -> Value {
    let mut ends = Vec::new();
    if matches!(attempt.kind, FaultKind::Kill | FaultKind::Crash | FaultKind::Pause) {
        for (time, nodes) in sources.ends_of_stop(attempt) {
            ends.extend(nodes.into_iter().map(|node| (node, (time != Time::NEVER).then(|| seconds(time)))));
        }
    }
    json!({
        "kind": attempt.label(),
        "fault": fault_words::of_fault(&attempt.fault),
        "from": seconds(attempt.at),
        "to": attempt.until.map(seconds),
        "result": attempt.result,
        "evidence": attempt.evidence,
        "nodes": attempt.victims,
        "stops": ends,
    })
}

/// Returns the first anomalies of the invalid reports, as the page shows them.
fn anomalies(
    page: &ReportPage,
    analysis: &Analysis,
    history: &History,
    window: &Window,
    columns: &Columns,
) -> Vec<Value> {
    let invalid = analysis.reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    let all = invalid.flat_map(|report| report.anomalies.iter().map(|anomaly| (&report.checker, anomaly)));
    let all: Vec<(&String, &Anomaly)> = all.take(MAX_ANOMALIES).collect();

    let mut involved = Vec::new();
    for (_, anomaly) in &all {
        involved.push(page.involved(anomaly, &columns.ops_of(anomaly, history, window), history, window));
    }
    let states = page.node_states(&involved, &analysis.faults);
    let sources = page.sources(analysis, history);

    let mut kinds = BTreeSet::new();
    let mut shown = Vec::new();
    for (index, (checker, anomaly)) in all.into_iter().enumerate() {
        let ops = columns.ops_of(anomaly, history, window);
        let events = rows(analysis, history, anomaly, &ops, page.retry);
        let first_event = anomaly.events.first().and_then(|event| history.entries().get(*event));

        // If the anomaly has no operations, a picture would show only unrelated ones.
        let mut svg = String::new();
        if index < MAX_PICTURES && !ops.is_empty() {
            if !window.is_timeless {
                svg += &leases::draw(anomaly, &ops, history);
            }
            svg += &anomaly.svg_without_explanation(history);
        }

        // Only the first anomaly has a sequence diagram. Only the first of each kind has a course: an account
        // of the faults and events that led to it.
        let mut diagram = Value::Null;
        if index == 0
            && let Some(run) = &page.run
            && let Some(sequence) = Sequence::read(run, anomaly)
        {
            diagram =
                json!({"html": sequence.html(), "text": sequence.to_string(), "omitted": sequence.omitted});
        }
        let is_first_of_kind = kinds.insert(&anomaly.name);
        let has_course = is_first_of_kind && !analysis.faults.is_empty();
        let course = if has_course { Some(sources.course(anomaly)) } else { None };
        let cause = course.as_ref().and_then(|course| CauseInWords::of(anomaly, course, sources));
        let mut logs = Vec::new();
        if is_first_of_kind && kinds.len() <= MAX_MERGED_LOGS {
            let nodes = page.nodes_with_logs(involved[index].as_ref(), sources);
            logs = merged_logs::rows(sources, anomaly, course.as_ref(), &nodes);
        }

        let period =
            involved[index].as_ref().map(|Involved { from, to, .. }| [from.to_string(), to.to_string()]);
        shown.push(json!({
            "checker": checker,
            "name": anomaly.name,
            "key": anomaly.key.map(|key| key.to_string()),
            "rule": anomaly.rule(),
            "story": anomaly.story,
            "sequence": diagram,
            "course": course,
            "cause": cause,
            "logs": logs,
            "more": events.len().saturating_sub(MAX_EVENTS),
            "events": events.into_iter().take(MAX_EVENTS).collect::<Vec<_>>(),
            "ops": columns.indexes_of(anomaly),
            "at": first_event.map(|entry| seconds(entry.time)),
            "period": period,
            "nodes": states[index],
            "svg": svg,
        }));
    }
    shown
}

/// Returns a row for each operation of the anomaly, with its result, and for each other event: number, time,
/// client and node, what was requested, and the result.
fn rows(
    analysis: &Analysis,
    history: &History,
    anomaly: &Anomaly,
    ops: &[Op<'_>],
    retry: bool,
) -> Vec<Value> {
    let mut rows: Vec<(usize, Value)> = ops
        .iter()
        .map(|op| {
            let first = if retry { " first" } else { "" };
            let node = if op.node == NodeId(0) { String::new() } else { format!(" → {}{first}", op.node) };
            let call = shortened(&op.call.to_string());
            let result = shortened(&op.outcome.to_string());
            let at = history.entries()[op.invoked].time.to_string();
            let number = EventNumber(op.invoked).number();
            (op.invoked, json!([number, at, format!("{}{node}", op.process), call, result]))
        })
        .collect();

    for &event in &anomaly.events {
        if ops.iter().any(|op| op.invoked == event || op.completed == Some(event)) {
            continue;
        }
        if let Ok(index) = analysis.anomaly_events.binary_search_by_key(&event, |event| event.index) {
            let AnomalyEvent { at, event: text, .. } = &analysis.anomaly_events[index];
            rows.push((
                event,
                json!([EventNumber(event).number(), at, "", shortened(&fault_words::of_event(text)), ""]),
            ));
        }
    }
    rows.sort_by_key(|(event, _)| *event);
    rows.into_iter().map(|(_, row)| row).collect()
}

/// Returns the beginning of a long text.
fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{} … ({} bytes)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::analyze::{self, CheckSpec};
    use flate2::read::GzDecoder;
    use history::text;
    use std::io::Read;

    /// Returns the JSON and everything after it.
    fn unpacked(page: &str) -> (Value, Vec<u8>) {
        let data = page.split("application/octet-stream\">").nth(1).unwrap().split('<').next().unwrap();
        let mut bytes = Vec::new();
        let packed = BASE64_STANDARD.decode(data).unwrap();
        GzDecoder::new(&packed[..]).read_to_end(&mut bytes).unwrap();
        let length = u32::from_le_bytes(bytes[..4].try_into().unwrap()) as usize;
        let meta = serde_json::from_slice(&bytes[4..4 + length]).unwrap();
        (meta, bytes.split_off(4 + length.next_multiple_of(4)))
    }

    fn render(page: &ReportPage, written: &str) -> String {
        let history = text::parse(written).unwrap();
        let spec = CheckSpec::for_plain_history();
        let analysis =
            analyze::analyze_history(&history, &spec, Duration::from_secs(9), analyze::DEFAULT_MEMORY_LIMIT)
                .unwrap();
        page.render(&analysis, &history).unwrap()
    }

    #[test]
    fn a_page_has_the_anomaly_its_picture_and_every_operation() {
        let page = ReportPage { title: "</script><b>".to_owned(), ..ReportPage::default() };
        let page = render(&page, "A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]; D:wx3[6,?]");
        assert_eq!(page.matches("</script>").count(), 2, "the title cannot end the script");
        let (meta, rest) = unpacked(&page);
        let anomaly = &meta["anomalies"][0];
        assert_eq!((&anomaly["name"], &anomaly["key"]), (&json!("stale read"), &json!("k0")));
        assert_eq!(anomaly["ops"], json!([0, 1, 2]));
        assert_eq!(
            anomaly["events"][2],
            json!([4, "0.000s", "p2 → n1", "read k0", "ok 1"]),
            "with its result"
        );
        assert!(anomaly["svg"].as_str().unwrap().contains("data-event=\"4\""), "{anomaly}");
        assert_eq!((&meta["operations"], &meta["messages"]), (&json!(4), &json!(0)));
        let lines = String::from_utf8(rest[4 * 7 * 4..].to_vec()).unwrap();
        assert_eq!(lines.lines().nth(2), Some("p2\tn1\tread k0\tok 1"));
        assert_eq!(lines.lines().count(), 4);
    }

    #[test]
    fn an_empty_history_has_a_page() {
        let page = render(&ReportPage::default(), "");
        assert_eq!(unpacked(&page).0["operations"], json!(0));
    }

    #[test]
    fn a_node_without_operations_is_shown() {
        let observations =
            Observations { leaders: vec![(Time::ZERO, vec![NodeId(4)])], ..Observations::default() };
        let page = ReportPage { observations, ..ReportPage::default() };
        assert_eq!(unpacked(&render(&page, "A:wx1[0,1]")).0["nodes"], json!([1, 4]));
    }

    #[test]
    fn the_nodes_of_an_anomaly_are_those_of_its_operations_and_the_leaders() {
        let leaders = vec![(Time::ZERO, vec![NodeId(4)]), (Time::from_secs(9), vec![NodeId(5)])];
        let observations = Observations { leaders, ..Observations::default() };
        let page = ReportPage { observations, leader_name: "primary", ..ReportPage::default() };
        let (meta, _) = unpacked(&render(&page, "A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]"));
        let state = |node, role| json!({"node": node, "role": [role], "term": "", "faults": [], "log": []});
        assert_eq!(meta["anomalies"][0]["nodes"], json!([state(1, "not primary"), state(4, "primary")]));
    }

    #[test]
    fn the_nodes_of_an_anomaly_of_an_application_include_those_behind_its_balancer() {
        let page =
            ReportPage { names: ["front", "app", "db"].map(str::to_owned).to_vec(), ..ReportPage::default() };
        let (meta, _) = unpacked(&render(&page, "A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]"));
        let nodes = meta["anomalies"][0]["nodes"].as_array().unwrap();
        assert_eq!(Vec::from_iter(nodes.iter().map(|state| &state["node"])), [1, 2, 3]);
        assert_eq!(meta["nodes"], json!([1, 2, 3]));
    }

    #[test]
    fn a_retried_operation_may_have_been_executed_by_another_node() {
        let page = ReportPage { retry: true, ..ReportPage::default() };
        let (meta, _) = unpacked(&render(&page, "A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]"));
        assert_eq!(meta["anomalies"][0]["events"][0][2], json!("p0 → n1 first"));
        assert_eq!(meta["notes"], json!([RETRY_NOTE]));
    }
}
