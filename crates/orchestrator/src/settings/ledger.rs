//! Which ledger or server a command uses.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use acta_store::Address;
use acta_store::private;
use anyhow::Result;
use clap::ArgMatches;
use clap::parser::ValueSource;

use super::{FILE, Origin, SettingsFile, with_home};
use crate::args::{Args, Command};
use crate::exit::{CliError, Exit};
use crate::remote::{self, ServerSettings};

pub(super) enum Place {
    Ledger(Address),
    Server(ServerSettings),
}

pub(super) struct Choice {
    pub(super) root: PathBuf,
    pub(super) place: Place,
    /// The name, value and source of each setting behind it.
    pub(super) origins: Vec<(&'static str, String, Origin)>,
}

pub(super) fn choose(file: &SettingsFile, args: &Args, matches: &ArgMatches) -> Result<Choice> {
    let given = |name| match matches.value_source(name) {
        Some(ValueSource::EnvVariable) => Origin::Environment,
        _ => Origin::Flag,
    };
    let (root, root_from) = match (&args.root, &file.root) {
        (Some(root), _) => (with_home(root), given("root")),
        (None, Some(root)) => (with_home(root), Origin::File),
        (None, None) => (PathBuf::from(".orchestrator"), Origin::Default),
    };
    let mut origins = vec![("root", root.display().to_string(), root_from)];
    if !args.command.uses_ledger() {
        return Ok(Choice { place: Place::Ledger(Address::Sqlite(root.join("acta.db"))), root, origins });
    }
    let application = of_application(args, given)?;
    if let Some(Application::Ledger(address)) = application {
        let provider = address.to_string().split(':').next().unwrap_or_default().to_owned();
        origins.push(("provider", provider, Origin::Environment));
        origins.push(("ledger", address.to_string(), Origin::Environment));
        return Ok(Choice { root, place: Place::Ledger(address), origins });
    }
    let (provider, provider_from) = match (set(args.provider.as_ref()), &file.provider) {
        (Some(provider), _) => (provider.as_str(), given("provider")),
        (None, Some(provider)) => (provider.as_str(), Origin::File),
        (None, None) => ("sqlite", Origin::Default),
    };
    let (database, database_from) =
        match (set(args.database_url.as_ref()).map(|url| (url, given("database_url"))), &file.database_url) {
            (None, Some(url)) => (Some(url), Origin::File),
            // The variable is often the application's own, so it counts only with a provider.
            (Some((_, Origin::Environment)), Some(url)) if provider_from == Origin::Default => {
                (Some(url), Origin::File)
            }
            (Some((url, from)), _) => (Some(url), from),
            (None, None) => (None, Origin::Default),
        };
    let server = match (set(args.server.as_ref()), &application, &file.server) {
        (Some(url), ..) => Some((url, given("server"))),
        (None, Some(Application::Server(url)), _) => Some((url, Origin::Environment)),
        (None, _, url) => url.as_ref().map(|url| (url, Origin::File)),
    };
    if let Some((url, from)) = server.filter(|(_, from)| *from <= provider_from) {
        let server = server_at(url, from, args, file, given)?;
        origins.push(("server", server.url.clone(), from));
        return Ok(Choice { root, place: Place::Server(server), origins });
    }
    let (provider, provider_from) = match (database_from, provider_from) {
        (Origin::Flag, Origin::Flag) if provider != "postgres" => {
            return Err(two_ledgers(&format!("--provider {}", acta_store::redacted(provider)), "--database-url"));
        }
        (Origin::Flag, _) | (Origin::File, Origin::Default) => ("postgres", database_from),
        _ => (provider, provider_from),
    };
    let address = of_provider(provider, database, &root)?;
    if provider_from == Origin::Default && root_from != Origin::Flag && !root.join("acta.db").exists() {
        refuse_other_candidates(&args.command, database, (root_from == Origin::Default).then_some(&root))?;
    }
    let ledger_from = if provider == "postgres" { database_from } else { Origin::Default };
    origins.extend([("provider", provider.into(), provider_from), ("ledger", address.to_string(), ledger_from)]);
    Ok(Choice { root, place: Place::Ledger(address), origins })
}

fn of_provider(provider: &str, database_url: Option<&String>, root: &Path) -> Result<Address> {
    match (provider, database_url) {
        ("sqlite", _) => Ok(Address::Sqlite(root.join("acta.db"))),
        ("file", _) => Ok(Address::File(root.to_owned())),
        ("postgres", Some(url)) => Ok(Address::Postgres(Box::new(url.parse()?))),
        ("postgres", None) => {
            let hint = "set DATABASE_URL=postgres://USER:PASSWORD@HOST/DATABASE";
            Err(CliError::new(Exit::Usage, "the postgres provider requires a database URL").hint(hint).into())
        }
        (other, _) => {
            let message = format!("unknown provider {:?}", acta_store::redacted(other));
            Err(CliError::new(Exit::Usage, message).hint("use sqlite, file or postgres").into())
        }
    }
}

/// An empty value counts as unset.
fn set(value: Option<&String>) -> Option<&String> {
    value.filter(|value| !value.is_empty())
}

fn two_ledgers(one: &str, other: &str) -> anyhow::Error {
    let hint = "remove one of them, or choose with --provider or --server, which override the environment";
    CliError::new(Exit::Usage, format!("{one} and {other} name two ledgers")).hint(hint).into()
}

/// Before a command uses a new SQLite ledger that no setting has chosen: refuses if the user may mean another.
fn refuse_other_candidates(
    command: &Command,
    database_url: Option<&String>,
    default_root: Option<&Path>,
) -> Result<()> {
    let prepares_server = matches!(command, Command::Serve(_) | Command::Migrate(_) | Command::Copy(_));
    let (doubt, remedy) = if database_url.is_some_and(|url| url.starts_with("postgres")) {
        ("DATABASE_URL is set".into(), "add --provider postgres to use that")
    } else if super::is_in_job() {
        ("this is a job's program".into(), "name the worker's ACTA_URL or ORCHESTRATOR_ROOT in the jobdef's passEnv")
    } else if !prepares_server && std::env::var("ACTA_URL").is_ok_and(|url| is_server_url(&url)) {
        ("ACTA_URL names a server".into(), "run the command with that server's settings to use its ledger")
    } else if let Some(project) = default_root.and_then(enclosing_project) {
        (format!("{} has one", project.display()), "run the command there to use that")
    } else {
        return Ok(());
    };
    let hint = format!("{remedy}, or add --provider sqlite to start one in this folder");
    Err(CliError::new(Exit::Usage, format!("this folder has no ledger, but {doubt}")).hint(hint).into())
}

/// What the clients use.
enum Application {
    Ledger(Address),
    Server(String),
}

/// What `ACTA_URL` names, unless a flag overrides it.
fn of_application(args: &Args, given: impl Fn(&'static str) -> Origin) -> Result<Option<Application>> {
    let url = std::env::var("ACTA_URL").unwrap_or_default();
    let (provider, server) = (set(args.provider.as_ref()), set(args.server.as_ref()));
    let settings = [
        ("provider", provider.is_some()),
        ("server", server.is_some()),
        ("database_url", args.database_url.is_some()),
        // A worker finds its jobdefs there.
        ("root", args.root.is_some() && !(is_server_url(&url) && matches!(args.command, Command::Worker(_)))),
    ];
    let has_flag = settings.iter().any(|(name, is_set)| *is_set && given(name) == Origin::Flag);
    if url.is_empty() || has_flag {
        return Ok(None);
    } else if is_server_url(&url) {
        // These commands run beside that server, often in a shell that is set up for its clients.
        if args.command.needs_ledger().is_some() && !matches!(args.command, Command::Run(_) | Command::Drain(_)) {
            return Ok(None);
        } else if provider.is_some() {
            return Err(two_ledgers("ACTA_URL", "TS_QUEUE_PROVIDER"));
        } else if server.is_some_and(|server| server.trim_end_matches('/') != url.trim_end_matches('/')) {
            return Err(two_ledgers("ACTA_URL", "ORCHESTRATOR_SERVER"));
        }
        return Ok(Some(Application::Server(url)));
    }
    let address = private::address(&url, Path::new(""));
    let address = address.map_err(|error| CliError::new(Exit::Usage, format!("ACTA_URL: {error}")))?;
    if server.is_some() {
        return Err(two_ledgers("ACTA_URL", "ORCHESTRATOR_SERVER"));
    } else if provider.is_some() || args.root.is_some() {
        let root = args.root.as_deref().map_or_else(|| ".orchestrator".into(), with_home);
        let other = of_provider(provider.map_or("sqlite", String::as_str), set(args.database_url.as_ref()), &root);
        if !other.is_ok_and(|other| is_same(&other, &address)) {
            return Err(two_ledgers(
                "ACTA_URL",
                if provider.is_some() { "TS_QUEUE_PROVIDER" } else { "ORCHESTRATOR_ROOT" },
            ));
        }
    }
    Ok(Some(Application::Ledger(address)))
}

fn is_server_url(url: &str) -> bool {
    url.starts_with("http://") || url.starts_with("https://")
}

fn is_same(one: &Address, other: &Address) -> bool {
    match (one, other) {
        (Address::Sqlite(a), Address::Sqlite(b)) | (Address::File(a), Address::File(b)) => {
            std::path::absolute(a).ok() == std::path::absolute(b).ok() || one.place() == other.place()
        }
        _ => one.to_string() == other.to_string(),
    }
}

/// A variable's value for a job's program. That runs in another folder, where a relative path names another ledger.
pub(crate) fn passed_on(name: &str) -> Option<OsString> {
    let value = std::env::var_os(name)?;
    let url = value.to_str().filter(|_| name == "ACTA_URL");
    let absolute = match url.and_then(|url| private::address(url, Path::new("")).ok()) {
        Some(Address::Sqlite(path)) if path.is_relative() => std::path::absolute(path).map(Address::Sqlite),
        Some(Address::File(root)) if root.is_relative() => std::path::absolute(root).map(Address::File),
        _ => return Some(value),
    };
    Some(absolute.map_or(value, |address| address.to_string().into()))
}

/// The nearest folder with a data folder or a settings file, if that is above the working directory.
fn enclosing_project(root: &Path) -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    let nearest = here.ancestors().find(|folder| folder.join(root).exists() || folder.join(FILE).exists())?;
    (nearest != here).then(|| nearest.to_owned())
}

fn server_at(
    url: &str,
    from: Origin,
    args: &Args,
    file: &SettingsFile,
    given: impl Fn(&'static str) -> Origin,
) -> Result<ServerSettings> {
    // A worker may pass `--root` with a server, because it finds its jobdefs there.
    let local = [
        ("--provider", set(args.provider.as_ref()).is_some() && given("provider") == Origin::Flag),
        ("--database-url", args.database_url.is_some() && given("database_url") == Origin::Flag),
        ("--root", args.root.is_some() && given("root") == Origin::Flag && !matches!(args.command, Command::Worker(_))),
    ];
    if let Some((flag, _)) = local.into_iter().find(|(_, is_given)| *is_given) {
        let message = format!("the server ({}) and {flag} name two ledgers", from.word());
        let hint = "remove one; --provider overrides a server from the environment or the settings file";
        return Err(CliError::new(Exit::Usage, message).hint(hint).into());
    }
    let path = |flag: &Option<OsString>, in_file: &Option<PathBuf>| {
        flag.as_ref().filter(|path| !path.is_empty()).map(Path::new).or(in_file.as_deref()).map(with_home)
    };
    let wait = args.server_wait.as_deref().filter(|wait| !wait.is_empty()).unwrap_or("30s");
    Ok(ServerSettings {
        url: remote::base_url(url)?,
        token_file: path(&args.token_file, &file.token_file),
        ca_file: path(&args.ca_file, &file.ca_file),
        patience: wait.parse::<acta_core::Span>()?.to_std(),
    })
}
