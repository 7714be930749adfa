//! Keeps a project of a run away from the data, images and containers of the user.
//!
//! A Compose file can reach outside its project in several ways. Each is removed if the services work without
//! it, refused if it leads into another container, and otherwise reported to the user before anything starts.

use super::json::{fields, fields_mut, items, remove, text};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The keys by which a service joins a namespace of this machine or of another container.
const NAMESPACES: [&str; 5] = ["network_mode", "pid", "ipc", "uts", "cgroup"];

/// Changes a resolved Compose file so that it reaches as little as possible. Returns what the user must know.
///
/// # Errors
/// If it would change another container, or something that the run cannot remove.
pub(super) fn isolate(file: &mut Value) -> Result<Vec<String>, String> {
    for kind in ["volumes", "networks"] {
        if let Some((name, _)) = fields(&file[kind]).find(|(_, object)| object["external"] == true) {
            return Err(format!(
                "{name} in `{kind}` is external, and a run uses only its own: remove `external`"
            ));
        }
    }

    let mut notes = empty_volumes(file);
    let services = fields(&file["services"]);
    let service_of_container: BTreeMap<String, String> = services
        .filter_map(|(name, service)| Some((service["container_name"].as_str()?.to_owned(), name.clone())))
        .collect();
    for (name, service) in fields_mut(file, "services") {
        use_own_containers(service, &service_of_container).map_err(|why| format!("{name} {why}"))?;
        let changed = [leave_no_builds(service), keep_output(service)].into_iter().flatten();
        notes.extend(ways_out(service).into_iter().chain(changed).map(|note| format!("{name} {note}")));
    }
    Ok(notes)
}

/// Returns whether a volume stands for a directory, a device or a share.
fn is_elsewhere(volume: &Value) -> bool {
    let has_driver = volume["driver"].as_str().is_some_and(|driver| driver != "local");
    let options = &volume["driver_opts"];
    let has_options = fields(options).next().is_some();
    has_driver || (has_options && options["type"] != "tmpfs")
}

/// Replaces each volume that stands for a directory, a device or a share by an empty one, unless no service
/// can write to it.
fn empty_volumes(file: &mut Value) -> Vec<String> {
    let elsewhere = fields(&file["volumes"]).filter(|(_, volume)| is_elsewhere(volume));
    let elsewhere: Vec<(String, Value)> =
        elsewhere.map(|(key, volume)| (key.clone(), volume.clone())).collect();

    let mut notes = Vec::new();
    for (key, volume) in elsewhere {
        let services = fields_mut(file, "services")
            .filter_map(|(_, service)| service.get_mut("volumes")?.as_array_mut());
        let mut mounts: Vec<&mut Value> =
            services.flatten().filter(|mount| mount["type"] == "volume" && mount["source"] == *key).collect();
        // Other drivers may delete the data when the volume is removed.
        let is_local = volume["driver"].as_str().is_none_or(|driver| driver == "local");
        if is_local && mounts.iter().all(|mount| mount["read_only"] == true) {
            // Otherwise the engine fills an empty directory with the files of the image.
            for mount in &mut mounts {
                mount["volume"]["nocopy"] = json!(true);
            }
            continue;
        }

        file["volumes"][&key] = json!({});
        let place = volume["driver_opts"]["device"].as_str().unwrap_or("its storage");
        notes.push(format!(
            "the volume {key} is an empty one in this run, without `driver` and `driver_opts`, so {place} stays as it is"
        ));
    }
    notes
}

/// Makes a service refer to the run's containers where it names those of the user's own stack.
/// `service_of_container` has the service of each `container_name`.
fn use_own_containers(
    service: &mut Value,
    service_of_container: &BTreeMap<String, String>,
) -> Result<(), String> {
    if !service["provider"].is_null() {
        return Err(
            "has a `provider`, which creates something that a run cannot remove: use an `image`".to_owned()
        );
    }

    for key in NAMESPACES {
        if let Some(name) = service[key].as_str().and_then(|mode| mode.strip_prefix("container:")) {
            let other = service_of_container.get(name).ok_or_else(|| foreign_container(key, name))?;
            service[key] = json!(format!("service:{other}"));
        }
    }

    for source in service.get_mut("volumes_from").and_then(Value::as_array_mut).into_iter().flatten() {
        let Some(named) = source.as_str().and_then(|source| source.strip_prefix("container:")) else {
            continue;
        };
        let (name, mode) = named.split_once(':').unwrap_or((named, "rw"));
        match service_of_container.get(name) {
            Some(other) => *source = json!(format!("{other}:{mode}")),
            None if mode == "ro" => {}
            None => return Err(foreign_container("volumes_from", name)),
        }
    }
    Ok(())
}

/// Returns the error for a key that names a container outside of the project.
fn foreign_container(key: &str, name: &str) -> String {
    format!(
        "uses the container {name} in `{key}`, and a run changes only its own: name a service of the file"
    )
}

/// Removes the keys by which a build overwrites other images or a cache.
fn leave_no_builds(service: &mut Value) -> Option<String> {
    let build = service.get_mut("build")?;
    let mut removed = Vec::new();
    for key in ["tags", "cache_to"] {
        if remove(build, key).is_some() {
            removed.push(key);
        }
    }
    if removed.is_empty() {
        return None;
    }
    Some(format!("is built without `{}`", removed.join("` and `")))
}

/// Removes a logging driver that sends the output elsewhere, or discards it.
fn keep_output(service: &mut Value) -> Option<String> {
    let driver = service["logging"]["driver"].as_str()?;
    if ["json-file", "local"].contains(&driver) {
        return None;
    }
    let note = format!("logs to the run directory, not to the driver {driver}");
    remove(service, "logging");
    Some(note)
}

/// Returns whether `up` replaces the image of a service even if it exists.
pub(super) fn renews_image(service: &Value) -> bool {
    service["pull_policy"]
        .as_str()
        .is_some_and(|policy| !["missing", "if_not_present", "never"].contains(&policy))
}

/// Returns whether a service can change what a mount leads to.
fn is_writable(mount: &Value) -> bool {
    // A socket accepts requests even if it is mounted read-only.
    mount["read_only"] != true || text(&mount["source"]).ends_with(".sock")
}

/// Describes what a service can still change outside of its project.
fn ways_out(service: &Value) -> Vec<String> {
    let mut ways = Vec::new();

    let binds = items(&service["volumes"]).filter(|mount| mount["type"] == "bind" && is_writable(mount));
    let devices = items(&service["devices"]).map(|device| device.get("source").unwrap_or(device));
    let paths: Vec<String> = binds.map(|mount| &mount["source"]).chain(devices).map(text).collect();
    if !paths.is_empty() {
        ways.push(format!(
            "can change {} on this machine, and those changes stay after the run",
            paths.join(", ")
        ));
    }

    let shared = NAMESPACES.into_iter().filter(|key| service[key] == "host" || service[key] == "bridge");
    let allowed = ["privileged", "use_api_socket"].into_iter().filter(|key| service[key] == true);
    let mut keys: Vec<String> =
        shared.chain(allowed).map(|key| format!("`{key}: {}`", text(&service[key]))).collect();
    if items(&service["external_links"]).next().is_some() {
        keys.push("`external_links`".to_owned());
    }
    if text(&service["extra_hosts"]).contains("host-gateway") {
        keys.push("`host-gateway`".to_owned());
    }
    if !keys.is_empty() {
        ways.push(format!("can reach this machine or its other containers by {}", keys.join(", ")));
    }

    if renews_image(service) && service["build"].is_null() {
        ways.push(format!(
            "may replace the image {} by a newer one (`pull_policy`)",
            text(&service["image"])
        ));
    }
    ways
}

#[cfg(test)]
mod tests {
    use super::*;

    fn isolated(app: Value, volume: Value) -> Result<(Value, String), String> {
        let mut file =
            json!({"services": {"app": app, "db": {"container_name": "pg"}}, "volumes": {"data": volume}});
        isolate(&mut file).map(|notes| (file, notes.join("\n")))
    }

    #[test]
    fn a_volume_with_data_elsewhere_is_empty_unless_it_is_only_read() {
        let app =
            |read_only| json!({"volumes": [{"type": "volume", "source": "data", "read_only": read_only}]});
        let bound = json!({"driver_opts": {"type": "none", "o": "bind", "device": "/srv/ledger"}});
        for (volume, read_only, is_replaced) in [
            (bound.clone(), false, true),
            (json!({"driver": "local", "driver_opts": {"type": "nfs", "device": ":/export"}}), false, true),
            (json!({"driver_opts": {"type": "ext4", "device": "/dev/sdb1"}}), false, true),
            (json!({"driver": "rclone"}), true, true),
            (bound, true, false),
            (json!({"driver_opts": {"type": "tmpfs", "device": "tmpfs"}}), false, false),
        ] {
            let (file, notes) = isolated(app(read_only), volume.clone()).unwrap();
            assert_eq!(file["volumes"]["data"], if is_replaced { json!({}) } else { volume });
            assert_eq!(notes.contains("the volume data is an empty one"), is_replaced, "{notes}");
        }
    }

    #[test]
    fn containers_of_the_user_are_replaced_by_those_of_the_run_or_refused() {
        let app =
            json!({"network_mode": "container:pg", "volumes_from": ["container:pg", "container:theirs:ro"]});
        let expected =
            json!({"network_mode": "service:db", "volumes_from": ["db:rw", "container:theirs:ro"]});
        assert_eq!(isolated(app, json!({})).unwrap().0["services"]["app"], expected);

        for (app, volume, expected) in [
            (json!({"volumes_from": ["container:theirs"]}), json!({}), "app uses the container theirs"),
            (json!({"pid": "container:theirs"}), json!({}), "theirs in `pid`"),
            (json!({"provider": {"type": "cloud"}}), json!({}), "`provider`"),
            (json!({}), json!({"external": true}), "data in `volumes` is external"),
        ] {
            let error = isolated(app, volume).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn all_other_ways_out_are_named() {
        let bind = |source: &str, read_only| json!({"volumes": [{"type": "bind", "source": source, "read_only": read_only}]});
        assert_eq!(isolated(bind("/etc/app", true), json!({})).unwrap().1, "");
        for (app, expected) in [
            (bind("/srv/db", false), "app can change /srv/db"),
            (bind("/run/docker.sock", true), "/run/docker.sock"),
            (json!({"devices": [{"source": "/dev/sdb"}]}), "/dev/sdb"),
            (json!({"pid": "host", "privileged": true}), "`pid: host`, `privileged: true`"),
            (json!({"image": "db:1", "pull_policy": "always"}), "replace the image db:1"),
            (json!({"build": {"tags": ["shop:latest"]}}), "without `tags`"),
            (json!({"logging": {"driver": "syslog"}}), "not to the driver syslog"),
        ] {
            let notes = isolated(app, json!({})).unwrap().1;
            assert!(notes.contains(expected), "{notes}");
        }
    }
}
