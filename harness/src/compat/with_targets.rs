//! The arguments of the commands that name a target, as earlier versions had them.
//! Their help, parsers and defaults are those of today's options.

use super::args::{DEFAULT_CONCURRENCY, DEFAULT_TIMEOUT, EngineArgs, SshArgs, Target, TxnLength};
use crate::cli::args as current;
use crate::cli::args::targets::{InfrastructureArgs, MachineArgs};
use crate::spec::Branch;
use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::{Arg, ArgGroup, ArgMatches, Args, Command, Error, FromArgMatches, Id, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;
use workloads::KeyDistribution;

/// Defines the struct, its parser and its conversion from one list: each field with the function that reads
/// it. Today's struct has those in `unchanged` under the same name and type.
macro_rules! test_args {
    (
        unchanged { $($same:ident: $same_type:ty = $read_same:ident,)* }
        of_targets { $($other:ident: $other_type:ty = $read_other:ident,)* }
    ) => {
        /// Arguments of `tribunal test`.
        #[derive(Debug, Clone, PartialEq)]
        pub struct TestArgs {
            $(pub $same: $same_type,)*
            $(pub $other: $other_type,)*
            pub engine: EngineArgs,
            pub ssh: SshArgs,
        }

        /// The ids of the options that have a field of their own.
        const TEST_IDS: &[&str] = &[$(stringify!($same),)* $(stringify!($other),)*];

        impl FromArgMatches for TestArgs {
            fn from_arg_matches(matches: &ArgMatches) -> Result<TestArgs, Error> {
                Ok(TestArgs {
                    $($same: $read_same(matches, stringify!($same))?,)*
                    $($other: $read_other(matches, stringify!($other))?,)*
                    engine: EngineArgs::from_arg_matches(matches)?,
                    ssh: SshArgs::from_arg_matches(matches)?,
                })
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
                $(update(&mut self.$same, matches, stringify!($same), $read_same)?;)*
                $(update(&mut self.$other, matches, stringify!($other), $read_other)?;)*
                self.engine.update_from_arg_matches(matches)?;
                self.ssh.update_from_arg_matches(matches)
            }
        }

        impl TestArgs {
            /// Returns today's arguments, with the defaults of newer options.
            pub(super) fn to_current(&self) -> current::TestArgs {
                let args = self.clone();
                current::TestArgs {
                    $($same: args.$same,)*
                    on: args.on.to_current(),
                    machine: MachineArgs::new(args.kernel, args.snapshot_every, args.black_box),
                    infrastructure: InfrastructureArgs::new(args.engine, args.ssh),
                    output: Default::default(),
                    command: Vec::new(),
                    late_answers: None,
                    dry_run: false,
                    disk_model: None,
                    processors: None,
                    scenario: None,
                    reads: None,
                    environment: Vec::new(),
                    strikes: Vec::new(),
                    services: Vec::new(),
                    suite_interval: None,
                    suite_baseline: None,
                    steps: Vec::new(),
                    first_start: None,
                    chosen_defaults: Default::default(),
                }
            }
        }
    };
}

test_args! {
    unchanged {
        system: String = one,
        set: Vec<String> = many,
        client_option: Vec<String> = many,
        bug: Option<String> = optional,
        workload: Option<String> = optional,
        expect: Option<String> = optional,
        keys: Option<u32> = optional,
        key_dist: Option<KeyDistribution> = optional,
        ops_per_key: Option<u32> = optional,
        txn_length: Option<TxnLength> = optional,
        lease: Option<Duration> = optional,
        operations: Option<PathBuf> = optional,
        concurrency: Option<String> = optional,
        rate: f64 = one,
        time_limit: Duration = one,
        timeout: Option<Duration> = optional,
        retry: bool = one,
        nemesis: Option<String> = optional,
        nemesis_file: Option<PathBuf> = optional,
        delay_threads: bool = one,
        allow_missing: bool = one,
        plan: Option<PathBuf> = optional,
        nemesis_interval: Option<Duration> = optional,
        no_heal: bool = one,
        seed: Option<u64> = optional,
        swarm: bool = one,
        branch: Vec<Branch> = many,
        nodes: Option<u16> = optional,
        fail_fast: Option<bool> = optional,
        store: PathBuf = one,
        time_budget: Duration = one,
        keep_data: bool = one,
        quiet: bool = one,
    }
    of_targets {
        on: Target = target,
        kernel: Option<PathBuf> = optional,
        snapshot_every: Option<u64> = optional,
        black_box: bool = one,
    }
}

impl TestArgs {
    /// Returns the value of `--concurrency`, or its default.
    pub fn concurrency(&self) -> &str {
        self.concurrency.as_deref().unwrap_or(DEFAULT_CONCURRENCY)
    }

    /// Returns the value of `--timeout`, or its default.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }
}

impl Args for TestArgs {
    fn group_id() -> Option<Id> {
        Some(Id::from("TestArgs"))
    }

    fn augment_args(command: Command) -> Command {
        let command =
            with_options_of(current::TestArgs::augment_args, TEST_IDS, command.group(group("TestArgs")));
        SshArgs::augment_args(EngineArgs::augment_args(command))
    }

    fn augment_args_for_update(command: Command) -> Command {
        let command = with_options_of(
            current::TestArgs::augment_args_for_update,
            TEST_IDS,
            command.group(group("TestArgs")),
        );
        SshArgs::augment_args_for_update(EngineArgs::augment_args_for_update(command))
    }
}

/// Arguments of `tribunal doctor`.
#[derive(Debug, Clone)]
pub struct DoctorArgs {
    pub system: Option<String>,
    pub ssh: SshArgs,
    pub engine: EngineArgs,
    pub on: Option<Target>,
    pub kernel: Option<PathBuf>,
    pub nodes: Option<u16>,
}

const DOCTOR_IDS: &[&str] = &["system", "on", "kernel", "nodes"];

impl FromArgMatches for DoctorArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<DoctorArgs, Error> {
        Ok(DoctorArgs {
            system: optional(matches, "system")?,
            ssh: SshArgs::from_arg_matches(matches)?,
            engine: EngineArgs::from_arg_matches(matches)?,
            on: optional_target(matches, "on")?,
            kernel: optional(matches, "kernel")?,
            nodes: optional(matches, "nodes")?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        update(&mut self.system, matches, "system", optional)?;
        update(&mut self.on, matches, "on", optional_target)?;
        update(&mut self.kernel, matches, "kernel", optional)?;
        update(&mut self.nodes, matches, "nodes", optional)?;
        self.ssh.update_from_arg_matches(matches)?;
        self.engine.update_from_arg_matches(matches)
    }
}

impl Args for DoctorArgs {
    fn group_id() -> Option<Id> {
        Some(Id::from("DoctorArgs"))
    }

    fn augment_args(command: Command) -> Command {
        let command = EngineArgs::augment_args(SshArgs::augment_args(command.group(group("DoctorArgs"))));
        with_options_of(current::DoctorArgs::augment_args, DOCTOR_IDS, command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        let command = EngineArgs::augment_args_for_update(SshArgs::augment_args_for_update(
            command.group(group("DoctorArgs")),
        ));
        with_options_of(current::DoctorArgs::augment_args_for_update, DOCTOR_IDS, command)
    }
}

/// Returns the group that clap derives for a struct with flattened fields.
fn group(name: &'static str) -> ArgGroup {
    ArgGroup::new(name).multiple(true)
}

/// Adds those options of today's command that have these ids. Newer ones could collide with the options of a
/// program that flattens the struct.
fn with_options_of(today: fn(Command) -> Command, ids: &[&str], command: Command) -> Command {
    let today = today(Command::new("today"));
    let options = today.get_arguments().filter(|option| ids.contains(&option.get_id().as_str())).cloned();

    command
        .args(options.map(with_old_targets))
        .after_help(Resettable::from(today.get_after_help().cloned()))
        .after_long_help(Resettable::from(today.get_after_long_help().cloned()))
}

/// Lets `--on` accept only the targets of the released type.
fn with_old_targets(option: Arg) -> Arg {
    if option.get_id() == "on" { option.value_parser(clap::value_parser!(Target)) } else { option }
}

fn optional<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Result<Option<T>, Error> {
    Ok(matches.get_one(id).cloned())
}

fn one<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Result<T, Error> {
    optional(matches, id)?
        .ok_or_else(|| Error::raw(ErrorKind::MissingRequiredArgument, format!("{id} is missing")))
}

fn many<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Result<Vec<T>, Error> {
    Ok(matches.get_many(id).into_iter().flatten().cloned().collect())
}

/// Reads the name as it was typed, because matches of `args::command` have today's type.
fn optional_target(matches: &ArgMatches, id: &str) -> Result<Option<Target>, Error> {
    let Some(name) = matches.get_raw(id).and_then(|mut names| names.next()) else { return Ok(None) };
    let target = Target::from_str(&name.to_string_lossy(), false);
    target.map(Some).map_err(|why| Error::raw(ErrorKind::InvalidValue, why))
}

fn target(matches: &ArgMatches, id: &str) -> Result<Target, Error> {
    Ok(optional_target(matches, id)?.unwrap_or(Target::Auto))
}

fn update<T>(
    field: &mut T,
    matches: &ArgMatches,
    id: &str,
    read: fn(&ArgMatches, &str) -> Result<T, Error>,
) -> Result<(), Error> {
    if matches.contains_id(id) {
        *field = read(matches, id)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compat::args;
    use clap::Parser;

    fn test_of(parsed: args::Args) -> TestArgs {
        let args::Command::Test(test) = parsed.command else { panic!("{parsed:?}") };
        *test
    }

    #[test]
    fn a_command_line_means_the_same_with_the_old_types() {
        let line = "tribunal test kv.toml --set a=1 --set b=2 --on vm --kernel linux --black-box --image kv --sudo --rate 5 \
                    --branch 1s:2,3s:4 --fail-fast --key-dist zipf";
        let words = || line.split(' ');
        let today = current::TestArgs::parse(words().skip(1)).unwrap();

        let old = test_of(args::Args::parse_from(words()));
        assert_eq!(old.to_current(), today);
        assert_eq!(
            test_of(args::Args::from_arg_matches(&args::command().get_matches_from(words())).unwrap()),
            old
        );
    }

    #[test]
    fn the_target_of_doctor_is_read_from_old_and_from_new_matches() {
        let words = ["tribunal", "doctor", "--on", "ssh", "--nodes", "3", "--sudo"];
        let of_today = args::Args::from_arg_matches(&args::command().get_matches_from(words)).unwrap();

        for parsed in [args::Args::parse_from(words), of_today] {
            let args::Command::Doctor(doctor) = parsed.command else { panic!("{parsed:?}") };
            assert_eq!((doctor.on, doctor.nodes, doctor.ssh.sudo), (Some(Target::Ssh), Some(3), true));
        }
    }

    #[test]
    fn newer_options_are_refused_and_not_dropped() {
        assert!(args::Args::try_parse_from(["tribunal", "test", "raft", "--late-answers", "1s"]).is_err());
    }

    #[test]
    fn an_update_keeps_what_it_does_not_name() {
        let mut parsed = args::Args::parse_from(["tribunal", "test", "raft", "--seed", "1", "--keys", "2"]);
        parsed.update_from(["tribunal", "test", "raft", "--seed", "3"]);
        let test = test_of(parsed);
        assert_eq!((test.system.as_str(), test.seed, test.keys), ("raft", Some(3), Some(2)));
    }
}
