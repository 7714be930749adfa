//! What the rest of the harness may know about a target.

/// What a target can do. Code that treats targets differently tests one of these properties, and never the
/// name of a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Properties {
    /// Whether the same test gives the same history, event for event. Only such a run can branch.
    pub replays_exactly: bool,
    /// Whether the harness simulates the network and the clocks. Waiting and injecting faults then take no
    /// real time.
    pub is_simulated: bool,
    /// Whether a run checks the invariants of the protocol, and not only what clients observe.
    pub checks_invariants: bool,
    /// Whether a test can run in this process without a run directory, as `Test::simulate` does.
    pub runs_without_files: bool,
    /// Whether tests that run at the same time cannot affect each other.
    pub runs_in_parallel: bool,
    /// Whether the whole test runs inside an enclosure, such as a virtual machine. User code in this process
    /// cannot take part in such a test.
    pub is_enclosed: bool,
    /// Whether the enclosure contains copies of the programs under test, and no other programs. The programs
    /// are recorded with the run, and the enclosure can be stopped for a shell or be copied for one branch.
    pub has_copies: bool,
    /// How long a run takes.
    pub cost: Cost,
    /// Where the nodes store their data.
    pub disks: Disks,
    /// Whether the logs of nodes arrive during the run, and not only when a node exits.
    pub has_live_logs: bool,
    /// Whether the links between clients and nodes can be cut.
    pub cuts_client_links: bool,
    /// Whether a fault can wait for a system call of a node.
    pub has_crash_points: bool,
    /// Whether single threads of the nodes can be delayed.
    pub delays_threads: bool,
    /// Whether a run uses what other programs manage, such as a container engine or other hosts. Its effects
    /// are not confined to the run directory then, and it cannot be sent elsewhere.
    pub uses_infrastructure: bool,
    /// Whether this process creates network namespaces, for which a container needs further rights. An
    /// enclosure has its own.
    pub needs_namespaces: bool,
    /// Whether the nodes are hosts or containers of the user, which another machine would not have.
    pub has_given_nodes: bool,
    /// Whether the nodes run a copy of the program `tribunal`.
    pub copies_program: bool,
}

/// How long a run takes, compared with its time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cost {
    /// A small fraction of it, so a search can afford thousands of runs.
    Low,
    /// A part of it, so a search can afford a hundred runs.
    Moderate,
    /// About as long.
    RealTime,
    /// Several times as long, so every run counts.
    High,
}

/// Where the nodes of a target store their data and their other files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disks {
    /// The simulator keeps the data, and decides what a power cut loses. No disk is mounted.
    Simulated,
    /// In the run directory. Lossy disks are possible if this machine can mount them there.
    Local,
    /// In the run directory. The simulator follows their system calls, so lossy disks need no mount.
    Traced,
    /// On other hosts, which report themselves whether they can mount lossy disks.
    Remote,
    /// In places that existed before the run, where Tribunal cannot mount anything.
    Foreign,
}

impl Properties {
    /// The properties of real processes on this machine. Each target states how it differs from them.
    pub const PROCESSES: Properties = Properties {
        replays_exactly: false,
        is_simulated: false,
        checks_invariants: false,
        runs_without_files: false,
        runs_in_parallel: false,
        is_enclosed: false,
        has_copies: false,
        cost: Cost::RealTime,
        disks: Disks::Local,
        has_live_logs: true,
        cuts_client_links: false,
        has_crash_points: false,
        delays_threads: false,
        uses_infrastructure: false,
        needs_namespaces: false,
        has_given_nodes: false,
        copies_program: false,
    };
}
