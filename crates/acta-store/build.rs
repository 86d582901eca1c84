//! Splits the files of named queries into one file per query, so that a misspelt name fails to compile,
//! substitutes the names that a store's `definitions.sql` defines, and lists its migrations.

use std::io::Result;
use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() -> Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    if out.join("migrations").exists() {
        fs::remove_dir_all(out.join("migrations"))?;
    }
    for store in ["outbox", "postgres", "sqlite"] {
        println!("cargo::rerun-if-changed=src/{store}/sql");
        let (source, target) = (Path::new("src").join(store).join("sql"), out.join(store));
        if target.exists() {
            fs::remove_dir_all(&target)?;
        }
        let definitions = joined(&read(&source.join("definitions.sql")).unwrap_or_default());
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
        if source.join("migrations").exists() {
            list_migrations(store, &source.join("migrations"), &out.join("migrations").join(store))?;
        }
        for file in fs::read_dir(source.join("queries"))? {
            for (name, sql) in sections(&read(&file?.path())?) {
                write(&target.join(format!("{name}.sql")), &format!("{sql}\n"))?;
            }
        }
    }
    Ok(())
}

/// Copies a store's files `NNNN_name.sql`, and lists them as a Rust slice.
fn list_migrations(store: &str, source: &Path, target: &Path) -> Result<()> {
    let names = fs::read_dir(source)?.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    let mut entries = Vec::new();
    for (version, stem) in (1..).zip(names.iter().filter_map(|name| name.strip_suffix(".sql"))) {
        let name = stem.strip_prefix(&format!("{version:04}_")).expect("migrations are numbered from 1, without gaps");
        write(&target.join(format!("{stem}.sql")), &read(&source.join(format!("{stem}.sql")))?)?;
        entries.push(format!(
            r#"Migration {{ version: {version}, name: "{name}", sql: query!("migrations/{store}/{stem}") }}"#
        ));
    }
    write(&target.with_extension("rs"), &format!("&[{}]", entries.join(",\n")))
}

/// Joins each indented line to the one before it.
fn joined(text: &str) -> String {
    let part = |line: &str| if line.starts_with(' ') { format!(" {}", line.trim()) } else { format!("\n{line}") };
    text.lines().map(part).collect()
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
