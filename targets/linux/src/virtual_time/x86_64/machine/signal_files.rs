//! signalfd(2). The kernel's own is ready only for the process with the signal, so the supervisor could not watch it.

use super::super::channel::{self, Channel, take_token};
use super::super::signals;
use super::super::thread::Action;
use super::super::tracee::{Registers, Tracee};
use super::super::vdso::SCRATCH;
use super::transfers::Transfer;
use super::{Machine, MachineCall};
use std::os::unix::fs::MetadataExt;

/// The size of `siginfo_t` and of `signalfd_siginfo`.
const INFO: usize = 128;
/// The offsets in these two of the signal, the error, the code, the process, the user and the status.
const FIELDS: [(usize, usize); 6] = [(0, 0), (4, 4), (8, 8), (16, 12), (20, 16), (24, 40)];

/// A descriptor that has a token while one of its signals is pending.
#[derive(Debug)]
pub struct SignalFile {
    /// The first thread of the process that has created it.
    leader: Tracee,
    signals: u64,
    channel: Channel,
    has_token: bool,
}

impl SignalFile {
    fn update(&mut self) {
        if !self.has_token && signals::pending(self.leader) & self.signals != 0 {
            self.channel.add_token();
            self.has_token = true;
        }
    }
}

impl Machine {
    /// Makes the descriptors ready for which a signal has arrived at one of these processes.
    pub fn announce_signals(&mut self, leaders: &[Tracee]) {
        self.signal_files
            .iter_mut()
            .filter(|file| leaders.contains(&file.leader))
            .for_each(SignalFile::update);
    }
}

impl MachineCall<'_> {
    pub(super) fn create_signal_file(&mut self) -> Action {
        let [number, set, _, flags, ..] = self.call.arguments();
        let Some([signals]) = self.thread.tracee.words(set) else { return Action::fail(libc::EFAULT) };
        let is_open = |file: &SignalFile| {
            file.channel
                .end
                .as_ref()
                .is_some_and(|end| !channel::receive(end, &mut [0]).is_ok_and(|it| it == 0))
        };
        self.machine.signal_files.retain(is_open);

        if number as i32 != -1 {
            let inode = self.descriptor(0).map(|(_, metadata)| metadata.ino());
            let Some(file) = self.machine.signal_files.iter_mut().find(|it| Some(it.channel.inode) == inode)
            else {
                return Action::fail(libc::EINVAL);
            };
            file.signals = signals;
            file.update();
            return Action::Return(i64::from(number as i32));
        }

        let flags = if self.call.number() == libc::SYS_signalfd4 { flags } else { 0 };
        if let Some(channel) = self.sandbox.open_channel(self.thread, self.call, flags) {
            let mut file = SignalFile { leader: self.thread.leader, signals, channel, has_token: false };
            file.update();
            self.machine.signal_files.push(file);
        }
        Action::Execute
    }

    /// Returns one signal to a call that reads such a descriptor; `None` if it reads another.
    pub(super) fn read_signal_file(&mut self) -> Option<Action> {
        let place =
            self.machine.signal_files.iter().position(|file| Some(file.channel.inode) == self.call.inode)?;
        let (tracee, original) = (self.thread.tracee, self.call.registers);
        let (transfer, wanted) = (Transfer::of(tracee, self.call), self.machine.signal_files[place].signals);
        if transfer.length() < INFO {
            return Some(Action::fail(libc::EINVAL));
        }

        take_token(self.copy());
        self.machine.signal_files[place].has_token = false;
        if signals::pending(tracee) & wanted == 0 {
            return Some(if self.may_wait(&transfer) {
                self.wait(libc::EAGAIN)
            } else {
                Action::fail(libc::EAGAIN)
            });
        }

        // The set, a time limit of zero, and the room for the result.
        tracee.write_words(SCRATCH, [wanted, 0, 0]);
        let (set, limit, result) = (SCRATCH, SCRATCH + 8, SCRATCH + 24);
        let take = Registers {
            orig_rax: libc::SYS_rt_sigtimedwait as u64,
            rdi: set,
            rsi: result,
            rdx: limit,
            r10: 8,
            ..original
        };
        tracee.substitute(&original, &take);

        let (mut taken, mut info) = ([0; INFO], [0; INFO]);
        tracee.read(result, &mut taken);
        FIELDS.into_iter().for_each(|(from, to)| info[to..to + 4].copy_from_slice(&taken[from..from + 4]));
        transfer.scatter(tracee, 0, &info);
        self.machine.signal_files[place].update();
        Some(Action::Return(INFO as i64))
    }
}
