//! What Tribunal's crates use to request, plan and execute faults. It may change in any version.

pub use crate::description::{Effect, FaultType, Need, Variant};
pub use crate::executor::{Due, Executor};
pub use crate::faults::{FAULT_TYPES, describe};
pub use crate::files::nemesis_file::NemesisFile;
pub use crate::intent::Intent;
pub use crate::notation::{AT_END, FaultError, FaultList, Registry, Selection};
pub use crate::parameters::{NumberRange, Parameter, Setting, Unit};
pub use crate::plan::{Action, Plan, Step};
pub use crate::request::Request;
pub use crate::schedule::{Order, Schedule, Timing};
pub use crate::strike::Strike;
