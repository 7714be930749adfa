//! What the released type [`FaultAttempt`] has no field for.

use crate::check::fault_results::FaultAttempt;
use history::FaultKind;

impl FaultAttempt {
    /// Returns [`history::Fault::label`]. A fault that [`FaultKind`] lacks has the kind `Damage`, and its
    /// words begin with its name.
    pub(crate) fn label(&self) -> &str {
        if self.kind == FaultKind::Damage
            && let Some(name) = self.fault.split([' ', ':']).next()
        {
            return name;
        }
        self.kind.name()
    }
}
