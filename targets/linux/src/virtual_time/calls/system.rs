//! The calls that describe the machine, give random bytes, or address the world.

use super::{Call, Outcome, Step, require};
use crate::virtual_time::requests::CONTROLLER;
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::schedule::thread::{Thread, Waiting};

/// What the kernel calls itself.
pub const RELEASE: &str = "6.1.0";
pub const VERSION: &str = "#1 SMP";
/// The largest number of random bytes for one call: the limit of Linux before 5.18.
const MAX_RANDOM: usize = (32 << 20) - 1;
/// The longest request of the controller.
const LONGEST_REQUEST: u64 = 16 << 20;

impl Call<'_> {
    pub(super) fn random_bytes(&mut self, length: usize) -> Vec<u8> {
        let rng = &mut self.scheduler.process(self.thread.leader).rng;
        let length = length.min(MAX_RANDOM);
        let mut bytes =
            (0..length.div_ceil(8)).map(|_| rng.bits().to_le_bytes()).collect::<Vec<_>>().into_flattened();
        bytes.truncate(length);
        bytes
    }

    /// Returns the processors of the machine, as bits.
    fn processors(&self) -> u64 {
        u64::MAX >> (64 - self.machine.profile.processors)
    }

    /// Returns the thread with this id, or with 0 the caller.
    fn thread_with(&mut self, id: i32) -> Result<&mut Thread, i32> {
        let others = self.scheduler.threads.iter_mut().map(|thread| &mut **thread);
        [&mut *self.thread]
            .into_iter()
            .chain(others)
            .find(|thread| id == 0 || thread.id == id)
            .ok_or(libc::ESRCH)
    }
}

pub fn getrandom(call: &mut Call<'_>, buffer: u64, length: u64, flags: u32) -> Outcome {
    require(flags < libc::GRND_INSECURE | libc::GRND_RANDOM, libc::EINVAL)?;
    let bytes = call.random_bytes(length as usize);
    call.write(buffer, &bytes)?;
    Ok(Step::Return(bytes.len() as i64))
}

pub fn uname(call: &mut Call<'_>, names: u64) -> Outcome {
    // `utsname` has fields of this many bytes. The third and fourth are the release and the version.
    const FIELD: usize = 65;
    call.execute()?;
    call.write(names + 2 * FIELD as u64, format!("{RELEASE:\0<FIELD$}{VERSION:\0<FIELD$}").as_bytes())?;
    Ok(Step::Execute)
}

/// Reports the uptime, 8 GiB of which half is free, one process, and bytes as the unit.
pub fn sysinfo(call: &mut Call<'_>, result: u64) -> Outcome {
    require(result != 0, libc::EFAULT)?;
    call.write_words(
        result,
        [call.scheduler.reading / SECOND, 0, 0, 0, 8 << 30, 4 << 30, 0, 0, 0, 0, 1, 0, 0, 1],
    )?;
    Ok(Step::Return(0))
}

pub fn sched_getaffinity(call: &mut Call<'_>, thread: i32, length: u32, set: u64) -> Outcome {
    require(length > 0 && length.is_multiple_of(8), libc::EINVAL)?;
    let chosen = call.thread_with(thread)?.affinity & call.processors();
    call.write(set, &chosen.to_ne_bytes())?;
    Ok(Step::Return(8))
}

pub fn sched_setaffinity(call: &mut Call<'_>, thread: i32, length: u32, set: u64) -> Outcome {
    let mut bytes = [0; 8];
    require(call.tracee.read(set, &mut bytes[..length.min(8) as usize]), libc::EFAULT)?;
    let chosen = u64::from_ne_bytes(bytes) & call.processors();
    let thread = call.thread_with(thread)?;
    require(chosen != 0, libc::EINVAL)?;
    thread.affinity = chosen;
    Ok(Step::Return(0))
}

pub fn getcpu(call: &mut Call<'_>, processor: u64, node: u64) -> Outcome {
    for (address, value) in [(processor, call.thread.affinity.trailing_zeros()), (node, 0)] {
        if address != 0 {
            call.write(address, &value.to_ne_bytes())?;
        }
    }
    Ok(Step::Return(0))
}

/// Restartable sequences would show the real processor and real preemptions. The C library offers them for
/// each thread, and does without them, so this is not worth a warning.
pub fn rseq(_: &mut Call<'_>) -> Outcome {
    Err(libc::ENOSYS)
}

/// Passes a request of Tribunal's own code on to the world, and waits for the answer. On a node, only the
/// first process may make one.
pub fn request(call: &mut Call<'_>, text: u64, length: u64) -> Outcome {
    let is_tribunal = call.machine.host == CONTROLLER || call.thread.leader == call.scheduler.first;
    require(call.machine.profile.has_network && is_tribunal, libc::ENOSYS)?;
    match call.waited {
        Some(Waiting::Answer(Some(result))) => return Ok(Step::Return(result)),
        Some(_) => {}
        None => {
            let request =
                call.tracee.bytes(text, length.min(LONGEST_REQUEST) as usize).ok_or(libc::EFAULT)?;
            call.machine.requests.push((call.tracee, request));
        }
    }
    Ok(Step::Wait(Waiting::Answer(None)))
}
