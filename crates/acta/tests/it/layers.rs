//! The folders of this crate that build on the rest, which must not depend on them in turn.

use std::path::{Path, PathBuf};

/// The names by which a part is imported, and the only other parts that may do so.
const USERS: [(&[&str], &[&str]); 5] = [
    (&["testing"], &[]),
    (&["worker", "Worker", "HealthProbe"], &["testing"]),
    (&["handler"], &["worker", "testing", "internal"]),
    (&["outbox"], &["compat", "internal"]),
    (&["compat"], &["outbox"]),
];

fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

/// The first name of each path that starts with `crate::`.
fn imports(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).unwrap();
    let code: Vec<_> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let first_word = |text: &str| text.trim().split(|letter: char| !letter.is_alphanumeric()).next().map(String::from);
    let names = |path: &str| match path.strip_prefix('{') {
        Some(list) => list.split('}').next().unwrap().split(',').filter_map(first_word).collect(),
        None => Vec::from_iter(first_word(path)),
    };
    code.join("\n").split("crate::").skip(1).flat_map(names).collect()
}

#[test]
fn a_part_is_used_only_by_those_above_it() {
    let (root, mut wrong, mut checked) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), Vec::new(), 0);
    for file in sources(&root) {
        let part = Path::new(file.strip_prefix(&root).unwrap().iter().next().unwrap()).file_stem().unwrap();
        for import in imports(&file) {
            let Some((names, users)) = USERS.iter().find(|(names, _)| names.contains(&&*import)) else { continue };
            checked += 1;
            if part != names[0] && !users.iter().any(|user| part == *user) {
                wrong.push(format!("{}: crate::{import}", file.display()));
            }
        }
    }
    assert!(checked > 0 && wrong.is_empty(), "{}", wrong.join("\n"));
}
