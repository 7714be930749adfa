//! What the program prints, and the signals that it gets.

pub mod escape;
pub mod github;
pub mod progress;
pub mod signals;
pub mod sweep_progress;

use crate::cli::exit::{Exit, Failure};
use cluster::HarnessError;
use explore::Listener;
use runner::spec::secrets;
use serde_json::{Value, json};
use std::io::{ErrorKind, IsTerminal, Write as _, stderr, stdout};
use std::sync::atomic::{AtomicBool, Ordering};
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::{EnvFilter, Registry};

/// Whether standard output is only for [`data`].
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Prints the progress, the warnings and the errors of many runs.
pub struct Terminal;

impl Listener for Terminal {
    fn status(&self, line: &str) {
        progress::show(line);
    }

    fn warning(&self, text: &str) {
        warn(text);
    }

    fn error(&self, error: &HarnessError) {
        fail(error, Exit::Harness);
    }
}

/// Makes [`data`] print to standard output, and all text go to standard error.
pub fn use_json() {
    IS_JSON.store(true, Ordering::Relaxed);
}

/// Prints a result as one line of JSON, if the user wants that.
pub fn data(value: impl FnOnce() -> Value) {
    if IS_JSON.load(Ordering::Relaxed) {
        let written = writeln!(stdout(), "{}", escape::escaped(&value().to_string(), false));
        if let Err(error) = written
            && error.kind() != ErrorKind::BrokenPipe
        {
            warn(&format!("cannot write the result to standard output: {error}"));
        }
    }
}

/// Sends log lines to standard error: warnings, or what `RUST_LOG` selects. The warnings of `fuser`, the
/// library behind lossy disks, are left out, because it reports every disk that is removed under its node,
/// which is a fault that we inject.
pub fn start_logging() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn,fuser=off"));
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
    let lines = lines.with_writer(|| escape::EscapedStderr);

    // Times and modules help only someone who has asked for a log.
    let _ = match std::env::var_os(EnvFilter::DEFAULT_ENV) {
        Some(_) => lines.try_init(),
        None => lines.event_format(LikeWarnings).try_init(),
    };
}

/// Formats a log line as [`warn`] does.
struct LikeWarnings;

impl FormatEvent<Registry, DefaultFields> for LikeWarnings {
    fn format_event(
        &self,
        context: &FmtContext<'_, Registry, DefaultFields>,
        mut writer: Writer<'_>,
        event: &tracing::Event<'_>,
    ) -> std::fmt::Result {
        writer.write_str("tribunal: ")?;
        context.format_fields(writer.by_ref(), event)?;
        writeln!(writer)
    }
}

/// Prints text to standard output. If that fails, the error is printed, but does not affect the exit code.
pub fn print(text: &str) {
    print_result(text);
}

/// Prints a result to standard output. Returns `Exit::Harness` if that fails, otherwise `Exit::Valid`,
/// whatever the result is. A closed pipe is not an error.
pub fn print_result(text: &str) -> Exit {
    print_unescaped(&escape::escaped(text, stdout().is_terminal()))
}

/// Like [`print_result`], for a text that is meant as a command to a CI system.
pub fn print_unescaped(text: &str) -> Exit {
    let text = secrets::known().masked(text);
    if IS_JSON.load(Ordering::Relaxed) {
        let _ = stderr().write_all(text.as_bytes());
        return Exit::Valid;
    }
    match stdout().write_all(text.as_bytes()).and_then(|()| stdout().flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            fail(&HarnessError::new("write the result to standard output", error), Exit::Harness)
        }
        _ => Exit::Valid,
    }
}

/// Prints an error to standard error, and returns `exit`.
pub fn fail(error: &HarnessError, exit: Exit) -> Exit {
    warn(&error.to_string());
    data(|| json!({"error": error.to_string()}));
    exit
}

/// Prints the error of a command that has failed. Returns the exit code of the command.
pub fn conclude(ended: Result<Exit, Failure>) -> Exit {
    ended.unwrap_or_else(|Failure { error, exit }| fail(&error, exit))
}

/// Prints a warning to standard error. It does not affect the verdict.
pub fn warn(text: &str) {
    continue_warning(&format!("tribunal: {text}"));
}

/// Prints another line of the previous warning, which does not begin with `tribunal: `.
pub fn continue_warning(text: &str) {
    let _ = writeln!(stderr(), "{}", escape::escaped(text, false));
}
