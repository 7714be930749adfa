//! A node that does not start again after a kill during its first start is an anomaly, and no error of the
//! harness.
//!
//! A test can kill a node before a chosen system call of its very first start. If the cluster then fails to
//! start, a control run without that kill decides: if the cluster starts there, the kill was the cause, and
//! the run gets a short history in which the node has crashed.

use super::context::Context;
use super::engine::EndReason;
use super::{Executor, Reporter, Test};
use crate::spec::{Faults, Operations, TestSpec};
use checkers::FAILED_SECOND_START;
use cluster::HarnessError;
use history::{Event, LAST_LOG_LINE, NodeId, Phase, Time, jsonl};
use linux::virtual_time::Survey;
use live::FirstStart;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Returns `end`, the reason that the simulator has reported, or `Violated` if the kill has kept the cluster
/// from starting. `survey.first_start` has the killed node and the system call before which it was killed.
pub(super) fn judge_first_start(
    context: &Context,
    survey: &Survey,
    end: EndReason,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<EndReason, HarnessError> {
    let Some((node, call)) = &survey.first_start else { return Ok(end) };
    reporter.warning(&format!("n{node} was killed during its first start, before {call}, and started again"));
    let has_begun = context.files.directory.history_path().metadata().is_ok_and(|history| history.len() > 0);
    if has_begun || !matches!(end, EndReason::Failed(_)) || !starts_without_kill(context, stop) {
        return Ok(end);
    }

    let log = context.files.directory.path.join(format!("nodes/n{node}/node.log"));
    let how = format!("{FAILED_SECOND_START}, before {call}; {LAST_LOG_LINE}{}", live::cause_in_log(&log));
    let mut text = Vec::new();
    let written = jsonl::Writer::new(&mut text).and_then(|mut writer| {
        writer.add(Time::ZERO, Event::Phase(Phase::Main))?;
        writer.add(Time::ZERO, Event::Died { node: NodeId(*node), how })?;
        writer.commit()
    });
    written.map_err(|error| HarnessError::new("write the history", error))?;
    context.files.directory.write_unmasked("history.jsonl", &text)?;
    Ok(EndReason::Violated)
}

/// Returns whether the nodes start in a control run in which none is killed.
fn starts_without_kill(context: &Context, stop: &AtomicBool) -> bool {
    let calm = context.spec().clone().following(Operations::default(), Faults::List("none".to_owned()));
    let spec = TestSpec {
        first_start: Some(FirstStart::Synced),
        strikes: Vec::new(),
        survey: None,
        time_limit: Duration::from_millis(10),
        ..calm
    };
    let Ok(control) = Executor::new(stop).execute(Test { spec, ..context.resolved.test.clone() }) else {
        return false;
    };
    let _kept = std::fs::remove_dir_all(&control.run_directory.path);
    true
}
