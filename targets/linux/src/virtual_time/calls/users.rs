//! Simulates the user and group ids of the threads of a container.
//!
//! The user namespace of an unprivileged user maps only one id. Real further ids would need ranges in
//! `/etc/subuid` and a privileged helper, and would leave files that the user cannot remove. So the ids exist
//! only in the supervisor. Each file seems to belong to the thread that looks at it, and the kernel checks
//! permissions as for root.
//!
//! The handlers are generic over `OF`, which is [`USER`] or [`GROUP`].

use super::{Call, Outcome, Step, require};

/// The indices into `Credentials::ids`: first the user or the group, then the real or the effective id.
pub const USER: usize = 0;
pub const GROUP: usize = 1;
pub const REAL: usize = 0;
pub const EFFECTIVE: usize = 1;

const UNCHANGED: u32 = u32::MAX;
const MAX_GROUPS: u32 = 65_536;

impl Call<'_> {
    /// Returns the user and the group that all files seem to have, if this is a container.
    pub(super) fn owner_of_files(&self) -> Option<[u64; 2]> {
        if !self.machine.profile.has_users {
            return None;
        }
        Some(self.thread.credentials.ids.map(|ids| ids[EFFECTIVE].into()))
    }

    fn may_become_anyone(&self) -> bool {
        self.thread.credentials.ids[USER][EFFECTIVE] == 0 || self.thread.credentials.keeps_capabilities
    }
}

pub fn get<const OF: usize, const WHICH: usize>(call: &mut Call<'_>) -> Outcome {
    Ok(Step::Return(call.thread.credentials.ids[OF][WHICH].into()))
}

/// Handles `getresuid` and `getresgid`.
pub fn get_all<const OF: usize>(call: &mut Call<'_>, real: u64, effective: u64, saved: u64) -> Outcome {
    for (address, id) in [real, effective, saved].into_iter().zip(call.thread.credentials.ids[OF]) {
        call.write(address, &id.to_ne_bytes())?;
    }
    Ok(Step::Return(0))
}

/// Handles `setuid` and `setgid`.
pub fn set<const OF: usize>(call: &mut Call<'_>, id: u32) -> Outcome {
    require(id != UNCHANGED, libc::EINVAL)?;
    let others = if call.may_become_anyone() { id } else { UNCHANGED };
    set_all::<OF>(call, others, id, others)
}

/// Handles `setreuid` and `setregid`. The rule for the saved id is that of setreuid(2).
pub fn set_two<const OF: usize>(call: &mut Call<'_>, real: u32, effective: u32) -> Outcome {
    let before = call.thread.credentials.ids[OF];
    let is_saved = real != UNCHANGED || ![UNCHANGED, before[REAL]].contains(&effective);
    let effective = if effective == UNCHANGED { before[EFFECTIVE] } else { effective };
    set_all::<OF>(call, real, effective, if is_saved { effective } else { UNCHANGED })
}

/// Handles `setresuid` and `setresgid`.
pub fn set_all<const OF: usize>(call: &mut Call<'_>, real: u32, effective: u32, saved: u32) -> Outcome {
    let wanted = [real, effective, saved];
    let is_privileged = call.may_become_anyone();
    let ids = &mut call.thread.credentials.ids[OF];
    require(is_privileged || wanted.iter().all(|id| *id == UNCHANGED || ids.contains(id)), libc::EPERM)?;
    for (id, new) in ids.iter_mut().zip(wanted).filter(|(_, new)| *new != UNCHANGED) {
        *id = new;
    }
    Ok(Step::Return(0))
}

pub fn getgroups(call: &mut Call<'_>, room: i32, list: u64) -> Outcome {
    let groups = &call.thread.credentials.groups;
    require(room == 0 || room >= groups.len() as i32, libc::EINVAL)?;
    if room > 0 && !groups.is_empty() {
        call.write(list, &groups.iter().flat_map(|id| id.to_ne_bytes()).collect::<Vec<_>>())?;
    }
    Ok(Step::Return(groups.len() as i64))
}

pub fn setgroups(call: &mut Call<'_>, count: u32, list: u64) -> Outcome {
    require(call.may_become_anyone(), libc::EPERM)?;
    require(count <= MAX_GROUPS, libc::EINVAL)?;
    let groups = (0..u64::from(count)).map(|at| call.tracee.integer(list.wrapping_add(4 * at)));
    call.thread.credentials.groups = groups.collect::<Option<_>>().ok_or(libc::EFAULT)?;
    call.thread.credentials.groups.sort_unstable();
    Ok(Step::Return(0))
}

/// Records `PR_SET_KEEPCAPS`. setpriv(1) needs it, because it changes its user first and then its groups.
pub fn prctl(call: &mut Call<'_>, option: i32, value: u64) -> Outcome {
    call.thread.credentials.keeps_capabilities |=
        option == libc::PR_SET_KEEPCAPS && value == 1 && call.may_become_anyone();
    Ok(Step::Execute)
}

/// Completes `SO_PEERCRED` of a Unix socket, by which databases admit local users.
pub(super) fn of_peer(call: &mut Call<'_>, address: u64, length: u64) -> Outcome {
    call.execute()?;
    let Some(process) = call.tracee.integer(address) else { return Ok(Step::Execute) };
    if call.tracee.integer(length) != Some(size_of::<libc::ucred>() as u32) {
        return Ok(Step::Execute);
    }

    let mut threads = call.scheduler.threads.iter().map(Box::as_ref).chain([&*call.thread]);
    if let Some(peer) = threads.find(|thread| thread.id as u32 == process) {
        call.write(address + 4, peer.credentials.ids.map(|ids| ids[EFFECTIVE].to_ne_bytes()).as_flattened())?;
    }
    Ok(Step::Execute)
}
