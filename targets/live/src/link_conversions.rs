//! Converts link faults and packet counts between this crate and the kernel's interface.

use crate::link;
use history::LinkFault;
use linux::net::{FrameCounts, Impairment};
use std::time::Duration;

/// Converts a link fault to the settings of the `linux` crate, which applies it to packets.
pub fn policy(impairment: LinkFault) -> Impairment {
    let share = |permille: u16| f64::from(permille) / 1000.0;
    let millis = |millis: u32| Duration::from_millis(u64::from(millis));
    Impairment {
        delay: millis(impairment.delay_ms),
        jitter: millis(impairment.jitter_ms),
        loss: share(impairment.loss),
        duplicate: share(impairment.duplicate),
        reorder: share(impairment.reorder),
        corrupt: share(impairment.corrupt),
        bytes_per_second: u64::from(impairment.bytes_per_second),
        hold: impairment.hold,
    }
}

/// Converts the packet counts of a link. What the kernel does not count is zero.
pub fn counts(counts: FrameCounts) -> link::LinkCounts {
    link::LinkCounts {
        passed: counts.passed,
        bytes: counts.bytes,
        dropped: counts.dropped,
        met: counts.met,
        lost: counts.lost,
        delayed: counts.delayed,
        duplicated: counts.duplicated,
        reordered: counts.reordered,
        corrupted: counts.corrupted,
        held: counts.held,
        ..link::LinkCounts::default()
    }
}
