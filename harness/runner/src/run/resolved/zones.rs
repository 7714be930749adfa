//! Fits the zones of a stated environment to a cluster.

use crate::spec::environment::{Environment, refused};
use crate::spec::faults::has_elected_leaders;
use crate::spec::{programs, scenario};
use cluster::{HarnessError, Zones};
use std::sync::Arc;
use systems::SystemSpec;

/// Returns the zones of a cluster with these numbers of nodes and clients; `None` if there is only one.
///
/// # Errors
/// If the cluster cannot have them.
pub fn of(
    environment: Option<&Environment>,
    system: &SystemSpec,
    nodes: u16,
    clients: u32,
) -> Result<Option<Arc<Zones>>, HarnessError> {
    let Some(environment) = environment else { return Ok(None) };
    let Some(layout) = &environment.layout else { return Ok(None) };
    if programs::definition(system).is_some() {
        return Err(refused("nodes that speak Maelstrom's protocol cannot have zones".to_owned()));
    }
    for name in &layout.names {
        if !scenario::is_free_name(name) || system.application().roles.select(name).is_some() {
            let why = format!(
                "{name:?} cannot name a zone; use a word that names no node or role, such as us-east"
            );
            return Err(refused(why));
        }
    }

    if let Some(leader) = layout.leader {
        let zone = &layout.names[leader];
        if !environment.zones_with_nodes(nodes).contains(zone) {
            return Err(refused(format!("none of the {nodes} nodes is in {zone}, the zone of the leader")));
        }
        if matches!(system, SystemSpec::Defined(_)) && !has_elected_leaders(system) {
            let name = system.name();
            return Err(refused(format!("`leader` needs the probe `leader` in the definition of {name}")));
        }
    }
    Ok(Some(Arc::new(Zones::new(layout.clone(), clients))))
}
