//! A name server that exists for the duration of a DNS fault. Nodes that Tribunal starts find each other in
//! hosts files, which need no DNS query. So the lines of the other nodes are removed from a node's hosts
//! file, and its `resolv.conf` is pointed to this server. The server has no thread: the fault's task calls
//! [`NameServer::serve`] regularly.

use crate::cluster_state::ClusterState;
use crate::faults::tampering;
use history::{End, NodeId};
use linux::net::{NameFault, Query};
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
    /// The changed files, as they were before.
    originals: Vec<TextFile>,
    /// The responses that are not due yet.
    held: Vec<HeldResponse>,
}

struct HeldResponse {
    due: Instant,
    packet: Vec<u8>,
    to: SocketAddr,
}

/// A file with the text that was read from it.
struct TextFile {
    path: PathBuf,
    text: String,
}

/// The files by which a node resolves names.
struct ResolverFiles {
    node: NodeId,
    hosts: TextFile,
    resolver: TextFile,
}

impl TextFile {
    fn read(path: PathBuf) -> Option<TextFile> {
        let text = fs::read_to_string(&path).ok()?;
        Some(TextFile { path, text })
    }
}

impl ResolverFiles {
    /// Reads the files beside the data directory of a node; `None` if one is missing.
    fn read(cluster: &ClusterState, node: NodeId) -> Option<ResolverFiles> {
        let data = cluster.nodes.get(&node)?.data_dir();
        let hosts = TextFile::read(data.with_file_name(cluster::HOSTS_FILE))?;
        let resolver = TextFile::read(data.with_file_name(cluster::RESOLVER_FILE))?;
        Some(ResolverFiles { node, hosts, resolver })
    }
}

impl NameServer {
    /// Makes these nodes ask a new server for the names of other nodes.
    pub fn start(cluster: &ClusterState, nodes: &[NodeId], fault: NameFault) -> Result<NameServer, String> {
        let files: Vec<_> = nodes.iter().filter_map(|node| ResolverFiles::read(cluster, *node)).collect();
        if files.is_empty() {
            return Err("Tribunal does not control the resolvers of these nodes; that needs a Compose file, or a definition on \
                        netns or sim and a machine with /etc/resolv.conf"
                .to_owned());
        }

        let ends = tampering::ends(cluster)?;
        // The server listens at the address from which the clients reach the nodes.
        let (&address, _) = ends.iter().find(|(_, end)| **end == End::Clients).ok_or("all nodes are down")?;
        let socket = UdpSocket::bind((address, PORT))
            .and_then(|socket| socket.set_nonblocking(true).map(|()| socket))
            .map_err(|why| format!("cannot listen on {address}:{PORT} as a name server: {why}"))?;
        let mut server = NameServer {
            socket,
            fault,
            ends,
            hosts: BTreeMap::new(),
            originals: Vec::new(),
            held: Vec::new(),
        };

        for ResolverFiles { node, hosts, resolver } in files {
            let mut kept = String::new();
            for line in hosts.text.lines() {
                if !server.takes_over(line, node) {
                    kept.push_str(line);
                    kept.push('\n');
                }
            }
            server.overwrite(resolver, &format!("nameserver {address}\n"))?;
            server.overwrite(hosts, &kept)?;
        }
        Ok(server)
    }

    /// Gives a file a new text until the server is dropped.
    fn overwrite(&mut self, original: TextFile, text: &str) -> Result<(), String> {
        let path = original.path.clone();
        self.originals.push(original);
        fs::write(&path, text).map_err(|why| format!("cannot write {}: {why}", path.display()))
    }

    /// Returns whether a line of `node`'s hosts file names another node. If so, the server learns its names.
    fn takes_over(&mut self, line: &str, node: NodeId) -> bool {
        let mut words = line.split_whitespace();
        let Some(Ok(address)) = words.next().map(str::parse::<Ipv4Addr>) else { return false };

        // Nodes that are down have no known address, so all addresses in the /16 network of the nodes count.
        let is_in_network = self.ends.keys().any(|end| end.octets()[..2] == address.octets()[..2]);
        if !is_in_network || self.ends.get(&address) == Some(&End::Node(node)) {
            return false;
        }
        self.hosts.insert(address, words.map(str::to_owned).collect());
        true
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

            let addresses = self.addresses_of(&query.name);
            let due = Instant::now() + delay;
            self.held.push(HeldResponse { due, packet: query.response(self.fault, &addresses), to: from });
            if let Some(End::Node(node)) = self.ends.get(&ip) {
                lookups.push((*node, query.name));
            }
        }

        self.respond(Some(Instant::now()));
        lookups
    }

    /// Returns the addresses that the hosts files had for a name.
    fn addresses_of(&self, name: &str) -> Vec<Ipv4Addr> {
        self.hosts
            .iter()
            .filter(|(_, names)| names.iter().any(|known| known.eq_ignore_ascii_case(name)))
            .map(|(address, _)| *address)
            .collect()
    }

    /// Sends the responses that are due at this time, or all.
    fn respond(&mut self, now: Option<Instant>) {
        for response in self.held.extract_if(.., |response| now.is_none_or(|now| response.due <= now)) {
            // The resolver asks again, as after any lost packet.
            let _lost = self.socket.send_to(&response.packet, response.to);
        }
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        for TextFile { path, text } in self.originals.iter().rev() {
            if let Err(why) = fs::write(path, text) {
                tracing::error!("cannot restore {} after a fault of names: {why}", path.display());
            }
        }

        self.serve();
        self.respond(None);
    }
}
