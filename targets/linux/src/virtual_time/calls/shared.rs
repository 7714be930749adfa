//! The state that all machines of a world (one simulated cluster) share, and that outlasts their programs.
//!
//! It consists of the network, the disks, the crash points, and the places: the points in the code of
//! programs at which faults can be injected. This module also executes those requests of the test's
//! controller that need only this state.

use crate::disk::{FileId, Mirror};
use crate::virtual_time::network::Network;
use crate::virtual_time::places::Places;
use crate::virtual_time::requests::{Answer, Host, Request};
use crate::virtual_time::storage::{CrashPoints, Files};
use history::Rng;
use history::steps::StepCounter;
use requests::Tamperer;
use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// The number of recorded packets in one answer, which must fit into the controller's buffer.
const PACKETS_PER_ANSWER: usize = 5_000;

/// What the machines of a world share.
#[derive(Debug)]
pub struct Shared {
    pub network: Network,
    pub files: Files,
    pub crash_points: CrashPoints,
    pub places: Places,
    pub steps: StepCounter,
    /// Whether a node has just reached the step at which all must stop.
    pub is_at_step: bool,
    /// The files of the Unix sockets that programs of this world have made.
    pub own_sockets: std::collections::BTreeSet<FileId>,
    /// Draws the order in which a name lookup returns the addresses of replicas.
    pub names_rng: Rng,
    pub first_start: KillAtFirstStart,
    /// The number of system calls that were simulated so far.
    pub system_calls: u64,
}

/// The state of the fault that kills a node during its first start, before a chosen write, sync or rename.
#[derive(Debug, Default)]
pub struct KillAtFirstStart {
    /// How many writes, syncs and renames of starting nodes remain until the kill; 0 if no kill is due.
    pub calls_left: u16,
    /// The node that was killed, and the call that it was about to make.
    pub hit: Option<(Host, String)>,
}

impl Shared {
    /// Creates a network without machines. `control_port` is the port at which no fault affects the
    /// controller.
    pub fn new(control_port: u16, rng: &Rng) -> Result<Rc<RefCell<Shared>>, String> {
        let network =
            Network::new(control_port, rng.split("network")).map_err(|error| format!("epoll: {error}"))?;
        let files = Files::new(rng.split("disks"));
        let crash_points = CrashPoints::new(rng.split("crash points"));
        Ok(Rc::new(RefCell::new(Shared {
            system_calls: 0,
            network,
            files,
            crash_points,
            places: Places::default(),
            steps: StepCounter::default(),
            is_at_step: false,
            own_sockets: Default::default(),
            first_start: KillAtFirstStart::default(),
            names_rng: rng.split("names"),
        })))
    }

    /// Lets a directory be the disk of a machine, in place of an earlier one. What it contains is durable.
    pub fn mount(&mut self, host: Host, directory: &Path) -> Result<(), String> {
        self.files.mount(host, directory).map_err(|error| error.to_string())
    }

    /// Executes a request that concerns only the network, a disk or the crash points.
    pub fn execute(&mut self, request: Request) -> Result<Answer, String> {
        let network = &mut self.network;
        Ok(match request {
            Request::SetFaults(links) => {
                for (ends, faults) in links {
                    network.set_faults(ends, faults);
                }
                Answer::Done
            }
            Request::Traffic(links) => {
                Answer::Traffic(links.into_iter().map(|ends| network.counts(ends)).collect())
            }
            Request::PacketsSent(host) => {
                Answer::Count(network.packets_sent.get(&host).copied().unwrap_or(0))
            }
            Request::Services => Answer::Services(network.services.values().cloned().collect()),
            Request::LastData => {
                Answer::Ago(network.last_data.map(|then| Duration::from_nanos(network.now - then)))
            }
            Request::Requests(period) => Answer::Moments(network.moments_of_requests(period)),
            Request::Observe => Answer::Count(network.begin_observation()),
            Request::TakeExchanges(number) => Answer::Exchanges(network.take_exchanges(number)),
            Request::TakePackets => {
                let count = network.traced.len().min(PACKETS_PER_ANSWER);
                Answer::Packets(network.now, network.traced.drain(..count).collect())
            }
            Request::ResetConnections { host, others, accepted_only, port } => {
                let accepted_at = if accepted_only { Some(port) } else { None };
                Answer::Count(network.reset_connections(host, &others, accepted_at))
            }
            Request::Tamper(number, rule) => {
                let failures = std::mem::take(&mut network.failures);
                network
                    .tamperers
                    .insert(number, Tamperer::new(rule).knowing(network.witness.as_ref(), failures));
                Answer::Done
            }
            Request::TakeHits(number, ends) => {
                let hits = network.tamperers.get_mut(&number).map(Tamperer::take_hits);
                if ends {
                    let delays = network.tamperers.remove(&number).is_some_and(|tamperer| tamperer.delays());
                    // Delayed packets are not recorded by fault. They go on if the ending fault delays
                    // packets or was the last one. Otherwise they belong to a fault that stays.
                    if delays || network.tamperers.is_empty() {
                        network.release(None);
                    }
                }
                Answer::Hits(hits.unwrap_or_default())
            }

            Request::SetDiskModel(host, model) => {
                self.with_disk(host, |disk| disk.set_model(model).map(|()| Answer::Done))?
            }
            Request::CutPower(host, tear) => {
                if let Some(recorder) = &mut network.recorder {
                    recorder.cut_power(host);
                }
                let cut = self.files.cut_power(host, tear, network.now);
                Answer::Cut(cut.map_err(|error| error.to_string())?)
            }
            Request::Disk(host, faults) => self.with_disk(host, |disk| {
                disk.faults = faults.unwrap_or(disk.faults);
                Ok(Answer::Disk(disk.all_counters()))
            })?,

            Request::Await(points) => {
                self.crash_points.set(points);
                Answer::Done
            }
            Request::TakeReached => Answer::Reached(std::mem::take(&mut self.crash_points.reached)),
            Request::CountSteps(counting) => {
                self.steps.begin(counting);
                Answer::Done
            }
            Request::CountedSteps => Answer::Steps(self.steps.counted()),
            Request::MainPhase(lasts) => {
                self.files.assertions.origin.get_or_insert(network.now);
                self.places.set_main_phase(lasts);
                self.first_start.calls_left = 0;
                Answer::Done
            }
            Request::AwaitPlaces(ambushes) => {
                self.places.request(ambushes);
                Answer::Done
            }
            other => return Err(format!("this request has no handler; please report this bug: {other:?}")),
        })
    }

    fn with_disk<T>(
        &mut self,
        host: Host,
        act: impl FnOnce(&mut Mirror) -> io::Result<T>,
    ) -> Result<T, String> {
        self.files.disk_at(host, self.network.now).and_then(act).map_err(|error| error.to_string())
    }
}
