//! Reports, which the export writes and the import reads back.

pub(crate) mod export;
pub(crate) mod layout;
