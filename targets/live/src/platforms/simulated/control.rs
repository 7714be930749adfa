//! Controls the processes, clocks and disks of simulated machines, by requests to the simulator (the
//! *world*).

use super::unexpected;
use crate::control::transport::Transport;
use agent::NodeFaults;
use agent::internal::{DiskAnswer, DiskRequest};
use agent::protocol::{Answer, Request};
use history::NodeId;
use linux::clock::ClockChange;
use linux::virtual_time::internal as world;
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

impl Transport for SimulatedControl {
    fn request(&self, NodeId(host): NodeId, request: Request, data: Option<&Path>) -> Result<Answer, String> {
        let data = data.unwrap_or(Path::new(""));
        let request = match request {
            Request::ChangeClock { wall, .. } => world::Request::ChangeClock(host, wall),
            Request::Restore => world::Request::ChangeClock(host, ClockChange::TRUE),
            Request::Mount => world::Request::Mount(host, data.to_owned()),
            Request::SetDiskFaults(faults) => world::Request::Disk(host, Some(faults)),
            Request::Disk => world::Request::Disk(host, None),
            Request::Wall | Request::Copy | Request::Damage { .. } | Request::RestoreData => {
                return self.files.run(request, data);
            }
            other => return Err(format!("the simulator cannot do this; please report this bug: {other:?}")),
        };

        match request.send()? {
            world::Answer::Done => Ok(Answer::Done),
            world::Answer::Clocks(before, after) => Ok(Answer::Clocks((before, after))),
            world::Answer::Disk(counters) => Ok(Answer::Disk(counters)),
            other => Err(unexpected(&other)),
        }
    }

    fn disk_request(&self, NodeId(host): NodeId, request: DiskRequest) -> Option<Result<DiskAnswer, String>> {
        let request = match request {
            DiskRequest::SetModel(model) => world::Request::SetDiskModel(host, model),
            DiskRequest::CutPower(tear) => world::Request::CutPower(host, tear),
            // A machine without power stands still, and a failure of a disk itself ends the world.
            DiskRequest::SetOff(_) | DiskRequest::Check => return None,
            // The answer to a power cut has all that is needed. A further request would change the run.
            DiskRequest::HoldsFiles => return None,
        };
        Some(request.send().map(|answer| match answer {
            world::Answer::Cut(cut) => DiskAnswer::Cut(cut),
            _ => DiskAnswer::Done,
        }))
    }

    fn send_signal(&self, node: NodeId, _: Pid, signal: Signal) -> io::Result<()> {
        world::Request::Signal(node.0, signal as i32).send().map(drop).map_err(io::Error::other)
    }

    fn has_stopped(&self, node: NodeId, _: Pid) -> Option<bool> {
        match world::Request::IsPaused(node.0).send() {
            Ok(world::Answer::Paused(is_paused)) => is_paused,
            _ => None,
        }
    }
}
