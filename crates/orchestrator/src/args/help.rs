//! Arranges the help pages.

use std::fmt::Write;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, CommandFactory};

use super::Args;

/// Headings, each with its subcommands. One that is not listed appears under "Commands".
type Groups = [(&'static str, &'static [&'static str])];

const COMMANDS: &Groups = &[
    ("Get started", &["init", "demo"]),
    ("Run jobs", &["serve", "worker", "run", "drain", "buildout"]),
    ("Manage work", &["jobs", "queues", "imports", "lanes", "limits", "schedules", "drains", "outbox"]),
    ("Monitor", &["alerts", "workers", "audit", "doctor"]),
    ("Administer", &["tokens", "sessions", "backup", "copy", "migrate", "config", "completions", "man"]),
];

const JOBS: &Groups = &[
    ("Add jobs", &["add", "import"]),
    ("Inspect jobs", &["list", "show", "history", "logs", "stream", "attachments", "explain", "export"]),
    ("Deal with failures", &["failures", "restart", "handle", "reopen"]),
    ("Change jobs", &["cancel", "pause", "resume", "edit", "run-now", "erase"]),
    ("Workflows and waits", &["graph", "children", "retry", "signal", "patch"]),
];

/// The command line with its long lists grouped by task. It serves only to print help, because clap has no headings for
/// subcommands, and leaves the hidden ones out of manual pages.
pub(crate) fn by_task() -> Command {
    let command = Args::command().mut_subcommand("jobs", |jobs| grouped(jobs, "orchestrator jobs", JOBS));
    grouped(command, "orchestrator", COMMANDS)
}

fn grouped(mut command: Command, path: &str, groups: &Groups) -> Command {
    let (mut lists, style) = (String::new(), *command.get_styles().get_header());
    for (heading, names) in groups {
        let mut list = Command::new("list").help_template("{subcommands}").disable_help_subcommand(true);
        for name in *names {
            let about = command.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            list = list.subcommand(Command::new(name).about(about));
            command = command.mut_subcommand(name, |subcommand| subcommand.hide(true));
        }
        let _ = writeln!(lists, "{style}{heading}:{style:#}\n{}", list.render_help().ansi());
    }
    command.help_template(format!("{{about}}\n\n{{usage-heading}} {path} [OPTIONS] <COMMAND>\n\n{lists}{{all-args}}"))
}

/// Says what a common wrong guess means, where clap would suggest a word that is only spelt alike.
pub(crate) fn answer_guess(error: &mut clap::Error) {
    let given = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let given = given.map_or_default(ToString::to_string);
    let is_first = std::env::args_os().nth(1).is_some_and(|first| first == *given);
    let meant = match given.as_str() {
        "--failed" => "--status failed".into(),
        _ if !is_first => return,
        "status" => "queues list".into(),
        "start" | "dashboard" => "serve".into(),
        "enqueue" => "jobs add".into(),
        word if JOBS.iter().any(|(_, names)| names.contains(&word)) => format!("jobs {word}"),
        _ => return,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![format!("try '{meant}'").into()]));
}

/// Hides the arguments with these ids or headings, for a command that shares its arguments with another.
pub(super) fn hiding(names: &'static [&str]) -> impl Fn(Arg) -> Arg {
    move |arg| {
        let is_named = names.iter().any(|name| arg.get_id() == name || arg.get_help_heading() == Some(name));
        if is_named { arg.hide(true) } else { arg }
    }
}
