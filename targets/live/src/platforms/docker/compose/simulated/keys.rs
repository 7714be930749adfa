//! Checks which keys of a Compose file the simulator supports.
//!
//! Each key of a service is either applied, or ignored with a warning, or refused. Unknown keys are refused.

use super::super::json::{fields, items, text};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// The keys of a service that are applied, or that concern only the engine.
const APPLIED: &str = "annotations attach build command configs container_name depends_on deploy develop entrypoint environment expose \
    extra_hosts healthcheck hostname image init labels links logging networks platform ports profiles pull_policy read_only restart scale \
    post_start secrets stdin_open tty stop_grace_period stop_signal tmpfs user volumes working_dir";
/// The keys of a service that are ignored with a warning. Most services work without them.
const WITHOUT_EFFECT: &str = "blkio_config cap_add cap_drop cgroup_parent cpu_count cpu_percent cpu_period cpu_quota cpu_shares cpus cpuset \
    dns dns_opt dns_search domainname group_add mac_address mem_limit mem_reservation mem_swappiness memswap_limit oom_kill_disable \
    oom_score_adj pids_limit pre_stop security_opt shm_size storage_opt sysctls ulimits";

fn is_among(list: &str, key: &str) -> bool {
    list.split(' ').any(|word| word == key)
}

/// Returns a warning for each key that has no effect. The error lists all keys that are refused.
pub fn check(file: &Value) -> Result<Vec<String>, String> {
    let mut refusals = Vec::new();
    let mut ignored = BTreeMap::<&str, Vec<&str>>::new();
    for (name, service) in fields(&file["services"]) {
        refusals.extend(refused(service).into_iter().map(|key| format!("{key} of {name}")));
        for key in without_effect(service) {
            ignored.entry(key).or_default().push(name);
        }
    }
    for kind in ["volumes", "networks", "secrets", "configs"] {
        for (name, object) in fields(&file[kind]) {
            if object["external"] == true {
                refusals.push(format!("`external` of {kind}.{name}"));
            }
            for key in ["driver_opts", "enable_ipv6"] {
                if !object[key].is_null() {
                    ignored.entry(key).or_default().push(name);
                }
            }
            if object["driver"].as_str().is_some_and(|driver| !is_among("local bridge", driver)) {
                ignored.entry("driver").or_default().push(name);
            }
        }
    }

    if !refusals.is_empty() {
        return Err(format!(
            "the simulator does not support {}; choose the other services with --services, remove that, or use --on docker",
            refusals.join(", ")
        ));
    }
    Ok(ignored
        .iter()
        .map(|(key, names)| format!("`{key}` of {} has no effect in the simulator", names.join(", ")))
        .collect())
}

fn is_known(key: &str) -> bool {
    is_among(APPLIED, key) || is_among(WITHOUT_EFFECT, key) || key.starts_with("x-")
}

/// Returns whether a path leads to the kernel or to a program of this machine, and not just to files.
fn is_of_machine(source: &Path) -> bool {
    ["/dev", "/proc", "/sys"].iter().any(|directory| source.starts_with(directory))
        || source == Path::new("/")
        || source.extension().is_some_and(|extension| extension == "sock")
        || source.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
}

/// Describes the keys of a service that the simulator does not support.
fn refused(service: &Value) -> Vec<String> {
    let mut keys: Vec<String> =
        fields(service).filter(|(key, _)| !is_known(key)).map(|(key, _)| format!("`{key}`")).collect();
    if service.pointer("/deploy/resources/reservations/devices").is_some() {
        keys.push("`devices`".to_owned());
    }

    for mount in items(&service["volumes"]) {
        let kind = text(&mount["type"]);
        let source = Path::new(mount["source"].as_str().unwrap_or_default());
        let leads_to_machine = is_of_machine(source);
        if !is_among("bind volume tmpfs", &kind)
            || (kind == "bind" && leads_to_machine)
            || mount["volume"]["subpath"].is_string()
        {
            keys.push(format!("{} in `volumes`", source.display()));
        }
    }
    keys
}

/// Returns the keys of a service that the simulator ignores.
fn without_effect(service: &Value) -> Vec<&str> {
    let mut keys: Vec<&str> =
        fields(service).map(|(key, _)| key.as_str()).filter(|key| is_among(WITHOUT_EFFECT, key)).collect();

    if fields(&service["deploy"]["resources"]).next().is_some() {
        keys.push("deploy.resources");
    }
    if text(&service["restart"]).contains(':')
        || service["deploy"]["restart_policy"]["max_attempts"].is_number()
    {
        keys.push("max_attempts");
    }
    if service["extra_hosts"].to_string().contains("host-gateway") {
        keys.push("host-gateway");
    }
    if items(&service["ports"]).any(|port| port["protocol"] == "udp") {
        keys.push("ports: udp");
    }
    if service["pull_policy"].as_str().is_some_and(|policy| !is_among("never missing if_not_present", policy))
    {
        keys.push("pull_policy");
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_key_is_applied_named_or_refused() {
        let of = |service| check(&json!({"services": {"db": service}}));
        assert_eq!(
            of(json!({"image": "db", "x-team": 1, "mem_limit": "1g"})).unwrap(),
            ["`mem_limit` of db has no effect in the simulator"]
        );

        let socket = json!({"type": "bind", "source": "/run/docker.sock"});
        let why =
            of(json!({"devices": [], "network_mode": "host", "newer": 1, "volumes": [socket]})).unwrap_err();
        assert!(
            why.contains(
                "`devices` of db, `network_mode` of db, `newer` of db, /run/docker.sock in `volumes` of db"
            ),
            "{why}"
        );
    }
}
