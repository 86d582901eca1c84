//! What a job and an HTTP call cost, counted instead of timed, so that the figures repeat on a busy machine.

pub mod budget;
pub mod calls;
pub mod phases;
pub mod trips;

/// Figures by name, in the order of the table.
pub type Figures = Vec<(String, f64)>;
