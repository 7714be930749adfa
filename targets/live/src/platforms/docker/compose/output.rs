//! The output of the containers of a project, which would be removed with them.

use crate::platforms::docker::container_info::ContainerInfo;
use crate::platforms::docker::engine::Engine;
use crate::run_id::{LABEL, RunId};
use linux::log_file;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

/// How often the size of a log is checked while it is copied.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A container of a project, and its service.
pub(super) struct ServiceContainer(ContainerInfo);

impl ServiceContainer {
    /// Returns all containers of a run, also those that have exited; none if the engine does not respond.
    pub fn all(engine: &Engine, run: RunId) -> Vec<ServiceContainer> {
        let ids = engine.run(&["ps", "--all", "--quiet", "--filter", &format!("label={LABEL}={run}")]);
        let all = ids.and_then(|ids| ContainerInfo::of_all(engine, &ids.lines().collect::<Vec<_>>()));
        all.unwrap_or_default().into_iter().map(ServiceContainer).collect()
    }

    pub fn name(&self) -> &str {
        self.0.name()
    }

    pub fn service(&self) -> &str {
        self.0.label(super::running::SERVICE)
    }

    /// Returns how the container has failed; `None` if it has not.
    pub fn failure(&self) -> Option<String> {
        let how = match self.0.exit_code() {
            Some(0) => return None,
            Some(code) => format!("has exited with {code}"),
            None if self.0.is_restarting() => "exits again and again".to_owned(),
            None if self.0.health() == Some("unhealthy") => "is unhealthy".to_owned(),
            None => return None,
        };
        Some(format!("{} {how}", self.service()))
    }

    /// Writes its output into a file in `directory` that is named after its service.
    pub fn keep(&self, engine: &Engine, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        // The replicas of a service share the file.
        let log = directory.join(format!("{}.log", self.service()));
        let file = File::options().append(true).create(true).open(&log)?;

        let mut logs = Command::new(engine.command());
        logs.args(["logs", self.name()]).stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let mut copying = logs.spawn()?;
        while copying.try_wait()?.is_none() {
            log_file::limit(&log)?;
            sleep(POLL_INTERVAL);
        }
        log_file::limit(&log)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_log_of_a_service_is_shortened_only_above_the_limit() {
        let place = tempfile::tempdir().unwrap();
        let engine = Engine::of_script(place.path(), "echo last");
        let info = json!({
            "Id": "1",
            "Name": "/a",
            "State": {"Running": false, "ExitCode": 0},
            "Config": {"Labels": {(super::super::running::SERVICE): "db"}},
        });
        let container = ServiceContainer(serde_json::from_value(info).unwrap());
        let log = place.path().join("db.log");
        File::create(&log).unwrap().set_len(log_file::LIMIT - 5).unwrap();

        container.keep(&engine, place.path()).unwrap();
        assert_eq!(fs::metadata(&log).unwrap().len(), log_file::LIMIT);

        container.keep(&engine, place.path()).unwrap();
        assert!(log_file::was_shortened(&File::open(&log).unwrap()));
        assert_eq!(log_file::tail(&log, 10).unwrap(), b"last\nlast\n");
    }
}
