//! Tests nodes with processes that do nothing.

use super::*;
use crate::tests::{Bench, Sleeper};

/// Returns the cluster that the node joins, in which it is alone.
fn alone() -> JoinedCluster {
    JoinedCluster { members: vec![NodeId(1)], joins: 0 }
}

#[test]
fn a_signal_that_cannot_be_sent_changes_nothing() {
    let (_exit, end) = watch::channel(None);
    let process = Some(NodeProcess { pid: Pid::from_raw(7), end });
    let mut state = ProcessState { process, ..ProcessState::default() };
    let kill = |state: &mut ProcessState| !std::mem::replace(&mut state.killed, true);
    assert!(state.signal(kill, |_| Err(io::ErrorKind::PermissionDenied.into())).is_err());
    assert!(state.runs(), "it was not killed");
    assert_eq!(state.signal(kill, |_| Ok(())).unwrap().unwrap().pid, Pid::from_raw(7));
    assert!(!state.runs());
    assert!(state.signal(kill, |_| panic!("it was killed before")).unwrap().is_none());
}

#[test]
fn a_node_with_an_unknown_exit_status_is_not_described_as_running() {
    let Bench { runtime, node, .. } = &Bench::new(1, Sleeper::default());
    assert!(node.exit_summary().starts_with("its exit status is unknown;"), "{}", node.exit_summary());
    runtime.block_on(node.start(alone())).unwrap();
    assert!(node.exit_summary().starts_with("it runs;"), "{}", node.exit_summary());
}

#[test]
fn a_node_that_two_tasks_start_has_one_process() {
    let Bench { runtime, node, .. } = &Bench::new(1, Sleeper::default());
    let (one, other) = runtime.block_on(async { tokio::join!(node.start(alone()), node.start(alone())) });
    let pids = [one.unwrap(), other.unwrap()];
    let running = node.state(|state| state.process.as_ref().map(|process| process.pid));
    assert!(running.is_some() && pids.contains(&running) && pids.contains(&None), "{pids:?}, {running:?}");
}

#[test]
fn no_process_remains_of_a_node_that_starts_while_its_run_ends() {
    let Bench { runtime, node, .. } = &Bench::new(1, Sleeper::default());
    runtime.block_on(async {
        let end = async {
            node.refuse_starts();
            node.kill().unwrap();
        };
        // The process is being started, or was already refused.
        let (_pending, ()) = tokio::join!(node.start(alone()), end);
        node.wait_until_down(EXIT_TIMEOUT).await.unwrap();
        let error = node.start(alone()).await.unwrap_err();
        assert_eq!(error.to_string(), "the run is ending");
    });
    assert!(node.state(|state| state.process.is_none() && !state.starting));
}

#[test]
fn a_long_log_may_be_copied_as_long_as_data_arrives() {
    let Bench { runtime, node, .. } = &Bench::new(1, Sleeper::default());
    runtime.block_on(async {
        node.start(alone()).await.unwrap();
        let begin = Instant::now();
        let wait = async { (node.wait_until_down(Duration::from_millis(200)).await, begin.elapsed()) };
        let copy = async {
            for _ in 0..50 {
                sleep(Duration::from_millis(10)).await;
                node.log_progress.fetch_add(1, Ordering::Relaxed);
            }
        };
        // After a stall both timers have expired, and the data must arrive first.
        let ((), (down, time)) = tokio::join!(biased; copy, wait);
        assert!(down.is_err() && time >= Duration::from_millis(500), "{down:?} after {time:?}");
    });
}
