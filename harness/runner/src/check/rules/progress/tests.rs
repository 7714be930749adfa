use super::*;
use checkers::Verdict::{self, Invalid, Unknown, Valid};
use history::Rng;
use std::io::Write;
use tempfile::TempDir;

const WITHIN: u64 = 10;

/// A run in steps of a tenth of a second, with a check of some workers.
struct Run {
    checks: ProgressChecks,
    directory: TempDir,
    workers: Vec<NodeId>,
    tick: u64,
    /// Whether n1 has stopped to take jobs.
    is_stuck: bool,
}

impl Run {
    fn new(workers: u16) -> Run {
        let text = format!(
            "name = 'jobs'\nnodes = {workers}\n[[process]]\nname = 'a'\nstart = ['a']\nports = {{ client = 1 }}\n\
             [[check]]\nname = 'works'\nprogress = 'done'\nwithin = '{WITHIN}s'"
        );
        let definition = systems::Definition::parse(&text, None).unwrap();
        let rules = crate::spec::rules::Rules::of(&definition).unwrap();
        let directory = TempDir::new().unwrap();
        let checks = ProgressChecks::new(&rules.checks, directory.path());
        Run { checks, directory, workers: NodeId::all(workers), tick: 0, is_stuck: false }
    }

    fn now(&self) -> Time {
        Time::from_millis(100 * self.tick)
    }

    fn succeed(&mut self, operation: &str) {
        self.checks.record_success(&CallName::Own(operation.to_owned()));
    }

    fn give_job(&self, worker: u64) {
        let folder = self.directory.path().join(format!("nodes/n{worker}"));
        std::fs::create_dir_all(&folder).unwrap();
        let mut log = File::options().create(true).append(true).open(folder.join("node.log")).unwrap();
        writeln!(log, "{}", if self.is_stuck && worker == 1 { "error" } else { "done" }).unwrap();
    }

    /// Applies the load for some seconds before a fault, and after its repair for as long as the check waits.
    fn verdict(
        mut self,
        seconds: u64,
        gets_stuck: bool,
        mut load: impl FnMut(&mut Run),
    ) -> (Verdict, String) {
        while self.tick < 10 * seconds {
            load(&mut self);
            self.tick += 1;
        }
        self.checks.record_fault();
        self.is_stuck = gets_stuck;

        while self.checks.is_waiting(self.now()) {
            load(&mut self);
            self.tick += 1;
            assert!(self.tick < 100_000, "the wait has no end");
        }
        self.finish()
    }

    fn finish(self) -> (Verdict, String) {
        let report = self.checks.finish(&History::new(), &self.workers).remove(0);
        (report.verdict, report.summary)
    }
}

/// Returns a load of ten operations a second, of which one in `period` is an order that gives n1 a job.
fn orders(period: u64) -> impl FnMut(&mut Run) {
    move |run| match run.tick % period {
        0 => {
            run.give_job(1);
            run.succeed("order");
        }
        _ => run.succeed("browse"),
    }
}

/// Returns a suite that takes so many seconds, and at its beginning gives a job to the next worker.
fn suite(run: &mut Run, seconds: u64) -> impl FnMut(&mut Run) + use<> {
    let runs = run.checks.add_suite();
    move |run| {
        let number = run.tick / (10 * seconds);
        let tick = run.tick % (10 * seconds);
        if tick == 0 {
            runs.begin();
            run.give_job(1 + number % run.workers.len() as u64);
        } else if tick == 10 * seconds - 1 {
            runs.end(true);
        }
    }
}

#[test]
fn a_worker_is_accused_only_if_the_operations_that_give_it_work_went_on() {
    assert_eq!([false, true].map(|stuck| Run::new(1).verdict(5, stuck, orders(2)).0), [Valid, Invalid]);

    let (verdict, why) = Run::new(1).verdict(31, false, orders(300));
    assert!(verdict == Unknown && why.contains("only 0 order operations"), "{why}");

    let mut open = orders(2);
    let sold_out = |run: &mut Run| if run.tick < 50 { open(run) } else { run.succeed("browse") };
    assert_eq!(Run::new(1).verdict(5, false, sold_out).0, Unknown);
}

#[test]
fn the_wait_goes_on_while_more_load_can_decide() {
    let one_a_second = |run: &mut Run| {
        if run.tick.is_multiple_of(10) {
            orders(1)(run);
        }
    };
    assert_eq!(
        Run::new(1).verdict(4, true, one_a_second).0,
        Invalid,
        "ten operations do not suffice, but twenty do"
    );
    assert_eq!(
        Run::new(1).verdict(1, true, one_a_second).0,
        Unknown,
        "one line says little about how often there is work"
    );
}

#[test]
fn a_worker_that_seldom_gets_a_job_is_not_accused_by_bad_luck() {
    let mut rng = Rng::new(1);
    for round in 0..100 {
        let load = |run: &mut Run| {
            run.succeed("order");
            if rng.permille(10) {
                run.give_job(1);
            }
        };
        assert_ne!(Run::new(1).verdict(20, false, load).0, Invalid, "round {round}");
    }
}

#[test]
fn a_suite_counts_as_work_only_when_it_has_run_again() {
    for (workers, seconds, verdicts) in
        [(1, 1, [Valid, Invalid]), (1, 90, [Valid, Invalid]), (3, 90, [Valid, Unknown])]
    {
        let verdict = |stuck| {
            let mut run = Run::new(workers);
            let load = suite(&mut run, seconds);
            run.verdict(3 * seconds + 1, stuck, load).0
        };
        assert_eq!([false, true].map(verdict), verdicts, "{workers} workers, {seconds} s");
    }

    let mut run = Run::new(1);
    let runs = run.checks.add_suite();
    runs.begin();
    run.give_job(1);
    runs.end(false);
    let (verdict, why) = run.verdict(1, false, |_| {});
    assert!(verdict == Unknown && why.contains("only 0 runs of the suite"), "{why}");
}

#[test]
fn given_operations_show_a_worker_that_stops_at_any_time_after_the_repair() {
    for (stuck_at, verdict) in [(60, Invalid), (100, Invalid), (299, Valid), (u64::MAX, Valid)] {
        let mut run = Run::new(1);
        let mut load = orders(1);
        run.checks.with_given_operations(true);
        while run.tick < 300 && !run.checks.is_stuck() {
            match run.tick {
                50 => run.checks.record_fault(),
                51..60 => {}
                _ => run.checks.watch(run.now()),
            }
            run.is_stuck = run.tick >= stuck_at;
            load(&mut run);
            run.tick += 1;
        }

        while run.checks.is_waiting(run.now()) {
            run.tick += 1;
        }
        assert_eq!(run.finish().0, verdict, "stuck at {stuck_at}");
    }
}

#[test]
fn a_wait_that_is_interrupted_accuses_no_worker() {
    for ticks in 0..10 * WITHIN {
        let mut run = Run::new(1);
        let mut load = orders(1);
        for _ in 0..20 {
            load(&mut run);
        }
        run.checks.record_fault();
        run.checks.is_waiting(Time::ZERO);
        for _ in 0..ticks {
            run.succeed("order");
        }
        run.checks.is_waiting(Time::from_millis(100 * ticks));
        assert_eq!(run.finish().0, Unknown);
    }
}
