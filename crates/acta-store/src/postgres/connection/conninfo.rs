//! Connection settings by libpq's rules: the connection string, then the service file, then `PG*` variables.
//!
//! Errors never quote the input, because any part of a malformed string may belong to a password.

use std::collections::BTreeMap;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

use crate::redact::UrlParts;

type Parsed<T> = Result<T, String>;

/// Reads an environment variable.
pub(crate) type Environment<'e> = &'e dyn Fn(&str) -> Option<String>;

/// The supported keywords and their environment variables.
const KEYWORDS: [(&str, &str); 29] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("service", "PGSERVICE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("fallback_application_name", ""),
    ("client_encoding", ""),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("tcp_user_timeout", ""),
    ("keepalives", ""),
    ("keepalives_idle", ""),
    ("keepalives_interval", ""),
    ("keepalives_count", ""),
    ("keepalives_retries", ""),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
];

/// Variables that ask for a security check that is not implemented. Ignoring them would weaken the connection.
const UNSUPPORTED: [&str; 4] = ["PGSSLCRL", "PGSSLCRLDIR", "PGREQUIREAUTH", "PGREQUIREPEER"];

/// Options that Prisma, SQLAlchemy's asyncpg dialect, `pg` and Supabase put into a URL for their own use.
const OF_APPLICATIONS: [&str; 12] = [
    "schema",
    "connection_limit",
    "pool_timeout",
    "socket_timeout",
    "max_connection_lifetime",
    "max_idle_connection_lifetime",
    "single_use_connections",
    "pgbouncer",
    "statement_cache_size",
    "prepared_statement_cache_size",
    "uselibpqcompat",
    "supa",
];

/// Whether a URL with this scheme is PostgreSQL's. It may name a driver, as SQLAlchemy's `postgresql+psycopg` does.
pub(crate) fn is_scheme(scheme: &str) -> bool {
    matches!(scheme.split('+').next(), Some("postgres" | "postgresql"))
}

/// Settings by keyword.
#[derive(Default)]
pub(crate) struct Conninfo {
    values: BTreeMap<&'static str, String>,
    home: Option<PathBuf>,
    /// An unknown keyword after `password=` may be the rest of an unquoted password.
    has_password_option: bool,
}

impl Conninfo {
    /// Parses a URL or a `keyword=value` string and fills in the defaults.
    pub(crate) fn parse(text: &str, environment: Environment<'_>) -> Parsed<Self> {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let mut settings = Self { home: variable("HOME").map(PathBuf::from), ..Self::default() };
        match text.split_once("://") {
            Some((scheme, rest)) if is_scheme(scheme) => settings.read_url(rest, scheme.contains('+'))?,
            Some((scheme, _)) if !scheme.contains('=') => {
                return Err("it must start with postgres:// or postgresql://".into());
            }
            _ => settings.read_keywords(text)?,
        }
        if let Some(service) = settings.take("service").or_else(|| variable("PGSERVICE")) {
            let own = variable("PGSERVICEFILE").map(PathBuf::from).or_else(|| settings.in_home(".pg_service.conf"));
            let system = variable("PGSYSCONFDIR").map(|folder| PathBuf::from(folder).join("pg_service.conf"));
            settings.read_service(&service, own.into_iter().chain(system))?;
        }
        for (keyword, name) in KEYWORDS {
            if let Some(value) = variable(name).filter(|_| keyword != "service") {
                settings.set_default(keyword, value);
            }
        }
        if variable("PGREQUIRESSL").as_deref() == Some("1") {
            settings.set_default("sslmode", "require");
        }
        match UNSUPPORTED.iter().find(|name| variable(name).is_some()) {
            Some(name) => Err(format!("{name} is not supported; unset it to connect without that check")),
            None => Ok(settings),
        }
    }

    /// A setting; an empty one counts as absent.
    pub(crate) fn get(&self, keyword: &str) -> Option<&str> {
        self.values.get(keyword).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn take(&mut self, keyword: &str) -> Option<String> {
        self.values.remove(keyword).filter(|value| !value.is_empty())
    }

    pub(crate) fn set_default(&mut self, keyword: &'static str, value: impl Into<String>) {
        if self.get(keyword).is_none() {
            self.values.insert(keyword, value.into());
        }
    }

    /// A file in the user's home directory, if it exists.
    pub(crate) fn in_home(&self, file: &str) -> Option<PathBuf> {
        self.home.as_ref().map(|home| home.join(file)).filter(|path| path.exists())
    }

    /// The settings that were not taken, in keyword form.
    pub(crate) fn remaining(&self) -> String {
        let quoted = |(keyword, value): (&&str, &String)| {
            format!("{keyword}='{}'", value.replace('\\', r"\\").replace('\'', r"\'"))
        };
        self.values.iter().filter(|(_, value)| !value.is_empty()).map(quoted).collect::<Vec<_>>().join(" ")
    }

    fn set(&mut self, keyword: &str, value: String) -> Parsed<()> {
        match (keyword, value.as_str()) {
            ("ssl", "true" | "1") | ("requiressl", "1") => return self.set("sslmode", "require".into()),
            ("ssl", "false" | "0") => return self.set("sslmode", "disable".into()),
            // That is asyncpg's name.
            ("ssl", _) => return self.set("sslmode", value),
            _ if OF_APPLICATIONS.contains(&keyword) => return Ok(()),
            _ => {}
        }
        let Some((known, _)) = KEYWORDS.iter().find(|(known, _)| *known == keyword) else {
            let is_name = keyword.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_-".contains(&byte));
            return Err(if is_name && !self.has_password_option {
                format!("the option {keyword} is not supported; remove it")
            } else {
                "it has an unknown option; quote or percent-encode special characters in the password".into()
            });
        };
        self.has_password_option |= keyword == "password";
        self.values.insert(known, value);
        Ok(())
    }

    /// Only SQLAlchemy's URLs name a driver.
    fn read_url(&mut self, text: &str, has_driver: bool) -> Parsed<()> {
        let UrlParts { credentials, location, query } = UrlParts::split(text)?;
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (servers, database) = location.split_once('/').unwrap_or((location, ""));
        let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(host_and_port).unzip();
        if ports.iter().any(|port| !port.is_empty() && port.parse::<u16>().is_err()) {
            return Err("the port is not a number; expected postgres://USER:PASSWORD@HOST:PORT/DATABASE".into());
        }
        let (hosts, ports) = (hosts.join(","), ports.join(","));
        for (keyword, value) in
            [("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", database)]
        {
            self.set_default(keyword, decoded(value)?);
        }
        let mut servers = Vec::new();
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (keyword, value) = option.split_once('=').ok_or("an option has no value; expected name=value")?;
            // libpq keeps a plus sign, but frameworks write one for a space. Next to a switch, it can be nothing else.
            let value = match keyword {
                _ if has_driver => decoded(&value.replace('+', " "))?,
                "options" => decoded(&value.replace("+-", " -").replace("-c+", "-c "))?,
                _ => decoded(value)?,
            };
            match decoded(keyword)?.as_str() {
                "host" => servers.push(value),
                keyword => self.set(keyword, value)?,
            }
        }
        self.set_servers(&servers.join(","))
    }

    /// Takes the values of a URL's options `host`. SQLAlchemy repeats it for several hosts, each with its port.
    fn set_servers(&mut self, list: &str) -> Parsed<()> {
        if list.is_empty() {
            return Ok(());
        }
        // An IPv6 address and the path of a socket may have colons of their own.
        let split = |server| match host_and_port(server) {
            (host, port) if port.is_empty() || (!host.starts_with('/') && port.parse::<u16>().is_ok()) => (host, port),
            _ => (server, ""),
        };
        let (hosts, ports): (Vec<_>, Vec<_>) = list.split(',').map(split).unzip();
        if ports.iter().any(|port| !port.is_empty()) {
            self.set("port", ports.join(","))?;
        }
        self.set("host", hosts.join(","))
    }

    fn read_keywords(&mut self, mut text: &str) -> Parsed<()> {
        while !text.trim().is_empty() {
            let (keyword, rest) =
                text.split_once('=').ok_or("expected postgres://… or keyword=value pairs; quote values with spaces")?;
            let quoted = rest.trim_start().strip_prefix('\'');
            let mut characters = quoted.unwrap_or(rest.trim_start()).chars();
            let mut value = String::new();
            loop {
                match characters.next() {
                    None if quoted.is_some() => return Err("a quote is not closed".into()),
                    None => break,
                    Some('\'') if quoted.is_some() => break,
                    Some(space) if space.is_whitespace() && quoted.is_none() => break,
                    Some('\\') => value.extend(characters.next()),
                    Some(character) => value.push(character),
                }
            }
            self.set(keyword.trim(), value)?;
            text = characters.as_str();
        }
        Ok(())
    }

    fn read_service(&mut self, service: &str, files: impl Iterator<Item = PathBuf>) -> Parsed<()> {
        let heading = format!("[{service}]");
        for text in files.filter_map(|file| std::fs::read_to_string(file).ok()) {
            let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
            if lines.any(|line| line == heading) {
                for line in lines.take_while(|line| !line.starts_with('[')) {
                    let (keyword, value) = line.split_once('=').ok_or("a line of the service file has no =")?;
                    if self.get(keyword).is_none() {
                        self.set(keyword, value.into())?;
                    }
                }
                return Ok(());
            }
        }
        Err(format!("no service file defines {heading}; set PGSERVICEFILE"))
    }
}

/// The port may be empty.
fn host_and_port(server: &str) -> (&str, &str) {
    match server.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((ipv6, port)) => (ipv6, port.trim_start_matches(':')),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

fn decoded(text: &str) -> Parsed<String> {
    percent_decode_str(text).decode_utf8().map(Into::into).map_err(|_| "a percent-encoded value is not UTF-8".into())
}
