//! `schema.lock` records every migration, and the SQL functions that each PostgreSQL version installs.

use std::fmt::Write as _;
use std::path::Path;

use sha2::{Digest, Sha256};

fn digest(text: &str) -> String {
    Sha256::digest(text)[..8].iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").unwrap();
        hex
    })
}

#[test]
fn the_schema_changes_only_through_new_migrations() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut current = Vec::new();
    for provider in ["postgres", "sqlite"] {
        for file in std::fs::read_dir(root.join(format!("src/{provider}/sql/migrations"))).unwrap().map(Result::unwrap)
        {
            let text = std::fs::read_to_string(file.path()).unwrap();
            current.push((format!("{provider}/{}", file.file_name().display()), digest(&text)));
        }
    }
    // `migrate` installs the functions only together with a migration.
    let fresh = acta_store::postgres::pending(None);
    current.push((format!("postgres/functions@{}", fresh.migrations.len()), digest(&fresh.script)));
    // An older release recognises the later migrations by the format.
    current.push((format!("format@{}", acta_core::Format::CURRENT), digest(&format!("{} entries", current.len()))));
    current.sort();

    let lock = std::fs::read_to_string(root.join("schema.lock")).unwrap();
    let recorded: Vec<_> =
        lock.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' ')).collect();
    for (name, expected) in &recorded {
        match current.iter().find(|entry| entry.0 == *name) {
            Some((_, found)) if name.starts_with("format@") => {
                assert_eq!(found, expected, "a new migration needs a new format: raise `Format::CURRENT`");
            }
            Some((_, found)) => assert_eq!(found, expected, "{name} changed: add a new migration, even an empty one"),
            None => assert!(name.contains('@'), "{name} was removed"),
        }
    }
    current.retain(|(name, _)| recorded.iter().all(|entry| entry.0 != name));
    let missing: Vec<_> = current.iter().map(|(name, digest)| format!("{name} {digest}")).collect();
    assert!(missing.is_empty(), "append to schema.lock:\n{}", missing.join("\n"));
}
