//! Finds the message of a panic at the end of a log. The runtimes of Go and Rust print further lines after
//! it, which name no cause.

/// Returns the message with which a program has ended, if the log ends with what its runtime prints after
/// that.
pub fn message(log: &str) -> Option<String> {
    if ends_with(log, |line| line.starts_with('\t') && line.contains(".go:")) {
        return go_panic(log);
    }
    if ends_with(log, |line| line.starts_with("note: ") && line.contains("RUST_BACKTRACE")) {
        let (_, panic) = log.rsplit_once(" panicked at ")?;
        let place_and_message: Vec<&str> = panic.lines().take(2).collect();
        return Some(format!("panicked at {}", place_and_message.join(" ")));
    }

    // PostgreSQL ends with the same line after each error, so the cause is in the lines before it.
    let mut before =
        log.lines().rev().take(4).skip_while(|line| !line.ends_with("database system is shut down"));
    before.find(|line| line.contains(" FATAL: ") || line.contains(" PANIC: ")).map(str::to_owned)
}

/// Returns whether the cause of an exit is a panic or a failed assertion, and no refusal to run.
pub fn is_failed_assertion(cause: &str) -> bool {
    let is_panic = ["panic: ", "panicked at ", "fatal error: "].iter().any(|start| cause.starts_with(start));
    is_panic || cause.contains("AssertionError") || cause.contains("ssertion") && cause.contains("failed")
}

/// Returns whether `is_end` accepts one of the last two lines. The very last may be from a supervisor.
fn ends_with(log: &str, is_end: fn(&str) -> bool) -> bool {
    log.lines().rev().take(2).any(is_end)
}

/// Returns the last panic of a Go program, with the function that has caused it.
fn go_panic(log: &str) -> Option<String> {
    let message =
        log.lines().rev().find(|line| line.starts_with("panic: ") || line.starts_with("fatal error: "))?;
    let (_, after_message) = log.rsplit_once(message)?;

    // Each frame has two lines: the call, and its place in a file.
    let mut calls =
        after_message.lines().skip_while(|line| !line.starts_with("goroutine ")).skip(1).step_by(2);
    match calls.find(|call| !only_raises_panic(call)).and_then(function_name) {
        Some(function) => Some(format!("{message}, in {function}")),
        None => Some(message.to_owned()),
    }
}

/// Returns whether a call is one of the runtime or of a logger, or has `panic` or `Panic` in its name.
fn only_raises_panic(call: &str) -> bool {
    call.starts_with("runtime.") || call.contains("anic") || call.contains("go.uber.org/zap")
}

/// Returns the function of a call, without its arguments and the path of its package.
fn function_name(call: &str) -> Option<&str> {
    let (path, _arguments) = call.rsplit_once('(')?;
    path.rsplit('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_panic_that_ends_the_log_counts() {
        let go = "ready\npanic: no such key\n\ngoroutine 1 [running]:\nmain.main()\n\t/src/main.go:9 +0x1f\n";
        let rust = "thread 'main' panicked at src/main.rs:9:5:\nno such key\nnote: run with `RUST_BACKTRACE=1` to see more\n";

        for (log, expected) in
            [(go, "panic: no such key, in main.main"), (rust, "panicked at src/main.rs:9:5: no such key")]
        {
            assert_eq!(message(log).as_deref(), Some(expected));
            assert_eq!(message(&format!("{log}server exited: exit status: 2\n")).as_deref(), Some(expected));
            assert_eq!(message(&format!("{log}starting\nthe disk is full\n")), None);
        }
    }
}
