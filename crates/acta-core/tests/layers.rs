//! The folders of this crate depend on each other in one direction.

use std::path::{Path, PathBuf};

/// A folder may use those before it.
const FOLDERS: [&str; 9] = ["value", "model", "interface", "rules", "memory", "snapshot", "admin", "loops", "wire"];

/// Each Rust file below `folder`, without its comments.
fn sources(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            let code: Vec<_> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
            found.push((path, code.join("\n")));
        }
    }
    found
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn a_folder_uses_only_those_before_it() {
    let mut wrong = Vec::new();
    for (rank, folder) in FOLDERS.into_iter().enumerate() {
        for (path, code) in sources(&root().join("src").join(folder)) {
            // An exported macro must use public paths.
            for used in code.replace("$crate::", "").split("crate::").skip(1) {
                let is_below = FOLDERS[..=rank].iter().any(|lower| used.starts_with(&format!("{lower}::")));
                if !is_below {
                    wrong.push(format!("{}: crate::{}", path.display(), used.lines().next().unwrap()));
                }
            }
            if code.contains("super::super") || (path.ends_with(format!("{folder}/mod.rs")) && code.contains("super::"))
            {
                wrong.push(format!("{}: leaves its folder through `super`", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_file_is_in_a_known_folder() {
    for entry in std::fs::read_dir(root().join("src")).unwrap() {
        let path = entry.unwrap().path();
        let (name, is_empty) =
            (path.file_name().unwrap().to_string_lossy(), path.is_dir() && sources(&path).is_empty());
        let others = ["lib.rs"];
        assert!(is_empty || FOLDERS.contains(&&*name) || others.contains(&&*name), "{name}");
    }
}
