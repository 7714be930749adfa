//! Leaves a `setup` command to the simulator, which runs it once for many runs and copies its files to the
//! node. The node first waits as long as the command took (`SetUpAfter`), and then repeats its request.

use crate::variables::Variables;
use linux::virtual_time::{Answer, Request, Setup};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

/// Requests the simulator to provide the result of the setup `command`. Returns true if it did, and false if
/// the caller must run the command itself. The command must be the first one that the node runs.
pub fn delegate(command: &Command, variables: &Variables) -> Result<bool, String> {
    // The simulator starts it through env(1), which would take such a name for a variable.
    let is_assignment = command.get_program().as_encoded_bytes().contains(&b'=');
    if is_assignment || fs::read_dir(&variables.data).is_ok_and(|mut entries| entries.next().is_some()) {
        return Ok(false);
    }

    let inherited = env::vars_os().filter(|(name, _)| name != cluster::TASK_VARIABLE);
    let added = command.get_envs().filter_map(|(name, value)| Some((name.into(), value?.into())));
    let setup = Setup {
        command: [command.get_program()].into_iter().chain(command.get_args()).map(Into::into).collect(),
        environment: inherited.chain(added).collect(),
        directory: command.get_current_dir().unwrap_or(&variables.home).to_owned(),
        node_directory: variables.dir.clone(),
    };

    let mut answer = request(&setup, Duration::ZERO)?;
    if let Answer::SetUpAfter(duration) = answer {
        thread::sleep(duration);
        answer = request(&setup, duration)?;
    }
    Ok(matches!(answer, Answer::Done))
}

fn request(setup: &Setup, waited: Duration) -> Result<Answer, String> {
    Request::SetUp(setup.clone(), waited)
        .send()
        .map_err(|why| format!("cannot simulate the command `setup`: {why}"))
}
