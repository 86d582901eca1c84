//! Randomness from the operating system.

use acta_core::{Error, Result, Seeded};

/// A random number generator seeded by the operating system.
pub fn system_random() -> Result<Seeded> {
    let mut seed = [0_u8; 8];
    getrandom::fill(&mut seed).map_err(|error| Error::Unavailable {
        place: "the system's random generator".into(),
        why: error.to_string(),
    })?;
    Ok(Seeded::new(u64::from_le_bytes(seed)))
}
