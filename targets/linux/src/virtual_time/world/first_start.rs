//! Kills a node during its first start, and starts it again at once. The controller only sees a start that
//! takes longer.

use super::World;
use crate::virtual_time::requests::Host;

impl World {
    /// Returns the node that was killed during its first start, and the call that it was about to make.
    pub fn killed_at_first_start(&self) -> Option<(Host, String)> {
        self.shared.borrow().first_start.hit.clone()
    }

    /// Restarts a machine if it has just reached the chosen call: the Nth write, sync or rename of nodes that
    /// are not ready yet (`calls/places.rs` counts them). `hit` stays set, but only a first program is
    /// killed.
    pub(super) fn interrupt_first_start(&mut self, host: Host) -> Result<(), String> {
        let is_hit = matches!(self.shared.borrow().first_start.hit, Some((hit, _)) if hit == host);
        let Some(state) = self.hosts.get_mut(&host) else { return Ok(()) };
        if !is_hit || !state.is_first_program {
            return Ok(());
        }
        let Some((start, number)) = state.start.take() else { return Ok(()) };
        let waiter = state.waiter.take();
        self.end_program(host, libc::SIGKILL);

        // A process id follows from the number of its start in the world. The new program reuses the old
        // number, and so has the id that the controller knows.
        let next = std::mem::replace(&mut self.starts, number);
        self.start_node(start)?;
        self.starts = next;
        self.wake(host).waiter = waiter;
        Ok(())
    }
}
