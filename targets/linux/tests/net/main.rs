//! Tests with real network namespaces. Each runs twice: as root, and as an ordinary user.
//!
//! A process can only enter a user namespace while it has a single thread, so this program runs its tests
//! itself, one after the other.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

mod cuts;
mod impairments;
mod input_filters;
mod isolated_processes;
mod machines;
mod wires;

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use tribunal_linux::net;

type Test = (&'static str, fn());

const TESTS: &[Test] = &[
    ("a_cut_is_exact_in_every_direction_and_in_both_protocols", cuts::a_cut_is_exact),
    ("a_cut_counts_dropped_frames_for_each_link", cuts::a_cut_counts),
    ("the_hub_reaches_every_machine_whatever_is_cut", cuts::the_hub_reaches_every_machine),
    ("a_table_is_listed_and_removed_with_its_owner", cuts::a_table_is_removed),
    ("nothing_is_created_in_the_hosts_network_and_nothing_is_left", cuts::nothing_is_left),
    ("an_input_filter_cuts_off_the_given_addresses_in_both_protocols", input_filters::a_filter_cuts),
    ("many_machines_do_not_fill_the_neighbour_table", cuts::many_machines),
    ("the_check_of_an_input_filter_uses_its_own_datagrams", input_filters::a_filter_is_checked),
    ("an_input_filter_is_listed_and_removed_with_its_owner", input_filters::a_filter_is_removed),
    ("an_input_filter_delays_incoming_packets_and_nothing_else", input_filters::a_filter_delays),
    (
        "an_input_filter_loses_duplicates_reorders_and_corrupts_as_counted",
        input_filters::a_filter_impairs_at_random,
    ),
    (
        "an_input_filter_holds_packets_until_its_impairment_ends_or_it_is_cut_or_dropped",
        input_filters::a_filter_holds_and_cuts,
    ),
    ("a_tcp_stream_survives_an_impaired_input_filter", input_filters::a_filter_keeps_streams),
    ("delays_are_at_least_as_long_as_requested", impairments::delays),
    ("loss_and_duplication_are_counted_exactly", impairments::loss_and_duplication),
    ("reordering_changes_the_order_and_nothing_else", impairments::overtaking),
    ("corruption_is_caught_by_checksums", impairments::corruption),
    ("a_rate_limit_makes_bulk_slow", impairments::rate),
    ("held_frames_arrive_when_the_impairment_ends", impairments::hold),
    ("cuts_and_impairments_do_not_repair_each_other", impairments::cut_and_impaired),
    ("a_machine_without_power_is_silent_and_forgets_its_connections", machines::silence),
    ("a_silenced_process_does_not_affect_other_programs", machines::silence_of_a_process),
    ("requests_arrive_while_replies_are_lost", machines::lost_replies),
    ("multicast_and_broadcast_need_no_interface_and_are_cut", machines::multicast_and_broadcast),
    ("a_machine_has_a_default_route_that_leads_nowhere", machines::default_route),
    ("an_isolated_process_has_its_own_namespaces", isolated_processes::own_namespaces),
    ("an_isolated_process_ends_as_its_program_does", isolated_processes::ends),
    ("killing_the_init_kills_every_process_in_its_namespace", isolated_processes::kill),
    ("the_thread_that_started_an_isolated_process_can_kill_it", isolated_processes::kill_from_its_thread),
    ("an_isolated_process_does_not_outlive_its_thread", isolated_processes::thread),
    ("nothing_outlives_a_killed_controller", isolated_processes::controller),
];

/// Set for the subprocess that waits to be killed, to its directory.
const KILLED_CONTROLLER: &str = "TRIBUNAL_TEST_VICTIM";

fn main() -> ExitCode {
    let able = net::enter_user_namespace().and_then(|()| net::check_support());
    if let Some(directory) = std::env::var_os(KILLED_CONTROLLER) {
        isolated_processes::wait_to_be_killed(Path::new(&directory));
        return ExitCode::FAILURE;
    }
    let mut tests: Vec<tiers::NamedTest> = Vec::new();
    for (name, test) in TESTS {
        let able = able.clone();
        tests.push(((*name).to_owned(), Box::new(move || able.map(|()| test()).unwrap())));
        tests.push((format!("unprivileged::{name}"), Box::new(|| run_as_ordinary_user(name))));
    }
    tiers::run_in_main_thread("needs root and network namespaces", tests)
}

fn user() -> u32 {
    tribunal_linux::proc::status("self").unwrap().euid
}

/// Runs a test as an ordinary user, in a copy of this program that the user can read.
fn run_as_ordinary_user(test: &str) {
    const ORDINARY_USER: u32 = 65534;
    let place = tempfile::tempdir().unwrap();
    let copy = place.path().join("net");
    fs::copy(std::env::current_exe().unwrap(), &copy).unwrap();
    std::os::unix::fs::chown(place.path(), Some(ORDINARY_USER), Some(ORDINARY_USER)).unwrap();
    let mut command = Command::new(copy);
    command.args(["--ignored", "--exact", test]).uid(ORDINARY_USER).gid(ORDINARY_USER).current_dir("/");
    assert!(command.status().unwrap().success());
}
