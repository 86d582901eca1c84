//! The folders of this crate depend on each other in one direction, and only `compat` knows the earlier forms.

use std::path::{Path, PathBuf};

/// A folder may use those before it.
const FOLDERS: [&str; 9] = ["value", "model", "interface", "rules", "memory", "snapshot", "admin", "loops", "wire"];

/// A type's fields and a trait's methods must be declared in one place, including the released ones.
const USERS_OF_COMPAT: [(&str, &str); 3] =
    [("value/id.rs", "compat::slots"), ("value/name.rs", "compat::slots"), ("interface/store.rs", "compat::store")];

const EARLIER_FORMS: [&str; 6] =
    ["NewJob", "Deliveries", "Explanation", "ValidatedRow", "ValidatedRows", "QueuePolicy"];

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
            let exception = USERS_OF_COMPAT.iter().find(|(file, _)| path.ends_with(file)).map(|(_, module)| module);
            // An exported macro must use public paths.
            for used in code.replace("$crate::", "").split("crate::").skip(1) {
                let is_below = FOLDERS[..=rank].iter().any(|lower| used.starts_with(&format!("{lower}::")));
                if !is_below && !exception.is_some_and(|module| used.starts_with(module)) {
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
        let others = ["compat", "internal.rs", "lib.rs", "paths.rs"];
        assert!(is_empty || FOLDERS.contains(&&*name) || others.contains(&&*name), "{name}");
    }
}

/// The earlier methods of `Store` are deprecated, so the compiler finds their callers.
#[test]
fn no_crate_uses_the_earlier_forms() {
    let all = sources(root().parent().unwrap());
    let exporters =
        ["acta-core/src/paths.rs", "acta-core/src/interface/store.rs", "acta/src/lib.rs", "tests/layers.rs"];
    let is_compat = |path: &Path| path.iter().any(|part| part == "compat" || part == "compat.rs");
    let users = all.iter().filter(|(_, code)| {
        code.split(|letter: char| !letter.is_alphanumeric()).any(|word| EARLIER_FORMS.contains(&word))
    });
    let (allowed, others): (Vec<_>, Vec<_>) = users
        .map(|(path, _)| path)
        .partition(|path| is_compat(path) || exporters.iter().any(|file| path.ends_with(file)));
    assert!(!allowed.is_empty() && others.is_empty(), "{others:?}");
}
