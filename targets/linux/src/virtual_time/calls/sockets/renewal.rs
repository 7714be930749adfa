//! Lets a program use a TCP socket again after its end. Its channel cannot be revived, so a new one takes the
//! place of that.

use crate::virtual_time::calls::Call;
use crate::virtual_time::calls::transfer::Transfer;
use crate::virtual_time::network::{Role, Socket, SocketId};
use crate::virtual_time::trace::tracee::Tracee;
use crate::virtual_time::trace::vdso::SCRATCH;

impl Call<'_> {
    /// Like [`Call::socket`], for a call that begins to use a socket. Copies of a descriptor that is renewed
    /// stay spent.
    pub(super) fn renewed_socket(&mut self, number: i32) -> Result<(Transfer, Option<SocketId>), i32> {
        let (end, id) = self.socket(number)?;
        let is_spent = |socket: &Socket| matches!(socket.role, Role::Fresh) && socket.has_ended_writing();
        let Some(id) =
            id.filter(|id| self.waited.is_none() && self.shared.network.get(*id).is_some_and(is_spent))
        else {
            return Ok((end, id));
        };

        let (mut channel, new) = self.open_channel(end.descriptor.flags() & libc::SOCK_NONBLOCK)?;
        self.system_call.enter_again();
        self.move_descriptor(new as u64, number as u64)?;

        self.scheduler.descriptors.forget(number as u32..=number as u32, None);
        channel.seen_as(&self.scheduler.process(self.thread.leader).handle, number);
        self.attach(id, (channel, number))?;
        self.socket(number)
    }

    /// Gives a descriptor the number of another, with the flag of that and its places in sets of `epoll`.
    fn move_descriptor(&self, new: u64, old: u64) -> Result<(), i32> {
        let first = |call, arguments: &[u64]| self.system_call.precede_with(call, arguments);
        let registrations = registrations(self.tracee, old);
        let is_inherited = first(libc::SYS_fcntl, &[old, libc::F_GETFD as u64]) == 0;
        first(libc::SYS_dup3, &[new, old, if is_inherited { 0 } else { libc::O_CLOEXEC as u64 }]);
        first(libc::SYS_close, &[new]);

        for (set, event) in registrations {
            self.write(SCRATCH, &event)?;
            first(libc::SYS_epoll_ctl, &[set, libc::EPOLL_CTL_ADD as u64, old, SCRATCH]);
        }
        Ok(())
    }
}

/// Returns each set of `epoll` that has a descriptor, with its `epoll_event` there (proc_pid_fdinfo(5)).
fn registrations(tracee: Tracee, number: u64) -> Vec<(u64, Vec<u8>)> {
    let event = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["tfd:", watched, "events:", events, "data:", data, ..] if watched.parse() == Ok(number) => {
            let events = u32::from_str_radix(events, 16).ok()?;
            let data = u64::from_str_radix(data, 16).ok()?;
            Some([&events.to_ne_bytes()[..], &data.to_ne_bytes()].concat())
        }
        _ => None,
    };
    let entries = std::fs::read_dir(format!("/proc/{}/fdinfo", tracee.0)).into_iter().flatten().flatten();
    let sets = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u64>().ok());
    sets.filter_map(|set| Some((set, tracee.file(&format!("fdinfo/{set}")).lines().find_map(event)?)))
        .collect()
}
