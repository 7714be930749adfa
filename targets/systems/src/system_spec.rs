//! Finds a system by its name, and applies the options of a test to it.

use crate::application::{Application, NODES_OF};
use crate::definition::{Definition, scenario};
use crate::shipped::SHIPPED_DEFINITIONS;
use cluster::HarnessError;
use protocols::catalog::{self, PROTOCOLS, ProtocolInfo};
use std::path::Path;
use std::sync::{Arc, LazyLock};

/// A system that can be tested, as it was found by its name ([`find`]).
#[derive(Debug, Clone)]
pub enum SystemSpec {
    /// A protocol of the reference node, which is Tribunal's own implementation.
    Protocol(&'static ProtocolInfo),
    /// A system with a definition, a TOML file that says how to start and use it.
    Defined(Arc<Definition>),
}

impl SystemSpec {
    /// Returns the system's name in run directories and reports.
    pub fn name(&self) -> &str {
        match self {
            SystemSpec::Protocol(info) => info.name,
            SystemSpec::Defined(definition) => &definition.name,
        }
    }

    /// Returns what the system's definition says about roles, clients and operations.
    pub fn application(&self) -> &Application {
        static OF_PROTOCOLS: LazyLock<Application> = LazyLock::new(Application::default);
        match self {
            SystemSpec::Protocol(_) => &OF_PROTOCOLS,
            SystemSpec::Defined(definition) => definition.application(),
        }
    }

    /// Returns the kinds of faults under which the system's guarantees hold, separated by commas as for
    /// `--nemesis`.
    pub fn survives(&self) -> String {
        match self {
            SystemSpec::Protocol(info) => info.tolerates.join(","),
            SystemSpec::Defined(definition) => definition.guarantees.faults.join(","),
        }
    }

    /// Changes the system's definition. `settings` are values for its templates, and `client` are options of
    /// its `[client]` section; each is written as `KEY=VALUE`.
    ///
    /// # Errors
    /// If an option is not written as `KEY=VALUE`, the system has no setting with this name, or it has no
    /// definition.
    pub fn with_options(self, settings: &[String], client: &[String]) -> Result<SystemSpec, HarnessError> {
        let mut definition = match (self, settings.iter().chain(client).next()) {
            (system, None) => return Ok(system),
            (SystemSpec::Protocol(info), Some(option)) => {
                let name = info.name;
                let why =
                    format!("protocols such as {name} have no definition whose options could be changed");
                return Err(refused(option, why));
            }
            (SystemSpec::Defined(definition), _) => Arc::unwrap_or_clone(definition),
        };

        for setting in settings {
            definition = with_setting(definition, setting).map_err(|why| refused(setting, why))?;
        }
        for setting in client {
            let (key, value) = option(setting).map_err(|why| refused(setting, why))?;
            definition.client.options.insert(key.to_owned(), value);
        }
        Ok(SystemSpec::Defined(Arc::new(definition)))
    }

    /// Returns whether clients translate even unusual calls correctly, such as a transaction without
    /// operations or the release of a lock that another client holds. Programs of the user may not, and NATS
    /// stores an element as often as it is added.
    pub fn supports_all_edges(&self) -> bool {
        let SystemSpec::Defined(definition) = self else { return true };
        let driver = definition.client.driver.as_deref();
        driver.is_some_and(|driver| !["http", "nats", "maelstrom"].contains(&driver))
    }

    /// Returns whether nodes can report which of them is the leader. A system with a definition needs the
    /// probe `[cluster] leader` for that.
    pub fn reports_leader(&self) -> bool {
        !matches!(self, SystemSpec::Defined(definition) if !definition.reports_leader())
    }

    /// Returns whether a call that a client sends twice is executed only once, as `--retry` requires.
    pub fn detects_retries(&self) -> bool {
        matches!(self, SystemSpec::Protocol(info) if info.detects_retries)
    }
}

/// Returns the error for an option that cannot be set. It leaves out the value, which may be a password.
fn refused(option: &str, why: String) -> HarnessError {
    HarnessError::new(format!("set {}", option.split('=').next().unwrap_or_default()), why)
}

/// Changes one setting, which is written as `KEY=VALUE`.
pub(crate) fn with_setting(mut definition: Definition, setting: &str) -> Result<Definition, String> {
    let (key, value) = option(setting)?;

    let mut known: Vec<String> =
        definition.settings.keys().filter(|name| !name.starts_with(NODES_OF)).cloned().collect();
    known.extend(definition.application().roles.iter().map(|(role, _)| format!("{NODES_OF}{role}")));
    if !definition.scenarios.is_empty() {
        known.push(scenario::SETTING.to_owned());
    }
    if !known.iter().any(|name| name == key) {
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return Err(format!("{} has no setting {key:?}; its settings: {known}", definition.name));
    }

    let value = serde_json::to_value(value).map_err(|error| error.to_string())?;
    let value = definition.for_condition(key, value)?;
    definition.settings.insert(key.to_owned(), value);

    // The size of a role changes which nodes there are, and a scenario changes which faults there are.
    if key.starts_with(NODES_OF) || key == scenario::SETTING { definition.checked() } else { Ok(definition) }
}

/// Parses `KEY=VALUE`. A value that is not valid TOML is taken as a string. So is a value that parsing would
/// change: 3.10 may be a version, not the number 3.1.
fn option(text: &str) -> Result<(&str, toml::Value), String> {
    let (key, value) = text.split_once('=').ok_or("write it as KEY=VALUE")?;
    let parsed = format!("value = {value}").parse::<toml::Table>().ok();
    let parsed = parsed.and_then(|mut table| table.remove("value"));
    let parsed = parsed.filter(|parsed| match parsed {
        // These would be an object and null in the variables of a definition.
        toml::Value::Datetime(_) => false,
        toml::Value::Float(number) if !number.is_finite() => false,
        toml::Value::Integer(_) | toml::Value::Float(_) => parsed.to_string() == value.trim(),
        _ => true,
    });
    // A password is a text, even if it consists of digits.
    let parsed = parsed.filter(|value| value.is_str() || !key.to_ascii_lowercase().contains("password"));
    Ok((key, parsed.unwrap_or_else(|| toml::Value::String(value.to_owned()))))
}

/// Returns the names of all systems that are part of the program: first the protocols of the reference node,
/// then the systems with a definition.
pub fn names() -> impl Iterator<Item = &'static str> {
    PROTOCOLS.iter().map(|info| info.name).chain(SHIPPED_DEFINITIONS.iter().map(|(name, _)| *name))
}

/// Returns the definitions of systems that are part of the program, such as etcd and PostgreSQL.
///
/// # Panics
/// If one is invalid; a test checks all of them.
pub fn shipped_definitions() -> impl Iterator<Item = Definition> {
    SHIPPED_DEFINITIONS.iter().map(|(name, text)| {
        Definition::parse(text, None)
            .unwrap_or_else(|why| panic!("the definition of {name} is invalid: {why}"))
    })
}

/// Returns whether a name that no system of the program has stands for a file: it ends with `.toml`, contains
/// a `/`, or exists.
pub fn names_file(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with(".toml") || name.contains('/') || Path::new(name).is_file()
}

/// Returns the system with this name, in any case, or the one that a file defines ([`names_file`]).
///
/// # Errors
/// If there is none, or its definition is invalid.
pub fn find(name: &str) -> Result<SystemSpec, HarnessError> {
    let plain = history::typed::name(name);
    if let Some(protocol) = catalog::lookup(protocols::name_in_catalog(&plain)) {
        return Ok(SystemSpec::Protocol(protocol));
    }
    if let Some((_, text)) = SHIPPED_DEFINITIONS.iter().find(|(shipped, _)| *shipped == plain) {
        let definition = Definition::parse(text, None);
        let definition = definition.map_err(|why| HarnessError::new(format!("test {name}"), why))?;
        return Ok(SystemSpec::Defined(Arc::new(definition)));
    }
    if names_file(name) {
        return Ok(SystemSpec::Defined(Arc::new(Definition::read(Path::new(name))?)));
    }

    let names = names().collect::<Vec<_>>().join(", ");
    let error = HarnessError::new(format!("test {name:?}"), "there is no such system");
    Err(error.advise(format!(
        "Available: {names}. For another system write a definition (`tribunal init DIR`), or check its histories \
         (`tribunal check FILE`)."
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drivers::RunFacts;

    #[test]
    fn every_listed_name_is_found_and_no_other() {
        for name in names() {
            assert_eq!(find(name).unwrap().name(), name);
        }
        let error = find("rafd").unwrap_err().to_string();
        assert!(error.contains("\"rafd\"") && error.contains("Available: raft"), "{error}");
        let error = find("./no-such-file.toml").unwrap_err().to_string();
        assert!(
            error.contains("no-such-file.toml") && error.contains("docs/reference/definitions.md"),
            "{error}"
        );
    }

    #[test]
    fn every_shipped_definition_has_a_driver() {
        for definition in shipped_definitions() {
            let driver = definition.driver(Path::new("tribunal"), &RunFacts::default());
            assert_eq!(driver.err(), None, "{}", definition.name);
        }
    }

    #[test]
    fn a_password_may_consist_of_digits_and_is_not_printed() {
        let set =
            |name, password: &str| find(name).unwrap().with_options(&[], &[format!("password={password}")]);
        let Ok(SystemSpec::Defined(postgres)) = set("postgres", "1234") else {
            panic!("it has a definition")
        };
        assert!(postgres.driver(Path::new("tribunal"), &RunFacts::default()).is_ok());
        let refused = set("raft", "sesame").unwrap_err().to_string();
        assert!(refused.starts_with("cannot set password: "), "{refused}");
    }

    #[test]
    fn a_value_is_not_changed() {
        let text = |text: &str| toml::Value::String(text.to_owned());
        for (value, expected) in [
            ("3.10", text("3.10")),
            ("0x10", text("0x10")),
            ("1_000", text("1_000")),
            ("2024-01-31", text("2024-01-31")),
            ("07:30:00", text("07:30:00")),
            ("nan", text("nan")),
            ("read-committed", text("read-committed")),
            ("\"5\"", text("5")),
            ("-5", toml::Value::Integer(-5)),
            ("0.5", toml::Value::Float(0.5)),
            ("true", toml::Value::Boolean(true)),
        ] {
            assert_eq!(option(&format!("key={value}")), Ok(("key", expected)), "{value}");
        }
    }
}
