//! The settings that differ between the kinds of sandboxes: a single program, a program with a simulated
//! disk, and a machine in a world (a simulated cluster).

/// The properties of the kernel that a sandbox simulates.
#[derive(Debug, Clone, Copy)]
pub struct Profile {
    /// Whether TCP and UDP are those of a world. Otherwise they are the kernel's, with only a loopback
    /// device.
    pub has_network: bool,
    /// Whether its files may be on a disk that can fail and lose data.
    pub has_disks: bool,
    /// Whether it rehearses a setup, so that all calls with paths must stop.
    pub is_rehearsal: bool,
    /// Whether its programs begin as root, and can change to other users.
    pub has_users: bool,
    /// How many processors it seems to have, from 1 to 64.
    pub processors: u32,
    /// Whether a loop that does nothing but read the clock lets time pass ever more quickly. Without that, a
    /// Maelstrom node that waits in such a loop makes the simulation many times slower.
    pub hurries_clock_loops: bool,
}

impl Profile {
    /// The profile of a single program, such as a Maelstrom node.
    pub const PROGRAM: Profile = Profile {
        has_network: false,
        has_disks: false,
        is_rehearsal: false,
        has_users: false,
        processors: 1,
        hurries_clock_loops: true,
    };

    pub const PROGRAM_WITH_DISK: Profile = Profile { has_disks: true, ..Profile::PROGRAM };

    /// The profile of a machine in a world.
    pub const MACHINE: Profile =
        Profile { has_network: true, hurries_clock_loops: false, ..Profile::PROGRAM_WITH_DISK };
}
