//! `buildout`: adds, claims and settles items.

mod add;
mod claim;
mod holder;
mod reading;

pub(crate) use add::{add, add_for_worker};
pub(crate) use claim::claim;
pub(crate) use holder::{attach, heartbeat, report, settle};
