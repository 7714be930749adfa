//! Runs a suite inside a service of a Compose file, as `docker compose exec` and `docker compose run` do.

use crate::spec::suite::InService;
use crate::store::files;
use live::internal::{FILE_FOR_SUITES, SUITE_DIRECTORY};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use systems::Variables;
use systems::command::{self, Finished};
use systems::supervisor::test_commands::{FOLDER, SHORT_INTERVAL};

impl InService {
    /// Runs it for at most `limit`, or until `stop` becomes true.
    pub fn run(&self, variables: &Variables, limit: Duration, stop: &AtomicBool) -> Result<Finished, String> {
        // That is the directory of a node.
        let run = variables.dir.ancestors().nth(2).unwrap_or(Path::new("."));
        if linux::virtual_time::internal::is_inside() {
            return self.run_simulated(run, &self.directory(variables).join(FOLDER), limit, stop);
        }

        // Without the file of this run, Compose would act on the user's own containers.
        let file = format!("--file={}", run.join("nodes/services").join(FILE_FOR_SUITES).display());
        let verb: &[&str] =
            if self.has_own_container { &["run", "--rm", "--no-deps", "-T"] } else { &["exec", "-T"] };
        let words = [
            self.program.clone(),
            vec![file],
            verb.iter().map(|it| (*it).to_owned()).collect(),
            self.arguments.clone(),
        ];
        command::run(command::prepare(&words.concat(), Path::new("."))?, limit, Some(stop))
    }

    /// Returns the directory of its container in the simulator.
    fn directory(&self, variables: &Variables) -> PathBuf {
        let node = variables
            .roles()
            .into_iter()
            .find(|(role, _)| *role == self.service)
            .map(|(_, nodes)| nodes[0].id);
        match node {
            _ if self.has_own_container => SUITE_DIRECTORY.into(),
            Some(id) => format!("nodes/n{id}").into(),
            None => format!("nodes/service-{}-1", self.service).into(),
        }
    }

    fn run_simulated(
        &self,
        run: &Path,
        folder: &Path,
        limit: Duration,
        stop: &AtomicBool,
    ) -> Result<Finished, String> {
        let failed = |why: std::io::Error| format!("cannot start it in {}: {why}", self.service);
        let mut names = (1..u32::MAX).map(|number| folder.join(format!("{number}.start")));
        let start = names.find(|it| !run.join(it).exists()).unwrap_or_default();
        let read = |ending| {
            String::from_utf8_lossy(&files::read(run, start.with_extension(ending)).unwrap_or_default())
                .into_owned()
        };
        files::create_directory(run, folder).map_err(failed)?;
        files::replace(run, &start, serde_json::to_string(&self.command).unwrap_or_default())
            .map_err(failed)?;

        let begin = Instant::now();
        let exit = run.join(start.with_extension("exit"));
        while begin.elapsed() < limit && !stop.load(Ordering::Relaxed) {
            if exit.exists()
                && let Ok(code) = read("exit").parse::<u8>()
            {
                return Ok(Finished::new(ExitStatus::from_raw(i32::from(code) << 8), read("log")));
            }
            std::thread::sleep(SHORT_INTERVAL);
        }
        files::replace(run, start.with_extension("kill"), "").map_err(failed)?;
        Err(format!("it did not exit within {} s", begin.elapsed().as_secs()))
    }
}
