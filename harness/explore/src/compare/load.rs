//! Chooses the environment and the clients of a comparison, so that a cell describes its system and not the
//! harness.

use super::column::Column;
use runner::spec::environment::{self, DRAWN, Environment, ONE_ZONE};
use runner::spec::{Setting, TestSpec, programs};
use std::time::Duration;
use systems::SystemSpec;

/// The most clients that a scenario gets by default, unless the distance between zones needs more.
const USUAL_MAX_CLIENTS: f64 = 500.0;
const MAX_CLIENTS: f64 = 10_000.0;

/// The number of round trips that an operation may take, from its client to the leader and on to a quorum.
const ROUND_TRIPS: u32 = 3;

/// The number of operations after which a run without faults has shown its latencies.
const ENOUGH_OPERATIONS: f64 = 10_000.0;
/// The shortest such run, also in round trips.
const SHORTEST_CALM_RUN: Duration = Duration::from_millis(250);
const ROUND_TRIPS_OF_CALM_RUN: u32 = 20;

/// Gives the runs of a column a fixed environment and clients that retry, unless seeds draw their options.
pub fn fix_conditions(spec: &mut TestSpec, column: &Column) {
    if spec.swarm || spec.environment.as_deref() == Some(DRAWN) {
        return;
    }
    if spec.environment.is_none() && environment::has_simulated_hardware(spec, &column.system) {
        spec.environment = Some(ONE_ZONE.to_owned());
    }
    // If each node coordinated, the crash of a participant would be that of a coordinator too.
    if is_coordinated_by_key(&column.system) && !spec.set.iter().any(|it| it.0.starts_with("coordinator=")) {
        spec.set.push(Setting("coordinator=lowest".to_owned()));
    }
    // The best place of the leader depends on that of the clients, so their zones must be known.
    if column.options.iter().any(|[_, value]| value.starts_with("leader="))
        && let Some(layout) = Environment::of(spec).ok().flatten().and_then(|stated| stated.layout)
        && layout.clients.is_empty()
        && let Some(items) = &mut spec.environment
    {
        *items += &format!(",clients={}", layout.names.join("+"));
    }
    choose_clients(spec, column);
}

/// Returns whether a system is a built-in commit protocol whose nodes coordinate the transactions on their
/// keys.
pub fn is_coordinated_by_key(system: &SystemSpec) -> bool {
    matches!(system, SystemSpec::Protocol(info)
        if protocols::commits_across_nodes(info.name) && protocols::is_leaderless(info.name))
}

/// Makes the clients of a run behave as those of a service do. They retry, and a built-in protocol gets
/// so many that new operations begin while earlier ones hang.
pub fn choose_clients(spec: &mut TestSpec, column: &Column) {
    spec.retry |= programs::definition(&column.system).is_none();
    if column.is_protocol() && spec.concurrency.is_none() && spec.rate > 0.0 {
        // If each call takes some time, rate × time calls are open (Little's law). A fifth is added as a
        // reserve.
        let open_calls = |time: Duration| 1.2 * spec.rate * time.as_secs_f64();
        let most = open_calls(ROUND_TRIPS * longest_round_trip(spec)).clamp(USUAL_MAX_CLIENTS, MAX_CLIENTS);
        let clients = open_calls(spec.timeout()).clamp(10.0, most).round() as u32;
        let environment = Environment::of(spec).ok().flatten().unwrap_or_default();
        spec.concurrency = Some(environment.clients_for_shares(clients).to_string());
    }
}

/// Returns how long a simulated run without faults needs to last; `None` if that has no bound.
pub fn time_without_faults(spec: &TestSpec) -> Option<Duration> {
    if !spec.on.properties().is_simulated || !matches!(Environment::of(spec), Ok(Some(_))) {
        return None;
    }
    let for_operations = Duration::try_from_secs_f64(ENOUGH_OPERATIONS / spec.rate).ok()?;
    Some(for_operations.max(SHORTEST_CALM_RUN).max(ROUND_TRIPS_OF_CALM_RUN * longest_round_trip(spec)))
}

fn longest_round_trip(spec: &TestSpec) -> Duration {
    Environment::of(spec).ok().flatten().unwrap_or_default().longest_round_trip()
}
