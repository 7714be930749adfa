//! Controls the processes, clocks and disks of simulated machines, by requests to the simulator (the
//! *world*).

use super::unexpected;
use crate::control::node_control::NodeControl;
use agent::NodeFaults;
use agent::protocol::{Answer, DiskAnswer, DiskRequest, Request};
use history::NodeId;
use linux::clock::ClockChange;
use linux::virtual_time as world;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::io;
use std::path::Path;

#[derive(Default)]
pub struct SimulatedControl {
    /// Damages and restores data. All machines share the run directory, so this process changes the files
    /// itself.
    files: NodeFaults,
}

impl NodeControl for SimulatedControl {
    fn request(&self, NodeId(host): NodeId, request: Request, data: Option<&Path>) -> Result<Answer, String> {
        let data = data.unwrap_or(Path::new(""));
        let request = match request {
            Request::ChangeClock { wall, .. } => world::Request::ChangeClock(host, wall),
            Request::Restore => world::Request::ChangeClock(host, ClockChange::TRUE),
            Request::Mount => world::Request::Mount(host, data.to_owned()),
            Request::SetDiskFaults(faults) => world::Request::Disk(host, Some(faults)),
            Request::Disk => world::Request::Disk(host, None),
            Request::LossyDisk(DiskRequest::SetModel(model)) => {
                world::Request::SetDiskModel(host, model).send()?;
                return Ok(Answer::LossyDisk(DiskAnswer::Done));
            }
            Request::LossyDisk(DiskRequest::CutPower(tear)) => world::Request::CutPower(host, tear),
            // These need no action. `SetOff` prepares a power cut, but a machine without power stands still
            // anyway. `Check` looks for a failure of the disk itself, which would have ended the world.
            // `HoldsFiles` is covered by the answer to a power cut.
            Request::LossyDisk(DiskRequest::SetOff(_) | DiskRequest::Check | DiskRequest::HoldsFiles) => {
                return Ok(Answer::LossyDisk(DiskAnswer::Done));
            }
            Request::Wall | Request::Copy | Request::Damage { .. } | Request::RestoreData => {
                return self.files.run(request, data);
            }
            other => return Err(format!("the simulator cannot do this; please report this bug: {other:?}")),
        };

        match request.send()? {
            world::Answer::Done => Ok(Answer::Done),
            world::Answer::Clocks(before, after) => Ok(Answer::Clocks((before, after))),
            world::Answer::Cut(cut) => Ok(Answer::LossyDisk(DiskAnswer::Cut(cut))),
            world::Answer::Disk(counters) => Ok(Answer::Disk(counters)),
            other => Err(unexpected(&other)),
        }
    }

    fn signal(&self, node: NodeId, _: Pid, signal: Signal) -> io::Result<()> {
        world::Request::Signal(node.0, signal as i32).send().map(drop).map_err(io::Error::other)
    }

    fn is_stopped(&self, node: NodeId, _: Pid) -> Option<bool> {
        match world::Request::IsPaused(node.0).send() {
            Ok(world::Answer::Paused(is_paused)) => is_paused,
            _ => None,
        }
    }
}
