//! Lets a program use a TCP socket again after its connection has ended.
//!
//! The descriptor of a simulated socket is one end of a *channel*, a pair of Unix sockets. The supervisor
//! closes the other end to report the end of the connection. That cannot be undone, so the channel is then
//! *spent*. To renew the socket, the program is made to open a new channel and to move it to the old
//! descriptor number.

use crate::virtual_time::calls::Call;
use crate::virtual_time::calls::transfer::Transfer;
use crate::virtual_time::network::{Role, Socket, SocketId};
use crate::virtual_time::trace::tracee::Tracee;
use crate::virtual_time::trace::vdso::SCRATCH;

impl Call<'_> {
    /// Like [`Call::socket`], for `connect` and `listen`: a spent channel is replaced first. Only the
    /// descriptor `number` gets the new channel, and copies from `dup` or `fork` stay spent. A call that has
    /// already waited renews nothing, because it has to report the result of its own attempt.
    pub(super) fn renewed_socket(&mut self, number: i32) -> Result<(Transfer, Option<SocketId>), i32> {
        let (end, id) = self.socket(number)?;
        let Some(id) = id else { return Ok((end, None)) };
        if self.waited.is_some() || !self.shared.network.get(id).is_some_and(is_spent) {
            return Ok((end, Some(id)));
        }

        let (mut channel, new) = self.open_channel(end.descriptor.flags() & libc::SOCK_NONBLOCK)?;
        // Opening the channel has used up the system call. The thread goes back to its entry, where
        // `precede_with` can make it execute further calls.
        self.system_call.enter_again();
        self.move_descriptor(new as u64, number as u64)?;

        // The supervisor's cached copy of the descriptor `number` is still the spent channel.
        self.scheduler.descriptors.forget(number as u32..=number as u32, None);
        channel.seen_as(&self.scheduler.process(self.thread.leader).handle, number);
        self.attach(id, (channel, number))?;
        self.socket(number)
    }

    /// Moves the descriptor `new` to the number `old`. It takes over the close-on-exec flag and the `epoll`
    /// registrations of the descriptor that it replaces.
    fn move_descriptor(&self, new: u64, old: u64) -> Result<(), i32> {
        let call = self.system_call;
        let registrations = registrations(self.tracee, old);
        let is_inherited = call.precede_with(libc::SYS_fcntl, &[old, libc::F_GETFD as u64]) == 0;
        call.precede_with(libc::SYS_dup3, &[new, old, if is_inherited { 0 } else { libc::O_CLOEXEC as u64 }]);
        call.precede_with(libc::SYS_close, &[new]);

        for (set, event) in registrations {
            self.write(SCRATCH, &event)?;
            call.precede_with(libc::SYS_epoll_ctl, &[set, libc::EPOLL_CTL_ADD as u64, old, SCRATCH]);
        }
        Ok(())
    }
}

/// Returns whether the channel of an unconnected socket (`Role::Fresh`) is spent. Closing a channel marks its
/// writes as ended, and an unused socket cannot be shut down.
fn is_spent(socket: &Socket) -> bool {
    matches!(socket.role, Role::Fresh) && socket.has_ended_writing()
}

/// Returns each epoll descriptor that watches `number`, with the `epoll_event` there (proc_pid_fdinfo(5)).
fn registrations(tracee: Tracee, number: u64) -> Vec<(u64, Vec<u8>)> {
    let entries = std::fs::read_dir(format!("/proc/{}/fdinfo", tracee.0)).into_iter().flatten().flatten();
    let sets = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u64>().ok());
    let mut registrations = Vec::new();
    for set in sets {
        let info = tracee.file(&format!("fdinfo/{set}"));
        if let Some(event) = info.lines().find_map(|line| registered_event(line, number)) {
            registrations.push((set, event));
        }
    }
    registrations
}

/// Returns the `epoll_event` in a line of `fdinfo`, if the line concerns the descriptor `number`.
fn registered_event(line: &str, number: u64) -> Option<Vec<u8>> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["tfd:", watched, "events:", events, "data:", data, ..] if watched.parse() == Ok(number) => {
            let events = u32::from_str_radix(events, 16).ok()?;
            let data = u64::from_str_radix(data, 16).ok()?;
            Some([&events.to_ne_bytes()[..], &data.to_ne_bytes()].concat())
        }
        _ => None,
    }
}
