//! `tribunal up` and `tribunal fault`: a cluster that gets its faults by hand.
//!
//! `up` runs a test without planned faults, and prints the addresses of its nodes. `fault` runs in another
//! process: it connects to `up` by way of the run directory, sends faults, and prints their results. When the
//! cluster ends, its run is checked and reported like that of `tribunal test`.

use super::args::{FaultArgs, TestArgs};
use super::exit::{Exit, Failure};
use super::terminal::{self, signals};
use super::test;
use cluster::HarnessError;
use runner::check::fault_results::FaultResult;
use runner::report::count::counted;
use runner::report::text;
use runner::run::by_hand::{Connection, Response, Session};
use runner::run::{Deployed, Reporter, Test};
use runner::spec::{Faults, Input, TestSpec, setup};
use serde_json::json;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::atomic::Ordering;
use systems::{NodeVariables, SystemSpec};

/// Runs a cluster until Ctrl-C, or until the command after `--` has ended. Returns the exit code of the
/// verdict, or `Exit::Invalid` if the command has failed. The code is never `Exit::Valid` if the command was
/// cut off, or if a fault had no effect and no caller of `tribunal fault` has received that result.
pub fn up(mut args: TestArgs) -> Result<Exit, Failure> {
    terminal::start_logging();

    // Unlike in `tribunal test`, the command is not part of the test specification: it runs beside the
    // cluster.
    let command = std::mem::take(&mut args.command);
    let (test, auto_reason) = prepare(args).map_err(Failure::usage)?;
    terminal::print(&text::banner(&test.test_file(), auto_reason.as_deref(), test.directory()));

    let stop = signals::stop_flag_at_terminal().map_err(Failure::harness)?;
    let session = Session { command, stop, ..Session::default() };
    let announcer = &mut Announcer { has_command: !session.command.is_empty() };
    let run =
        test.with_session(session.clone()).run(announcer, &session.stop).map_err(signals::failure_of_run)?;

    let without_effect =
        run.analysis.faults.iter().filter(|attempt| attempt.result != FaultResult::Installed).count();
    let exit = test::publish(run, false).max(exit_of_command(&session));
    Ok(exit.max(exit_of_faults(&session, without_effect)))
}

/// Returns the exit code for a run in which `without_effect` faults were skipped or doubtful. A fault does
/// not count if a caller of `tribunal fault` has received its result.
fn exit_of_faults(session: &Session, without_effect: usize) -> Exit {
    let unreported = without_effect.saturating_sub(session.reported_without_effect.load(Ordering::Relaxed));
    if unreported == 0 {
        return Exit::Valid;
    }
    let why = format!("{} skipped or doubtful at the end", counted(unreported, "fault was", "faults were"));
    let advice =
        "verdict.json has the reasons. Send the traffic that a fault applies to while it is in force.";
    terminal::fail(&HarnessError::new("confirm the effect of each fault", why).advise(advice), Exit::Unknown)
}

/// Returns the exit code for the end of the user's command, and prints why it is not 0.
fn exit_of_command(session: &Session) -> Exit {
    let Some(program) = session.command.first() else { return Exit::Valid };
    let running = format!("run {program}");

    match session.status.get() {
        Some(Err(why)) => terminal::fail(&HarnessError::new(running, why), Exit::Usage),
        Some(Ok(status)) if !session.is_cut_off.load(Ordering::Relaxed) => {
            terminal::data(|| json!({"command": {"passed": status.success(), "code": status.code()}}));
            if status.success() {
                return Exit::Valid;
            }
            let why = format!("{program} has failed with {status}");
            terminal::fail(&HarnessError::new("pass the test", why), Exit::Invalid)
        }
        _ => {
            let why = "a signal, --time-limit or an error has ended the cluster first, so it has not passed";
            terminal::fail(&HarnessError::new(running, why), Exit::Unknown)
        }
    }
}

/// Returns a test without planned faults, and the reason if `--on auto` chose local processes.
fn prepare(args: TestArgs) -> Result<(Deployed, Option<String>), HarnessError> {
    let (spec, auto_reason) = test::spec_of(args)?;
    if spec.faults != Faults::Default || spec.swarm || spec.disk_model.is_some() || spec.first_start.is_some()
    {
        let why = "`up` takes its faults from `tribunal fault`; for planned ones, use `tribunal test`";
        return Err(HarnessError::new("give faults by hand", why));
    }
    if spec.on.is_deterministic()
        || runner::spec::programs::is_program(&spec.system)
        || matches!(setup::system(&spec)?, SystemSpec::Protocol(_))
    {
        let why = "that needs a system with a definition, on netns, local, docker, kubernetes or ssh";
        return Err(HarnessError::new("give faults by hand", why));
    }

    let workload = spec.workload.clone().or_else(|| Some(workloads::own::NONE.to_owned()));
    let faults = Faults::Plan(Input::Value(nemesis::Plan::default()));
    // Also in CI, the cluster stays for as long as the user's command needs it.
    let fail_fast = spec.fail_fast.or(Some(false));
    Ok((Test::from(TestSpec { workload, faults, fail_fast, ..spec }).prepare()?, auto_reason))
}

/// Prints the addresses. A line of progress would be in the way of the user's command.
struct Announcer {
    has_command: bool,
}

impl Reporter for Announcer {
    fn warning(&mut self, text: &str) {
        terminal::warn(text);
    }

    fn services(&mut self, environment: &[(String, String)]) {
        let variables: BTreeMap<_, _> = environment.iter().cloned().collect();
        terminal::data(|| json!({"environment": variables}));
        for (name, value) in environment {
            terminal::print(&format!("  {name}={value}\n"));
        }
    }

    fn nodes(&mut self, nodes: &[NodeVariables], namespace: Option<&Path>) {
        terminal::data(|| json!({"nodes": nodes, "namespace": namespace}));
        for NodeVariables { name, ip, port, .. } in nodes {
            let ports: String = port.iter().map(|(name, number)| format!("  {name} {number}")).collect();
            terminal::print(&format!("  {name:12} {ip:15}{ports}\n"));
        }
        if let Some(namespace) = namespace.map(Path::display) {
            terminal::print(&format!(
                "Only the command after -- reaches them, and root by: nsenter --net={namespace} COMMAND\n"
            ));
        }
        if self.has_command {
            terminal::print("Up until the command ends.\n");
        } else {
            terminal::print("Up until Ctrl-C. Try: tribunal fault kill:one; tribunal fault heal\n");
        }
    }
}

/// Sends faults to `tribunal up`, and prints their results. Returns `Exit::Unknown` unless all of them are in
/// force. With a command, it runs that under the faults, repairs them, and returns its exit code.
pub fn fault(args: &FaultArgs) -> ExitCode {
    let run = args.run.clone().unwrap_or_else(|| args.store.join("latest"));
    let mut connection = match Connection::open(&run, &args.faults, !args.command.is_empty()) {
        Ok(connection) => connection,
        Err(why) => return fail_to_reach(&run, why).into(),
    };

    let injected = print_responses(&run, connection.responses());
    if injected != Exit::Valid {
        return injected.into();
    }
    let Some((program, arguments)) = args.command.split_first() else { return Exit::Valid.into() };
    let status = Command::new(program).args(arguments).status();
    let repaired = print_responses(&run, connection.repair());

    let status = match status {
        Ok(status) => status,
        Err(why) => {
            return terminal::fail(&HarnessError::new(format!("run {program}"), why), Exit::Usage).into();
        }
    };
    match status.code().and_then(|code| u8::try_from(code).ok()) {
        // A command that has passed has shown nothing if its fault had no effect.
        Some(0) => repaired.into(),
        Some(code) => ExitCode::from(code),
        None => Exit::Invalid.into(),
    }
}

/// Prints why the cluster with the run directory `run` cannot be reached.
fn fail_to_reach(run: &Path, why: io::Error) -> Exit {
    let error = HarnessError::new(format!("send a fault to {}", run.display()), why);
    let advice = "Start the cluster with `tribunal up`, as the same user; if that is elsewhere, name its directory with --run.";
    terminal::fail(&error.advise(advice), Exit::Usage)
}

/// Prints the results of faults, or why there are none. Returns the worst of their exit codes.
fn print_responses(run: &Path, responses: io::Result<Vec<Response>>) -> Exit {
    match responses {
        Ok(responses) => responses.iter().map(print_response).fold(Exit::Valid, Exit::max),
        Err(why) => fail_to_reach(run, why),
    }
}

/// Prints the result of a fault. Returns `Exit::Unknown` if the fault was skipped or is doubtful.
fn print_response(response: &Response) -> Exit {
    let (line, exit) = match response {
        Response::Installed { fault, evidence } => (format!("{fault}: installed: {evidence}"), Exit::Valid),
        Response::Waiting { fault } => {
            (format!("{fault}: in force, but nothing was sent there yet"), Exit::Valid)
        }
        Response::Skipped { fault, evidence } => (format!("{fault}: skipped: {evidence}"), Exit::Unknown),
        Response::Doubtful { fault, evidence } => (format!("{fault}: doubtful: {evidence}"), Exit::Unknown),
        Response::Refused { error } => {
            return terminal::fail(&HarnessError::new("inject this", error), Exit::Usage);
        }
        Response::Done => return Exit::Valid,
    };
    terminal::data(|| json!(response));
    terminal::print(&(line + "\n"));
    exit
}
