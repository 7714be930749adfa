//! `--on local`: processes on this machine, without any privileges.

use super::nodes::maelstrom_programs::{self, Clock};
use super::nodes::processes::{self, StartedBy};
use super::nodes::program;
use super::{Backend, Created, Form, Properties, Request};
use cluster::HarnessError;
use live::LocalCluster;

/// The backend of local processes.
pub struct Local;

impl Backend for Local {
    fn name(&self) -> &'static str {
        "local"
    }

    fn properties(&self) -> Properties {
        Properties { delays_threads: true, ..Properties::PROCESSES }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        let cluster = match request.form() {
            Some(Form::Maelstrom) => maelstrom_programs::cluster(request, Clock::Real),
            _ => processes::cluster(request, program::find()?, StartedBy::Tribunal, LocalCluster::new),
        };
        cluster.map(Created::Cluster)
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Maelstrom]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    #[test]
    fn a_missing_run_directory_is_named() {
        program::use_own();
        let request = Request::new(systems::find("raft").unwrap(), 3, 0, PathBuf::from("/nonexistent/run"));
        let error = Local.create(&request).err().unwrap().to_string();
        assert!(error.starts_with("cannot find the directory /nonexistent/run: No such file"), "{error}");
    }
}
