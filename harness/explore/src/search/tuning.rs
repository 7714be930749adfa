//! The shares and lengths of a search. The hidden option `--tuning` changes them, as in
//! `holds=0,rare_counts=[20]`, so that the worth of each can be measured.
//!
//! A place is a point in a program at which a fault can be injected. A hold pauses one thread at a place. The
//! strategies are in the module `strategies`.

use serde::Deserialize;
use std::str::FromStr;

#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tuning {
    /// The share of the runs in which each strategy takes part.
    pub rare_code: f64,
    pub custom_faults: f64,
    pub outages: f64,
    pub stops: f64,
    pub holds: f64,
    pub random_holds: f64,
    pub long_holds: f64,
    pub graceful_stops: f64,
    /// The share of the outages of a cluster during which its other nodes restart.
    pub outages_with_restarts: f64,
    /// The share of the runs that also look at libraries, which costs more.
    pub whole_surveys: f64,
    /// The share of the runs in which the places of stock services count like those of the user's own.
    pub stock_services: f64,
    /// The numbers of stops and of holds that a run can have. Systems differ in how long they take to
    /// recover. A hold costs nothing, but many leave a system little time to work.
    pub stop_counts: Vec<u64>,
    pub hold_counts: Vec<u64>,
    /// The numbers of stops that can be drawn to wait for rare code throughout a run.
    pub rare_counts: Vec<u64>,
    /// The lengths of long holds, in milliseconds.
    pub long_lengths: Vec<u64>,
    /// The factor on the work that is charged for a run whose anomaly has no new symptom.
    pub cost_of_repeats: f64,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            rare_code: 0.8,
            custom_faults: 0.25,
            outages: 0.5,
            stops: 1.0,
            holds: 0.7,
            random_holds: 0.15,
            long_holds: 0.15,
            graceful_stops: 0.15,
            outages_with_restarts: 0.6,
            whole_surveys: 0.08,
            stock_services: 0.05,
            stop_counts: vec![12, 24, 32],
            hold_counts: vec![12, 40, 120],
            rare_counts: vec![50, 120],
            long_lengths: vec![1_200, 2_500, 6_000],
            cost_of_repeats: 3.0,
        }
    }
}

impl FromStr for Tuning {
    type Err = String;

    fn from_str(text: &str) -> Result<Tuning, String> {
        // In braces, the text is an inline table of TOML.
        let value: toml::Value =
            format!("{{{text}}}").parse().map_err(|why: toml::de::Error| why.to_string())?;
        value.try_into().map_err(|why: toml::de::Error| why.to_string())
    }
}
