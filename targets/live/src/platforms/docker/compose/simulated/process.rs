//! Determines how a container runs: its user, command, environment, health check and stop signal. A setting
//! of the service overrides that of its image.

use super::super::json::{fields, items, text};
use linux::virtual_time::containers::Execution;
use linux::virtual_time::containers::{Container, Restart};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::time::Duration;

/// The defaults of Docker.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const GRACE: Duration = Duration::from_secs(10);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a text that a service sets, or else its image; `None` if that is empty.
fn setting<'v>(of_service: &'v Value, of_image: &'v Value) -> Option<&'v str> {
    of_service.as_str().or(of_image.as_str()).filter(|setting| !setting.is_empty())
}

/// Fills in how a container runs. `image` is the configuration of its image.
pub fn describe(container: &mut Container, service: &Value, image: &Value) -> Result<(), String> {
    container.user = setting(&service["user"], &image["User"]).unwrap_or_default().to_owned();
    container.working_directory =
        setting(&service["working_dir"], &image["WorkingDir"]).unwrap_or("/").into();
    container.host_name = service["hostname"].as_str().map(str::to_owned);
    container.is_read_only = service["read_only"] == true;
    container.ports_of_image = fields(&image["ExposedPorts"])
        .filter_map(|(port, _)| port.trim_end_matches("/tcp").parse().ok())
        .collect();

    // If the service sets its own entry point, the image's `Cmd` is not used.
    let parts = match (&service["entrypoint"], &service["command"]) {
        (Value::Null, Value::Null) => [&image["Entrypoint"], &image["Cmd"]],
        (Value::Null, command) => [&image["Entrypoint"], command],
        (entry_point, command) => [entry_point, command],
    };
    container.command = parts.into_iter().flat_map(items).map(text).skip_while(String::is_empty).collect();
    container.entry_point = items(parts[0]).map(text).skip_while(String::is_empty).count();
    container.has_open_input = service["stdin_open"] == true || service["tty"] == true;
    container.hooks = items(&service["post_start"]).map(hook).collect();
    if container.command.is_empty() {
        return Err("neither it nor its image has a `command`".to_owned());
    }

    container.environment = environment(image);
    for (name, value) in fields(&service["environment"]) {
        match value {
            Value::Null => container.environment.remove(name),
            _ => container.environment.insert(name.clone(), text(value)),
        };
    }

    container.restart = restart_policy(service);
    container.health_check = health_check(&service["healthcheck"], &image["Healthcheck"]);
    let grace = duration(&service["stop_grace_period"]).unwrap_or(GRACE);
    let stop_signal = setting(&service["stop_signal"], &image["StopSignal"]).unwrap_or("TERM");
    container.stop = (signal(stop_signal)? as i32, grace);
    Ok(())
}

fn restart_policy(service: &Value) -> Restart {
    let policy = match service["deploy"].get("restart_policy") {
        Some(policy) => policy["condition"].as_str().unwrap_or("any"),
        None => service["restart"].as_str().unwrap_or("no"),
    };
    // A limit of attempts may follow a colon.
    match policy.split(':').next() {
        Some("always" | "unless-stopped" | "any") => Restart::Always,
        Some("on-failure") => Restart::OnFailure,
        _ => Restart::Never,
    }
}

fn hook(written: &Value) -> Execution {
    Execution {
        words: items(&written["command"]).map(text).collect(),
        uses_entry_point: false,
        environment: fields(&written["environment"])
            .map(|(name, value)| (name.clone(), text(value)))
            .collect(),
        directory: written["working_dir"].as_str().map(Into::into),
        user: written.get("user").map(text),
    }
}

pub fn environment(image: &Value) -> std::collections::BTreeMap<String, String> {
    let of_image = items(&image["Env"]).filter_map(|variable| variable.as_str()?.split_once('='));
    [("PATH", PATH)]
        .into_iter()
        .chain(of_image)
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the command of a health check and its time limit.
fn health_check(of_service: &Value, of_image: &Value) -> Option<(Vec<String>, Duration)> {
    if of_service["disable"] == true {
        return None;
    }

    let limit =
        duration(&of_service["timeout"]).or(duration(&of_image["Timeout"])).filter(|limit| !limit.is_zero());
    let mut words = items(of_service.get("test").unwrap_or(&of_image["Test"])).map(text);
    let words = match words.next()?.as_str() {
        "CMD" => words.collect(),
        "CMD-SHELL" => ["/bin/sh", "-c"].map(str::to_owned).into_iter().chain(words).collect(),
        _ => return None,
    };
    Some((words, limit.unwrap_or(HEALTH_TIMEOUT)))
}

/// Parses a duration. Compose writes texts such as `1m30s`, and images have nanoseconds.
fn duration(value: &Value) -> Option<Duration> {
    if let Some(nanoseconds) = value.as_u64() {
        return Some(Duration::from_nanos(nanoseconds));
    }
    let duration: jiff::SignedDuration = value.as_str()?.parse().ok()?;
    Some(duration.unsigned_abs())
}

fn signal(name: &str) -> Result<Signal, String> {
    let signal = match name.parse::<i32>() {
        Ok(number) => Signal::try_from(number),
        Err(_) => format!("SIG{}", name.to_uppercase().trim_start_matches("SIG")).parse(),
    };
    signal.map_err(|_| format!("its `stop_signal` {name:?} is not supported; use one such as SIGTERM"))
}
