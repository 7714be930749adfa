//! Controls nodes on this machine, in this process.

use super::node_control::NodeControl;
use crate::process;
use crate::run_id::RunId;
use agent::protocol::{Answer, Request};
use agent::{Group, NodeFaults};
use history::NodeId;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Injects faults into nodes that run on this machine. A resource limit moves its node into a new cgroup.
#[derive(Debug, Default)]
pub struct LocalControl {
    nodes: Mutex<BTreeMap<NodeId, Arc<NodeFaults>>>,
}

impl LocalControl {
    /// Returns the faults of a node.
    pub fn faults(&self, node: NodeId) -> Arc<NodeFaults> {
        Arc::clone(self.nodes.lock().entry(node).or_default())
    }
}

impl NodeControl for LocalControl {
    fn request(&self, node: NodeId, request: Request, data: Option<&Path>) -> Result<Answer, String> {
        let Request::LimitResources { pid, limit } = request else {
            return self.faults(node).run(request, data.unwrap_or(Path::new("")));
        };
        self.faults(node).limit(pid, limit, Group::New(RunId::group_name(node)?))
    }

    fn signal(&self, _: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        Ok(process::signal(pid, signal)?)
    }

    fn is_stopped(&self, _: NodeId, pid: Pid) -> Option<bool> {
        process::is_stopped(pid)
    }

    fn unmount_disks(&self) -> Vec<String> {
        let nodes = self.nodes.lock().clone();
        nodes
            .iter()
            .filter_map(|(node, faults)| Some(format!("{node}: {}", faults.unmount().err()?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::FileCorruption;
    use linux::disk::DiskFaults;
    use std::fs;

    #[test]
    #[ignore = "real: needs root and FUSE"]
    fn data_is_corrupted_and_restored_despite_a_disk_fault() {
        linux::disk::check_support().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let node = NodeId(1);
        let data = directory.path().join("data");
        fs::create_dir(&data).unwrap();
        let control = LocalControl::default();
        control.mount_disk(node, &data).unwrap();
        let file = data.join("file");
        fs::write(&file, "content").unwrap();
        let faults = DiskFaults { fail_writes: true, fail_syncs: true, ..DiskFaults::default() };
        control.set_disk_faults(node, faults).unwrap();

        let flip = FileCorruption::FlipBit { file: None };
        let what = control.corrupt_data(node, &data, &flip, 1).unwrap();
        assert!(what.contains("of file is flipped"), "{what}");
        let corrupted = fs::read(&file).unwrap();
        assert!(corrupted.len() == 7 && corrupted != b"content", "{corrupted:?}");
        assert!(fs::write(&file, "").is_err(), "the disk still fails");
        control.restore_data(node, &data).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"content");
        assert_eq!(control.unmount_disks(), Vec::<String>::new());
    }
}
