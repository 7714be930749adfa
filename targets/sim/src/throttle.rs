//! A limit of a node's CPU time.

use history::Time;

/// The period in which a quota is renewed, in nanoseconds: the default of the kernel's CPU bandwidth control.
const PERIOD: u64 = 100_000_000;
/// The CPU time that a core needs for one event, in nanoseconds. Without it a limit would have no
/// effect.
const STEP: u64 = 100_000;

/// A limit of a node's CPU time, like that of a cgroup: there is a quota for each period, and
/// when it is exhausted, the process waits for the next period.
#[derive(Debug, Clone, Copy)]
pub struct Throttle {
    /// The CPU time that the node may use in each period, in nanoseconds.
    quota: u64,
    /// The number of the current period, counted from the beginning of the run.
    period: u64,
    /// The CPU time that the node has used in the current period, in nanoseconds.
    used: u64,
    /// How often the process had to wait because its quota was exhausted.
    pub waited: u64,
}

impl Throttle {
    /// Creates a limit of `permille` thousandths of one processor. The node can always handle at least one
    /// event in each period of 100 ms.
    pub fn new(permille: u16) -> Throttle {
        let quota = (PERIOD / 1000 * u64::from(permille)).max(STEP);
        Throttle { quota, period: 0, used: 0, waited: 0 }
    }

    /// Uses the CPU time that the node needs to handle one event at the virtual time `now`.
    ///
    /// # Errors
    /// The beginning of the next period, if the quota of this one is exhausted.
    pub fn step(&mut self, now: Time) -> Result<(), Time> {
        let period = now.0 / PERIOD;
        if period != self.period {
            (self.period, self.used) = (period, 0);
        }
        if self.used + STEP > self.quota {
            self.waited += 1;
            return Err(Time((period + 1) * PERIOD));
        }
        self.used += STEP;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_period_has_the_same_quota() {
        let mut throttle = Throttle::new(3);
        for period in [7, 8, 90] {
            let now = Time(period * PERIOD + 5);
            assert_eq!([0; 3].map(|_| throttle.step(now)), [Ok(()); 3]);
            assert_eq!(throttle.step(now), Err(Time((period + 1) * PERIOD)));
        }
        assert_eq!(throttle.waited, 3);
        assert_eq!(Throttle::new(0).step(Time(1)), Ok(()), "every limit allows at least one step");
    }
}
