//! Splits the files of named queries into one file per query, so that a misspelt name fails to compile, and
//! substitutes the names that a store's `definitions.sql` defines.

use std::io::Result;
use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() -> Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    for store in ["outbox", "postgres", "sqlite"] {
        println!("cargo::rerun-if-changed=src/{store}/sql");
        let (source, target) = (Path::new("src").join(store).join("sql"), out.join(store));
        if target.exists() {
            fs::remove_dir_all(&target)?;
        }
        let definitions = read(&source.join("definitions.sql")).unwrap_or_default();
        // Last to first, because a definition may use earlier ones.
        let definitions: Vec<_> =
            definitions.lines().rev().filter_map(|line| line.strip_prefix("\\set ")?.split_once(' ')).collect();
        let read = |path: &Path| -> Result<String> {
            Ok(definitions
                .iter()
                .fold(read(path)?, |text, (name, value)| text.replace(&format!("{{{name}}}"), value.trim())))
        };
        for file in fs::read_dir(source.join("functions")).into_iter().flatten() {
            let file = file?;
            write(&target.join("functions").join(file.file_name()), &read(&file.path())?)?;
        }
        for file in fs::read_dir(source.join("queries"))? {
            for (name, sql) in sections(&read(&file?.path())?) {
                write(&target.join(format!("{name}.sql")), &format!("{sql}\n"))?;
            }
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    Ok(fs::read_to_string(path)?.replace("\r\n", "\n"))
}

/// The name and text of each part that starts with `-- name: …`.
fn sections(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("\n-- name: ").skip(1).filter_map(|section| section.trim_end().split_once('\n'))
}

fn write(path: &Path, text: &str) -> Result<()> {
    assert!(!path.exists(), "two queries are named {}", path.display());
    fs::create_dir_all(path.parent().expect("it is inside OUT_DIR"))?;
    fs::write(path, text)
}
