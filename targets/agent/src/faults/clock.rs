//! The clocks of one node's processes.
//!
//! A `Skew` changes the clocks of one process. This file keeps one for the node's process and one for each
//! descendant. A change is applied to the node's process, and the descendants are then set to the same
//! clocks.

use linux::clock::{ClockChange, ClockError, ClockShifts, Jump, Restored, Shift, Skew};
use linux::process;

/// Clocks of two processes that differ by less than this, in nanoseconds, show the same time.
const TOLERANCE_NS: i64 = 1_000_000;

/// The clocks of a node's process and its descendants. They show the true time until a clock fault changes
/// them, and again when this is dropped.
#[derive(Debug, Default)]
pub struct ProcessClocks {
    /// The changed clocks, one for each process; the first is that of the node's process itself.
    skews: Vec<Skew>,
}

/// The clocks of a node's process before and after a change, each as its difference from the true clock.
pub type ClocksBeforeAfter = (ClockShifts, ClockShifts);

impl ProcessClocks {
    /// Changes the wall clock and the monotonic clock of the process `pid` and of its descendants, and
    /// returns the clocks of the process before and after the change. If the last change was for another
    /// process, the clocks of that one are restored.
    ///
    /// # Errors
    /// If the process has ended, one of the processes may not be traced, or the change is invalid. If only
    /// the clocks of a descendant cannot be changed, those of the process have changed already.
    pub fn change(
        &mut self,
        pid: i32,
        wall: ClockChange,
        monotonic: ClockChange,
    ) -> Result<ClocksBeforeAfter, ClockError> {
        self.attach(pid)?;
        let Some((first, others)) = self.skews.split_first() else {
            return Err(ClockError::Unsupported("there is no process".to_owned()));
        };
        let old = first.shifts()?;
        first.change(wall, monotonic)?;
        let new = first.shifts()?;
        for other in others {
            unless_ended(follow(other, &new))?;
        }
        Ok((old, new))
    }

    /// Prepares the process and its descendants for changes.
    fn attach(&mut self, pid: i32) -> Result<(), ClockError> {
        if self.skews.first().is_none_or(|skew| skew.pid() != pid) {
            self.skews.clear();
            self.skews.push(Skew::attach(pid)?);
        }

        // Forget the descendants that have ended, or execute another program by now.
        let mut is_first = true;
        self.skews.retain(|skew| std::mem::take(&mut is_first) || skew.shifts().is_ok());

        for process in process::tree(pid.cast_unsigned()).iter().skip(1) {
            let pid = process.pid.cast_signed();
            if self.skews.iter().all(|skew| skew.pid() != pid)
                && let Some(skew) = unless_ended(Skew::attach(pid))?
            {
                self.skews.push(skew);
            }
        }
        Ok(())
    }

    /// Restores the true clocks of the processes that were changed last, and returns the clocks before and
    /// after that; `None` if no clocks were changed. The monotonic clock stays as far ahead or behind as it
    /// is, because it never jumps.
    ///
    /// # Errors
    /// If the process has ended or can no longer be traced. The clocks that could not be restored can be
    /// tried again.
    pub fn restore(&mut self) -> Option<Result<ClocksBeforeAfter, ClockError>> {
        let (pid, old) = self.skews.first().map(|first| (first.pid(), first.shifts()))?;
        // Without the changed code, a monotonic clock that is behind would jump to the true time.
        if old.as_ref().is_ok_and(|old| old.monotonic.ahead_ns < 0) {
            return Some(self.change(pid, ClockChange::TRUE, ClockChange::STEADY));
        }

        let mut results = Vec::new();
        self.skews.retain_mut(|skew| {
            let result = skew.restore();
            let remains = !matches!(result, Ok(_) | Err(ClockError::Gone { .. }));
            results.push(result);
            remains
        });
        let mut results = results.into_iter();
        let first = results.next()?;
        Some(old.and_then(|old| {
            let ahead = match first? {
                Restored::Wholly => 0,
                Restored::Ahead(ahead) => ahead,
            };
            for other in results {
                unless_ended(other)?;
            }
            Ok((old, ClockShifts { wall: at_true_rate(0), monotonic: at_true_rate(ahead) }))
        }))
    }
}

fn at_true_rate(ahead_ns: i64) -> Shift {
    Shift { ahead_ns, rate_ppm: 1_000_000 }
}

fn is_same(one: Shift, other: Shift) -> bool {
    one.rate_ppm == other.rate_ppm && (one.ahead_ns - other.ahead_ns).abs() < TOLERANCE_NS
}

/// Changes the clocks of a process to those of another, unless it shares them as its forked child.
fn follow(process: &Skew, to: &ClockShifts) -> Result<(), ClockError> {
    let now = process.shifts()?;
    if is_same(now.wall, to.wall) && is_same(now.monotonic, to.monotonic) {
        return Ok(());
    }
    let wall = ClockChange { jump: Jump::To(to.wall.ahead_ns), rate_ppm: to.wall.rate_ppm };
    // A monotonic clock cannot jump back. A fixed target could lie behind it by the time of the change, if it
    // runs fast.
    let jump = Jump::By((to.monotonic.ahead_ns - now.monotonic.ahead_ns).max(0));
    process.change(wall, ClockChange { jump, rate_ppm: to.monotonic.rate_ppm })
}

/// Returns `None` instead of the error that the process has ended.
fn unless_ended<T>(result: Result<T, ClockError>) -> Result<Option<T>, ClockError> {
    match result {
        Err(ClockError::Gone { .. }) => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};
    use std::thread::sleep;
    use std::time::Duration;

    /// Traces a process until standard input is closed, and prints whether that works (`PTRACE_SEIZE`).
    const TRACER: &str = "import ctypes, sys\n\
                          print(ctypes.CDLL(None).ptrace(0x4206, int(sys.argv[1]), None, None), flush=True)\n\
                          sys.stdin.read()";

    #[test]
    #[ignore = "real: needs the right to trace processes, and python3"]
    fn clocks_that_could_not_be_restored_are_restored_by_the_next_attempt() {
        linux::clock::check_support().unwrap();
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let mut tracer = Command::new("python3");
        tracer.args(["-c", TRACER, &child.id().to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut clocks = ProcessClocks::default();
        let wall = ClockChange { jump: Jump::By(5_000_000_000), ..ClockChange::STEADY };
        clocks.change(child.id().cast_signed(), wall, ClockChange::STEADY).unwrap();

        // Only one process can trace another.
        let traced = tracer.spawn().map(|mut tracer| {
            let mut answer = String::new();
            BufReader::new(tracer.stdout.take().unwrap()).read_line(&mut answer).unwrap();
            let refused = if answer == "0\n" { Some(clocks.restore()) } else { None };
            tracer.kill().unwrap();
            tracer.wait().unwrap();
            refused
        });
        let restored = clocks.restore();
        child.kill().unwrap();
        child.wait().unwrap();
        let refused = traced.unwrap().expect("python3 can trace a process");
        assert!(matches!(refused, Some(Err(ClockError::Refused { .. }))), "{refused:?}");
        assert!(matches!(restored, Some(Ok(_))), "{restored:?}");
        assert!(clocks.restore().is_none(), "nothing is left to restore");
    }

    /// Forks a child after it has read a line. After the next line, the child prints its monotonic clock.
    const FORKING: &str = "import os, time\n\
                           print('ready', flush=True)\n\
                           os.read(0, 1)\n\
                           if os.fork(): os.wait()\n\
                           else:\n\
                           \x20   print('forked', flush=True)\n\
                           \x20   os.read(0, 1)\n\
                           \x20   print(time.monotonic_ns(), flush=True)";

    #[test]
    #[ignore = "real: needs the right to trace processes, and python3"]
    fn a_child_that_was_forked_while_the_clock_was_slow_shows_the_true_time_after_the_test() {
        linux::clock::check_support().unwrap();
        let mut parent = Command::new("python3");
        parent.args(["-c", FORKING]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut parent = parent.spawn().expect("there is python3");
        let mut input = parent.stdin.take().unwrap();
        let mut output = BufReader::new(parent.stdout.take().unwrap()).lines().map_while(Result::ok);
        // The command may be a script that executes the interpreter, which would then begin with true clocks.
        assert_eq!(output.next().as_deref(), Some("ready"));
        let mut clocks = ProcessClocks::default();
        let stopped = ClockChange { rate_ppm: 0, ..ClockChange::STEADY };
        clocks.change(parent.id().cast_signed(), ClockChange::STEADY, stopped).unwrap();
        sleep(Duration::from_millis(300));
        input.write_all(b"1").unwrap();
        assert_eq!(output.next().as_deref(), Some("forked"));
        let (_, repaired) = clocks.restore().unwrap().unwrap();
        assert!(repaired.monotonic.ahead_ns < -250_000_000, "the repair made it jump: {repaired:?}");
        assert_eq!(repaired.monotonic.rate_ppm, 1_000_000);
        drop(clocks);
        let new = Command::new("python3").args(["-c", "import time; print(time.monotonic_ns())"]).output();
        let before: u64 = String::from_utf8(new.unwrap().stdout).unwrap().trim().parse().unwrap();
        input.write_all(b"2").unwrap();
        let shown: u64 = output.next().unwrap().parse().unwrap();
        parent.wait().unwrap();
        assert!(
            shown >= before,
            "its monotonic clock shows {shown} ns, but another process had read {before} ns before"
        );
    }
}
