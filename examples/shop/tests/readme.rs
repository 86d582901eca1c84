//! Checks the example against its README.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

const PREFIX: &str = "cargo run -p shop -- ";

fn page() -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md")).unwrap()
}

/// The README's code blocks in the language `kind`.
fn blocks(kind: &str) -> Vec<String> {
    let page = page();
    let fence = format!("```{kind}\n");
    let starts = page.split(fence.as_str()).skip(1);
    starts.map(|block| block.split("```").next().unwrap().trim().to_owned()).collect()
}

#[test]
fn readme_commands_produce_the_documented_output() {
    let folder = tempfile::tempdir().unwrap();
    let shop = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_shop"));
        command.args(line.strip_prefix(PREFIX).unwrap().split(' ')).current_dir(folder.path());
        command
    };
    let commands = blocks("sh");
    for expected in ["is queued as", "was there already as"] {
        let output = shop(&commands[0]).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success());
        assert_eq!(printed.lines().filter(|line| line.contains(expected)).count(), 3, "{printed}");
    }
    let database = rusqlite::Connection::open(folder.path().join(".orchestrator/acta.db")).unwrap();
    let orders: i64 = database.query_row("SELECT count(*) FROM orders", [], |row| row.get(0)).unwrap();
    assert_eq!(orders, 3, "each order should be saved once");
    let mut worker = shop(&commands[1]).stdout(Stdio::piped()).spawn().unwrap();
    let lines: Vec<String> =
        BufReader::new(worker.stdout.take().unwrap()).lines().take(2).map(Result::unwrap).collect();
    assert_eq!(lines.join("\n"), blocks("text")[0]);
    let asked = Command::new("sh").args(["-c", &format!("kill {}", worker.id())]).status().unwrap();
    assert!(asked.success());
    assert!(worker.wait().unwrap().success(), "the worker should exit cleanly on SIGTERM");
}
