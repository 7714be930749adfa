//! # How to start each system and how to communicate with it
//!
//! The reference node, which is Tribunal's own implementation of the protocols, has its own adapter. Every
//! other system has a definition in TOML. Its clients use one of the drivers, or a program in any language.
//! Nothing here depends on hosts or faults.

mod application;
pub mod assertions;
pub mod command;
mod commands;
mod defined;
mod definition;
pub mod drivers;
mod frames;
mod json_lines;
mod line_breaks;
mod node_state;
mod outside_files;
mod own_faults;
mod probe;
mod ranges;
mod reference;
mod repair_log;
mod shipped;
pub mod status;
pub mod supervisor;
mod system_spec;
mod typed;
mod variables;

pub use application::{Application, Balance, NODES_OF};
pub use defined::{DefinedSystem, StartedBy};
pub use definition::Definition;
pub use definition::life_cycle;
pub use definition::scenario::{SETTING as SCENARIO_SETTING, Scenario, ScenarioFor};
pub use definition::sections::{CheckSection, When};
pub use json_lines::operation_as_json;
pub use node_state::read_node_state;
pub use own_faults::OwnFaults;
pub use ranges::SettingRange;
pub use reference::ReferenceSystem;
pub use repair_log::{RepairOutput, repair_faults};
pub use shipped::SHIPPED_DEFINITIONS;
pub use system_spec::{SystemSpec, find, names, names_file, shipped_definitions};
pub use variables::{NodeVariables, Variables};
