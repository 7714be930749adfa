//! Parses and validates the custom workloads and checks of a system definition: its sections `[workloads]`
//! and `[[check]]`.
//!
//! A [`Check`] is a rule that the user has named, such as "no seat is sold twice", with one [`Method`] of
//! checking it. Some checks are *implied*: no definition has them, but the test adds them, such as the check
//! that the command after `--` succeeds. [`Rules::checks_of`] returns all checks of one test.
//!
//! Commands are templates. To find out whether a command uses a variable, this module renders the command
//! with two different values of the variable and compares the results.

use super::TestSpec;
use super::suite::{InService, SuiteOptions};
use history::{NodeId, suggest, typed};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use systems::{CheckSection, Definition, SystemSpec, Variables};
use workloads::api::ApiWorkload;
use workloads::own::{NONE, OwnWorkload};

pub use systems::When;

/// The default of `within`.
const WITHIN: Duration = Duration::from_secs(30);
/// The default of `timeout` for commands that look at the running system.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `timeout` for test suites, and for commands that read the whole history.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// The names of the built-in reports, which a custom check must not have.
const RESERVED_NAMES: [&str; 4] = ["coverage", "availability", "deaths", "operations"];

/// The name of the check that the command of a test becomes.
pub const OF_COMMAND: &str = "the command succeeds";

/// The value of [`Check::place`] for implied checks.
const IMPLIED: &str = "the command line";

/// The workloads and checks of a definition.
#[derive(Debug, Default)]
pub struct Rules {
    pub workloads: BTreeMap<String, OwnWorkload>,
    pub apis: BTreeMap<String, ApiWorkload>,
    pub checks: Vec<Check>,
    has_compose: bool,
}

/// A rule of the user, and how it is checked.
#[derive(Debug, Clone)]
pub struct Check {
    pub name: String,
    /// Where the check is defined, for messages: a line of the definition, or the command line.
    pub place: String,
    /// The workload to which it applies; `None` for all.
    pub workload: Option<String>,
    pub method: Method,
    /// The command of methods that have one.
    pub command: Vec<String>,
    /// The time limit of one run of the command.
    pub timeout: Duration,
    /// How long the command is repeated after all repairs.
    pub within: Duration,
    /// The environment variables that the running cluster adds.
    pub environment: Vec<(String, String)>,
    /// How it is run if it is a suite.
    pub suite: SuiteOptions,
    /// Whether the suite may fail during faults (`--expect recovery`).
    pub expects_recovery: bool,
    /// Set if the suite is started with `docker compose exec` or `docker compose run`.
    pub in_service: Option<InService>,
    /// The time limit of the main phase.
    pub time_limit: Duration,
    /// Whether a failure ends the main phase.
    pub fails_fast: bool,
    /// Whether the main phase is not extended for faults that have found nothing to hit.
    pub has_optional_faults: bool,
}

/// How a rule is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Method {
    /// The command must print this.
    Output(When, String),
    /// The command must succeed every time that it is repeated. `is_typed` is true for a command from the
    /// command line, which runs in the current directory.
    Suite { is_typed: bool },
    /// The command is a model of the listed `operations`, or of all operations except those in `ignore`.
    /// Operations that differ in the argument `partition_by` are independent of each other.
    Model { operations: Vec<String>, ignore: Vec<String>, partition_by: Option<String> },
    /// No line of a log may match this pattern.
    Log(String),
    /// After all repairs, the log of each of these nodes must get a line that matches the pattern.
    Progress(String, Vec<NodeId>),
    /// After all repairs, the command must print the same for each member of this role, or of the cluster.
    Replicas(Option<Vec<NodeId>>),
    /// No assertion in a process may fail. Unless `is_requested` is set, a run without any assertion passes.
    Assertions { is_requested: bool },
    /// The test commands in the containers must succeed. The seed chooses among them.
    TestCommands { seed: u64 },
    /// The command runs once, and the main phase ends with it. It may fail only in an outage.
    Scenario,
}

/// Returns how a section is checked, and the command of that method.
fn method(section: &CheckSection, definition: &Definition) -> Result<(Method, Vec<String>), String> {
    let CheckSection { command, output, suite, model, operations, ignore, partition_by, log, .. } = section;
    let uses_history = command.as_ref().is_some_and(|words| uses_history(words, definition));
    let when = section.when.unwrap_or(if uses_history { When::History } else { When::Always });

    let nodes = nodes_of(section.role.as_deref(), definition)?;

    // Collect every method that the section names. It must name exactly one.
    let mut methods = Vec::new();
    if let Some(words) = &section.replicas {
        let members = if section.role.is_some() { Some(nodes.clone()) } else { None };
        methods.push((Method::Replicas(members), words.clone()));
    }
    if let Some(words) = command {
        methods.push((Method::Output(when, output.clone().unwrap_or_default()), words.clone()));
    }
    if let Some(words) = suite {
        methods.push((Method::Suite { is_typed: false }, words.clone()));
    }
    if let Some(words) = model {
        let method = Method::Model {
            operations: operations.clone().unwrap_or_default(),
            ignore: ignore.clone().unwrap_or_default(),
            partition_by: partition_by.clone(),
        };
        methods.push((method, words.clone()));
    }
    if let Some(pattern) = log {
        methods.push((Method::Log(pattern.clone()), Vec::new()));
    }
    if let Some(pattern) = &section.progress {
        methods.push((Method::Progress(pattern.clone(), nodes), Vec::new()));
    }
    if section.assertions {
        methods.push((Method::Assertions { is_requested: true }, Vec::new()));
    }
    if section.test_commands {
        methods.push((Method::TestCommands { seed: 0 }, Vec::new()));
    }
    let Ok([(method, words)]) = <[_; 1]>::try_from(methods) else {
        return Err(
            "it needs exactly one of `command`, `suite`, `model`, `log`, `progress`, `replicas`, `assertions = true` and `test_commands = true`"
                .to_owned(),
        );
    };

    // Refuse keys that do not apply to this method.
    let has_output_keys = section.when.is_some() || output.is_some();
    let has_model_keys = operations.is_some() || ignore.is_some() || partition_by.is_some();
    let is_of_nodes = matches!(method, Method::Progress(..) | Method::Replicas(_));
    let is_repeated = (command.is_some() && when != When::History) || is_of_nodes;
    let has_command = !matches!(method, Method::Log(_) | Method::Progress(..) | Method::Assertions { .. });
    let lacks_program = words.first().is_none_or(|program| program.trim().is_empty());
    let mistakes = [
        (has_output_keys && command.is_none(), "`when` and `output` need `command`"),
        (has_model_keys && model.is_none(), "`operations`, `ignore` and `partition_by` need `model`"),
        (
            section.within.is_some() && !is_repeated,
            "`within` needs `when` to be \"always\" or \"eventually\"",
        ),
        (section.role.is_some() && !is_of_nodes, "`role` needs `progress` or `replicas`"),
        (section.timeout.is_some() && !has_command, "`timeout` needs a command"),
        (
            section.test_commands && definition.application().compose.is_none(),
            "`test_commands` needs `compose`",
        ),
        (has_command && lacks_program && !section.test_commands, "its command is empty"),
        (
            uses_history && when == When::Always,
            "the history is incomplete during the run: use when = \"eventually\" or \"history\"",
        ),
    ];

    match mistakes.into_iter().find(|(applies, _)| *applies) {
        Some((_, why)) => Err(why.to_owned()),
        None => Ok((method, words)),
    }
}

/// Returns the nodes of a role, or all.
fn nodes_of(role: Option<&str>, definition: &Definition) -> Result<Vec<NodeId>, String> {
    let Some(role) = role else { return Ok(NodeId::all(definition.nodes)) };
    let roles = &definition.application().roles;
    if let Some((_, nodes)) = roles.iter().find(|(name, _)| typed::name(name) == typed::name(role)) {
        return Ok(nodes.to_vec());
    }
    let hint = suggest::hint(role, roles.iter().map(|(name, _)| name));
    Err(format!("there is no role {role:?}{hint}"))
}

/// Returns whether a command depends on where the history and its faults are stored.
fn uses_history(command: &[String], definition: &Definition) -> bool {
    let variables = placeholders(definition, 1);
    variables.render_check(command, Some(Path::new("a/history")))
        != variables.render_check(command, Some(Path::new("b/history")))
}

/// Reads the value of a TOML key as a duration, which may be a string or a number of seconds. Returns `usual`
/// if the key is missing.
pub(super) fn duration(key: &str, value: Option<&toml::Value>, usual: Duration) -> Result<Duration, String> {
    let Some(value) = value else { return Ok(usual) };
    let text = match value.as_str() {
        Some(text) => text.to_owned(),
        None => value.to_string(),
    };
    nemesis::duration(&text).map_err(|why| format!("`{key}`: {why}"))
}

impl Check {
    /// Returns a check that no definition has written.
    fn implied(name: &str, method: Method, command: &[String]) -> Check {
        Check {
            name: name.to_owned(),
            place: IMPLIED.to_owned(),
            workload: None,
            method,
            command: command.to_vec(),
            timeout: LONG_TIMEOUT,
            within: WITHIN,
            environment: Vec::new(),
            suite: SuiteOptions::default(),
            expects_recovery: false,
            in_service: None,
            time_limit: Duration::ZERO,
            fails_fast: false,
            has_optional_faults: false,
        }
    }

    fn of(section: &CheckSection, definition: &Definition) -> Result<Check, String> {
        let (method, command) = method(section, definition)?;
        let is_short = matches!(
            method,
            Method::Output(When::Always | When::Eventually, _) | Method::Model { .. } | Method::Replicas(_)
        );
        let usual_timeout = if is_short { TIMEOUT } else { LONG_TIMEOUT };

        let check = Check {
            place: format!("line {} of the definition", definition.line_of(&section.name)),
            workload: section.workload.as_deref().map(typed::name),
            timeout: duration("timeout", section.timeout.as_ref(), usual_timeout)?,
            within: duration("within", section.within.as_ref(), WITHIN)?,
            ..Check::implied(section.name.get_ref().trim(), method, &command)
        };
        check.validate(definition)?;
        Ok(check)
    }

    /// Returns whether the check needs the running system.
    pub fn is_live(&self) -> bool {
        matches!(
            self.method,
            Method::Output(When::Always | When::Eventually, _)
                | Method::Suite { .. }
                | Method::TestCommands { .. }
                | Method::Scenario
                | Method::Progress(..)
                | Method::Replicas(_)
        )
    }

    /// Returns whether a service is the workload, so that faults must wait until it has reported
    /// `setup_complete`.
    pub fn awaits_setup(&self) -> bool {
        self.method == Method::Assertions { is_requested: true } && self.place == IMPLIED
    }

    /// Returns whether the check generates load on the system.
    pub fn is_load(&self) -> bool {
        matches!(self.method, Method::Suite { .. } | Method::TestCommands { .. } | Method::Scenario)
    }

    fn validate(&self, definition: &Definition) -> Result<(), String> {
        if self.name.is_empty()
            || self.name.contains(char::is_control)
            || RESERVED_NAMES.contains(&self.name.as_str())
        {
            return Err("name the rule in one line, such as \"no seat is sold twice\"".to_owned());
        }
        if let Method::Log(pattern) | Method::Progress(pattern, _) = &self.method {
            checkers::LogPattern::new(pattern, Vec::new())?;
        }

        // A command uses a variable if it changes with the variable's value.
        let has_several_roles = definition.application().roles.iter().count() > 1;
        let is_of_one_node = matches!(self.method, Method::Replicas(_));
        if has_several_roles && !is_of_one_node {
            let one = Variables { data: "a".into(), ..placeholders(definition, 1) };
            let other = Variables { data: "b".into(), ..placeholders(definition, 1) };
            if self.render(&one)? != self.render(&other)? {
                return Err(
                    "each role has its own `data`; name the node, as in {{ roles.NAME[0].data }}".to_owned()
                );
            }
        }

        let uses_addresses =
            self.render(&placeholders(definition, 1))? != self.render(&placeholders(definition, 2))?;
        if uses_addresses && !self.is_live() {
            let why = "it runs when the nodes have stopped, so it cannot use their addresses; use when = \"eventually\"";
            return Err(why.to_owned());
        }
        Ok(())
    }

    /// Returns the command with these variables filled in.
    fn render(&self, variables: &Variables) -> Result<Vec<String>, String> {
        let has_history = matches!(self.method, Method::Output(..));
        let history = if has_history { Some(Path::new("history")) } else { None };
        variables.render_check(&self.command, history)
    }
}

/// Returns the variables of commands that run where clients run: those of the first node for clients.
pub fn client_variables(
    definition: &Definition,
    addresses: &[(NodeId, std::net::IpAddr)],
    dir: &Path,
) -> Option<Variables> {
    let application = definition.application();
    let mut all = definition.cluster_variables(addresses, dir).into_iter();
    all.find(|variables| application.serves_clients(NodeId(variables.node.id)))
}

/// Returns template variables for a cluster that is not running. Every node gets the dummy address
/// `0.0.0.<last>`.
pub fn placeholders(definition: &Definition, last: u8) -> Variables {
    let address = Ipv4Addr::new(0, 0, 0, last).into();
    let addresses: Vec<_> = NodeId::all(definition.nodes).into_iter().map(|node| (node, address)).collect();
    client_variables(definition, &addresses, Path::new("."))
        .unwrap_or_else(|| definition.imaginary_variables().swap_remove(0))
}

impl Rules {
    /// Returns the rules of a system; a protocol has none.
    ///
    /// # Errors
    /// If they are invalid: where, and why.
    pub fn of_system(system: &SystemSpec) -> Result<Rules, String> {
        if let SystemSpec::Defined(definition) = system {
            Rules::of(definition)
        } else {
            Ok(Rules::default())
        }
    }

    /// Like [`Rules::of_system`], for a definition.
    pub fn of(definition: &Definition) -> Result<Rules, String> {
        let workloads = definition.workloads(false)?;
        let apis = super::api::of(definition)?;
        let mut checks = Vec::new();
        for section in definition.checks.iter().filter(|section| definition.is_in(&section.scenarios)) {
            let name = section.name.get_ref();
            let line = definition.line_of(&section.name);
            let check = Check::of(section, definition)
                .map_err(|why| format!("the check {name:?} in line {line}: {why}"))?;
            checks.push(check);
        }
        let has_compose = definition.application().compose.is_some();
        let rules = Rules { workloads, apis, has_compose, checks };

        for name in rules.names() {
            rules.validate_workload(name).map_err(|why| format!("[workloads.{name}] {why}"))?;
        }
        for (at, check) in rules.checks.iter().enumerate() {
            let earlier = &rules.checks[..at];
            rules
                .validate_check(check, earlier)
                .map_err(|why| format!("the check {:?} in {}: {why}", check.name, check.place))?;
        }
        Ok(rules)
    }

    fn validate_workload(&self, name: &str) -> Result<(), String> {
        let is_plain =
            !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        if !is_plain || workloads::lookup(name).is_ok() || typed::name(name) == NONE {
            return Err(
                "needs a name of letters, digits and hyphens that no workload of Tribunal has".to_owned()
            );
        }
        self.workloads.get(name).map_or(Ok(()), |workload| workload.check())
    }

    fn validate_check(&self, check: &Check, earlier: &[Check]) -> Result<(), String> {
        if earlier.iter().any(|other| other.name == check.name) {
            return Err("another check has this name".to_owned());
        }
        if let Some(name) = &check.workload
            && !self.knows_workload(name)
        {
            let hint = suggest::hint(name, self.names());
            return Err(format!("there is no workload {name:?}{hint}"));
        }
        Ok(())
    }

    /// Returns whether the definition or Tribunal has a workload with this name.
    fn knows_workload(&self, name: &str) -> bool {
        self.workload(name).is_some()
            || self.api(name).is_some()
            || workloads::lookup(name).is_ok()
            || name == NONE
    }

    /// Returns the workload of the user with this name, as the definition spells it.
    pub fn workload(&self, name: &str) -> Option<(&String, &OwnWorkload)> {
        self.workloads.iter().find(|(defined, _)| typed::name(defined) == typed::name(name))
    }

    /// Like [`Rules::workload`], for the workloads for any API.
    pub fn api(&self, name: &str) -> Option<(&String, &ApiWorkload)> {
        self.apis.iter().find(|(defined, _)| typed::name(defined) == typed::name(name))
    }

    /// Returns the names of all workloads of the definition.
    pub fn names(&self) -> impl Iterator<Item = &str> + Clone {
        self.workloads.keys().chain(self.apis.keys()).map(String::as_str)
    }

    /// Returns the checks of a test with this workload: those of the definition, and the command of the test.
    pub fn checks_of(self, spec: &TestSpec, workload: &str) -> Vec<Check> {
        let timeout = if spec.steps.is_empty() {
            LONG_TIMEOUT.max(spec.time_limit.saturating_mul(2))
        } else {
            LONG_TIMEOUT
        };
        let mut checks: Vec<_> = self.checks.into_iter().filter(|check| check.applies_to(workload)).collect();
        if !spec.command.is_empty() {
            let method =
                if spec.steps.is_empty() { Method::Suite { is_typed: true } } else { Method::Scenario };
            checks.retain(|check| !matches!(check.method, Method::TestCommands { .. }));
            let in_service =
                if self.has_compose { InService::of(&spec.command).unwrap_or_default() } else { None };
            checks.push(Check { in_service, timeout, ..Check::implied(OF_COMMAND, method, &spec.command) });
        }
        for check in &mut checks {
            match &mut check.method {
                Method::Suite { .. } => check.configure_suite(spec),
                Method::Scenario => check.expects_recovery = true,
                Method::TestCommands { seed } => *seed = spec.seed.unwrap_or_default(),
                _ => {}
            }
        }

        // Simulated containers always have a file for assertions.
        let is_checked = checks
            .iter()
            .any(|check| matches!(check.method, Method::Assertions { .. }) || check.name == "assertions");
        if self.has_compose && spec.on.properties().has_crash_points && !is_checked {
            let is_requested =
                workload == NONE && spec.scenario.is_none() && !checks.iter().any(Check::is_load);
            checks.push(Check {
                timeout,
                ..Check::implied("assertions", Method::Assertions { is_requested }, &[])
            });
        }

        // Progress checks need load after the repairs. With `--step`, the command has ended by then.
        let has_load = spec.steps.is_empty() && (workload != NONE || checks.iter().any(Check::is_load));
        checks.retain(|check| has_load || !matches!(check.method, Method::Progress(..)));
        checks
    }
}

impl Check {
    /// Returns whether runs of this workload have the check.
    pub fn applies_to(&self, workload: &str) -> bool {
        self.workload.as_ref().is_none_or(|name| canonical_name(name) == canonical_name(workload))
    }

    /// Gives the check of a suite the options of a test.
    fn configure_suite(&mut self, spec: &TestSpec) {
        let has_options = match &spec.suite.control {
            Some(control) => control.check == self.name,
            None => self.place == IMPLIED,
        };
        if has_options {
            self.suite = spec.suite.clone();
        }
        self.expects_recovery = spec.expects_recovery();
        self.time_limit = spec.time_limit;
        self.has_optional_faults = spec.allow_missing || !spec.strikes.is_empty();
        self.fails_fast = spec.fail_fast == Some(true) && !self.expects_recovery;
    }
}

/// Returns the name of a workload in normal form, and without an alias.
fn canonical_name(workload: &str) -> String {
    match workloads::lookup(workload) {
        Ok(known) => known.name.to_owned(),
        Err(_) => typed::name(workload),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(check: &str) -> Result<Rules, String> {
        let text = "name = 'shop'\n[[process]]\nname = 'a'\nstart = ['a']\nports = { client = 1 }\n[client]\ncommand = ['c']\n\
                    [workloads.seats.operations]\nbuy = {}\n[[check]]\nname = 'rule'\n";
        Rules::of(&Definition::parse(&format!("{text}{check}"), None)?)
    }

    #[test]
    fn a_command_runs_all_the_time_unless_it_reads_the_history() {
        for (check, when) in [
            ("command = ['q', '{{ ip }}']", When::Always),
            ("command = ['q', '{{history}}']", When::History),
            ("command = ['q', '{{ \"--file=\" ~ faults }}']", When::History),
            ("command = ['q', '{% raw %}{{ history }}{% endraw %}']", When::Always),
            (
                "command = ['q', '{{ ip }}', '{{ history }}']\nwhen = 'eventually'\nwithin = 5",
                When::Eventually,
            ),
        ] {
            assert_eq!(
                rules(check).unwrap().checks[0].method,
                Method::Output(when, String::new()),
                "{check}"
            );
        }
    }

    #[test]
    fn mistakes_are_refused_with_their_line() {
        for (check, expected) in [
            ("", "in line 11: it needs exactly one of"),
            ("log = 'a'\nsuite = ['b']", "exactly one of"),
            ("log = '('", "not a regular expression"),
            ("log = 'a'\nwhen = 'always'", "need `command`"),
            ("comand = ['q']", "line 12"),
            ("command = []", "is empty"),
            ("command = ['q', '{{ ipp }}']", "ipp"),
            ("command = ['q', '{{ history }}']\nwhen = 'always'", "incomplete during the run"),
            ("command = ['q', '{{ history }}', '{{ ip }}']", "cannot use their addresses"),
            ("command = ['q']\nwithin = 'soon'", "not a duration"),
            ("log = 'a'\n[[check]]\nname = 'b'\nlog = 'b'\nworkload = 'seat'", "did you mean"),
            ("log = 'a'\n[[check]]\nname = 'rule'\nlog = 'b'", "another check has this name"),
        ] {
            let error = rules(check).unwrap_err();
            assert!(error.contains(expected), "{check}: {error}");
        }
    }
}
