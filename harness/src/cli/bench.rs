//! `tribunal bench`: prints the measurements of checkers, protocols and clients as tables.

use super::args::{BenchArgs, BenchTarget, CORPUS_VARIABLE};
use super::exit::{Exit, Failure};
use super::terminal::{self, progress, signals};
use crate::bench::machine::Machine;
use crate::bench::scratch::Scratch;
use crate::bench::table::{Line, Table};
use crate::bench::{Selection, clients, measure, measure_in_child, peer, protocols, rows};
use cluster::HarnessError;
use std::net::SocketAddr;

/// Runs the benchmarks that `args` selects, and prints their table. Returns `Exit::Invalid` if a verdict was
/// wrong, and `Exit::Unknown` if a checker reached none.
pub fn bench(args: &BenchArgs) -> Result<Exit, Failure> {
    warn_without_effect(args);
    let filter = args.filter.clone().unwrap_or_default();
    let selection = Selection { filter, quick: args.quick, large: args.large };
    match (args.what, &args.measure) {
        (BenchTarget::Protocols, _) => of_protocols(&selection, args.json),
        (BenchTarget::Clients, _) => match args.answer {
            Some(address) => answer_clients(address),
            None => of_clients(&selection, args.json),
        },
        (BenchTarget::Checkers, Some(row)) => measure_here(row, args),
        (BenchTarget::Checkers, None) => of_checkers(&selection, args),
    }
}

/// Runs as the system that answers the clients of `bench clients` at once.
fn answer_clients(address: SocketAddr) -> Result<Exit, Failure> {
    match clients::stub::serve(address) {
        Ok(()) => Ok(Exit::Valid),
        Err(error) => Err(Failure::harness(HarnessError::new(format!("listen on {address}"), error))),
    }
}

/// Warns of options that these benchmarks ignore.
fn warn_without_effect(args: &BenchArgs) {
    let checkers = args.what == BenchTarget::Checkers;
    let protocols = args.what == BenchTarget::Protocols;
    // A value from the environment does not count, because the variable may be set for all benchmarks.
    let corpus = args.corpus.as_ref().map(|path| path.as_os_str().to_owned());
    for (ignored, flag) in [
        (args.quick && protocols, "--quick"),
        (args.large && !checkers, "--large"),
        (args.peer.is_some() && !checkers, "--peer"),
        (corpus != std::env::var_os(CORPUS_VARIABLE) && !checkers, "--histories"),
    ] {
        if ignored {
            terminal::warn(&format!("{flag} has no effect on these benchmarks"));
        }
    }
}

/// Measures one row in this process and prints the numbers for the parent process.
fn measure_here(name: &str, args: &BenchArgs) -> Result<Exit, Failure> {
    let row = rows::all().into_iter().find(|row| row.name == name);
    let row = row.ok_or_else(|| usage(format!("there is no benchmark {name:?}")))?;
    let file = args.file.as_deref().ok_or_else(|| usage("--measure requires --file".to_owned()))?;
    let measured = measure::measure(&row, file).map_err(Failure::harness)?;
    terminal::print(&format!("{}\n", serde_json::json!(measured)));
    Ok(Exit::Valid)
}

fn usage(why: String) -> Failure {
    Failure::usage(HarnessError::new("run the benchmarks", why))
}

fn scratch() -> Result<Scratch, Failure> {
    Scratch::new(signals::on_signal).map_err(Failure::harness)
}

/// Measures the checkers, each in a child process. Returns the exit code for the worst verdict.
fn of_checkers(selection: &Selection, args: &BenchArgs) -> Result<Exit, Failure> {
    let peer = args.peer.as_deref();
    let rows = selection.checkers();
    if rows.is_empty() {
        return Err(usage(format!("no benchmark has {:?} in its name", selection.filter)));
    }
    if peer.is_some() && !rows.iter().any(peer::applies_to) {
        terminal::warn(
            "--peer has no effect: it is measured on generated histories of registers, and none is selected",
        );
    }

    let scratch = scratch()?;
    let mut table = Table::new(Machine::here(), args.json);
    terminal::print(&table.header());

    let exit = measure_each(
        &rows,
        |row| row.name,
        |row| measure_in_child(row, args.corpus.as_deref(), peer, &scratch),
        |row, measured| {
            let Some((measured, peer)) = measured else {
                terminal::warn(&format!(
                    "{}: not measured, its histories were not found (see --histories)",
                    row.name
                ));
                return Exit::Valid;
            };
            let line = Line { row, measured: &measured, peer: peer.as_ref() };
            terminal::print(&table.line(&line));
            line.verdict().into()
        },
    );

    terminal::print(&table.footer());
    Ok(exit)
}

/// Measures the protocols. Returns the exit code for the worst verdict on their histories.
fn of_protocols(selection: &Selection, json: bool) -> Result<Exit, Failure> {
    let names = protocols::selected(selection);
    if names.is_empty() {
        return Err(usage(format!("no protocol has {:?} in its name", selection.filter)));
    }
    if !json {
        terminal::print(protocols::HEAD);
    }

    Ok(measure_each(
        &names,
        |name| name,
        |name| protocols::measure(name),
        |_, measured| {
            let line = if json { serde_json::json!(measured).to_string() } else { measured.line() };
            terminal::print(&format!("{line}\n"));
            measured.verdict().into()
        },
    ))
}

/// Measures the clients. Returns `Exit::Valid` even if a goal is missed.
fn of_clients(selection: &Selection, json: bool) -> Result<Exit, Failure> {
    let rows = clients::selected(selection);
    if rows.is_empty() {
        return Err(usage(format!("no client has {:?} in its name", selection.filter)));
    }
    if !json {
        terminal::print(clients::HEAD);
    }

    let scratch = scratch()?;
    Ok(measure_each(
        &rows,
        |row| row.name,
        |row| clients::fastest(row, selection, &scratch),
        |row, measured| {
            let line = if json { row.json(&measured) } else { row.line(&measured) };
            terminal::print(&format!("{line}\n"));
            Exit::Valid
        },
    ))
}

/// Calls `measure` for each row while its name is shown, and then `print`, which returns its exit code. An
/// error does not prevent the other rows. Returns the worst exit code.
fn measure_each<R, M>(
    rows: &[R],
    name: impl Fn(&R) -> &'static str,
    measure: impl Fn(&R) -> Result<M, HarnessError>,
    mut print: impl FnMut(&R, M) -> Exit,
) -> Exit {
    let mut exit = Exit::Valid;
    for (number, row) in rows.iter().enumerate() {
        progress::show(&format!("{} of {}: {}", number + 1, rows.len(), name(row)));
        let measured = measure(row);
        progress::show("");

        let exit_of_row = match measured {
            Ok(measured) => print(row, measured),
            Err(error) => terminal::fail(&error, Exit::Harness),
        };
        exit = exit.max(exit_of_row);
    }
    exit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_in_one_row_does_not_prevent_the_others() {
        let measured = |rows: &[&'static str]| {
            let measure = |row: &&'static str| match *row {
                "missing" => Err(HarnessError::new("measure it", "it is missing")),
                "wrong" => Ok(Exit::Invalid),
                _ => Ok(Exit::Valid),
            };
            measure_each(rows, |row| *row, measure, |_, exit| exit)
        };
        assert_eq!(measured(&["fast", "slow"]), Exit::Valid);
        assert_eq!(measured(&["missing", "fast"]), Exit::Harness);
        assert_eq!(measured(&["missing", "wrong", "fast"]), Exit::Invalid);
    }
}
