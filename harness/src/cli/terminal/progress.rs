//! Progress on a terminal: one line on standard error that is redrawn.

use history::{Phase, Time};
use runner::check::tally::Tally;
use runner::report::fault_words;
use runner::run::Reporter;
use std::io::{IsTerminal, Write, stderr};
use std::time::{Duration, Instant};

/// Shows this text as the progress line, if standard error is a terminal. An empty text removes the line.
pub fn show(line: &str) {
    if stderr().is_terminal() {
        // Return to the first column, and erase the previous line.
        let _ = write!(stderr(), "\r\x1b[K{}", crate::cli::terminal::escape::without_controls(line));
        let _ = stderr().flush();
    }
}

/// The progress line of a run on a terminal, redrawn at most five times a second.
pub struct Progress {
    /// When the line was last drawn.
    drawn: Option<Instant>,
    /// The planned duration of the main phase.
    limit: Duration,
    /// The time of the first line that was drawn in the main phase.
    main_began: Option<Time>,
    /// The counts of the last line, from which the rates follow.
    last: Counts,
    /// Whether the caller wants progress and output, and not only warnings.
    wanted: bool,
    /// Whether the line is wanted and standard error is a terminal.
    enabled: bool,
}

/// The numbers of operations with each outcome up to a time.
#[derive(Clone, Copy)]
struct Counts {
    time: Time,
    ok: u64,
    fail: u64,
    unknown: u64,
}

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
/// The width of the line if `COLUMNS` is not set.
const DEFAULT_WIDTH: usize = 100;

impl Progress {
    /// Creates the line for a run; `limit` is the duration of its main phase. Prints only warnings unless it
    /// is `wanted`.
    pub fn new(limit: Duration, wanted: bool) -> Progress {
        Progress {
            drawn: None,
            limit,
            main_began: None,
            last: Counts { time: Time::ZERO, ok: 0, fail: 0, unknown: 0 },
            wanted,
            enabled: wanted && stderr().is_terminal(),
        }
    }

    /// Redraws the line, unless it was redrawn only recently. `now` is the time since the start of the run,
    /// and `tally` has the counts so far.
    fn tick(&mut self, now: Time, tally: &Tally) {
        if !self.enabled || self.drawn.is_some_and(|drawn| drawn.elapsed() < REDRAW_INTERVAL) {
            return;
        }
        self.drawn = Some(Instant::now());
        let line = self.line(now, tally);
        let width =
            std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok()).unwrap_or(DEFAULT_WIDTH);
        let line: String = line.chars().take(width).collect();
        show(&line);
    }

    fn line(&mut self, now: Time, tally: &Tally) -> String {
        let seconds = now.since(self.last.time).as_secs_f64().max(1e-3);
        let ok = (tally.ok - self.last.ok) as f64 / seconds;
        let fail = (tally.fail - self.last.fail) as f64 / seconds;
        let unknown = (tally.unknown - self.last.unknown) as f64 / seconds;
        self.last = Counts { time: now, ok: tally.ok, fail: tally.fail, unknown: tally.unknown };

        let phase = match tally.phase {
            None => "deploying".to_owned(),
            Some(Phase::Main) => {
                let elapsed = now.since(*self.main_began.get_or_insert(now));
                let of = if elapsed > self.limit + REDRAW_INTERVAL { ", extended from" } else { " of" };
                format!("{:.0}s{of} {:.0}s", elapsed.as_secs_f64(), self.limit.as_secs_f64())
            }
            Some(phase) => phase.to_string(),
        };
        let active_faults: Vec<String> =
            tally.active_faults.values().map(|fault| fault_words::of_fault(fault)).collect();
        let active_faults =
            if active_faults.is_empty() { "no faults".to_owned() } else { active_faults.join("; ") };
        format!(
            "{phase} · {} ok ({ok:.0}/s, fail {fail:.0}/s, unknown {unknown:.0}/s) · {active_faults}",
            tally.ok
        )
    }
}

impl Reporter for Progress {
    fn progress(&mut self, now: Time, tally: &Tally) {
        self.tick(now, tally);
    }

    fn status(&mut self, text: &str) {
        if self.enabled {
            self.drawn = None;
            show(text);
        }
    }

    fn warning(&mut self, text: &str) {
        super::warn(text);
    }

    fn output(&mut self, line: &str) {
        if self.wanted {
            super::continue_warning(line);
        }
    }
}

/// The progress line on a terminal while `tribunal check` reads a long file.
pub struct ReadProgress {
    name: String,
    begun: Instant,
    drawn: Option<Instant>,
    enabled: bool,
}

impl ReadProgress {
    /// Creates the line for the file `name`. Prints nothing unless standard error is a terminal.
    pub fn new(name: &str) -> ReadProgress {
        let name = name.rsplit('/').next().unwrap_or_default().to_owned();
        ReadProgress { name, begun: Instant::now(), drawn: None, enabled: stderr().is_terminal() }
    }

    /// Redraws the line, unless it was redrawn only recently. `events` is the number of events read so far.
    pub fn tick(&mut self, events: usize) {
        let recent = self.drawn.unwrap_or(self.begun).elapsed() < REDRAW_INTERVAL;
        if !self.enabled || recent {
            return;
        }
        self.drawn = Some(Instant::now());
        let rate = events as f64 / self.begun.elapsed().as_secs_f64().max(1e-3);
        show(&format!("{}: read {events} events ({rate:.0}/s), checking starts after the last", self.name));
    }

    /// Removes the line.
    pub fn clear(&mut self) {
        if self.enabled && self.drawn.take().is_some() {
            show("");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_counts_from_the_beginning_of_the_main_phase_and_says_when_it_is_extended() {
        let mut progress = Progress::new(Duration::from_secs(30), true);
        let tally = Tally { phase: Some(Phase::Main), ..Tally::default() };
        for (seconds, phase) in [(5, "0s of 30s ·"), (35, "30s of 30s ·"), (39, "34s, extended from 30s ·")]
        {
            let line = progress.line(Time::ZERO + Duration::from_secs(seconds), &tally);
            assert!(line.starts_with(phase), "{line}");
        }
    }
}
