//! Protocols that are not understood. A request is what the caller sends after the server has sent something.

use super::{Id, Log, Reader, Switch};
use crate::request::{Doubt, Outcome, Protocol, Request};

#[derive(Debug, Default, Clone)]
pub struct Opaque {
    asking: Option<Id>,
}

impl Reader for Opaque {
    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        *data = &[];
        self.asking.get_or_insert_with(|| log.ask(Request::opaque(Protocol::Other), None));
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        *data = &[];
        if let Some(id) = self.asking.take() {
            log.answer(id, Outcome::Unknown(Doubt::UnknownProtocol));
        }
        Ok(())
    }

    /// Other protocols are detected only between requests: a value inside one could look like a command.
    fn is_guess(&self) -> bool {
        self.asking.is_none()
    }
}
