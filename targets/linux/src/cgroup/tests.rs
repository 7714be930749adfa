//! Tests with limits on real processes.

use super::hierarchy::{Controller, Hierarchy};
use super::*;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tiers::wait_until;

const CPU: Limit = Limit::Cpu { permille: 50 };

/// Returns a group name that no other process uses.
fn name(what: &str) -> String {
    format!("tribunal-test-{}-{what}", std::process::id())
}

fn require(test: &str, limit: Limit) {
    check_support(&name(&format!("{test}-probe")), limit).unwrap();
}

fn shell(script: &str) -> Child {
    Command::new("sh").args(["-c", script]).stdout(Stdio::null()).stdin(Stdio::piped()).spawn().unwrap()
}

/// Returns how much CPU time a process has used, in hundredths of a second.
fn ticks(child: &Child) -> u64 {
    let stat = crate::proc::stat(child.id()).unwrap();
    stat.utime + stat.stime
}

fn ended(mut child: Child) {
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
#[ignore = "real: needs root and control groups"]
fn a_process_with_a_cpu_limit_is_throttled_until_the_limit_is_removed() {
    require("cpu", CPU);
    let busy = shell("while :; do :; done");
    let mut limit = AppliedLimit::in_new_group(&name("cpu"), &[busy.id()], CPU).unwrap();
    wait_until(|| limit.stats().unwrap().throttled >= 3);
    let before = ticks(&busy);
    let begin = Instant::now();
    std::thread::sleep(Duration::from_millis(1000));
    let share = (ticks(&busy) - before) as f64 / begin.elapsed().as_secs_f64() / 100.0;
    assert!(share < 0.15, "the limit is 5 % of a processor, but the process used {share}");
    limit.release().unwrap();
    let before = ticks(&busy);
    // Even on a busy machine it gets more than before.
    wait_until(|| ticks(&busy) - before > 20);
    ended(busy);
    assert_eq!(find(&name("cpu")), Vec::<std::path::PathBuf>::new());
}

#[test]
#[ignore = "real: needs root and control groups"]
fn a_process_that_exceeds_its_memory_limit_is_killed() {
    let limit = Limit::Memory { spare: 4 << 20 };
    require("memory", limit);
    // It starts after a line of input, when it is in the group.
    let mut greedy = shell("read go; head -c 64000000 /dev/zero | exec tail -c 64000000");
    let mut limit = AppliedLimit::in_new_group(&name("memory"), &[greedy.id()], limit).unwrap();
    assert_eq!(limit.stats().unwrap().failures, 0);
    drop(greedy.stdin.take());
    wait_until(|| limit.stats().unwrap().failures > 0);
    let end = greedy.wait().unwrap();
    let stats = limit.stats().unwrap();
    assert!(stats.usage <= stats.most && stats.most < 64 << 20, "{stats:?}");
    assert!(end.code() == Some(137) || end.signal() == Some(9), "{end}");
    limit.release().unwrap();
}

#[test]
#[ignore = "real: needs root and control groups"]
fn a_frozen_process_does_not_run_in_either_version() {
    require("freeze", Limit::Freeze);
    let mut mounts = crate::proc::mounts("self").unwrap();
    let mut hierarchies = vec![Hierarchy::with(Controller::Freezer).unwrap()];
    // Beside a hierarchy of version 1 there is often one of version 2 with hardly any controllers, which can
    // at least freeze.
    mounts.retain(|mount| mount.file_system == "cgroup2");
    hierarchies.extend(super::hierarchy::choose(&mounts, Controller::Freezer, |_| false));
    for hierarchy in hierarchies {
        let busy = shell("while :; do :; done");
        let mut limit =
            AppliedLimit::in_hierarchy(&hierarchy, &name("freeze"), &[busy.id()], Limit::Freeze).unwrap();
        assert!(limit.stats().unwrap().frozen);
        // The last of its time may be counted after it is reported as frozen.
        let before = ticks(&busy) + 2;
        std::thread::sleep(Duration::from_millis(300));
        assert!(ticks(&busy) <= before);
        limit.release().unwrap();
        wait_until(|| ticks(&busy) > before);
        ended(busy);
    }
}

/// The probes compete for the processors, so that some of their processes are reported as frozen while they
/// still wait for one.
#[test]
#[ignore = "real: needs root and control groups"]
fn the_freezer_is_found_to_work_on_a_busy_machine() {
    std::thread::scope(|scope| {
        for prober in 0..4 {
            scope.spawn(move || (0..25).for_each(|_| require(&format!("busy{prober}"), Limit::Freeze)));
        }
    });
}

#[test]
#[ignore = "real: needs root and control groups"]
fn an_existing_group_gets_its_settings_back() {
    require("theirs", CPU);
    let busy = shell("while :; do :; done");
    let mut theirs =
        AppliedLimit::in_new_group(&name("theirs"), &[busy.id()], Limit::Cpu { permille: 900 }).unwrap();
    let group = find(&name("theirs")).remove(0);
    let mut noted = None;
    let has = |group: &std::path::Path| {
        let files = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|file| group.join(file));
        files.map(|file| fs::read_to_string(file).unwrap_or_default())
    };
    let had = has(&group);
    let refused = AppliedLimit::in_existing_group(busy.id(), CPU, |_| {
        Err(CgroupError::new("note it", std::io::Error::other("full")))
    });
    assert!(refused.unwrap_err().to_string().contains("cannot note it") && has(&group) == had);
    let limit = AppliedLimit::in_existing_group(busy.id(), CPU, |before| {
        assert_eq!(has(&group), had, "the original settings are noted before the change");
        noted = Some(before.clone());
        Ok(())
    });
    let mut limit = limit.unwrap();
    wait_until(|| limit.stats().unwrap().throttled > 0);
    assert_ne!(has(&group), had);
    // The noted settings suffice to restore the group.
    noted.unwrap().restore().unwrap();
    assert_eq!(has(&group), had);
    limit.release().unwrap();
    assert_eq!(has(&group), had);
    let before = ticks(&busy);
    wait_until(|| ticks(&busy) - before > 20);
    theirs.release().unwrap();
    let alone = AppliedLimit::in_existing_group(busy.id(), CPU, |_| Ok(())).unwrap_err().to_string();
    assert!(alone.contains("shares its cgroup"), "{alone}");
    ended(busy);
}

#[test]
#[ignore = "real: needs root and control groups"]
fn a_leftover_group_is_found_and_removed_even_if_it_is_frozen() {
    require("left", Limit::Freeze);
    let busy = shell("while :; do :; done");
    let limit = AppliedLimit::in_new_group(&name("left"), &[busy.id()], Limit::Freeze).unwrap();
    std::mem::forget(limit);
    let left = find(&name("left"));
    assert_eq!(left.len(), 1, "{left:?}");
    let before = ticks(&busy);
    thaw(busy.id()).unwrap();
    wait_until(|| ticks(&busy) > before);
    fs::write(
        left[0].join(if left[0].join("freezer.state").exists() { "freezer.state" } else { "cgroup.freeze" }),
        if left[0].join("freezer.state").exists() { "FROZEN" } else { "1" },
    )
    .unwrap();
    remove_group(&left[0]).unwrap();
    assert_eq!(find(&name("left")), Vec::<std::path::PathBuf>::new());
    let before = ticks(&busy);
    wait_until(|| ticks(&busy) > before);
    ended(busy);
}
