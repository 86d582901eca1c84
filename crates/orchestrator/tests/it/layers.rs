//! Commands, routes and pages reach the ledger only through the library's operations.

use std::path::{Path, PathBuf};

use crate::common::repository;

fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

#[test]
fn only_the_lab_calls_the_store() {
    let mut callers = Vec::new();
    for name in ["orchestrator", "acta-server", "acta-ops"] {
        for path in sources(&repository(&format!("crates/{name}/src"))) {
            let is_rust = path.extension().is_some_and(|extension| extension == "rs");
            let calls = |text: String| [".store()", "dyn Store", "Store as _"].iter().any(|call| text.contains(call));
            if is_rust && calls(std::fs::read_to_string(&path).unwrap()) {
                callers.push(path);
            }
        }
    }
    let (lab, others): (Vec<_>, Vec<_>) =
        callers.into_iter().partition(|path| path.parent().unwrap().ends_with("ui/lab"));
    assert!(!lab.is_empty(), "the search finds the calls that are allowed");
    assert_eq!(others, [repository("crates/orchestrator/src/settings.rs")], "only to open it");
}

#[test]
fn a_library_whose_unit_tests_are_not_built_has_none() {
    let read = |path: &Path| String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
    let folders = std::fs::read_dir(repository("crates")).unwrap().map(|entry| entry.unwrap().path());
    for folder in folders.filter(|folder| read(&folder.join("Cargo.toml")).contains("\ntest = false")) {
        for path in sources(&folder.join("src")) {
            let has_tests = ["#[test]", "#[tokio::test"].iter().any(|attribute| read(&path).contains(attribute));
            assert!(!has_tests, "{} has tests; remove `test = false` from its Cargo.toml", path.display());
        }
    }
}
