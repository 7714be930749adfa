//! A name server for the time of a fault. Nodes that Tribunal starts know each other from hosts files, so the
//! names of the others are taken out of these, and the resolver is pointed to this server.

use crate::cluster_state::ClusterState;
use crate::faults::tampering;
use history::NodeId;
use history::internal::End;
use linux::net::internal::{NameFault, Query};
use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const PORT: u16 = 53;
/// How many queries are answered at a time, so that a node which asks without a pause cannot keep the fault
/// from ending.
const MAX_QUERIES: usize = 1_000;

/// The server. The nodes get their files back when this is dropped.
pub struct NameServer {
    socket: UdpSocket,
    fault: NameFault,
    /// The node of each address.
    ends: BTreeMap<Ipv4Addr, End>,
    /// The lines that were taken out of the hosts files, each as an address and its names.
    hosts: BTreeMap<Ipv4Addr, Vec<String>>,
    /// Each changed file, with its text before.
    originals: Vec<(PathBuf, String)>,
    /// The responses that are not due yet.
    held: Vec<(Instant, Vec<u8>, SocketAddr)>,
}

impl NameServer {
    /// Makes these nodes ask a new server for the names of other nodes.
    pub fn start(cluster: &ClusterState, nodes: &[NodeId], fault: NameFault) -> Result<NameServer, String> {
        let file = |node: &NodeId, name: &str| {
            let path = cluster.nodes.get(node)?.data_dir().with_file_name(name);
            fs::read_to_string(&path).ok().map(|text| (path, text))
        };
        let files = |node: &NodeId| {
            Some((*node, file(node, cluster::HOSTS_FILE)?, file(node, cluster::RESOLVER_FILE)?))
        };
        let files: Vec<_> = nodes.iter().filter_map(files).collect();
        if files.is_empty() {
            return Err("Tribunal does not control the resolvers of these nodes; that needs a Compose file, or a definition on \
                        netns or sim and a machine with /etc/resolv.conf"
                .to_owned());
        }

        let ends = tampering::ends(cluster)?;
        let own = *ends.iter().find(|(_, end)| **end == End::Clients).ok_or("all nodes are down")?.0;
        let socket =
            UdpSocket::bind((own, PORT)).and_then(|socket| socket.set_nonblocking(true).map(|()| socket));
        let socket =
            socket.map_err(|why| format!("cannot listen on {own}:{PORT} as a name server: {why}"))?;
        let mut server = NameServer {
            socket,
            fault,
            ends,
            hosts: BTreeMap::new(),
            originals: Vec::new(),
            held: Vec::new(),
        };

        for (node, hosts, resolver) in files {
            let kept: String = hosts
                .1
                .lines()
                .filter(|line| !server.takes_over(line, node))
                .flat_map(|line| [line, "\n"])
                .collect();
            for ((path, original), text) in [(resolver, format!("nameserver {own}\n")), (hosts, kept)] {
                server.originals.push((path.clone(), original));
                fs::write(&path, text).map_err(|why| format!("cannot write {}: {why}", path.display()))?;
            }
        }
        Ok(server)
    }

    /// Learns the names in a line of the hosts file of a node, if they are those of another node.
    fn takes_over(&mut self, line: &str, node: NodeId) -> bool {
        let mut words = line.split_whitespace();
        let address = words.next().and_then(|word| word.parse::<Ipv4Addr>().ok());
        // Nodes that are down have no known address, so all addresses of the nodes' network count.
        let is_in_network =
            |address: &Ipv4Addr| self.ends.keys().any(|end| end.octets()[..2] == address.octets()[..2]);
        let of_other = address
            .filter(|address| is_in_network(address) && self.ends.get(address) != Some(&End::Node(node)));
        of_other.map(|address| self.hosts.insert(address, words.map(str::to_owned).collect())).is_some()
    }

    /// Takes the queries that have arrived, and sends the responses that are due. Returns the node and the
    /// name of each query.
    pub fn serve(&mut self) -> Vec<(NodeId, String)> {
        let mut lookups = Vec::new();
        let mut buffer = [0; 1500];
        let delay = if let NameFault::Delay(time) = self.fault { time } else { Duration::ZERO };
        for _ in 0..MAX_QUERIES {
            let Ok((length, from)) = self.socket.recv_from(&mut buffer) else { break };
            let (Some(query), IpAddr::V4(ip)) = (Query::parse(&buffer[..length]), from.ip()) else {
                continue;
            };

            let has_name =
                |names: &Vec<String>| names.iter().any(|name| name.eq_ignore_ascii_case(&query.name));
            let addresses: Vec<_> =
                self.hosts.iter().filter(|(_, names)| has_name(names)).map(|(ip, _)| *ip).collect();
            self.held.push((Instant::now() + delay, query.response(self.fault, &addresses), from));
            lookups.extend(self.ends.get(&ip).and_then(|end| end.node()).map(|node| (node, query.name)));
        }

        self.respond(Some(Instant::now()));
        lookups
    }

    /// Sends the responses that are due at this time, or all.
    fn respond(&mut self, now: Option<Instant>) {
        for (_, response, to) in self.held.extract_if(.., |(due, ..)| now.is_none_or(|now| *due <= now)) {
            // The resolver asks again, as after any lost packet.
            let _lost = self.socket.send_to(&response, to);
        }
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        for (path, text) in self.originals.iter().rev() {
            if let Err(why) = fs::write(path, text) {
                tracing::error!("cannot restore {} after a fault of names: {why}", path.display());
            }
        }

        self.serve();
        self.respond(None);
    }
}
