//! Finds the message of a panic at the end of a log. The runtimes of Go and Rust print further lines after
//! it, which name no cause.

/// Returns the message with which a program has ended, if the log ends with what its runtime prints after
/// that.
pub fn message(log: &str) -> Option<String> {
    // The last line may be that of the supervisor.
    let ends_with = |is_end: fn(&str) -> bool| log.lines().rev().take(2).any(is_end);
    let mut lines = log.lines().rev();

    if ends_with(|line| line.starts_with('\t') && line.contains(".go:")) {
        let first = lines.find(|line| line.starts_with("panic: ") || line.starts_with("fatal error: "))?;
        let mut stack = log
            .rsplit_once(first)?
            .1
            .lines()
            .skip_while(|line| !line.starts_with("goroutine "))
            .skip(1)
            .step_by(2);
        let is_own = |call: &&str| {
            !call.starts_with("runtime.") && !["anic", "go.uber.org/zap"].iter().any(|it| call.contains(it))
        };
        let function = stack.find(is_own).and_then(|call| call.rsplit_once('(')?.0.rsplit('/').next());
        return Some(function.map_or(first.to_owned(), |function| format!("{first}, in {function}")));
    }
    if ends_with(|line| line.starts_with("note: ") && line.contains("RUST_BACKTRACE")) {
        let (_, panic) = log.rsplit_once(" panicked at ")?;
        return Some(format!("panicked at {}", Vec::from_iter(panic.lines().take(2)).join(" ")));
    }

    // PostgreSQL ends with the same line after each error.
    let mut before = lines.take(4).skip_while(|line| !line.ends_with("database system is shut down"));
    before.find(|line| line.contains(" FATAL: ") || line.contains(" PANIC: ")).map(str::to_owned)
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
