//! What an engine reports about a container (`docker inspect`).

use super::engine::Engine;
use crate::platforms::containers::network::Attachment;
use crate::platforms::containers::process::{ContainerProcess, NotVerified};
use crate::platforms::containers::site::Reported;
use nix::sys::signal::Signal;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long an engine may still report a process that has ended. After that, the process is taken to run on
/// another machine.
const EXIT_REPORT_DELAY: Duration = Duration::from_millis(300);

/// What an engine reports about a container. The PID of its init process is available only as a verified
/// [`ContainerProcess`].
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerInfo {
    id: String,
    name: String,
    state: State,
    #[serde(default)]
    host_config: HostConfig,
    #[serde(default)]
    network_settings: NetworkSettings,
    #[serde(default)]
    config: Config,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    running: bool,
    #[serde(default)]
    paused: bool,
    #[serde(default)]
    restarting: bool,
    #[serde(default)]
    pid: u32,
    #[serde(default)]
    exit_code: i32,
    health: Option<Health>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Health {
    status: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HostConfig {
    auto_remove: bool,
    restart_policy: RestartPolicy,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RestartPolicy {
    name: String,
    maximum_retry_count: i64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct NetworkSettings {
    networks: Option<BTreeMap<String, Endpoint>>,
    /// Where each of the container's ports, such as `7001/tcp`, is published on the engine's machine.
    ports: Option<BTreeMap<String, Option<Vec<HostPort>>>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HostPort {
    host_ip: String,
    host_port: String,
}

impl HostPort {
    fn address(&self) -> Option<SocketAddr> {
        let ip = self.host_ip.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        Some(SocketAddr::new(ip, self.host_port.parse().ok()?))
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Endpoint {
    #[serde(rename = "IPAddress")]
    ipv4: String,
    #[serde(rename = "GlobalIPv6Address")]
    ipv6: String,
    /// The addresses that the owner has chosen.
    #[serde(rename = "IPAMConfig")]
    fixed: Option<BTreeMap<String, serde_json::Value>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Config {
    labels: Option<BTreeMap<String, String>>,
    /// Only Podman reports it.
    create_command: Option<serde_json::Value>,
    /// A name with or without `SIG`, or a number.
    stop_signal: Option<serde_json::Value>,
    /// In seconds; negative if there is no limit.
    stop_timeout: Option<i64>,
}

/// The supervisors that restart containers regardless of the engine's restart policy. Each entry has the
/// label by which the supervisor marks its containers, and a description.
const SUPERVISORS: [(&str, &str); 2] = [
    ("com.docker.swarm.service.id", "a Swarm service, which replaces a killed container"),
    ("PODMAN_SYSTEMD_UNIT", "a systemd unit, which starts a killed container again"),
];

impl ContainerInfo {
    /// Queries an engine for a container, given by its name or id.
    ///
    /// # Errors
    /// If there is no such container, or the engine's answer cannot be read.
    pub fn of(engine: &Engine, name: &str) -> Result<ContainerInfo, String> {
        let all = ContainerInfo::of_all(engine, &[name])?;
        all.into_iter()
            .next()
            .ok_or_else(|| format!("{} inspect {name}: the answer is empty", engine.command()))
    }

    /// Queries an engine for several containers, given by their names or ids. The result has the same order.
    ///
    /// # Errors
    /// If one of them does not exist, or the engine's answer cannot be read.
    pub fn of_all(engine: &Engine, names: &[&str]) -> Result<Vec<ContainerInfo>, String> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let answer = engine.run(&[&["inspect", "--type", "container"], names].concat())?;
        serde_json::from_str(&answer).map_err(|why| {
            format!("{} inspect {}: cannot read the answer: {why}", engine.command(), names.join(" "))
        })
    }

    /// Returns the value of the container's label `name`; an empty text if the container does not have this
    /// label.
    pub fn label(&self, name: &str) -> &str {
        self.config.labels.as_ref().and_then(|labels| labels.get(name)).map_or("", String::as_str)
    }

    /// Returns the container's id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the container's name.
    pub fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// Whether the container is running, even if it is paused.
    pub fn is_running(&self) -> bool {
        self.state.running
    }

    /// Whether the engine has paused the container.
    pub fn is_paused(&self) -> bool {
        self.state.paused
    }

    /// Whether the container has exited, and the engine is about to start it again.
    pub fn is_restarting(&self) -> bool {
        self.state.restarting
    }

    /// Returns the signal that stops the container, and how long `docker stop` waits for its exit. Falls back
    /// to SIGTERM with a warning if the container's stop signal cannot be sent.
    pub fn graceful_stop(&self) -> (Signal, Duration) {
        let signal = self.stop_signal().unwrap_or_else(|signal| {
            tracing::warn!(
                "{} is stopped with SIGTERM, because Tribunal cannot send its stop signal {signal}",
                self.name()
            );
            Signal::SIGTERM
        });
        (signal, self.stop_timeout())
    }

    /// Returns the signal that `docker stop` sends to the container. The error is its name, if it cannot be
    /// sent here.
    pub fn stop_signal(&self) -> Result<Signal, String> {
        let name = match &self.config.stop_signal {
            Some(serde_json::Value::String(name)) => name.to_uppercase(),
            Some(number) => number.to_string(),
            None => String::new(),
        };
        if name.is_empty() {
            return Ok(Signal::SIGTERM);
        }

        let signal = match name.parse::<i32>() {
            Ok(number) => Signal::try_from(number),
            Err(_) => format!("SIG{}", name.trim_start_matches("SIG")).parse(),
        };
        signal.map_err(|_| name)
    }

    /// Returns how long `docker stop` waits until it kills the container.
    pub fn stop_timeout(&self) -> Duration {
        // Docker's default is 10 seconds. A negative timeout means no limit.
        let seconds = self.config.stop_timeout.unwrap_or(10);
        Duration::from_secs(u64::try_from(seconds).unwrap_or(u32::MAX.into()))
    }

    /// Returns the exit code with which the container's main process ended last; `None` while the container
    /// is running.
    pub fn exit_code(&self) -> Option<i32> {
        if self.state.running { None } else { Some(self.state.exit_code) }
    }

    /// Returns the result of the container's health check, such as `healthy`; `None` if it has none.
    pub fn health(&self) -> Option<&str> {
        self.state.health.as_ref().map(|health| &*health.status).filter(|status| !status.is_empty())
    }

    /// Whether the container or its image declares a port.
    pub fn has_ports(&self) -> bool {
        self.network_settings.ports.as_ref().is_some_and(|ports| !ports.is_empty())
    }

    /// Returns the container's addresses on all its networks.
    pub fn attachments(&self) -> Vec<Attachment> {
        let networks = self.network_settings.networks.iter().flatten();
        let all = networks.flat_map(|(network, endpoint)| {
            let addresses = [&endpoint.ipv4, &endpoint.ipv6].into_iter().filter_map(|text| text.parse().ok());
            addresses.map(|address| Attachment { network: network.clone(), address })
        });
        all.collect()
    }

    /// Returns an address that the engine has chosen, and may give to another container while this one is
    /// down. `None` also if the engine is Podman, for which this is not known.
    pub fn changing_address(&self) -> Option<Attachment> {
        let is_podman = self.config.create_command.is_some();
        if is_podman {
            return None;
        }

        let networks = self.network_settings.networks.as_ref()?;
        self.attachments().into_iter().find(|at| {
            let fixed = networks.get(&at.network).and_then(|endpoint| endpoint.fixed.as_ref());
            let mut fixed = fixed.into_iter().flatten().filter_map(|(_, address)| address.as_str());
            !fixed.any(|address| address.parse() == Ok(at.address))
        })
    }

    /// Returns the addresses of the engine's machine at which the container's TCP ports are published
    /// (`--publish`). An unspecified IP address stands for all of them.
    pub fn published_ports(&self) -> Vec<SocketAddr> {
        let ports = self.network_settings.ports.iter().flatten();
        let tcp = ports.filter(|(port, _)| port.ends_with("/tcp"));
        tcp.flat_map(|(_, published)| published.iter().flatten()).filter_map(HostPort::address).collect()
    }

    /// Returns the policy by which the engine restarts the container, in the form that `--restart` takes;
    /// `None` if the engine does not restart it.
    pub fn restart_policy(&self) -> Option<String> {
        let RestartPolicy { name, maximum_retry_count } = &self.host_config.restart_policy;
        match (name.as_str(), maximum_retry_count) {
            ("" | "no", _) => None,
            ("on-failure", 1..) => Some(format!("{name}:{maximum_retry_count}")),
            _ => Some(name.clone()),
        }
    }

    /// If the container cannot be started again after it was killed, returns why and what to do; otherwise
    /// `None`.
    pub fn why_not_restartable(&self) -> Option<String> {
        if self.host_config.auto_remove {
            let why =
                "it was started with --rm, so the engine removes it when it is killed; start it without --rm";
            return Some(why.to_owned());
        }
        let labels = self.config.labels.as_ref()?;
        let supervisor = SUPERVISORS.iter().find(|(label, _)| labels.contains_key(*label));
        supervisor
            .map(|(_, supervisor)| format!("it belongs to {supervisor}; start one with `docker run` instead"))
    }

    /// Returns what a site needs to verify the container's init process; `None` if the container is not
    /// running.
    pub(super) fn reported(&self) -> Option<Reported> {
        let State { running, pid, .. } = self.state;
        if running && pid != 0 { Some(Reported { container: self.id.clone(), pid }) } else { None }
    }

    /// Returns the container's init process; `None` if the container is not running.
    ///
    /// # Errors
    /// If the process that the engine reports cannot be verified to be the container's: why, and what to do
    /// about it. No process was touched then.
    pub fn process(self, engine: &Engine) -> Result<Option<ContainerProcess>, String> {
        self.find(engine).map_err(|(info, why)| info.error_message(engine, &why))
    }

    /// Whether the container is running. It must run on this machine, and may be the one in which this
    /// program itself runs.
    ///
    /// # Errors
    /// If it runs elsewhere: how that was detected, and what to do about it.
    pub fn runs_here(self, engine: &Engine) -> Result<bool, String> {
        match self.find(engine) {
            Ok(process) => Ok(process.is_some()),
            Err((_, NotVerified::OwnContainer)) => Ok(true),
            Err((info, why)) => Err(info.error_message(engine, &why)),
        }
    }

    /// Verifies the reported init process, and retries for [`EXIT_REPORT_DELAY`]. Returns `None` if the
    /// container is not running. The error has the engine's latest report, for the message.
    fn find(
        mut self,
        engine: &Engine,
    ) -> Result<Option<ContainerProcess>, (Box<ContainerInfo>, NotVerified)> {
        let deadline = Instant::now() + EXIT_REPORT_DELAY;
        while self.state.running && self.state.pid != 0 {
            let why = match ContainerProcess::verify(&self.id, self.state.pid) {
                Ok(process) => return Ok(Some(process)),
                Err(why) => why,
            };
            if why == NotVerified::OwnContainer || Instant::now() >= deadline {
                return Err((Box::new(self), why));
            }
            // It may have exited since the engine was queried.
            sleep(Duration::from_millis(30));
            match ContainerInfo::of(engine, &self.id) {
                Ok(now) => self = now,
                Err(_gone) => return Ok(None),
            }
        }
        Ok(None)
    }

    fn error_message(&self, engine: &Engine, why: &NotVerified) -> String {
        let name = self.name();
        let pid = self.state.pid;
        let command = engine.command();
        let reported = format!("{command} reports process {pid} for the container {name}, but {why}");
        match why {
            NotVerified::OwnContainer => format!("{reported}; run it outside of that container"),
            NotVerified::Unreadable(_) => reported,
            NotVerified::Missing | NotVerified::NotInContainer => format!(
                "{reported}: the engine runs on another machine or in another PID namespace (Docker Desktop, a remote \
                 DOCKER_HOST, a mounted socket, Docker in Docker). No process was touched. Run tribunal on the engine's \
                 own machine and outside of containers, or use the engine's own commands for faults where \
                 they suffice: {command} kill, {command} pause"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> ContainerInfo {
        serde_json::from_str::<Vec<ContainerInfo>>(text).unwrap().remove(0)
    }

    #[test]
    fn the_output_of_docker_inspect_is_parsed() {
        let info = read(
            r#"[{"Id": "12ab", "Name": "/db", "State": {"Status": "running", "Running": true, "Pid": 7},
                "HostConfig": {"AutoRemove": false, "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3}},
                "Config": {"Labels": {"a": "b"}},
                "NetworkSettings": {"Networks": {
                    "back": {"IPAddress": "10.1.0.2", "GlobalIPv6Address": "fd00::2"},
                    "front": {"IPAddress": "10.2.0.2", "GlobalIPv6Address": ""}},
                    "Ports": {"53/udp": [{"HostIp": "0.0.0.0", "HostPort": "53"}], "80/tcp": null,
                        "7001/tcp": [{"HostIp": "10.9.0.1", "HostPort": "17001"}, {"HostIp": "", "HostPort": "7"}]}}}]"#,
        );
        assert_eq!((info.name(), info.id(), info.is_running()), ("db", "12ab", true));
        assert_eq!(info.restart_policy().as_deref(), Some("on-failure:3"));
        assert_eq!(info.why_not_restartable(), None);
        let addresses: Vec<String> =
            info.attachments().iter().map(|at| format!("{} {}", at.network, at.address)).collect();
        assert_eq!(addresses, ["back 10.1.0.2", "back fd00::2", "front 10.2.0.2"]);
        let published = ["10.9.0.1:17001", "0.0.0.0:7"].map(|address| address.parse::<SocketAddr>().unwrap());
        assert_eq!(info.published_ports(), published);
    }

    #[test]
    fn the_output_of_podman_inspect_is_parsed() {
        let info = read(
            r#"[{"Id": "12ab", "Name": "db", "State": {"Running": true, "Pid": 7},
                "HostConfig": {"AutoRemove": false, "RestartPolicy": {"Name": "", "MaximumRetryCount": 0}},
                "Config": {"Labels": {"PODMAN_SYSTEMD_UNIT": "db.service"}},
                "NetworkSettings": {"Networks": null}}]"#,
        );
        assert_eq!((info.name(), info.restart_policy(), info.attachments()), ("db", None, Vec::new()));
        assert!(info.why_not_restartable().unwrap().contains("systemd unit"));
    }

    #[test]
    fn a_container_that_is_removed_when_killed_is_refused() {
        let info = read(
            r#"[{"Id": "1", "Name": "/a", "State": {"Running": true},
                "HostConfig": {"AutoRemove": true, "RestartPolicy": {"Name": "no"}}}]"#,
        );
        assert!(info.why_not_restartable().unwrap().contains("--rm"));
        assert_eq!(info.restart_policy(), None);
    }

    #[test]
    fn addresses_that_the_owner_has_not_chosen_may_change() {
        let changing = |endpoint: &str| {
            let start = r#"[{"Id": "1", "Name": "/a", "State": {"Running": true}, "NetworkSettings": {"Networks": {"net": "#;
            let info = read(&[start, "{", r#""IPAddress": "10.1.0.2", "#, endpoint, "}}}}]"].concat());
            info.changing_address().map(|at| at.address.to_string()).unwrap_or_default()
        };
        let fixed = r#""IPAMConfig": {"IPv4Address": "10.1.0.2", "LinkLocalIPs": []}"#;
        assert_eq!(changing(fixed), "");
        assert_eq!(changing(r#""IPAMConfig": null"#), "10.1.0.2");
        assert_eq!(changing(r#""IPAMConfig": {}"#), "10.1.0.2");
        assert_eq!(changing(&format!(r#"{fixed}, "GlobalIPv6Address": "fd00::2""#)), "fd00::2");
    }
}
