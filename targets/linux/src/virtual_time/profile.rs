//! The settings that differ between the kinds of sandboxes: a single program, a program with a simulated
//! disk, and a machine in a world (a simulated cluster).

/// The properties of the kernel that a sandbox simulates. The fields after `processors` exist so that
/// recorded runs of Maelstrom nodes still repeat.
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
    /// Whether short sleeps last longer than they must.
    pub has_timer_slack: bool,
    /// Whether the thread group leader checks for a signal before the other threads of its process.
    pub prefers_first_thread: bool,
    /// Whether the seed draws how long each sync takes. Otherwise only `fsync` and `fdatasync` take time, and
    /// always the same.
    pub draws_sync_times: bool,
    /// Whether a signal or the exit of a thread wakes only the threads that it concerns. This changes the
    /// random order of threads.
    pub aims_wakeups: bool,
    /// Whether long series of readings of the processor's counter are uneven.
    pub has_counter_jitter: bool,
    /// Whether a loop that does nothing but read the clock lets time pass ever more quickly.
    pub hurries_clock_loops: bool,
    /// Whether the monitor of Go's runtime sleeps while no thread needs it.
    pub lets_monitors_doze: bool,
}

impl Profile {
    /// The profile of a single program, such as a Maelstrom node.
    pub const PROGRAM: Profile = Profile {
        has_network: false,
        has_disks: false,
        is_rehearsal: false,
        has_users: false,
        processors: 1,
        has_timer_slack: false,
        prefers_first_thread: false,
        draws_sync_times: false,
        aims_wakeups: false,
        has_counter_jitter: false,
        hurries_clock_loops: true,
        lets_monitors_doze: false,
    };

    pub const PROGRAM_WITH_DISK: Profile = Profile {
        has_disks: true,
        has_timer_slack: true,
        prefers_first_thread: true,
        draws_sync_times: true,
        ..Profile::PROGRAM
    };

    /// The profile of a machine in a world.
    pub const MACHINE: Profile = Profile {
        has_network: true,
        aims_wakeups: true,
        has_counter_jitter: true,
        hurries_clock_loops: false,
        lets_monitors_doze: true,
        ..Profile::PROGRAM_WITH_DISK
    };
}
