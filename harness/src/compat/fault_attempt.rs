//! What the released type [`FaultAttempt`] has no field for.

use crate::check::fault_results::FaultAttempt;
use history::FaultKind;

impl FaultAttempt {
    /// Returns [`history::Fault::label`]. A fault that [`FaultKind`] lacks has the kind `Damage`, and its
    /// words begin with its name.
    pub(crate) fn label(&self) -> &str {
        let name = self.fault.split([' ', ':']).next();
        name.filter(|_| self.kind == FaultKind::Damage).unwrap_or(self.kind.name())
    }
}
