//! Runs the program under test, reads what it has stored, and finds its processes.

use base64::Engine;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, Output};
use std::time::{Duration, Instant};

/// Installs a copy of a program or script.
///
/// Linux starts no program that is open for writing. If this process wrote it, processes that other tests
/// start meanwhile would hold it open, so `install` writes it.
pub fn install(original: &Path, program: &Path) {
    let done = Command::new("install").args([original, program]).status();
    assert!(done.expect("there is install").success());
}

/// Installs a script with this text, which can be started at once.
pub fn install_script(text: &str, program: &Path) {
    let draft = program.with_extension("draft");
    std::fs::write(&draft, text).expect("it can be written");
    install(&draft, program);
}

/// Returns the command of the program under test.
pub fn tribunal(args: &[&str], store: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    command.args(args).env("TRIBUNAL_STORE", store).env_remove("RUST_LOG");
    // Containers and hosts get the dynamically linked program, as they do after `cargo install`.
    command.env_remove("TRIBUNAL_STATIC");
    // It would hide that a node does not flush its output.
    command.env_remove("PYTHONUNBUFFERED");
    // Looking for the needed faults repeats each invalid run many times.
    command.env("TRIBUNAL_NEARBY_FAULTS", "1");
    // Saved virtual machines belong to this build, not into the user's cache. `clean` would remove those of
    // other tests.
    let cache = if args.first() == Some(&"clean") { store } else { Path::new(env!("CARGO_TARGET_TMPDIR")) };
    command.env("XDG_CACHE_HOME", cache);
    command
}

/// Runs the program and waits for its exit.
pub fn run(args: &[&str], store: &Path) -> ProgramResult {
    tribunal(args, store).result()
}

/// Runs the program with the words of a line, and waits for its exit.
pub fn run_line(line: &str, store: &Path) -> ProgramResult {
    run(&line.split_whitespace().collect::<Vec<_>>(), store)
}

/// Returns a shell that finds the program on its `PATH` and has no other variable. It prints errors to
/// standard output.
pub fn session(line: &str, directory: &Path) -> Command {
    let programs = Path::new(env!("CARGO_BIN_EXE_tribunal")).parent().expect("it is in a folder");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec 2>&1; {line}")]).current_dir(directory).env_clear().env("PATH", path);
    shell
}

/// Parses each line of a text as JSON.
pub fn json_lines(text: &str) -> Vec<serde_json::Value> {
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// Reads a JSON file that the program has written.
pub fn json_file(path: &Path) -> serde_json::Value {
    let bytes = std::fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_slice(&bytes).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Reads the page that the output of a sweep names.
pub fn page_of_sweep(output: &str) -> String {
    let path = output.lines().find_map(|line| line.strip_prefix("report:")).expect("a page is named");
    std::fs::read_to_string(path.trim()).expect("the page can be read")
}

/// Returns the data that a page has packed.
pub fn data_of_page(page: &str) -> String {
    let is_packed = |letter: char| letter.is_ascii_alphanumeric() || "+/=".contains(letter);
    let packed = page.split(|letter| !is_packed(letter)).max_by_key(|word| word.len()).expect("it has data");
    let bytes = base64::engine::general_purpose::STANDARD.decode(packed).expect("it is Base64");

    let mut data = Vec::new();
    flate2::read::GzDecoder::new(&bytes[..]).read_to_end(&mut data).expect("it is gzip");
    String::from_utf8_lossy(&data).into_owned()
}

/// Returns the description of the run with which the data of a page begins.
pub fn meta_of_page(page: &str) -> serde_json::Value {
    let data = data_of_page(page);
    let json = &data[data.find(r#"{""#).expect("the page has data")..];
    serde_json::Deserializer::from_str(json).into_iter().next().expect("it has a value").expect("it is JSON")
}

/// Returns the history of the latest run in a store, which is empty until there is one.
pub fn history_so_far(store: &Path) -> String {
    std::fs::read_to_string(store.join("latest/history.jsonl")).unwrap_or_default()
}

/// Returns the digest of the latest run in a store.
pub fn latest_digest(store: &Path) -> String {
    json_file(&store.join("latest/verdict.json"))["digest"].as_str().expect("it has a digest").to_owned()
}

/// Sends a signal to a process that a test has started, or to one of its descendants.
pub fn send(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid.cast_signed()), signal).expect("it runs");
}

/// Sends SIGTERM to a process that a test has started.
pub fn terminate(child: &Child) {
    send(child.id(), Signal::SIGTERM);
}

/// Runs commands to their end.
pub trait Finish {
    /// Runs the command and waits for its exit.
    fn result(&mut self) -> ProgramResult;
}

impl Finish for Command {
    fn result(&mut self) -> ProgramResult {
        ProgramResult::of(self.output().unwrap_or_else(|error| panic!("{:?}: {error}", self.get_program())))
    }
}

/// The exit code and the output of a run of the program under test.
pub struct ProgramResult {
    /// The exit code; `None` after a signal.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl ProgramResult {
    /// Converts the output of a process, without the progress of a sweep, which depends on the speed of the
    /// machine.
    pub fn of(output: Output) -> ProgramResult {
        let text = |bytes: Vec<u8>| {
            String::from_utf8_lossy(&bytes)
                .split_inclusive('\n')
                .filter(|line| !line.starts_with("progress: "))
                .collect()
        };
        ProgramResult { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    /// Returns the exit code and all output, for failure messages.
    pub fn transcript(&self) -> String {
        format!("exit {:?}\n{}{}", self.code, self.out, self.err)
    }

    /// Asserts the exit code.
    #[track_caller]
    pub fn assert_code(&self, code: i32) {
        assert!(self.code == Some(code), "expected exit {code}, but {}", self.transcript());
    }

    /// Asserts the exit code, and that standard output has these texts.
    #[track_caller]
    pub fn assert_out(&self, code: i32, texts: &[&str]) {
        self.assert_in(&self.out, code, texts);
    }

    /// Asserts the exit code, and that standard error has these texts.
    #[track_caller]
    pub fn assert_err(&self, code: i32, texts: &[&str]) {
        self.assert_in(&self.err, code, texts);
    }

    /// Asserts the exit code, and that each of these texts is in one of the outputs.
    #[track_caller]
    pub fn assert_transcript(&self, code: i32, texts: &[&str]) {
        self.assert_in(&self.transcript(), code, texts);
    }

    #[track_caller]
    fn assert_in(&self, output: &str, code: i32, texts: &[&str]) {
        let is_right = self.code == Some(code) && texts.iter().all(|text| output.contains(text));
        assert!(is_right, "expected exit {code} with {texts:?}, but {}", self.transcript());
    }
}

/// Returns the command lines of nodes with `path` in them; a node's data directory is an argument.
pub fn processes_of(path: &Path) -> Vec<String> {
    processes_with(path, " node ")
}

/// Returns the command lines of processes that contain both `path` and `words`.
pub fn processes_with(path: &Path, words: &str) -> Vec<String> {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let path = path.to_str().expect("temporary paths are text");
    let lines = command_lines().into_iter().map(|(_, line)| line);
    lines.filter(|line| line.contains(path) && line.contains(words)).collect()
}

/// Returns the ids and the command lines of all processes. A zombie has an empty command line.
pub fn command_lines() -> Vec<(u32, String)> {
    let read = |process: std::fs::DirEntry| {
        let pid = process.file_name().to_str()?.parse().ok()?;
        let line = std::fs::read(process.path().join("cmdline")).ok()?;
        Some((pid, String::from_utf8_lossy(&line).replace('\0', " ")))
    };
    std::fs::read_dir("/proc").expect("there is /proc").flatten().filter_map(read).collect()
}

/// Waits until `done` returns true. Panics with `what` after a time that only a defect reaches, also on a
/// busy machine.
pub fn wait_until(what: &str, done: impl FnMut() -> bool) {
    wait_at_most(120, what, done);
}

/// Waits until `done` returns true, or panics with `what` after this time.
pub fn wait_at_most(seconds: u64, what: &str, mut done: impl FnMut() -> bool) {
    let limit = Instant::now() + Duration::from_secs(seconds);
    while !done() {
        assert!(Instant::now() < limit, "not within {seconds} s: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
