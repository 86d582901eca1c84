//! `init`.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use acta_core::value::shell_quote;
use anyhow::Result;

use crate::args::{InitArgs, Template};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const UNKNOWN_PACKAGES: &str = "PATH/TO/dist";

macro_rules! embedded {
    ($folder:literal, [$($name:literal),+ $(,)?]) => {
        &[$(($name, include_str!(concat!("../../templates/", $folder, "/", $name)))),+]
    };
}

/// Each file's name and text. The suffix `.in` keeps tools from mistaking a file for one of this repository.
fn files(template: Template) -> &'static [(&'static str, &'static str)] {
    match template {
        Template::Python => {
            embedded!("python", [".gitignore.in", "README.md", "enqueue.py", "jobs.py", "test_jobs.py"])
        }
        Template::Typescript => embedded!(
            "typescript",
            [
                ".gitignore.in",
                "README.md",
                "package.json.in",
                "src/enqueue.ts",
                "src/jobs.test.ts",
                "src/jobs.ts",
                "src/worker.ts",
                "tsconfig.json"
            ]
        ),
        Template::Rust => embedded!(
            "rust",
            [".gitignore.in", "Cargo.toml.in", "README.md", "rustfmt.toml.in", "src/jobs.rs", "src/main.rs"]
        ),
        Template::Spreadsheet => embedded!(
            "spreadsheet",
            [
                ".gitignore.in",
                "README.md",
                "invoices.csv",
                "jobdefs/add-tax.json",
                "orchestrator.toml",
                "robot.py",
                "schema.json",
                "test_robot.py"
            ]
        ),
    }
}

pub(super) fn init(printer: &Printer, args: &InitArgs) -> Result<Exit> {
    let packages = packages(args.packages.as_deref())?.map_or(UNKNOWN_PACKAGES.into(), |folder| quoted(&folder));
    let (mut planned, mut next, mut to_ignore) = (Vec::new(), Vec::new(), None);
    next.extend((args.folder != Path::new(".")).then(|| format!("cd {}", quoted(&args.folder))));
    // A new repository often has a README and a .gitignore already.
    let readme = if args.folder.join("README.md").exists() { "ACTA.md" } else { "README.md" };
    for (name, text) in files(args.template) {
        let text = text.replace("{{version}}", VERSION).replace("{{packages}}", &packages);
        let mut path = args.folder.join(name.trim_end_matches(".in"));
        if *name == "README.md" {
            let block = text.lines().skip_while(|line| *line != "```sh").skip(1).take_while(|line| *line != "```");
            next.extend(block.map(str::to_owned));
            path.set_file_name(readme);
        }
        if *name == ".gitignore.in" && path.exists() {
            to_ignore = Some(text.trim().replace('\n', " "));
        } else {
            planned.push((path, text));
        }
    }
    if let Some((path, _)) = planned.iter().find(|(path, _)| path.symlink_metadata().is_ok()) {
        let taken = CliError::new(Exit::Refused, format!("{} exists; nothing was written", path.display()));
        return Err(taken.hint("name a new folder: orchestrator init TEMPLATE FOLDER").into());
    }
    for (path, text) in &planned {
        write_new(path, text).map_err(|error| CliError::new(Exit::Usage, format!("{}: {error}", path.display())))?;
    }
    if let Some(patterns) = to_ignore {
        printer.complain(&format!("add to your .gitignore: {patterns}"));
    }
    if printer.is_json() {
        let paths: Vec<_> = planned.iter().map(|(path, _)| path.to_string_lossy()).collect();
        return printer.json(&serde_json::json!({ "files": paths, "next": next })).map(|()| Exit::Done);
    }
    printer.line(&format!(
        "Wrote {} files. One sample job will fail, and {readme} shows how to fix it. Next, run:",
        planned.len()
    ))?;
    next.iter().try_for_each(|command| printer.line(&format!("  {command}")))?;
    if next.iter().any(|command| command.contains(UNKNOWN_PACKAGES)) {
        printer.complain(&format!(
            "replace {UNKNOWN_PACKAGES} with the folder of Acta's packages, which `./package` builds"
        ));
    }
    Ok(Exit::Done)
}

/// The folder with this release's packages: the given one, or a `dist` in or beside the working directory.
fn packages(given: Option<&Path>) -> Result<Option<PathBuf>> {
    let has_packages = |folder: &Path| {
        let mut names = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name());
        names.any(|name| name.to_str().is_some_and(|name| name.starts_with("acta") && name.contains(VERSION)))
    };
    match given {
        Some(folder) if has_packages(folder) => Ok(Some(crate::platform::full_path(folder)?)),
        Some(folder) => {
            let missing = CliError::new(Exit::Usage, format!("{} has no packages of Acta {VERSION}", folder.display()));
            Err(missing.hint("pass the folder that `./package` has written").into())
        }
        None => Ok(std::env::current_dir()?
            .ancestors()
            .take(2)
            .map(|folder| folder.join("dist"))
            .find(|dist| has_packages(dist))),
    }
}

fn quoted(path: &Path) -> String {
    shell_quote(&path.to_string_lossy())
}

fn write_new(path: &Path, text: &str) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    File::create_new(path)?.write_all(text.as_bytes())
}
