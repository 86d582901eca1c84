//! Resolves settings from flags, the environment and the settings file.

mod ledger;
mod recipients;
mod security;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use acta::internal::Observed;
use acta::{Encryption, Ledger};
use acta_core::{Clock, Family, Label, Namespace, Store, SystemClock, Timestamp};
use acta_store::Address;
use acta_store::memory_store;
use anyhow::Result;
use clap::ArgMatches;
use serde::Deserialize;

use crate::args::{Args, Command, QueueArgs};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::remote::ServerSettings;
pub(crate) use ledger::passed_on;
pub(crate) use recipients::{EmailSettings, MailSecurity, WebhookFormat, WebhookSettings};
pub(crate) use security::READABLE;
pub(crate) use security::SignInSettings;

/// The settings file, in the working directory.
const FILE: &str = "orchestrator.toml";

/// The resolved configuration.
#[derive(Debug)]
pub(crate) struct Settings {
    root: PathBuf,
    address: Address,
    /// If set, this server is used instead of the ledger at `address`.
    server: Option<ServerSettings>,
    /// The default of `--jobdefs`, if the settings file has one.
    pub(crate) jobdef_paths: Vec<PathBuf>,
    pub(crate) outboxes: Vec<OutboxSettings>,
    pub(crate) webhooks: Vec<WebhookSettings>,
    pub(crate) emails: Vec<EmailSettings>,
    pub(crate) sign_in: Option<SignInSettings>,
    pub(crate) encryption: Option<Encryption>,
    clock: Arc<dyn Clock>,
    origins: Vec<(&'static str, String, Origin)>,
}

/// Where a setting comes from. An earlier origin overrides a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    Flag,
    Environment,
    File,
    Default,
}

impl Origin {
    /// The name shown by `config show`.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Flag => "flag",
            Self::Environment => "environment",
            Self::File => FILE,
            Self::Default => "default",
        }
    }
}

/// The contents of the settings file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct SettingsFile {
    root: Option<PathBuf>,
    provider: Option<String>,
    database_url: Option<String>,
    server: Option<String>,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    jobdefs: Vec<PathBuf>,
    #[serde(default)]
    outbox: Vec<OutboxSettings>,
    #[serde(default)]
    webhook: Vec<WebhookSettings>,
    #[serde(default)]
    email: Vec<EmailSettings>,
    sign_in: Option<SignInSettings>,
    encryption: Option<security::EncryptionSettings>,
}

/// An outbox that `serve` relays.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OutboxSettings {
    pub(crate) name: Option<acta::Name>,
    pub(crate) source: String,
    pub(crate) table: Option<String>,
}

/// Expands a leading `~`, unless a folder of that literal path exists.
pub(crate) fn with_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) if !path.exists() => home.join(rest),
        _ => path.to_owned(),
    }
}

impl Settings {
    /// Resolves the global options.
    pub(crate) fn of(args: &Args, matches: &ArgMatches) -> Result<Self> {
        if matches!(args.command, Command::PrivateServer) {
            // Its client alone says which ledger it serves.
            return Ok(Self::temporary(PathBuf::new()));
        }
        let mut file = read_file(Path::new(FILE))?;
        let encryption = security::encryption(file.encryption.take())?;
        let jobdef_paths = file.jobdefs.iter().map(|path| with_home(path)).collect();
        let mut settings = Self { jobdef_paths, ..Self::without_keys(file, args, matches)? };
        if let Some((encryption, origin)) = encryption {
            settings.origins.push(("key ids", encryption.key_ids().join(", "), origin));
            settings.encryption = Some(encryption);
        }
        Ok(settings)
    }

    fn without_keys(file: SettingsFile, args: &Args, matches: &ArgMatches) -> Result<Self> {
        let ledger::Choice { root, place, origins } = ledger::choose(&file, args, matches)?;
        let address = match place {
            ledger::Place::Ledger(address) => address,
            ledger::Place::Server(server) => {
                return Ok(Self { server: Some(server), origins, ..Self::temporary(root) });
            }
        };
        Ok(Self {
            address,
            origins,
            outboxes: file.outbox,
            webhooks: file.webhook,
            emails: file.email,
            sign_in: file.sign_in,
            ..Self::temporary(root)
        })
    }

    /// Settings for a SQLite ledger in `root`, ignoring flags, the environment and the settings file.
    pub(crate) fn temporary(root: PathBuf) -> Self {
        let address = Address::Sqlite(root.join("acta.db"));
        Self {
            root,
            address,
            server: None,
            jobdef_paths: Vec::new(),
            outboxes: Vec::new(),
            webhooks: Vec::new(),
            emails: Vec::new(),
            sign_in: None,
            encryption: None,
            clock: Arc::new(SystemClock),
            origins: Vec::new(),
        }
    }

    fn ledger(&self, store: Arc<dyn Store>) -> Ledger {
        self.equipped(Ledger::by_clock(store, Arc::clone(&self.clock)))
    }

    /// Gives a handle the encryption keys, and the rules of imports.
    fn equipped(&self, ledger: Ledger) -> Ledger {
        self.encryption.iter().cloned().fold(acta_import::with_imports(ledger), Ledger::middleware)
    }

    /// Each setting's name, value and source.
    pub(crate) fn origins(&self) -> &[(&'static str, String, Origin)] {
        &self.origins
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn server(&self) -> Option<&ServerSettings> {
        self.server.as_ref()
    }

    /// Opens the ledger, creating it if needed.
    pub(crate) async fn open_or_make(&self) -> Result<Ledger> {
        self.open_as(None).await
    }

    /// Like [`Settings::open_or_make`]. `worker` is this process's worker name, if it is a worker.
    pub(crate) async fn open_as(&self, worker: Option<Label>) -> Result<Ledger> {
        match &self.server {
            Some(server) => Ok(self.equipped(server.connect(Arc::clone(&self.clock), worker)?)),
            None => Ok(self.open_with_logs(&self.address).await?),
        }
    }

    /// Opens the ledger. A missing ledger reads as empty and is not created.
    pub(crate) async fn open(&self, printer: &Printer) -> Result<Ledger> {
        if self.server.is_some() || self.address.exists().await? {
            return self.open_or_make().await;
        }
        let hint = if self.root.join("acta.db").exists() {
            "; use --provider sqlite to open the ledger in this folder"
        } else if self.root.join("queues").exists() {
            "; use --provider file to open the ledger in this folder"
        } else if Path::new("acta.db").exists() {
            "; set ACTA_URL=sqlite:acta.db to open the ledger in this folder"
        } else {
            ""
        };
        printer.complain(&format!("there is no ledger at {}{hint}", self.address));
        Ok(self.empty())
    }

    /// Like [`Settings::open`], without the message about a missing ledger.
    pub(crate) async fn open_quietly(&self) -> Result<Ledger> {
        if self.server.is_some() || self.address.exists().await? { self.open_or_make().await } else { Ok(self.empty()) }
    }

    fn empty(&self) -> Ledger {
        self.ledger(memory_store(Arc::clone(&self.clock)))
    }

    /// Opens a ledger together with the log files that release 0.1.0 kept in its data folder.
    pub(crate) async fn open_with_logs(&self, address: &Address) -> acta_core::Result<Ledger> {
        Ok(self.ledger(self.store_with_logs(address).await?).with_signs())
    }

    async fn store_with_logs(&self, address: &Address) -> acta_core::Result<Arc<dyn Store>> {
        let opened = address.opened(Arc::clone(&self.clock)).await?;
        opened.read_log_files_from(match address {
            Address::Sqlite(file) => file.with_file_name("logs"),
            Address::File(_) | Address::Postgres(_) => self.root.join("logs"),
        });
        Ok(opened.store())
    }

    /// Opens another ledger.
    pub(crate) async fn open_at(&self, address: &Address) -> acta_core::Result<Ledger> {
        Ok(self.ledger(address.open(Arc::clone(&self.clock)).await?))
    }

    /// Like [`Settings::open_or_make`], with metrics for every call.
    pub(crate) async fn open_observed(&self) -> Result<Ledger> {
        Ok(self.ledger(Arc::new(Observed::over(self.store_with_logs(&self.address).await?))).with_signs())
    }

    /// Creates a ledger that uses `clock`. Fails unless the address is a new SQLite ledger.
    pub(crate) async fn open_throw_away(&self, clock: Arc<dyn Clock>) -> Result<Ledger> {
        if !matches!(self.address, Address::Sqlite(_)) || self.address.exists().await? {
            let why =
                format!("--test-clock needs a new SQLite ledger, not {}; pass an empty folder as --root", self.address);
            return Err(CliError::new(Exit::Usage, why).into());
        }
        let store = Observed::over(self.address.open(Arc::clone(&clock)).await?);
        Ok(self.equipped(Ledger::by_clock(Arc::new(store), clock).with_signs()))
    }

    /// The default folder for job definitions.
    pub(crate) fn jobdefs(&self) -> PathBuf {
        self.root.join("jobdefs")
    }
}

fn read_file(path: &Path) -> Result<SettingsFile> {
    let text = match acta_ops::text::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(SettingsFile::default()),
        Err(error) => return Err(CliError::new(Exit::Usage, format!("{}: {error}", path.display())).into()),
    };
    toml::from_str(&text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        // The parser quotes the offending value, which may be a URL with a password.
        let cause = error.message();
        let cause = cause
            .find('"')
            .zip(cause.rfind('"'))
            .map_or(cause.to_owned(), |(start, end)| format!("{}{}", cause[..start].trim_end(), &cause[end + 1..]));
        let source = text.lines().nth(line - 1).unwrap_or_default();
        let name = source.split_once('=').map(|(name, _)| name.trim()).filter(|name| {
            name.chars().all(|character| character.is_ascii_lowercase() || character == '_') && !cause.contains(name)
        });
        let name = name.map_or_default(|name| format!("{name}: "));
        let cause = match source.chars().find(|character| matches!(character, '\u{a0}' | '“' | '”' | '„' | '‘' | '’')) {
            Some('\u{a0}') => format!("{cause}; the line has a non-breaking space, so replace that with an ordinary one"),
            Some(_) => format!("{cause}; the line has typographic quotes, so replace those with straight ones"),
            None => acta_ops::text::in_plain_words(&cause),
        };
        let message = format!("{}: line {line}, column {column}: {name}{cause}", path.display());
        CliError::new(Exit::Usage, message)
            .hint("the settings are root, provider, database_url, server, token_file, ca_file, jobdefs, [encryption], [sign_in], [[outbox]], [[webhook]] and [[email]]; put a Windows path in single quotes")
            .into()
    })
}

impl QueueArgs {
    /// The selected queue, if any.
    pub(crate) fn namespace(&self) -> Result<Option<Namespace>> {
        Ok(self.queue.as_deref().map(|text| Namespace::parse_as(text, Family::JobQueue)).transpose()?)
    }

    /// The selected queue. Fails if no flag selects one.
    pub(crate) fn the_namespace(&self) -> Result<Namespace> {
        let hint = "pass --queue jobs/NAME, --queue transactions/NAME or --queue plain/NAME";
        Ok(self.namespace()?.ok_or_else(|| CliError::new(Exit::Usage, "no queue specified").hint(hint))?)
    }
}

impl crate::args::WhyArgs {
    /// The ledger, with this user and reason as the author of its actions.
    pub(crate) fn on(&self, ledger: &Ledger) -> Result<Ledger> {
        Ok(ledger.acting_as(self.actor.as_deref().unwrap_or_default(), self.reason.as_deref())?)
    }
}

/// Whether a robot has started this process or an ancestor for a job.
fn is_in_job() -> bool {
    std::env::var_os("ACTA_ITEM_ID").is_some()
}
