//! Chooses the ways in which each request is to fail.

use super::{Failure, LeftOut, Step, WAYS, requests};
use checkers::Verdict;
use runner::run::RunResult;
use runner::spec::faults::steps::NONE;
use runner::spec::setup;
use runner::store::evidence;

const LOSE: &str = "request:lose";
const LOSE_REPLY: &str = "request:lose-reply";

/// Returns the failures to try for these requests, and adds the others to `left_out`.
pub fn failures<'f>(
    requests: &'f [Step],
    ways: &'f [String],
    is_exact: bool,
    left_out: &mut Vec<LeftOut>,
) -> Vec<Failure<'f>> {
    let mut all = Vec::new();
    for step in requests {
        all.extend(ways.iter().filter(|way| step.can_fail(way)).map(|way| Failure { step, way }));
        if !ways.iter().any(|way| step.can_fail(way)) {
            left_out.push(LeftOut {
                name: step.name.clone(),
                count: 1,
                why: "these ways of failing need plain HTTP".to_owned(),
                is_repetition: false,
            });
        }
    }

    // If a step changes nothing, losing its reply is the same as losing the request, so one run suffices.
    let tries_lost_requests = is_exact && ways.iter().any(|way| way == LOSE);
    let count = all
        .extract_if(.., |failure| {
            tries_lost_requests && failure.step.leaves_nothing && failure.way == LOSE_REPLY
        })
        .count();
    if count > 0 {
        left_out.push(LeftOut {
            name: "lost replies of reads, and inside transactions".to_owned(),
            count,
            why: "no change remains, so they are the same as lost requests".to_owned(),
            is_repetition: true,
        });
    }
    all
}

/// Returns each value of `--step` that fails one request of a run with `--step none`; `None` for another
/// run, or if it has not passed.
///
/// Lost replies of writes come first, since they provoke wrong retries, and each kind of request has its
/// turn before any has a second.
pub fn single_failures(run: &RunResult) -> Option<Vec<String>> {
    if run.test.spec.steps != [NONE] || run.verdict() != Verdict::Valid {
        return None;
    }
    let system = setup::system(&run.test.spec).ok()?;
    let listed = evidence::read_repairs(&run.run_directory.path, "hit");
    let (steps, _) = requests::steps(&listed, &system.application().roles);

    let ways: Vec<String> = WAYS.split(',').map(str::to_owned).collect();
    let mut all = failures(&steps, &ways, true, &mut Vec::new());
    all.sort_by_key(|Failure { step, way }| {
        (*way != LOSE_REPLY || step.seems_to_read(), step.number_in_facts)
    });
    Some(all.iter().map(Failure::as_step).collect())
}
