//! Repeats the experiments of an earlier run.
//!
//! The recorded calls cannot be replayed as they are, because they contain the ids of that run. So the
//! trials are reconstructed from the calls, and then run in turn in new spaces, with varying gaps between the
//! two requests of a pair. The parent module defines *space*, *trial*, *subject* and *at rest*.

use super::session::{Session, Trial};
use super::{ApiWorkload, campaign};
use crate::ScheduledCall;
use checkers::own_model::{Outline, Request, Role, Wait};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The largest number of subjects for each pair.
const SUBJECTS: usize = 100;

/// The number of spaces that are compared at rest.
const AT_REST: usize = 10;

/// The milliseconds between the requests of a pair, in turn.
const GAPS: [u64; 7] = [0, 0, 1, 0, 3, 0, 10];

/// Returns the trials whose subjects, or spaces at rest, have made these requests.
fn trials(requests: &[Request]) -> Vec<Arc<Trial>> {
    // Each trial is taken from the first of its spaces that was compared.
    let mut spaces = BTreeMap::new();
    for request in requests {
        if matches!(request.role, Role::Subject | Role::Read { is_at_rest: true, .. }) {
            spaces.entry(request.trial).or_insert(&request.space);
        }
    }

    let mut trials = BTreeMap::<u32, Trial>::new();
    for Request { role, step, trial: number, space, .. } in requests {
        if spaces.get(number) != Some(&space) {
            continue;
        }
        let trial = trials.entry(*number).or_insert_with(|| Trial { number: *number, ..Trial::default() });
        match role {
            Role::Setup => trial.setup.push(step.clone()),
            Role::Subject => trial.pair.push(step.clone()),
            Role::Read { .. } if !trial.reads.iter().any(|read| read.text == step.text) => {
                trial.reads.push(step.clone())
            }
            _ => {}
        }
    }
    trials.into_values().filter(|trial| !trial.reads.is_empty()).map(Arc::new).collect()
}

pub async fn run(
    session: &mut Session,
    calls: &[ScheduledCall],
    options: &ApiWorkload,
) -> Result<(), String> {
    let requests: Vec<_> = calls.iter().filter_map(|scheduled| Request::of(&scheduled.call)).collect();
    let trials = trials(&requests);
    let recorded = calls.iter().find_map(|scheduled| Outline::of(&scheduled.call)).unwrap_or_default();
    if trials.is_empty() {
        return Err("the given operations have no experiment of this workload".to_owned());
    }

    // The few spaces are all filled before the first fault, and any later one may be what changes them.
    session.compares_after_each_fault = true;

    let login: BTreeMap<_, _> = requests
        .iter()
        .filter(|request| request.role == Role::Login)
        .map(|request| (request.step.id, request.step.clone()))
        .collect();
    session.login = login.into_values().collect();
    for step in session.login.clone() {
        session.ask(&step, Role::Login).await?;
    }
    session.headers =
        recorded.headers.clone().into_iter().filter(|(name, _)| options.headers.contains_key(name)).collect();

    // The checker expects each operation of the outline to succeed, so only the writes of races are listed.
    // Once a race is fixed, its reads may get any status, and a single request is meant to be refused.
    let racing = trials.iter().filter(|trial| trial.pair.len() == 2).flat_map(|trial| &trial.pair);
    let writes: BTreeSet<_> = racing.map(|step| step.operation.clone()).collect();
    let writes = writes.into_iter().collect();
    let ignore = campaign::ignored(session, options);
    session.announce(Outline { writes, ignore, headers: recorded.headers, ..Outline::default() }).await;

    for turn in 0..SUBJECTS * trials.len() {
        let round = turn / trials.len();
        let trial = &trials[turn % trials.len()];
        if session.progress() >= 1.0 || (trials.len() == 1 && !session.found.is_empty()) {
            break;
        }
        if requests.iter().any(|request| request.is_interrupted && request.trial == trial.number) {
            session.interrupt(trial, 1.0).await;
        } else if !trial.pair.is_empty() {
            let gap = Duration::from_millis(GAPS[round % GAPS.len()]);
            let wait = if round % 3 == 2 { Wait::Settled } else { Wait::None };
            session.race(trial, round, gap, wait).await;
        } else if round * trials.len() < AT_REST
            && let Some(space) = session.prepare(trial).await
        {
            session.keep(space, Arc::clone(trial));
        }
        session.catch_up().await;
    }
    if trials.iter().all(|trial| !trial.pair.is_empty()) {
        session.end_main_phase();
    }
    Ok(())
}
