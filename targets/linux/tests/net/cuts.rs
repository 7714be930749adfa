//! Cuts of links.

use crate::wires::Wires;
use history::LinkFault;
use std::collections::BTreeSet;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use tribunal_linux::net::{BRIDGE_NAME, BridgeFilter, MachinePair, Namespace, VirtualNetwork};

fn without(all: &[MachinePair], cut: &[MachinePair]) -> Vec<MachinePair> {
    all.iter().copied().filter(|pair| !cut.contains(pair)).collect()
}

pub fn a_cut_is_exact() {
    let mut wires = Wires::new(5);
    let all = wires.network.pairs();
    assert_eq!(all.len(), 20);
    let both = [(0, 1), (1, 0)];
    let halves: Vec<MachinePair> =
        all.iter().copied().filter(|(from, to)| (*from < 2) != (*to < 2)).collect();
    for cut in [&both[..], &[(3, 2)], &halves, &all] {
        wires.network.cut(cut).unwrap();
        assert_eq!(wires.reached(), without(&all, cut));
        wires.network.heal(cut).unwrap();
        assert_eq!(wires.reached(), all);
    }
    // Two overlapping cuts, which are repaired one after the other, and a repair of a link that was never
    // cut.
    wires.network.cut(&both).unwrap();
    wires.network.cut(&[(0, 1), (4, 0)]).unwrap();
    wires.network.heal(&[(0, 1), (1, 0), (2, 3)]).unwrap();
    assert_eq!(wires.reached(), without(&all, &[(4, 0)]));
    wires.network.heal(&all).unwrap();
    assert_eq!(wires.reached(), all);
}

pub fn a_cut_counts() {
    let mut wires = Wires::new(3);
    let pairs = [(0, 1), (1, 0), (2, 0)];
    let before = wires.network.counts(&pairs).unwrap();
    wires.network.cut(&pairs).unwrap();
    assert!(wires.send_many((0, 1), 50).is_empty());
    assert!(wires.send_many((2, 0), 1).is_empty());
    let during = wires.network.counts(&pairs).unwrap();
    // The kernel may send ARP requests or neighbour solicitations now and then.
    assert!((50..60).contains(&during[0].dropped), "{during:?}");
    assert!(during[1].dropped < 10, "{during:?}");
    assert!((1..10).contains(&during[2].dropped), "{during:?}");
    assert_eq!(during[0].passed, before[0].passed, "nothing passes a cut link");
    wires.network.heal(&pairs).unwrap();
    assert_eq!(wires.send_many((0, 1), 50).len(), 50);
    let after = wires.network.counts(&pairs).unwrap();
    assert_eq!(after[0].dropped, during[0].dropped, "the count of dropped frames remains after the repair");
    assert!((50..60).contains(&(after[0].passed - before[0].passed)), "{after:?}");
}

pub fn the_hub_reaches_every_machine() {
    let mut network = VirtualNetwork::build(2, 7).unwrap();
    let pairs = network.pairs();
    network.cut(&pairs).unwrap();
    network.impair(&pairs, LinkFault { loss: 1000, ..LinkFault::default() }).unwrap();
    for machine in network.machines() {
        for address in machine.addresses() {
            let listener = machine.network.inside(|| TcpListener::bind((address, 7002)).unwrap()).unwrap();
            let limit = Duration::from_secs(5);
            let connect = || TcpStream::connect_timeout(&listener.local_addr().unwrap(), limit);
            let stream = network.hub().inside(connect).unwrap();
            assert!(stream.is_ok(), "{address}: {stream:?}");
        }
    }
}

pub fn a_table_is_removed() {
    let network = Namespace::create().unwrap();
    let make = || {
        let filter = BridgeFilter::install("ours").unwrap();
        assert_eq!(BridgeFilter::all().unwrap(), ["ours"]);
        let again = BridgeFilter::install("ours").unwrap_err().to_string();
        assert!(again.contains("in the table ours"), "{again}");
        drop(filter);
        BridgeFilter::all().unwrap()
    };
    assert_eq!(network.inside(make).unwrap(), Vec::<String>::new());
}

/// Returns what this process could leave behind: names of links in its network namespace, and the network
/// namespaces that it holds. Other programs on this machine may have created more.
fn seen() -> (Vec<String>, BTreeSet<String>) {
    let links = fs::read_to_string("/proc/self/net/dev").unwrap();
    let links = links.lines().filter_map(|line| line.split_once(':')).map(|(name, _)| name.trim().to_owned());
    let made = |name: &String| [BRIDGE_NAME, "n1", "n2", "n3"].contains(&name.as_str());
    let held = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let held = held.filter_map(|fd| fs::read_link(fd.path()).ok());
    let held = held.map(|fd| fd.display().to_string()).filter(|fd| fd.starts_with("net:"));
    (links.filter(made).collect(), held.collect())
}

pub fn nothing_is_left() {
    let before = seen();
    let tables = BridgeFilter::all();
    let mut network = VirtualNetwork::build(3, 7).unwrap();
    let pairs = network.pairs();
    network.cut(&pairs).unwrap();
    network.impair(&pairs, LinkFault { hold: true, ..LinkFault::default() }).unwrap();
    let during = seen();
    assert_eq!(during.0, before.0, "no link appears in this network namespace");
    assert_eq!(during.1.len(), before.1.len() + 4, "a hub and three machines");
    let listed = network.hub().inside(|| BridgeFilter::all().unwrap()).unwrap();
    assert_eq!(listed, [BRIDGE_NAME]);
    drop(network);
    assert_eq!(seen(), before);
    // An ordinary user may not list the tables of the host's network namespace.
    if let Ok(tables) = tables {
        assert_eq!(BridgeFilter::all().unwrap(), tables);
    }
}

/// The kernel's default limit is 1,024 entries for all network namespaces of a host together; 40 machines
/// that all communicate with each other would need 1,560. Permanent entries are not counted.
pub fn many_machines() {
    const COMPLETE: u32 = 2;
    const PERMANENT: u32 = 4;
    let wires = Wires::new(40);
    for machine in wires.network.machines() {
        let table =
            machine.network.inside(|| fs::read_to_string("/proc/thread-self/net/arp").unwrap()).unwrap();
        let flags = table.lines().skip(1).map(|line| line.split_whitespace().nth(2).unwrap());
        let flags: Vec<u32> =
            flags.map(|flags| u32::from_str_radix(flags.trim_start_matches("0x"), 16).unwrap()).collect();
        assert_eq!(flags, vec![COMPLETE | PERMANENT; 40], "39 other machines and the hub: {table}");
    }
}
