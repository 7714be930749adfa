//! What a history consists of: ids, times, calls, outcomes, faults and events.

pub(crate) mod awaited_event;
pub(crate) mod call;
pub(crate) mod compat;
pub(crate) mod custom_call;
pub(crate) mod event;
pub(crate) mod evidence;
mod exchange;
pub(crate) mod fault;
pub(crate) mod fault_kind;
pub(crate) mod history;
pub(crate) mod id_info;
pub(crate) mod ids;
pub mod internal;
mod interned;
pub(crate) mod logs;
pub(crate) mod members;
pub(crate) mod message_kind;
pub(crate) mod outcome;
pub(crate) mod sequence;
pub(crate) mod service_faults;
pub(crate) mod time;

use interned::interned;
