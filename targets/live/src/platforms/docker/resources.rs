//! The image and the network of one run.
//!
//! The network is a /24 subnet, `10.78.N.0` or else `10.178.N.0`. The search for a free `N` starts at a
//! number that depends on the run, and skips subnets to which this machine has a route. Nodes get fixed
//! addresses in the subnet, from `.11` on.

use super::engine::Engine;
use super::image;
use super::leftovers;
use crate::run_id::{LABEL, RunId};
use cluster::HarnessError;
use history::NodeId;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// The first two bytes of every node's address; the third is the network's. The second range is for machines
/// whose own network is the first.
const RANGES: [[u8; 2]; 2] = [[10, 78], [10, 178]];
/// The netmask of a /24 subnet.
const MASK_24: u32 = 0xffff_ff00;
/// The netmask of a /16 subnet.
const MASK_16: u32 = 0xffff_0000;
/// The kernel's list of IPv4 routes (proc(5)).
const ROUTES: &str = "/proc/net/route";
/// The last byte of the first node's address. The engine uses lower ones itself.
const FIRST_HOST: usize = 11;
/// The largest number of nodes in a network.
const MAX_NODES: usize = 200;
/// What fails if there is no network, in words that complete "cannot …".
const NETWORK: &str = "create a container network for the nodes";

/// The image and the network for the containers of one run. Dropping this removes all of them.
#[derive(Debug)]
pub struct DockerResources {
    engine: Engine,
    run: RunId,
    /// The first three bytes of the addresses in the network.
    network: [u8; 3],
    cleaned_up: AtomicBool,
}

impl DockerResources {
    /// Creates an image that contains the file `program`, and a network with addresses for `nodes` nodes.
    ///
    /// # Errors
    /// If the engine refuses, or there are too many nodes. Nothing is left
    /// behind then.
    pub fn create(engine: Engine, program: &Path, nodes: usize) -> Result<DockerResources, HarnessError> {
        if nodes > MAX_NODES {
            return Err(HarnessError::new(
                NETWORK,
                format!("it has room for at most {MAX_NODES} nodes, including spare ones"),
            ));
        }
        // Leftovers that stay do no harm: this run gets other names and another subnet.
        if let Err(why) = leftovers::remove(&engine, RunId::is_over) {
            tracing::debug!("cannot remove what killed runs have left in the container engine: {why}");
        }
        let run = RunId::new().map_err(|why| HarnessError::new("choose a name for the containers", why))?;
        let mut resources =
            DockerResources { engine, run, network: [0; 3], cleaned_up: AtomicBool::new(false) };
        image::import(&resources.engine, program, run)?;
        resources.network = create_network(&resources.engine, run, &run.to_string(), &[])
            .map_err(|why| HarnessError::new(NETWORK, why))?;
        Ok(resources)
    }

    /// Returns the engine that has the image and the network.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the name that the image and the network share.
    pub fn name(&self) -> String {
        self.run.to_string()
    }

    /// Returns the label of everything that belongs to this run, as `NAME=VALUE`.
    pub fn label(&self) -> String {
        format!("{LABEL}={}", self.run)
    }

    /// Returns the name of the container of a node.
    pub fn container(&self, node: NodeId) -> String {
        self.run.object_name(node)
    }

    /// Returns the address of the node with this index, counted from 0.
    pub fn address(&self, index: usize) -> Ipv4Addr {
        let [a, b, c] = self.network;
        Ipv4Addr::new(a, b, c, u8::try_from(FIRST_HOST + index).expect("there are at most two hundred nodes"))
    }

    /// Removes the containers, the network and the image. Once that has succeeded, calling it again has no
    /// effect.
    ///
    /// # Errors
    /// If something is left: what, and how to remove it.
    pub fn clean_up(&self) -> Result<(), String> {
        if self.cleaned_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        let removed = leftovers::remove(&self.engine, |run| run == self.run);
        self.cleaned_up.store(removed.is_ok(), Ordering::Relaxed);
        removed.map(drop)
    }
}

impl Drop for DockerResources {
    fn drop(&mut self) {
        if let Err(left) = self.clean_up() {
            tracing::error!("{left}; `tribunal clean` removes it once this program has ended");
        }
    }
}

/// Creates a network in a subnet that is not in use, and returns the first three bytes of its addresses.
/// `options` are further arguments of `network create`.
pub(super) fn create_network(
    engine: &Engine,
    run: RunId,
    name: &str,
    options: &[&str],
) -> Result<[u8; 3], String> {
    let label = format!("{LABEL}={run}");
    let routes = fs::read_to_string(ROUTES).unwrap_or_default();
    let mut why = "this machine has routes to all of them (`ip route`)".to_owned();
    let first = run.subnet_start();
    // Try all 256 values of the third byte in each range, starting at `first` and wrapping around.
    let subnets = RANGES.into_iter().flat_map(|[a, b]| {
        (0..=u32::from(u8::MAX)).map(move |step| [a, b, first.wrapping_add(step).to_be_bytes()[3]])
    });
    // Some engines check only their own networks.
    for [a, b, c] in subnets.filter(|subnet| !is_routed(&routes, *subnet)) {
        let subnet = format!("{a}.{b}.{c}.0/24");
        let args = ["network", "create", "--label", &label, "--subnet", &subnet, name];
        match engine.run(&[&args[..], options].concat()) {
            Ok(_) => return Ok([a, b, c]),
            Err(in_use) if in_use.contains("overlap") || in_use.contains("already") => why = in_use,
            Err(other) => return Err(other),
        }
    }
    let all = RANGES.map(|[a, b]| format!("{a}.{b}.N.0/24")).join(" and ");
    Err(format!("every subnet {all} is in use: {why}"))
}

/// Whether one of these routes, the text of [`ROUTES`], leads to addresses that begin with these three bytes.
/// A container network there would make these machines unreachable. Routes to more than 65,536 addresses do
/// not count: a VPN often has one to all of 10.0.0.0/8, and uses few of them.
fn is_routed(routes: &str, [a, b, c]: [u8; 3]) -> bool {
    let subnet = Ipv4Addr::new(a, b, c, 0).to_bits();
    routes.lines().filter_map(route).any(|(to, mask)| {
        // Two subnets overlap if they agree in the shorter of their prefixes.
        let common = mask & MASK_24;
        mask >= MASK_16 && to & common == subnet & common
    })
}

/// Parses a line of [`ROUTES`]: returns the address and the mask of the destination.
fn route(line: &str) -> Option<(u32, u32)> {
    // The columns are Iface, Destination, Gateway, Flags, RefCnt, Use, Metric and Mask.
    let mut fields = line.split_whitespace().skip(1);
    let destination = route_address(fields.next()?)?;
    let mask = route_address(fields.nth(5)?)?;
    Some((destination, mask))
}

/// Parses an address in [`ROUTES`]. Its bytes are in network order, but printed as a number of the machine.
fn route_address(hex: &str) -> Option<u32> {
    let printed = u32::from_str_radix(hex, 16).ok()?;
    Some(u32::from_be_bytes(printed.to_ne_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_network_is_created_where_this_machine_reaches_others() {
        let line = |to: [u8; 4], mask: [u8; 4]| {
            let [to, mask] = [to, mask].map(u32::from_ne_bytes);
            format!("eth0\t{to:08X}\t00000000\t0001\t0\t0\t100\t{mask:08X}\t0\t0\t0\n")
        };
        let header = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n";
        let wide = line([0; 4], [0; 4]) + &line([10, 0, 0, 0], [255, 0, 0, 0]);
        assert!(!is_routed(&(header.to_owned() + &wide), [10, 78, 5]), "the default route and a VPN");
        let subnet = line([10, 78, 4, 0], [255, 255, 254, 0]);
        assert!(is_routed(&subnet, [10, 78, 5]) && !is_routed(&subnet, [10, 78, 6]));
        assert!(is_routed(&line([10, 78, 5, 9], [255; 4]), [10, 78, 5]), "a single machine");
        let all = line([10, 78, 0, 0], [255, 255, 0, 0]);
        assert!(is_routed(&all, [10, 78, 200]) && !is_routed(&all, [10, 178, 200]));
    }

    #[test]
    fn what_could_not_be_removed_is_removed_by_the_next_attempt() {
        let place = tempfile::tempdir().unwrap();
        let log = place.path().join("log");
        let broken = place.path().join("broken");
        let script = format!("echo $1 >> {}\ntest ! -e {}", log.display(), broken.display());
        let engine = Engine::of_script(place.path(), &script);
        let run = RunId::new().unwrap();
        let cleaned_up = AtomicBool::new(false);
        let resources = DockerResources { engine, run, network: [10, 78, 0], cleaned_up };
        fs::write(&broken, "").unwrap();
        assert!(resources.clean_up().is_err());
        assert!(resources.clean_up().is_err(), "a second attempt does not report success");
        fs::remove_file(&broken).unwrap();
        resources.clean_up().unwrap();
        let before = fs::read(&log).unwrap();
        resources.clean_up().unwrap();
        assert_eq!(fs::read(&log).unwrap(), before, "nothing is left to do");
    }
}
