//! The size rules of job logs.

/// The size at which a job's log is truncated, counting all attempts.
pub const MAX_BYTES: u64 = 16 << 20;

const FULL: &str = "\n[the log is full: output beyond 16 MiB is not kept]\n";

/// The part of `text` that fits in a log of `length` bytes. NUL is replaced, because PostgreSQL cannot store it.
pub fn fit(length: u64, text: &str) -> String {
    let Some(room) = MAX_BYTES.checked_sub(length).and_then(|room| usize::try_from(room).ok()) else {
        return String::new();
    };
    let mut text = text.replace('\0', "\u{fffd}");
    if text.len() > room {
        text.truncate(text.floor_char_boundary(room));
        text.push_str(FULL);
    }
    text
}

/// Joins chunks, each paired with its end offset in the log, and returns the text starting at byte `offset`.
pub fn join(chunks: Vec<(u64, String)>, offset: u64) -> String {
    let part = |(end, chunk): (u64, String)| {
        let skipped = (chunk.len() as u64).saturating_sub(end.saturating_sub(offset));
        tail(chunk, skipped)
    };
    chunks.into_iter().map(part).collect()
}

/// The part of `text` from a byte offset on.
pub fn tail(mut text: String, offset: u64) -> String {
    text.split_off(text.ceil_char_boundary(usize::try_from(offset).unwrap_or(usize::MAX)))
}
