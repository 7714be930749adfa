//! The settings of a cluster of programs.

use crate::services::SERVICES;
use crate::topology::Topology;
use history::Rng;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The types of the optional requests that a node can take.
const REQUESTS: [&str; 3] = ["status", "snapshot", "hand_over"];

/// The network of a cluster, and the limits that it must keep.
#[derive(Debug, Clone)]
pub struct Options {
    /// The mean delay of a message between nodes.
    latency: Duration,
    distribution: Distribution,
    pub(crate) topology: Topology,
    names: Vec<String>,
    /// The arguments of the program, after those of its definition.
    pub arguments: Vec<String>,
    /// More environment variables for the program.
    pub(crate) environment: BTreeMap<String, String>,
    /// Whether the nodes answer requests for their status.
    pub(crate) has_status: bool,
    /// What makes a run invalid although its results are right.
    pub limits: Limits,
}

/// The limits that exercises set; `None` for no limit.
#[derive(Debug, Clone, Copy, Default)]
pub struct Limits {
    /// The share of the operations that must succeed.
    pub availability: Option<f64>,
    /// The number of messages between nodes and services for each operation.
    pub messages_per_op: Option<f64>,
    /// The median time until all reads have an element, in milliseconds.
    pub median_latency: Option<f64>,
    /// The longest time until all reads have an element, in milliseconds.
    pub latency: Option<f64>,
}

#[derive(Debug, Clone, Copy, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
enum Distribution {
    Constant,
    Uniform,
    Exponential,
}

/// The settings of a definition.
struct Settings<'s>(&'s BTreeMap<String, Value>);

impl Settings<'_> {
    fn get<T: DeserializeOwned>(&self, name: &str) -> Result<T, String> {
        let value = match self.0.get(name) {
            Some(Value::String(word)) => history::typed::name(word).into(),
            Some(other) => other.clone(),
            None => Value::Null,
        };
        T::deserialize(&value).map_err(|error| format!("{name} = {value}: {error}"))
    }

    /// Reads a setting that is a number from 0 to `most`. The word `none` gives `None`, and the word `total`
    /// gives `most`.
    fn number(&self, name: &str, most: f64) -> Result<Option<f64>, String> {
        let value = self.0.get(name).unwrap_or(&Value::Null);
        let number = match value.as_str().map(|word| word.trim().to_ascii_lowercase()).as_deref() {
            Some("none") => return Ok(None),
            Some("total") => Some(most),
            Some(digits) => digits.parse().ok(),
            None => value.as_f64(),
        };
        match number {
            Some(number) if (0.0..=most).contains(&number) => Ok(Some(number)),
            _ => Err(format!("{name} = {value}: use a number from 0 to {most}, without a unit")),
        }
    }
}

impl Options {
    /// Reads the `[settings]` of a definition.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn of(settings: &BTreeMap<String, Value>) -> Result<Options, String> {
        const HOUR_MS: f64 = 3_600_000.0;
        let settings = Settings(settings);
        let requests: Vec<String> = settings.get("requests")?;
        if let Some(unknown) = requests.iter().find(|request| !REQUESTS.contains(&request.as_str())) {
            return Err(format!("`requests` has {unknown:?}, but can have only {}", REQUESTS.join(", ")));
        }
        Ok(Options {
            has_status: requests.iter().any(|request| request == "status"),
            latency: Duration::from_secs_f64(settings.number("latency", HOUR_MS)?.unwrap_or(0.0) / 1e3),
            distribution: settings.get("latency_dist")?,
            topology: settings.get("topology")?,
            names: settings.get("names")?,
            arguments: settings.get("args")?,
            environment: settings.get("env")?,
            limits: Limits {
                availability: settings.number("availability", 1.0)?,
                messages_per_op: settings.number("max_messages_per_op", 1e6)?,
                median_latency: settings.number("max_median_latency", HOUR_MS)?,
                latency: settings.number("max_latency", HOUR_MS)?,
            },
        })
    }

    /// Returns the names of `count` nodes in the order of their numbers. They count from `n0`, unless the
    /// settings have others. `n0` is the last node, so that every other name means the same node to a
    /// program as to plans and options.
    ///
    /// # Errors
    /// If the settings have too few names, or one that cannot be used.
    pub fn names(&self, count: u16) -> Result<Vec<String>, String> {
        let mut names: Vec<String> = if self.names.is_empty() {
            (0..count).map(|number| format!("n{number}")).collect()
        } else {
            let given = self.names.get(..usize::from(count));
            given.ok_or_else(|| format!("`names` has fewer than {count} names"))?.to_vec()
        };

        for name in &names {
            let is_repeated = names.iter().filter(|other| *other == name).count() > 1;
            if is_repeated || !is_usable_name(name) {
                return Err(format!(
                    "a node cannot be called {name:?}: use different words that do not begin with c, as clients do"
                ));
            }
        }
        if names.first().is_some_and(|name| name == "n0") {
            names.rotate_left(1);
        }
        Ok(names)
    }

    /// Draws the delay of one message.
    pub(crate) fn delay(&self, rng: &mut Rng) -> Duration {
        match self.distribution {
            Distribution::Constant => self.latency,
            Distribution::Uniform => rng.span(Duration::ZERO, 2 * self.latency),
            Distribution::Exponential => rng.exponential(self.latency),
        }
    }
}

/// Returns whether a name is a word that no client and no service could have.
fn is_usable_name(name: &str) -> bool {
    let is_word = name.bytes().all(|letter| letter.is_ascii_alphanumeric() || b"-_.".contains(&letter));
    is_word && !name.is_empty() && !name.starts_with('c') && !SERVICES.contains(&name)
}
