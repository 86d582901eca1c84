//! The limits that keep the SQL readable. Migrations are exempt, because they never change.

use std::path::{Path, PathBuf};

const MAX_COLUMNS: usize = 120;
const MAX_LINES: usize = 70;
const MAX_PARAMETERS: usize = 8;

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths
        .filter(|path| !path.ends_with("migrations"))
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "sql"))
        .collect()
}

#[test]
fn lines_and_functions_are_short() {
    let (mut faults, mut functions) = (Vec::new(), 0);
    for path in files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
        let text = std::fs::read_to_string(&path).unwrap();
        let wide = (1..).zip(text.lines()).filter(|(_, line)| line.chars().count() > MAX_COLUMNS);
        faults.extend(wide.map(|(number, _)| format!("{}:{number} is too wide", path.display())));
        for function in text.split("CREATE OR REPLACE FUNCTION acta.").skip(1) {
            let (name, rest) = function.split_once("$$;").unwrap().0.split_once('(').unwrap();
            let inputs = rest.split_once(')').unwrap().0.split(',').filter(|input| !input.trim().starts_with("OUT "));
            // Released signatures cannot change.
            let is_released = !name.starts_with('_');
            faults.extend((rest.lines().count() >= MAX_LINES).then(|| format!("{name} is too long")));
            faults.extend(
                (inputs.count() > MAX_PARAMETERS && !is_released).then(|| format!("{name} has too many parameters")),
            );
            functions += 1;
        }
    }
    assert!(functions > 100, "only {functions} functions were found");
    assert_eq!(faults, Vec::<String>::new());
}
