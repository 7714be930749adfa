//! Runs a suite inside a service of a Compose file, as `docker compose exec` and `docker compose run` do.
//!
//! A *suite* is the user's own test command. With real containers, Compose runs it. In the simulator, the
//! command is passed to the supervisor of the simulated container through files in the run directory.

use crate::spec::suite::InService;
use crate::store::files;
use live::{FILE_FOR_SUITES, SUITE_DIRECTORY};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use systems::Variables;
use systems::command::{self, Finished};
use systems::supervisor::test_commands::{FOLDER, SHORT_INTERVAL};

impl InService {
    /// Runs the suite for at most `limit`, or until `stop` becomes true.
    pub fn run(&self, variables: &Variables, limit: Duration, stop: &AtomicBool) -> Result<Finished, String> {
        // `variables.dir` is the directory of a node: `RUN/nodes/NODE`.
        let run = variables.dir.ancestors().nth(2).unwrap_or(Path::new("."));
        if linux::virtual_time::is_inside() {
            return self.run_simulated(run, &self.directory(variables).join(FOLDER), limit, stop);
        }

        // Without the file of this run, Compose would act on the user's own containers.
        let file = format!("--file={}", run.join("nodes/services").join(FILE_FOR_SUITES).display());
        let verb: &[&str] =
            if self.has_own_container { &["run", "--rm", "--no-deps", "-T"] } else { &["exec", "-T"] };
        let mut words = self.program.clone();
        words.push(file);
        words.extend(verb.iter().map(|word| (*word).to_owned()));
        words.extend(self.arguments.iter().cloned());
        command::run(command::prepare(&words, Path::new("."))?, limit, Some(stop))
    }

    /// Returns the directory of the suite's container in the simulator, relative to the run directory.
    fn directory(&self, variables: &Variables) -> PathBuf {
        if self.has_own_container {
            return SUITE_DIRECTORY.into();
        }
        match variables.roles().into_iter().find(|(role, _)| *role == self.service) {
            Some((_, nodes)) => format!("nodes/n{}", nodes[0].id).into(),
            None => format!("nodes/service-{}-1", self.service).into(),
        }
    }

    fn cannot_start(&self, why: &std::io::Error) -> String {
        format!("cannot start it in {}: {why}", self.service)
    }

    /// Has the supervisor of a simulated container run the suite. The supervisor reads the command from a
    /// file `N.start` in `folder`, and writes the output to `N.log` and the exit code to `N.exit`. After a
    /// timeout or a stop, this function writes `N.kill`.
    fn run_simulated(
        &self,
        run: &Path,
        folder: &Path,
        limit: Duration,
        stop: &AtomicBool,
    ) -> Result<Finished, String> {
        let mut names = (1..u32::MAX).map(|number| folder.join(format!("{number}.start")));
        let start = names.find(|name| !run.join(name).exists()).unwrap_or_default();
        let command = serde_json::to_string(&self.command).unwrap_or_default();
        files::create_directory(run, folder).map_err(|why| self.cannot_start(&why))?;
        files::replace_unmasked(run, &start, command).map_err(|why| self.cannot_start(&why))?;

        let begin = Instant::now();
        let exit = start.with_extension("exit");
        while begin.elapsed() < limit && !stop.load(Ordering::Relaxed) {
            if run.join(&exit).exists()
                && let Ok(code) = read_or_empty(run, &exit).parse::<u8>()
            {
                // A wait status has the exit code in its second byte.
                let status = ExitStatus::from_raw(i32::from(code) << 8);
                return Ok(Finished::new(status, read_or_empty(run, &start.with_extension("log"))));
            }
            std::thread::sleep(SHORT_INTERVAL);
        }
        files::replace(run, start.with_extension("kill"), "").map_err(|why| self.cannot_start(&why))?;
        Err(format!("it did not exit within {} s", begin.elapsed().as_secs()))
    }
}

fn read_or_empty(run: &Path, name: &Path) -> String {
    String::from_utf8_lossy(&files::read(run, name).unwrap_or_default()).into_owned()
}
