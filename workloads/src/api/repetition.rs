//! Repeats the experiments among the calls of an earlier run. The calls themselves would have the ids of that
//! run.

use super::session::{Session, Trial};
use super::{ApiWorkload, campaign};
use crate::ScheduledCall;
use checkers::own_model::{Outline, Request, Role, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The largest number of subjects for each pair, and the number of spaces that are compared at rest.
const SUBJECTS: usize = 100;
const AT_REST: usize = 10;

/// The milliseconds between the requests of a pair, in turn.
const GAPS: [u64; 7] = [0, 0, 1, 0, 3, 0, 10];

/// Returns the trials whose subjects, or spaces at rest, have made these requests.
fn trials(requests: &[Request]) -> Vec<Arc<Trial>> {
    let is_compared = |it: &&Request| matches!(it.role, Role::Subject | Role::Read { is_at_rest: true, .. });
    let spaces: BTreeMap<_, _> =
        requests.iter().rev().filter(is_compared).map(|it| (it.trial, &it.space)).collect();

    let mut trials = BTreeMap::<u32, Trial>::new();
    for Request { role, step, trial: number, .. } in
        requests.iter().filter(|it| spaces.get(&it.trial) == Some(&&it.space))
    {
        let trial = trials.entry(*number).or_insert_with(|| Trial { number: *number, ..Trial::default() });
        match role {
            Role::Setup => trial.setup.push(step.clone()),
            Role::Subject => trial.pair.push(step.clone()),
            Role::Read { .. } if !trial.reads.iter().any(|it| it.text == step.text) => {
                trial.reads.push(step.clone())
            }
            _ => {}
        }
    }
    trials.into_values().filter(|it| !it.reads.is_empty()).map(Arc::new).collect()
}

pub async fn run(
    session: &mut Session,
    calls: &[ScheduledCall],
    options: &ApiWorkload,
) -> Result<(), String> {
    let requests: Vec<_> = calls.iter().filter_map(|it| Request::of(&it.call)).collect();
    let trials = trials(&requests);
    let recorded = calls.iter().find_map(|it| Outline::of(&it.call)).unwrap_or_default();
    if trials.is_empty() {
        return Err("the given operations have no experiment of this workload".to_owned());
    }

    let login: BTreeMap<_, _> =
        requests.iter().filter(|it| it.role == Role::Login).map(|it| (it.step.id, it.step.clone())).collect();
    session.login = login.into_values().collect();
    for step in session.login.clone() {
        session.ask(&step, Role::Login).await?;
    }
    session.headers =
        recorded.headers.clone().into_iter().filter(|(name, _)| options.headers.contains_key(name)).collect();

    // A race that is fixed may leave any status to the reads, and a single request is meant to be refused.
    let racing = trials.iter().filter(|it| it.pair.len() == 2).flat_map(|it| &it.pair);
    let writes =
        BTreeSet::from_iter(racing.map(|Step { operation, .. }| operation.clone())).into_iter().collect();
    let ignore = campaign::ignored(session, options);
    session.announce(Outline { writes, ignore, headers: recorded.headers, ..Outline::default() }).await;

    let turns = (0..SUBJECTS).flat_map(|round| trials.iter().map(move |it| (round, it)));
    for (round, trial) in Vec::from_iter(turns) {
        if session.progress() >= 1.0 || trials.len() == 1 && !session.found.is_empty() {
            break;
        }
        if requests.iter().any(|it| it.is_interrupted && it.trial == trial.number) {
            session.interrupt(trial, 1.0).await;
        } else if !trial.pair.is_empty() {
            session.race(trial, round, Duration::from_millis(GAPS[round % GAPS.len()]), round % 3 == 2).await;
        } else if round * trials.len() < AT_REST
            && let Some(space) = session.prepare(trial).await
        {
            session.keep(space, Arc::clone(trial));
        }
        session.catch_up().await;
    }
    if trials.iter().all(|it| !it.pair.is_empty()) {
        session.end_main_phase();
    }
    Ok(())
}
