//! Chooses what happens to the files that a server creates when it starts for the first time.
//!
//! Most seeds sync these files, so that a power cut cannot lose them. One seed in five leaves them unsynced,
//! as does every run with a given plan. A search in the simulator also kills the server during its first
//! start, with one seed in five. `--first-start` overrides the choice.

use super::faults::RequestedFaults;
use super::{TestSpec, programs};
use cluster::HarnessError;
use history::Rng;
use live::FirstStart;
use systems::SystemSpec;

/// One in so many seeds leaves the first start unsynced.
const ONE_IN: u64 = 5;

/// Returns the choice for a test; `None` if it cuts the power of no server.
///
/// # Errors
/// If the user has made a choice for a system that has none.
pub fn choose(
    spec: &TestSpec,
    system: &SystemSpec,
    faults: &RequestedFaults,
    rng: &Rng,
) -> Result<Option<FirstStart>, HarnessError> {
    let is_server = matches!(system, SystemSpec::Defined(_)) && programs::definition(system).is_none();
    if !is_server && spec.first_start.is_some_and(|given| given != FirstStart::Untracked) {
        return Err(HarnessError::new("use --first-start", "it applies only to servers with a definition"));
    }

    let is_simulated = spec.on.properties().has_crash_points;
    if let Some(FirstStart::Killed(_)) = spec.first_start {
        if !is_simulated {
            return Err(HarnessError::new("use --first-start killed", "it needs --on sim"));
        }
        return Ok(spec.first_start);
    }

    // A search kills some servers during their first start. Compose files are exempt: the entry points of
    // stock images do not survive that, and their users cannot change them.
    let is_of_search = is_server
        && is_simulated
        && (spec.swarm || spec.survey.is_some())
        && !spec.strikes.is_empty()
        && system.application().compose.is_none();
    let mut draws = rng.split("kill at the first start");
    if is_of_search
        && spec.first_start.is_none()
        && faults.named_kinds(system).contains(&history::FaultKind::Kill)
        && spec.seed.is_some_and(|seed| seed % ONE_IN == 2)
    {
        // The upper limit is a power of two from 4 to 128, or to 32 for a single node: a small server makes
        // only a few calls at which it can be killed, and a cluster about a hundred.
        let skipped_doublings = if spec.nodes == Some(1) { 2 } else { 0 };
        let most = 4 << draws.below(6).saturating_sub(skipped_doublings);
        return Ok(Some(FirstStart::Killed(draws.between(1, most) as u16)));
    }

    // A given plan must have the same effect with every seed, so nothing is drawn for it.
    let is_unsynced = spec.faults.is_plan() || rng.split("first start").below(ONE_IN) == 0;
    let drawn = if is_unsynced { FirstStart::Unsynced } else { FirstStart::Synced };
    let may_lose_power = faults.may_cut_power() || !spec.strikes.is_empty();
    if is_server && may_lose_power { Ok(Some(spec.first_start.unwrap_or(drawn))) } else { Ok(None) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Faults, Input, setup};
    use FirstStart::{Synced, Unsynced};

    fn spec(system: &str, faults: &str) -> TestSpec {
        TestSpec { faults: Faults::List(faults.to_owned()), ..TestSpec::new(system) }
    }

    fn synced(system: &str) -> TestSpec {
        TestSpec { first_start: Some(Synced), ..spec(system, "crash") }
    }

    /// Returns for how many of 100 seeds the first start is synced, and for how many unsynced.
    fn counts(spec: &TestSpec) -> Result<[usize; 2], HarnessError> {
        let system = setup::system(spec)?;
        let faults = RequestedFaults::parse(spec, &system, 3, &Rng::new(0))?;
        let choices: Vec<_> = (1..=100)
            .map(|seed| choose(spec, &system, &faults, &Rng::new(seed)))
            .collect::<Result<_, _>>()?;
        Ok([Synced, Unsynced].map(|wanted| choices.iter().filter(|it| **it == Some(wanted)).count()))
    }

    #[test]
    fn most_seeds_sync_the_first_start_unless_the_user_decides() {
        for faults in ["crash", "all"] {
            assert!(matches!(counts(&spec("etcd", faults)), Ok([70..=90, 10..=30])), "{faults}");
        }
        assert_eq!(counts(&synced("etcd")).unwrap(), [100, 0]);

        let plan = Input::Text { file: "plan.json".into(), text: r#"[["1s", "crash:n1"]]"#.to_owned() };
        assert_eq!(
            counts(&TestSpec { faults: Faults::Plan(plan), ..TestSpec::new("etcd") }).unwrap(),
            [0, 100]
        );
    }

    #[test]
    fn only_power_cuts_of_servers_have_the_choice() {
        assert_eq!(counts(&spec("etcd", "kill,disk")).unwrap(), [0, 0]);
        assert_eq!(counts(&spec("raft", "crash")).unwrap(), [0, 0]);
        assert!(counts(&synced("raft")).is_err());
    }
}
