//! Checks that an engine runs on this machine.
//!
//! Before a run has created any container, only the engine's information about itself and about running
//! containers can show that. Each container of a run is checked again when it starts.

use super::container_info::ContainerInfo;
use super::engine::Engine;
use std::fs;

/// How many running containers are checked.
const SAMPLE: usize = 5;
/// Formats of `info` that print the host name and kernel of the engine's machine: Docker's and Podman's.
const MACHINE_FORMATS: [&str; 2] = ["{{.Name}} {{.KernelVersion}}", "{{.Host.Hostname}} {{.Host.Kernel}}"];

/// Checks that a container engine runs on this machine, because faults are injected into the processes of its
/// containers.
///
/// # Errors
/// If it runs on another one: how that was detected, and what to do about it.
pub fn check(engine: &Engine) -> Result<(), String> {
    let running = engine.run(&["ps", "--quiet", "--no-trunc"]).unwrap_or_default();
    let mut refused = None;
    for id in running.lines().take(SAMPLE) {
        match ContainerInfo::of(engine, id).map(|info| info.runs_here(engine)) {
            Ok(Ok(true)) => return Ok(()),
            // It has exited in the meantime.
            Ok(Ok(false)) | Err(_) => {}
            Ok(Err(why)) => refused = Some(why),
        }
    }
    match refused {
        Some(why) => Err(why),
        None => check_machine(engine),
    }
}

/// Returns why this process cannot itself inject faults into the containers of an engine; `None` if it can,
/// or the engine does not answer.
pub fn obstacle(engine: &Engine) -> Option<String> {
    if !nix::unistd::geteuid().is_root() {
        return Some("Tribunal does not run as root".to_owned());
    }

    // Podman has neither field, and no daemon that could be in another container.
    let info =
        engine.run(&["info", "--format", "{{.SecurityOptions}}\n{{.DockerRootDir}}"]).unwrap_or_default();
    let (options, directory) = info.split_once('\n').unwrap_or(("", "/"));
    if options.contains("name=rootless") {
        return Some("the engine is rootless".to_owned());
    }

    // Containers of one pod share their host name and their kernel, but not their files.
    let is_elsewhere = !std::path::Path::new(directory).exists() || check(engine).is_err();
    if !is_elsewhere {
        return None;
    }
    Some("the engine runs on another machine, or Tribunal in a container".to_owned())
}

/// Compares host names and kernels. This is used if no container is running.
fn check_machine(engine: &Engine) -> Result<(), String> {
    let reported = MACHINE_FORMATS.iter().find_map(|query| engine.run(&["info", "--format", query]).ok());
    let local = ["hostname", "osrelease"].map(|file| fs::read_to_string(format!("/proc/sys/kernel/{file}")));
    match (reported, local) {
        (Some(reported), [Ok(name), Ok(kernel)]) => {
            compare(engine.command(), &reported, name.trim(), kernel.trim())
        }
        // The check of the first container that starts will find out.
        _ => Ok(()),
    }
}

fn compare(command: &str, reported: &str, name: &str, kernel: &str) -> Result<(), String> {
    let Some((engine_name, engine_kernel)) = reported.trim().rsplit_once(' ') else { return Ok(()) };
    if engine_name == name && release(engine_kernel) == release(kernel) {
        return Ok(());
    }
    Err(format!(
        "{command} runs on the machine {engine_name} (Linux {engine_kernel}), but this machine is {name} (Linux {kernel}): the \
         processes of its containers cannot be reached from here (Docker Desktop, a remote DOCKER_HOST, Docker in Docker). \
         Run tribunal on the engine's own machine and outside of containers. If this is that machine, start any \
         container: tribunal then checks its process instead"
    ))
}

/// Parses the version of a kernel release. Docker reports `6.12-amd64` as `6.12.0-amd64`.
fn release(kernel: &str) -> [u32; 3] {
    let numbers = kernel.split(['-', '+']).next().unwrap_or_default();
    let mut numbers = numbers.split('.').map(|number| number.parse().unwrap_or(0));
    std::array::from_fn(|_| numbers.next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_on_another_machine_is_detected_by_its_name_or_its_kernel() {
        assert_eq!(compare("docker", "box 6.12.0-amd64", "box", "6.12-amd64"), Ok(()));
        assert_eq!(compare("docker", "", "box", "6.12-amd64"), Ok(()), "the engine reports nothing");
        let why = compare("docker", "docker-desktop 6.6.12-linuxkit", "box", "6.6.12").unwrap_err();
        assert!(why.contains("the machine docker-desktop") && why.contains("DOCKER_HOST"), "{why}");
        assert!(
            compare("docker", "box 5.15.0", "box", "6.12.0").is_err(),
            "a virtual machine with the same host name"
        );
    }
}
