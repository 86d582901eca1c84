//! Which ledger or server a command uses.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use acta_store::Address;
use acta_store::internal::private;
use anyhow::Result;
use clap::ArgMatches;
use clap::parser::ValueSource;

use super::{FILE, Origin, SettingsFile, with_home};
use crate::args::{Args, Command};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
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

pub(super) fn choose(file: &SettingsFile, args: &Args, matches: &ArgMatches, printer: &Printer) -> Result<Choice> {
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
    if let Some(address) = of_application(args, given, printer)? {
        let provider = address.to_string().split(':').next().unwrap_or_default().to_owned();
        origins.push(("provider", provider, Origin::Environment));
        origins.push(("ledger", address.to_string(), Origin::Environment));
        return Ok(Choice { root, place: Place::Ledger(address), origins });
    }
    let explicit = args.provider.as_ref().filter(|provider| !provider.is_empty());
    let (provider, provider_from) = match (explicit, &file.provider) {
        (Some(provider), _) => (provider.clone(), given("provider")),
        (None, Some(provider)) => (provider.clone(), Origin::File),
        (None, None) => ("sqlite".to_owned(), Origin::Default),
    };
    if let Some((server, from)) = server_of(args, file, given, provider_from)? {
        origins.push(("server", server.url.clone(), from));
        return Ok(Choice { root, place: Place::Server(server), origins });
    }
    let explicit = args.database_url.as_ref().filter(|url| !url.is_empty());
    let (database, database_from) = match (explicit, &file.database_url) {
        (Some(url), _) => (Some(url), given("database_url")),
        (None, Some(url)) => (Some(url), Origin::File),
        (None, None) => (None, Origin::Default),
    };
    let address = of_provider(&provider, database, &root)?;
    // An explicit provider overrides a URL from the environment or the file without a warning.
    if database.is_some()
        && provider != "postgres"
        && (provider_from == Origin::Default || database_from == Origin::Flag)
    {
        printer.complain(&format!(
            "warning: ignoring the database URL ({}) and using {address}; add --provider postgres to use the URL",
            database_from.word()
        ));
    }
    if root_from == Origin::Default
        && provider != "postgres"
        && !matches!(args.command, Command::Init(_) | Command::Demo(_) | Command::Completions { .. })
        && let Some(project) = enclosing_project(&root)
    {
        printer.complain(&format!(
            "warning: this folder does not share the ledger of {}; run the command there to use that one",
            project.display()
        ));
    }
    let ledger_from = if provider == "postgres" { database_from } else { Origin::Default };
    origins.extend([("provider", provider, provider_from), ("ledger", address.to_string(), ledger_from)]);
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

/// The ledger that the clients use, if `ACTA_URL` is a database URL and no flag or variable names another.
fn of_application(args: &Args, given: impl Fn(&'static str) -> Origin, printer: &Printer) -> Result<Option<Address>> {
    let url = std::env::var("ACTA_URL").unwrap_or_default();
    let scheme = url.split_once(':').and_then(|(scheme, _)| scheme.split('+').next());
    if !matches!(scheme, Some("sqlite" | "file" | "postgres" | "postgresql")) {
        if !url.is_empty() && !matches!(scheme, Some("http" | "https")) {
            printer.complain("warning: ignoring ACTA_URL, which does not start with sqlite:, file: or postgres://");
        }
        return Ok(None);
    }
    let is_set = |value: &Option<String>| value.as_ref().is_some_and(|value| !value.is_empty());
    // `DATABASE_URL` is not among them, because it is usually the application's own.
    let rivals = [
        (is_set(&args.provider), "provider", "TS_QUEUE_PROVIDER"),
        (is_set(&args.server), "server", "ORCHESTRATOR_SERVER"),
        (args.root.is_some(), "root", "ORCHESTRATOR_ROOT"),
    ];
    let rivals: Vec<_> = rivals.into_iter().filter(|(is_set, ..)| *is_set).collect();
    let has_flag = rivals.iter().any(|(_, name, _)| given(name) == Origin::Flag)
        || (args.database_url.is_some() && given("database_url") == Origin::Flag);
    if has_flag {
        return Ok(None);
    } else if let Some((_, _, variable)) = rivals.first() {
        printer.complain(&format!("warning: ignoring ACTA_URL, because {variable} is set too; unset one of them"));
        return Ok(None);
    }
    let address = private::address(&url, Path::new(""));
    Ok(Some(address.map_err(|error| CliError::new(Exit::Usage, format!("ACTA_URL: {error}")))?))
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

/// The server and its origin, unless the provider's origin takes precedence. An empty value counts as unset.
fn server_of(
    args: &Args,
    file: &SettingsFile,
    given: impl Fn(&'static str) -> Origin,
    provider_from: Origin,
) -> Result<Option<(ServerSettings, Origin)>> {
    let (url, from) = match (args.server.as_ref().filter(|url| !url.is_empty()), &file.server) {
        (Some(url), _) => (url, given("server")),
        (None, Some(url)) => (url, Origin::File),
        (None, None) => return Ok(None),
    };
    if provider_from < from {
        return Ok(None);
    }
    // A worker may pass `--root` with a server, because it finds its jobdefs there.
    let local = [
        ("--provider", provider_from == Origin::Flag),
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
    let server = ServerSettings {
        url: remote::base_url(url)?,
        token_file: path(&args.token_file, &file.token_file),
        ca_file: path(&args.ca_file, &file.ca_file),
        patience: wait.parse::<acta_core::Span>()?.to_std(),
    };
    Ok(Some((server, from)))
}
