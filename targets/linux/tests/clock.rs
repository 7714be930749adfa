//! Clock faults in real processes: in `examples/clocks.rs`, which `cargo test` builds, and in interpreters
//! that are installed.

#![cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tiers::wait_until;
use tribunal_linux::clock::{ClockChange, ClockError, ClockObserver, Jump, Restored, Shift, Skew};

const SECOND: i64 = 1_000_000_000;
/// The maximum time between two ticks, at which the coarse clocks advance.
const TICK: i64 = SECOND / 99;
/// The tolerance for comparisons of clocks that are read one right after the other.
const CLOSE: i64 = SECOND / 2;

fn example() -> PathBuf {
    tiers::example("clocks")
}

/// A program that answers each line of input with what its clocks show. It is killed on drop.
struct ClockProcess {
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl Drop for ClockProcess {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// The difference between a clock of the program and ours: between `least` and `most`, in nanoseconds.
#[derive(Debug, Clone, Copy)]
struct Ahead {
    least: i64,
    most: i64,
}

impl Ahead {
    /// Returns whether the clock is this far ahead, as far as the measurement can show.
    fn is(self, ahead: i64) -> bool {
        self.is_within(ahead, ahead)
    }

    fn is_within(self, least: i64, most: i64) -> bool {
        self.least <= most && least <= self.most
    }
}

/// Returns the time of day of this process, which always has true clocks.
fn wall() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos()).unwrap()
}

fn uptime() -> i64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap();
    let (seconds, hundredths) = text.split_once(' ').unwrap().0.split_once('.').unwrap();
    seconds.parse::<i64>().unwrap() * SECOND + hundredths.parse::<i64>().unwrap() * SECOND / 100
}

impl ClockProcess {
    fn start(program: &str, args: &[&str]) -> ClockProcess {
        let mut command = Command::new(program);
        let mut child = command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let input = child.stdin.take();
        let output = BufReader::new(child.stdout.take().unwrap());
        ClockProcess { child, input, output }
    }

    fn new() -> ClockProcess {
        let mut process = ClockProcess::start(example().to_str().unwrap(), &["print"]);
        process.read();
        process
    }

    fn pid(&self) -> i32 {
        i32::try_from(self.child.id()).unwrap()
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line
    }

    fn read(&mut self) -> Vec<i64> {
        self.input.as_mut().unwrap().write_all(b"\n").unwrap();
        self.line().split_whitespace().map(|word| word.parse::<f64>().unwrap() as i64).collect()
    }

    /// Asserts that a program that prints the time of day in seconds is this many seconds ahead.
    #[track_caller]
    fn must_be_ahead(&mut self, seconds: i64) {
        let before = wall() / SECOND;
        let shown = self.read();
        let after = wall() / SECOND;
        // A coarse clock may still show the previous second.
        let expected = before + seconds - 1..=after + seconds;
        let fits = !shown.is_empty() && shown.iter().all(|time| expected.contains(time));
        assert!(fits, "{shown:?}, not {expected:?}");
    }

    /// Returns what its clocks show, in the order of its output.
    fn exactly(&mut self) -> [i64; 9] {
        self.input.as_mut().unwrap().write_all(b"\n").unwrap();
        let words: Vec<i64> = self.line().split_whitespace().map(|word| word.parse().unwrap()).collect();
        words.try_into().unwrap()
    }

    /// Returns how far each of its wall clocks is ahead of ours.
    fn wall(&mut self) -> [Ahead; 3] {
        let before = wall();
        let shown = self.exactly();
        let after = wall();
        [0, 2, 7].map(|i| Ahead { least: shown[i] - after - 1000, most: shown[i] - before + 1000 })
    }

    /// Returns how far its monotonic clocks have advanced since `earlier`, and how far the true one has.
    fn moved(&mut self, earlier: (Instant, [i64; 9])) -> (Duration, [i64; 4]) {
        let shown = self.exactly();
        (earlier.0.elapsed(), [3, 4, 5, 6].map(|i| shown[i] - earlier.1[i]))
    }
}

fn by(jump: i64) -> ClockChange {
    ClockChange { jump: Jump::By(jump), ..ClockChange::STEADY }
}

fn rate(rate_ppm: u32) -> ClockChange {
    ClockChange { rate_ppm, ..ClockChange::STEADY }
}

/// Readings of the machine's own clocks, to check later that they have advanced by the same time.
struct Host(i64, Instant, i64);

impl Host {
    fn look() -> Host {
        Host(wall(), Instant::now(), uptime())
    }

    fn must_be_untouched(&self) {
        let wall = wall() - self.0;
        let monotonic = self.1.elapsed().as_nanos() as i64;
        let up = uptime() - self.2;
        assert!((wall - monotonic).abs() < SECOND / 20, "our wall clock advanced by {wall}, not {monotonic}");
        assert!((up - monotonic).abs() < SECOND / 2, "the uptime grew by {up}, not {monotonic}");
    }
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_wall_clock_jumps_and_the_machines_own_does_not() {
    let host = Host::look();
    let mut process = ClockProcess::new();
    let mut skew = Skew::attach(process.pid()).unwrap();
    assert!(process.wall().iter().all(|ahead| ahead.is(0)), "{:?}", process.wall());
    for (jump, expected) in [(5, 5), (-10, -5), (5, 0), (-3_000_000_000, -3_000_000_000)] {
        let before = (Instant::now(), process.exactly());
        skew.change(by(jump * SECOND), ClockChange::STEADY).unwrap();
        // TAI is ahead of the time of day by whole seconds on some machines; gettimeofday truncates to
        // microseconds.
        let [realtime, _, day] = process.wall();
        assert!(realtime.is(expected * SECOND), "{realtime:?}");
        assert!(day.is(expected * SECOND), "{day:?}");
        let shown = process.exactly();
        assert!(
            (shown[0] - shown[1]).abs() < CLOSE && (shown[0] - shown[8]).abs() < SECOND + CLOSE,
            "{shown:?}"
        );
        let (truly, monotonic) = process.moved(before);
        assert!(monotonic.iter().all(|moved| (0..=truly.as_nanos() as i64 + TICK).contains(moved)));
        let stands = skew.shifts().unwrap();
        assert_eq!(stands.wall, Shift { ahead_ns: expected * SECOND, rate_ppm: 1_000_000 });
        assert_eq!(stands.monotonic, Shift { ahead_ns: 0, rate_ppm: 1_000_000 });
        if expected.abs() > 1000 {
            skew.change(ClockChange::TRUE, ClockChange::STEADY).unwrap();
        }
    }
    skew.change(by(5 * SECOND), ClockChange::STEADY).unwrap();
    assert_eq!(skew.restore().unwrap(), Restored::Wholly);
    assert!(process.wall()[0].is(0) && process.wall()[2].is(0));
    assert!(
        matches!(skew.change(ClockChange::TRUE, ClockChange::TRUE), Err(ClockError::Gone { .. })),
        "it is restored"
    );
    host.must_be_untouched();
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn changes_of_the_rate_cause_no_jump() {
    let host = Host::look();
    let mut process = ClockProcess::new();
    let skew = Skew::attach(process.pid()).unwrap();
    for (ppm, factor) in [(1_200_000, 1.2), (500_000, 0.5), (0, 0.0), (1_000_000, 1.0)] {
        let begin = Instant::now();
        let ahead = skew.shifts().unwrap().wall.ahead_ns;
        skew.change(rate(ppm), rate(ppm)).unwrap();
        let now = process.wall()[0];
        // At these rates, a clock gains or loses at most the time that has passed.
        let drift = CLOSE + begin.elapsed().as_nanos() as i64;
        assert!(now.is_within(ahead - drift, ahead + drift), "{now:?} was {ahead}");
        let before = (Instant::now(), process.exactly());
        sleep(Duration::from_millis(400));
        let (truly, moved) = process.moved(before);
        let most = truly.as_nanos() as f64;
        let least = 4e8;
        for (clock, moved) in [1, 4, 6, 7].into_iter().zip(moved) {
            // A coarse clock may be a tick late at both ends.
            let tick = if clock == 6 { TICK as f64 } else { 1e4 };
            let fits = factor * least - tick <= moved as f64 && moved as f64 <= factor * most + tick;
            assert!(fits, "clock {clock} at {factor}: {moved} of {least} to {most}");
        }
    }
    let stands = skew.shifts().unwrap();
    assert_eq!((stands.wall.rate_ppm, stands.monotonic.rate_ppm), (1_000_000, 1_000_000));
    assert!(stands.monotonic.ahead_ns < 0, "it lost more than it gained: {stands:?}");
    host.must_be_untouched();
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_monotonic_clock_that_is_ahead_stays_ahead() {
    let mut process = ClockProcess::new();
    let before = (Instant::now(), process.exactly());
    let mut skew = Skew::attach(process.pid()).unwrap();
    assert!(matches!(skew.change(ClockChange::STEADY, by(-1)), Err(ClockError::InvalidChange(_))));
    skew.change(ClockChange::STEADY, by(5 * SECOND)).unwrap();
    let (truly, moved) = process.moved(before);
    assert!(
        moved
            .iter()
            .all(|moved| (5 * SECOND - TICK..=5 * SECOND + truly.as_nanos() as i64 + TICK).contains(moved))
    );
    assert_eq!(skew.restore().unwrap(), Restored::Ahead(5 * SECOND));
    drop(skew);
    let (_, later) = process.moved(before);
    assert!(later.iter().zip(moved).all(|(later, moved)| *later >= moved), "{later:?} after {moved:?}");
    assert!(process.wall()[0].is(0));
}

/// Makes the vDSO of a process look like that of Ubuntu 22.04, where `__vdso_clock_gettime` is five bytes
/// long and only jumps to the function that reads the clock. The program itself has found that function
/// already.
#[cfg(target_arch = "x86_64")]
fn make_its_vdso_jump(pid: i32) {
    use std::fs::File;
    use std::os::unix::fs::FileExt;
    const NAME: &[u8] = b"__vdso_clock_gettime\0";
    /// Padding in the header of every ELF file.
    const SPARE: u64 = 9;
    let maps = std::fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    let line = maps.lines().find(|line| line.ends_with("[vdso]")).unwrap();
    let (begin, end) = line.split_once(' ').unwrap().0.split_once('-').unwrap();
    let [begin, end] = [begin, end].map(|text| u64::from_str_radix(text, 16).unwrap());
    let memory = File::options().read(true).write(true).open(format!("/proc/{pid}/mem")).unwrap();
    let mut image = vec![0; (end - begin) as usize];
    memory.read_exact_at(&mut image, begin).unwrap();
    let number = |at: usize, bytes: usize| {
        image[at..][..bytes].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
    };
    let headers = (0..number(60, 2)).map(|index| number(40, 8) + index * number(58, 2));
    let symbols = headers.clone().find(|header| number(header + 4, 4) == 11).unwrap();
    let names = headers.clone().nth(number(symbols + 40, 4)).unwrap();
    let table = number(symbols + 24, 8);
    let mut table = (table..table + number(symbols + 32, 8)).step_by(24);
    let symbol = table.find(|at| image[number(names + 24, 8) + number(*at, 4)..].starts_with(NAME)).unwrap();
    let distance = i32::try_from(number(symbol + 8, 8) as u64 - SPARE - 5).unwrap();
    memory.write_all_at(&[&[0xe9][..], &distance.to_le_bytes()].concat(), begin + SPARE).unwrap();
    memory
        .write_all_at(&[SPARE.to_le_bytes(), 5u64.to_le_bytes()].concat(), begin + symbol as u64 + 8)
        .unwrap();
}

#[cfg(target_arch = "x86_64")]
#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_vdso_function_that_only_jumps_is_replaced_at_its_target() {
    let mut process = ClockProcess::new();
    make_its_vdso_jump(process.pid());
    let first = Skew::attach(process.pid()).unwrap();
    first.change(by(7 * SECOND), ClockChange::STEADY).unwrap();
    assert!(process.wall().iter().all(|ahead| ahead.is(7 * SECOND)), "{:?}", process.wall());
    // As if the controller had been killed: the next `Skew` finds the stub behind the jump.
    std::mem::forget(first);
    let mut second = Skew::attach(process.pid()).unwrap();
    assert_eq!(second.shifts().unwrap().wall.ahead_ns, 7 * SECOND);
    assert_eq!(second.restore().unwrap(), Restored::Wholly);
    assert!(process.wall().iter().all(|ahead| ahead.is(0)), "{:?}", process.wall());
}

/// Its threads start and end, read clocks all the time, and are interrupted by signals with handlers that
/// read clocks as well.
#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_hundred_changes_under_load_do_not_disturb_the_process() {
    let mut hammer = ClockProcess::start(example().to_str().unwrap(), &["hammer"]);
    for round in 0..15 {
        let mut skew = Skew::attach(hammer.pid()).unwrap();
        for change in 0..10 {
            let wild = rate([2_000_000, 1_000_000, 1, 0, 50_000_000][(round + change) % 5]);
            skew.change(by(if change % 2 == 0 { SECOND } else { -SECOND }), wild).unwrap();
        }
        // Sometimes a clock stays ahead and the stub in place, and the next iteration takes it over.
        let left = skew.restore().unwrap();
        assert!(left == Restored::Wholly || matches!(left, Restored::Ahead(1..)), "{left:?}");
    }
    drop(hammer.input.take());
    let fine = hammer.line();
    assert!(fine.starts_with("fine "), "{fine:?}");
    assert!(hammer.child.wait().unwrap().success());
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn restoring_under_load_does_not_disturb_the_process() {
    let mut hammer = ClockProcess::start(example().to_str().unwrap(), &["hammer"]);
    for _ in 0..50 {
        let mut skew = Skew::attach(hammer.pid()).unwrap();
        skew.change(by(SECOND), rate(999_999)).unwrap();
        assert_eq!(skew.restore().unwrap(), Restored::Wholly);
    }
    drop(hammer.input.take());
    assert!(hammer.line().starts_with("fine "));
    assert!(hammer.child.wait().unwrap().success());
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_second_skew_takes_over_changed_clocks() {
    let mut process = ClockProcess::new();
    let first = Skew::attach(process.pid()).unwrap();
    first.change(by(7 * SECOND), ClockChange::STEADY).unwrap();
    // As if the controller had been killed.
    std::mem::forget(first);
    let mut second = Skew::attach(process.pid()).unwrap();
    assert_eq!(second.shifts().unwrap().wall.ahead_ns, 7 * SECOND);
    second.change(by(SECOND), ClockChange::STEADY).unwrap();
    assert!(process.wall()[0].is(8 * SECOND));
    assert_eq!(second.restore().unwrap(), Restored::Wholly);
    assert!(process.wall()[0].is(0));
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn changed_clocks_are_observed_once_the_process_has_read_them() {
    let mut process = ClockProcess::new();
    let mut observer = ClockObserver::new(process.pid());
    let mut ahead = || observer.times().map(|times| (times.wall_ns - wall() + SECOND / 2).div_euclid(SECOND));
    assert_eq!(ahead(), Some(0));
    let mut skew = Skew::attach(process.pid()).unwrap();
    for jump in [5, -7] {
        skew.change(by(jump * SECOND), ClockChange::STEADY).unwrap();
        assert_eq!((ahead(), ahead()), (None, None));
        process.wall();
        assert_eq!(ahead(), Some(if jump == 5 { 5 } else { -2 }));
    }
    assert_eq!(skew.restore().unwrap(), Restored::Wholly);
    assert_eq!(ahead(), Some(0));
    drop(process);
    assert_eq!(ahead(), None);
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn changed_clocks_are_observed_behind_launchers_that_wait() {
    for script in [r#""$0" print; true"#, r#"cat | "$0" print"#, r#"sh -c '"$0" print; true' "$0"; true"#] {
        let mut launcher = ClockProcess::start("sh", &["-c", script, example().to_str().unwrap()]);
        launcher.read();
        let tree = tribunal_linux::process::tree(launcher.child.id());
        let skews: Vec<Skew> = tree.iter().map(|it| Skew::attach(it.pid.cast_signed()).unwrap()).collect();
        for skew in skews.iter() {
            skew.change(by(-3600 * SECOND), ClockChange::STEADY).unwrap();
        }

        let mut observer = ClockObserver::new(launcher.pid());
        assert_eq!([observer.times(), observer.times(), observer.times()], [None; 3], "{script}");
        launcher.read();
        let before = wall();
        let shown = observer.times().expect(script).wall_ns + 3600 * SECOND;
        assert!((before..=wall()).contains(&shown), "{script}");
    }
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn dropping_a_skew_restores_the_clocks() {
    let mut process = ClockProcess::new();
    let skew = Skew::attach(process.pid()).unwrap();
    skew.change(by(7 * SECOND), ClockChange::STEADY).unwrap();
    drop(skew);
    assert!(process.wall()[0].is(0));
    assert_eq!(Skew::attach(process.pid()).unwrap().shifts().unwrap().wall.ahead_ns, 0);
}

fn state(pid: i32) -> char {
    tribunal_linux::proc::stat(pid).unwrap().state
}

fn signal(pid: i32, name: &str) {
    assert!(Command::new("kill").args(["-s", name, &pid.to_string()]).status().unwrap().success());
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_stopped_process_stays_stopped_and_resumes_with_changed_clocks() {
    let mut process = ClockProcess::new();
    let pid = process.pid();
    signal(pid, "STOP");
    wait_until(|| state(pid) == 'T');
    let mut skew = Skew::attach(pid).unwrap();
    wait_until(|| state(pid) == 'T');
    skew.change(by(5 * SECOND), ClockChange::STEADY).unwrap();
    sleep(Duration::from_millis(50));
    assert_eq!(state(pid), 'T');
    signal(pid, "CONT");
    assert!(process.wall()[0].is(5 * SECOND));
    signal(pid, "STOP");
    wait_until(|| state(pid) == 'T');
    assert_eq!(skew.restore().unwrap(), Restored::Wholly);
    wait_until(|| state(pid) == 'T');
    signal(pid, "CONT");
    assert!(process.wall()[0].is(0));
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_process_killed_meanwhile_is_reported_and_can_still_be_reaped() {
    for delay in 0..200 {
        let mut hammer = ClockProcess::start(example().to_str().unwrap(), &["hammer"]);
        let pid = hammer.pid();
        let killer = std::thread::spawn(move || {
            sleep(Duration::from_micros(100 * (delay % 20)));
            signal(pid, "KILL");
        });
        let mut gone = None;
        while gone.is_none() {
            let changed = Skew::attach(pid).and_then(|mut skew| {
                skew.change(by(SECOND), ClockChange::STEADY)?;
                skew.restore()
            });
            gone = changed.err();
        }
        assert!(matches!(gone, Some(ClockError::Gone { .. })), "{gone:?}");
        killer.join().unwrap();
        let end = hammer.child.wait().unwrap();
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&end), Some(9));
    }
    assert!(matches!(Skew::attach(i32::MAX), Err(ClockError::Gone { .. })));
}

#[test]
#[ignore = "real: needs the right to trace processes"]
fn a_process_that_may_not_be_traced_is_refused() {
    let own = i32::try_from(std::process::id()).unwrap();
    assert!(Skew::attach(own).unwrap_err().to_string().contains("cannot trace itself"));
    // Not even root may trace a kernel thread. In a container, pid 2 may be an ordinary process.
    if std::fs::read_to_string("/proc/2/comm").is_ok_and(|name| name.trim() == "kthreadd") {
        let error = Skew::attach(2).unwrap_err();
        assert!(matches!(error, ClockError::Refused { pid: 2, .. }), "{error}");
    }
}

/// Tests a program that answers each line with the time of day in seconds, as returned by several of its
/// functions.
fn check_interpreter(program: &str, script: &[&str]) {
    let mut process = ClockProcess::start(program, script);
    process.must_be_ahead(0);
    let mut skew = Skew::attach(process.pid()).unwrap();
    for (jump, expected) in [(500, 500), (-800, -300)] {
        skew.change(by(jump * SECOND), ClockChange::STEADY).unwrap();
        process.must_be_ahead(expected);
    }
    assert_eq!(skew.restore().unwrap(), Restored::Wholly);
    process.must_be_ahead(0);
}

#[test]
#[ignore = "real: needs the right to trace processes, python3 and perl"]
fn clock_faults_work_in_python() {
    let script = "import sys, time, datetime
for line in sys.stdin: print(time.time(), datetime.datetime.now().timestamp(), flush=True)";
    check_interpreter("python3", &["-c", script]);
}

#[test]
#[ignore = "real: needs the right to trace processes, python3 and perl"]
fn clock_faults_work_in_perl() {
    let script = "use Time::HiRes; $| = 1; while (<STDIN>) { print time, ' ', Time::HiRes::time, \"\\n\" }";
    check_interpreter("perl", &["-e", script]);
}

/// The child is forked by a process with changed clocks, and later changes of its parent's clocks reach it.
#[test]
#[ignore = "real: needs the right to trace processes, python3 and perl"]
fn a_child_forked_later_shares_the_clocks_of_its_parent() {
    let script = "$| = 1; <STDIN>; print \"0\\n\"; <STDIN>; \
                  if (fork == 0) { while (1) { print time, \"\\n\"; last if not defined <STDIN> } } else { wait }";
    let mut process = ClockProcess::start("perl", &["-e", script]);
    process.read();
    let mut skew = Skew::attach(process.pid()).unwrap();
    skew.change(by(500 * SECOND), ClockChange::STEADY).unwrap();
    process.must_be_ahead(500);
    skew.change(by(500 * SECOND), ClockChange::STEADY).unwrap();
    process.must_be_ahead(1000);
    skew.restore().unwrap();
    process.must_be_ahead(0);
    drop(process.input.take());
    process.child.wait().unwrap();
}
