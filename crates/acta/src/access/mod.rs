//! Who may do what on a server.

#[doc(hidden)]
pub mod grants;
#[doc(hidden)]
pub mod rights;
#[doc(hidden)]
pub mod sessions;
#[doc(hidden)]
pub mod tokens;
