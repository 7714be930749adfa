//! What the fuzz targets need of this crate. It is not part of the public API.

use explore::compare::Axis;
pub use runner::report::sequence::readable;
use runner::spec::environment::{Environment, without_replaced};
use runner::spec::scenario::Scenario;
use runner::spec::{TestSpec, setup};
use runner::store::node_logs::{self, stack_traces};

/// Parses a scenario, and checks it against five nodes of Raft. Returns the line of its first mistake.
pub fn line_of_mistake_in_scenario(text: &str) -> Option<usize> {
    let raft = setup::system(&TestSpec::new("raft")).expect("Raft is built in");
    let checked = Scenario::parse(text).and_then(|scenario| scenario.sample_plan(&raft, 5));
    checked.err().map(|mistake| mistake.line)
}

/// Reads a text as an environment and as an axis. Returns the zones that have one of five nodes, and the
/// values of the axis.
///
/// # Panics
/// If the environment changes when its replaced items are left out.
pub fn zones_and_values(text: &str) -> (Vec<String>, Vec<String>) {
    let environment = Environment::parse(text).ok().flatten().unwrap_or_default();
    let shortened = Environment::parse(&without_replaced(text)).ok().flatten().unwrap_or_default();
    assert!(environment == Environment::default() || environment == shortened, "{text:?} has changed");
    (environment.zones_with_nodes(5), Axis::parse(text).map(|axis| axis.values).unwrap_or_default())
}

/// Splits a log into stack traces and other lines. Returns the message of each trace.
pub fn messages_of_stack_traces(log: &[u8]) -> Vec<String> {
    let mut messages = Vec::new();
    stack_traces::split(node_logs::lines(log), |lines, kind| {
        messages.extend(kind.map(|kind| stack_traces::message(lines, kind)));
    });
    messages
}
