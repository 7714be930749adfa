//! What a history consists of: ids, times, calls, outcomes, faults and events.

pub(crate) mod call;
pub(crate) mod call_name;
pub(crate) mod custom_call;
pub(crate) mod event;
pub(crate) mod evidence;
mod exchange;
pub(crate) mod fault;
pub(crate) mod fault_kind;
pub(crate) mod history;
pub(crate) mod id_info;
pub(crate) mod ids;
mod interned;
pub(crate) mod link;
pub(crate) mod logs;
pub(crate) mod members;
pub(crate) mod message_kind;
pub(crate) mod outcome;
pub(crate) mod place;
pub(crate) mod sequence;
pub(crate) mod service_faults;
pub(crate) mod time;
pub(crate) mod traffic;
pub(crate) mod trigger;

use interned::interned;
