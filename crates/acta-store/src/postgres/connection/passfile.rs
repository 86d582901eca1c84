//! The password file, `~/.pgpass`: lines of `host:port:database:user:password`.

use std::path::Path;

/// The password on the first line that matches host, port, database and user.
pub(crate) fn lookup(file: &Path, wanted: [&str; 4]) -> Option<String> {
    if crate::platform::inode_and_mode(&file.metadata().ok()?).1 & 0o077 != 0 {
        tracing::warn!(?file, "ignoring a password file that other users can access; run chmod 600 on it");
        return None;
    }
    let text = std::fs::read_to_string(file).ok()?;
    text.lines().filter(|line| !line.starts_with('#')).map(fields).find_map(|fields| {
        let is_match = fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted);
        fields.into_iter().nth(4).filter(|_| is_match)
    })
}

fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field) = (Vec::new(), String::new());
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => field.extend(characters.next()),
            ':' => fields.push(std::mem::take(&mut field)),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}
