//! The URL of a database, which may hold a password.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use acta_core::{Error, Result};
use tokio_postgres::Config;
use tokio_postgres::config::Host;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::conninfo::{Conninfo, Environment};
use super::passfile;
use super::tls::Tls;

const DEFAULT_PORT: &str = "5432";
/// The default time limit for connecting to one host, including TLS and authentication.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long sent data may stay unacknowledged before the connection counts as lost.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(30);
/// The driver's default, which means that the URL set none.
const DRIVER_KEEPALIVE: Duration = Duration::from_hours(2);

/// Connection settings: a URL such as `postgres://user:password@host:port/database`, or `keyword=value` pairs.
///
/// Parsing follows libpq, including the `PG*` variables and the service and password files. `Display` and `Debug`
/// leave out the credentials.
#[derive(Clone)]
pub struct Url {
    text: String,
    config: Config,
    /// The same settings once for each host.
    hosts: Vec<Config>,
    tls: Tls,
}

impl PartialEq for Url {
    fn eq(&self, other: &Self) -> bool {
        (&self.config, &self.tls) == (&other.config, &other.tls)
    }
}

impl Eq for Url {}

impl Url {
    /// Like [`Url::hosts`], with the current user and password from the service and password files. The address never
    /// changes, so that a running process never moves to another ledger.
    pub(crate) fn current_hosts(&self) -> Result<Vec<Config>> {
        let (current, mut hosts) = (self.text.parse::<Self>()?, self.hosts());
        for host in hosts.iter_mut().filter(|_| current.to_string() == self.to_string()) {
            if let Some(user) = current.config.get_user() {
                host.user(user);
            }
            if let Some(password) = current.config.get_password() {
                host.password(password);
            }
        }
        Ok(hosts)
    }

    /// The settings for each host, in order.
    pub(crate) fn hosts(&self) -> Vec<Config> {
        self.hosts.iter().map(|host| self.with_defaults(host.clone())).collect()
    }

    /// The default timeouts detect a lost server or network before leases expire.
    fn with_defaults(&self, mut config: Config) -> Config {
        config.ssl_mode(self.tls.mode);
        if config.get_application_name().is_none() {
            config.application_name("acta");
        }
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT_TIMEOUT);
        }
        if config.get_tcp_user_timeout().is_none() {
            config.tcp_user_timeout(NETWORK_TIMEOUT);
        }
        if config.get_keepalives_idle() == DRIVER_KEEPALIVE {
            config.keepalives_idle(NETWORK_TIMEOUT / 2).keepalives_interval(NETWORK_TIMEOUT / 6).keepalives_retries(3);
        }
        config
    }

    pub(crate) fn connector(&self) -> Result<MakeRustlsConnect> {
        self.tls.connector()
    }

    fn parse(text: &str, environment: Environment<'_>) -> std::result::Result<Self, String> {
        let mut settings = Conninfo::parse(text, environment)?;
        if let Some(address) = settings.get("hostaddr").map(str::to_owned) {
            settings.set_default("host", address);
        }
        settings.set_default("host", default_host(settings.get("port").unwrap_or(DEFAULT_PORT)));
        // These names appear in messages, so a password must not end up in one through a wrong separator.
        for keyword in ["host", "dbname", "user"] {
            let name = settings.get(keyword).unwrap_or_default().to_lowercase();
            if name.contains("password=") || name.split_once(':').is_some_and(|(_, rest)| rest.contains('@')) {
                return Err(format!(
                    "{keyword} seems to contain a password; write postgres://USER:PASSWORD@HOST/DATABASE"
                ));
            }
        }
        let tls = Tls::new(&mut settings)?;
        let file = settings.take("passfile").map(PathBuf::from).or_else(|| settings.in_home(".pgpass"));
        if let Some(file) = file.filter(|_| settings.get("password").is_none())
            && let Some(password) = stored_password(&file, &settings, environment)
        {
            settings.set_default("password", password);
        }
        // The driver has other names or units for these. It always speaks UTF-8.
        settings.take("client_encoding");
        for (libpq, driver) in
            [("keepalives_count", "keepalives_retries"), ("fallback_application_name", "application_name")]
        {
            if let Some(value) = settings.take(libpq) {
                settings.set_default(driver, value);
            }
        }
        if let Some(wanted) = settings.take("target_session_attrs") {
            settings.set_default("target_session_attrs", wanted.replace("primary", "read-write"));
        }
        let user_timeout = settings.take("tcp_user_timeout").map(|ms| ms.parse()).transpose();
        let user_timeout = user_timeout.map_err(|_| "tcp_user_timeout must be a number of milliseconds")?;
        let build = |settings: &Conninfo| {
            let mut config: Config = settings.remaining().parse().map_err(|error: tokio_postgres::Error| {
                std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string)
            })?;
            if let Some(ms) = user_timeout {
                config.tcp_user_timeout(Duration::from_millis(ms));
            }
            Ok::<_, String>(config)
        };
        let config = build(&settings)?;
        let lists = ["host", "hostaddr", "port"].map(|keyword| (keyword, settings.take(keyword).unwrap_or_default()));
        let count = config.get_hosts().len();
        if ![0, 1, count].contains(&config.get_ports().len()) || ![0, count].contains(&config.get_hostaddrs().len()) {
            return Err("give one port and one hostaddr for each host".into());
        }
        let hosts = (0..count).map(|index| {
            for (keyword, list) in &lists {
                settings.take(keyword);
                settings.set_default(keyword, list.split(',').cycle().nth(index).unwrap_or_default());
            }
            build(&settings)
        });
        Ok(Self { text: text.into(), hosts: hosts.collect::<std::result::Result<_, _>>()?, config, tls })
    }
}

/// The directory of the local server's socket, or else `localhost`.
fn default_host(port: &str) -> &'static str {
    let has_socket = |folder: &&str| Path::new(folder).join(format!(".s.PGSQL.{port}")).exists();
    ["/var/run/postgresql", "/tmp"].into_iter().find(has_socket).unwrap_or("localhost")
}

/// The password of the first host that has one in the file. The driver uses one password for all hosts.
fn stored_password(file: &Path, settings: &Conninfo, environment: Environment<'_>) -> Option<String> {
    let login = environment("USER").unwrap_or_default();
    let user = settings.get("user").unwrap_or(&login);
    let database = settings.get("dbname").unwrap_or(user);
    let ports = settings.get("port").unwrap_or_default().split(',').cycle();
    settings.get("host")?.split(',').zip(ports).find_map(|(host, port)| {
        let port = if port.is_empty() { DEFAULT_PORT } else { port };
        let lookup = |host| passfile::lookup(file, [host, port, database, user]);
        lookup(host).or_else(|| host.starts_with('/').then(|| lookup("localhost"))?)
    })
}

impl FromStr for Url {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Self::parse(text, &|name| std::env::var(name).ok()).map_err(|why| {
            Error::invalid("database", "postgres://…", format!("is not a valid connection string: {why}"))
        })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = match self.config.get_hosts().first() {
            Some(Host::Tcp(host)) => host.clone(),
            #[cfg(unix)]
            Some(Host::Unix(path)) => path.display().to_string(),
            None => "localhost".into(),
        };
        let port = self.config.get_ports().first().map_or(DEFAULT_PORT.into(), u16::to_string);
        let database = self.config.get_dbname().or(self.config.get_user()).unwrap_or_default();
        write!(f, "postgres://{host}:{port}/{database}")
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Url({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_overrides_the_default_network_timeouts() {
        let config = |text: &str| text.parse::<Url>().unwrap().hosts().remove(0);
        let defaults = config("postgres://db.example/shop");
        assert_eq!(defaults.get_tcp_user_timeout(), Some(&NETWORK_TIMEOUT));
        assert_eq!(defaults.get_keepalives_idle(), NETWORK_TIMEOUT / 2);
        let custom = config("postgres://db.example/shop?tcp_user_timeout=90000&keepalives_idle=60");
        assert_eq!(custom.get_tcp_user_timeout(), Some(&Duration::from_secs(90)));
        assert_eq!(custom.get_keepalives_idle(), Duration::from_mins(1));
    }

    #[test]
    fn urls_and_keywords_give_the_same_tls_settings() {
        let tls = |text: &str| text.parse::<Url>().map(|url| url.tls);
        assert_eq!(tls("postgres://db.example/shop"), tls("host=db.example sslmode=prefer"));
        let full = "postgres://db.example/shop?sslrootcert=%2Fetc%2Four%20ca.pem&connect_timeout=3&sslmode=verify-full";
        assert_eq!(tls(full), tls("host=db.example sslmode = verify-full sslrootcert='/etc/our ca.pem'"));
        assert_eq!(full.parse::<Url>().unwrap().hosts().remove(0).get_connect_timeout(), Some(&Duration::from_secs(3)));
        let error = tls("postgres://me:secret@db.example/shop?sslmode=verify").unwrap_err().to_string();
        assert!(error.contains("verify-full") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn the_urls_of_application_frameworks_are_accepted() {
        let parse = |text: &str| Url::parse(text, &|_| None).unwrap();
        for (theirs, ours) in [
            ("postgresql+psycopg://u:p@h/d", "postgres://u:p@h/d"),
            ("postgresql+asyncpg://h/d?ssl=require&prepared_statement_cache_size=0", "postgres://h/d?sslmode=require"),
            ("postgresql://h/d?schema=public&connection_limit=1&pgbouncer=true", "postgres://h/d"),
            (
                "postgres://h/d?sslmode=disable&connection_limit=1&connect_timeout=0&max_idle_connection_lifetime=0\
                 &pool_timeout=0&single_use_connections=true&socket_timeout=0",
                "postgres://h/d?sslmode=disable",
            ),
            ("postgresql+psycopg://u@/d?host=a:5432&host=b:5433", "postgres://u@a:5432,b:5433/d"),
            ("postgresql://u@/d?host=a%3A5432&host=[::1]:5433", "postgres://u@a:5432,[::1]:5433/d"),
            ("postgresql://u@/d?host=a&host=b&port=7", "user=u dbname=d host=a,b port=7"),
            ("postgresql://u@/d?host=::1", "user=u dbname=d host=::1"),
            ("postgresql://u@/d?host=/cloudsql/shop:eu:db", "user=u dbname=d host=/cloudsql/shop:eu:db"),
            ("postgresql://h/d?options=-c+timezone%3DEtc/GMT%2B1", "host=h dbname=d options='-c timezone=Etc/GMT+1'"),
            ("postgresql://h/d?options=-c%20timezone=Etc/GMT+1", "host=h dbname=d options='-c timezone=Etc/GMT+1'"),
            ("postgresql://h/d?options=-ctimezone=Etc/GMT+1", "host=h dbname=d options=-ctimezone=Etc/GMT+1"),
            ("postgresql://h/d?options=--cluster%3Da+-c+b%3D1", "host=h dbname=d options='--cluster=a -c b=1'"),
            ("postgresql+psycopg://h/d?application_name=my+shop", "host=h dbname=d application_name='my shop'"),
            ("postgresql://h/d?password=a+b", "host=h dbname=d password=a+b"),
            ("postgres://h/d?sslmode=require&uselibpqcompat=true&supa=base-pooler.x", "postgres://h/d?sslmode=require"),
            ("postgres://h/d?ssl=0", "postgres://h/d?sslmode=disable"),
            ("postgres://h/d?sslmode=no-verify", "postgres://h/d?sslmode=require"),
        ] {
            assert_eq!(parse(theirs), parse(ours), "{theirs}");
        }
    }

    #[test]
    fn passwords_may_contain_special_characters() {
        for (text, password) in [
            ("postgres://u:a?b@h/d", "a?b"),
            ("postgres://u:a#b/c%40d@h/d?application_name=x@y", "a#b/c@d"),
            ("postgres://h:5432/d?user=u&password=a@b", "a@b"),
            (r"host=h dbname=d password='a \'b\\'", r"a 'b\"),
        ] {
            let url = Url::parse(text, &|_| None).unwrap();
            assert_eq!(url.config.get_password(), Some(password.as_bytes()), "{text}");
            assert_eq!(url.to_string(), "postgres://h:5432/d");
        }
    }

    #[test]
    fn defaults_come_from_the_service_file_then_variables_then_the_password_file() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join(".pg_service.conf"), "[other]\nport=1\n[shop]\nhost=no\nport=7\n").unwrap();
        let passwords = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&passwords, "# note\nh:8:*:*:wrong\nh:7:*:u:a\\:b\n").unwrap();
        let variables = [
            ("HOME", home.path().to_str().unwrap()),
            ("PGPASSFILE", passwords.path().to_str().unwrap()),
            ("PGSERVICE", "shop"),
            ("PGPORT", "8"),
            ("PGUSER", "u"),
            ("PGDATABASE", "d"),
        ];
        let environment = |name: &str| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
        let url = Url::parse("postgres://h", &environment).unwrap();
        assert_eq!(url.to_string(), "postgres://h:7/d");
        assert_eq!(url.config.get_password(), Some(&b"a:b"[..]));
    }

    #[test]
    fn passwords_are_never_displayed() {
        for text in [
            "postgres://h/d&password=secret",
            "host=h;password=secret",
            "postgres:///u:secret@h/d",
            "dbname=postgres://u:secret@h/d",
        ] {
            assert!(!format!("{:?}", text.parse::<Url>()).contains("secret"), "{text}");
        }
        let url: Url = "postgres://me:secret@db.example:5433/shop".parse().unwrap();
        assert_eq!(url.to_string(), "postgres://db.example:5433/shop");
        assert!(!format!("{url:?}").contains("secret"));
        let error = "postgres://me:secret@db.example:no/shop".parse::<Url>().unwrap_err().to_string();
        assert!(error.contains("port") && !error.contains("secret"), "{error}");
    }
}
