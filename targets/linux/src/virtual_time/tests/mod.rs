//! Real programs in virtual time.

mod exactness;
mod oracle;
mod sandboxes;
mod table;

use std::cell::RefCell;
use std::collections::BTreeSet;

thread_local! {
    /// The names of the handled calls that the programs of this test have made.
    pub static REACHED: RefCell<BTreeSet<&'static str>> = RefCell::default();
}
