//! TLS connections to PostgreSQL and their URL options.

use acta_core::interface::QueueFilter;
use acta_core::{Error, Store};
use acta_store::{PostgresStore, postgres};
use acta_testkit::postgres::{Database, Server, sql};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

/// A server whose certificate covers only `localhost`, and its CA certificate as PEM.
fn encrypted() -> (Server, String) {
    let mut authority = CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate =
        CertificateParams::new(vec!["localhost".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    (Server::start_encrypted(&certificate.pem(), &key.serialize_pem()), authority.pem())
}

async fn try_open(url: &str) -> Result<PostgresStore, Error> {
    let store = PostgresStore::new(&url.parse()?, postgres::Options::default())?;
    store.create_or_accept().await?;
    store.queues(QueueFilter::default()).await?;
    Ok(store)
}

/// Whether the connections with this application name use TLS. They must all agree.
fn is_encrypted(server: &Server, name: &str) -> bool {
    let count = format!(
        "SELECT DISTINCT s.ssl FROM pg_stat_activity a JOIN pg_stat_ssl s USING (pid) WHERE a.application_name = '{name}'"
    );
    sql(&server.url("postgres"), &count).unwrap() == ["t"]
}

#[test]
#[ignore = "needs PostgreSQL"]
fn url_options_control_tls_and_certificate_verification() {
    let (server, authority) = encrypted();
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let (ours, nothing) = (write("ours.pem", &authority), write("nothing.pem", "no certificate"));
    let another = write("another.pem", &{
        let key = KeyPair::generate().unwrap();
        CertificateParams::new(Vec::new()).unwrap().self_signed(&key).unwrap().pem()
    });
    let by_name = server.url("postgres").replace("127.0.0.1", "localhost");
    let by_number = server.url("postgres");
    acta_testkit::block_on(async {
        for (options, expected) in [
            ("", true),
            ("&sslmode=prefer", true),
            ("&sslmode=require", true),
            ("&sslmode=disable", false),
            (&format!("&sslmode=verify-full&sslrootcert={ours}"), true),
            (&format!("&sslmode=require&sslrootcert={ours}"), true),
        ] {
            let name = format!("case {}", options.len());
            let store = try_open(&format!("{by_name}?application_name={}{options}", name.replace(' ', "%20"))).await;
            assert_eq!(is_encrypted(&server, &name), expected, "{options}");
            drop(store.unwrap());
        }
        try_open(&format!("{by_number}?sslmode=verify-ca&sslrootcert={ours}")).await.unwrap();
        for (url, expected) in [
            // The CA is not in the system's trust store.
            (format!("{by_name}?sslmode=verify-full"), "name its issuer with sslrootcert"),
            (format!("{by_name}?sslmode=verify-full&sslrootcert={another}"), "certificate"),
            (format!("{by_name}?sslmode=require&sslrootcert={another}"), "certificate"),
            // The certificate does not cover this host name.
            (format!("{by_number}?sslmode=verify-full&sslrootcert={ours}"), "certificate"),
            (format!("{by_name}?sslmode=verify-full&sslrootcert={nothing}"), "holds no certificate"),
            (format!("{by_name}?sslmode=verify-full&sslrootcert={nothing}.not"), "nothing.pem.not"),
            (format!("{by_name}?sslmode=maybe"), "sslmode must be"),
            (format!("{by_name}?sslmode=verify-ca&sslrootcert={another}"), "certificate"),
        ] {
            let error = try_open(&url).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{url}: {error}");
        }
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn required_tls_never_falls_back_to_plaintext() {
    let database = Database::new(Server::shared_url(), None);
    acta_testkit::block_on(async {
        // The tests' server has no certificate.
        try_open(&database.url()).await.unwrap();
        let error = try_open(&format!("{}?sslmode=require", database.url())).await.unwrap_err().to_string();
        assert!(error.contains("TLS"), "{error}");
    });
}

#[test]
#[ignore = "slow, and needs PostgreSQL and openssl; runs in ./test full"]
fn connections_succeed_and_fail_as_they_do_with_psql() {
    let folder = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        std::process::Command::new("sh").args(["-ec", script]).current_dir(&folder).output().unwrap().status.success()
    };
    let [certificate, key] = ["crt", "key"].map(|name| folder.path().join(name).display().to_string());
    let verified = [
        (format!("sslmode=verify-full sslrootcert={certificate}"), true),
        (format!("sslmode=verify-full sslrootcert={certificate} host=127.0.0.1"), false),
        (format!("sslmode=verify-ca sslrootcert={certificate} host=127.0.0.1"), true),
        ("sslmode=verify-full sslrootcert=system".into(), false),
        ("user=robot".into(), false),
        (format!("user=robot sslcert={certificate} sslkey={key}"), true),
        ("sslmode=require host=SOCKET".into(), true),
        ("gssencmode=disable client_encoding=LATIN1 keepalives_count=3 target_session_attrs=primary".into(), true),
    ];
    let unverified = [("sslmode=prefer".into(), true), ("sslmode=require".into(), true)];
    for (kind, cases) in [
        ("-x509 -newkey rsa:2048", &verified[..]),
        ("-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521", &unverified),
        ("-newkey rsa:2048 -out request; openssl x509 -req -in request -signkey key", &unverified),
    ] {
        assert!(shell(&format!("openssl req -nodes -subj /CN=localhost -keyout key {kind} -out crt")));
        let [pem, secret] = [&certificate, &key].map(|path| std::fs::read_to_string(path).unwrap());
        let server = Server::start_encrypted(&pem, &secret);
        let admin = |script| sql(&server.url("postgres"), script).unwrap().concat();
        std::fs::write(
            admin("SHOW hba_file"),
            "hostssl all robot all trust clientcert=verify-ca\nhost all postgres all trust\nlocal all all trust\n",
        )
        .unwrap();
        for script in [
            "CREATE ROLE robot LOGIN SUPERUSER",
            "ALTER SYSTEM SET ssl_ca_file = '../server.crt'",
            "SELECT pg_reload_conf()",
        ] {
            admin(script);
        }
        for (options, works) in cases {
            let options = options.replace("SOCKET", &admin("SHOW unix_socket_directories"));
            let settings = format!("host=localhost port={} user=postgres dbname=postgres {options}", server.port());
            let ours = acta_testkit::block_on(async { try_open(&settings).await.map(drop) });
            let psql =
                shell(&format!("{} -Xw '{settings}' -c 'SELECT 1'", acta_testkit::postgres::program("psql").display()));
            assert_eq!((ours.is_ok(), psql), (*works, *works), "{kind}: {options}: {ours:?}");
        }
    }
}

/// Replaces the server's access rules for the role `robot`, and waits until new connections follow them.
fn admit_robot(server: &Server, rule: &str) {
    let admin = |script| sql(&server.url("postgres"), script).unwrap().concat();
    admin("CREATE ROLE robot LOGIN SUPERUSER PASSWORD 'first'");
    std::fs::write(admin("SHOW hba_file"), format!("{rule}\nhost all postgres all trust\n")).unwrap();
    let loaded = admin("SELECT pg_conf_load_time()");
    admin("SELECT pg_reload_conf()");
    while admin("SELECT pg_conf_load_time()") == loaded {}
}

#[test]
#[ignore = "needs PostgreSQL"]
fn preferred_tls_falls_back_where_the_server_admits_only_plaintext() {
    let (server, _) = encrypted();
    admit_robot(&server, "hostnossl all robot all trust");
    for (mode, works) in [("prefer", true), ("allow", true), ("require", false)] {
        let url = format!("{}?user=robot&sslmode={mode}", server.url("postgres"));
        let opened = acta_testkit::block_on(async { try_open(&url).await.map(drop) });
        assert_eq!(opened.is_ok(), works, "{mode}: {opened:?}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn new_connections_use_a_rotated_password_and_authority() {
    let (server, authority) = encrypted();
    admit_robot(&server, "hostssl all robot all scram-sha-256");
    let [passwords, roots] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap().into_temp_path());
    std::fs::write(&passwords, "*:*:*:robot:outdated\n").unwrap();
    std::fs::write(&roots, rcgen::generate_simple_self_signed([]).unwrap().cert.pem()).unwrap();
    let options =
        format!("user=robot&sslmode=verify-ca&passfile={}&sslrootcert={}", passwords.display(), roots.display());
    let url = format!("{}?{options}", server.url("postgres"));
    acta_testkit::block_on(async {
        let store = PostgresStore::new(&url.parse().unwrap(), postgres::Options::default()).unwrap();
        for (expected, file, text) in
            [("certificate", &roots, &*authority), ("password", &passwords, "*:*:*:robot:first\n")]
        {
            let error = store.exists().await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            std::fs::write(file, text).unwrap();
        }
        assert_eq!(store.exists().await, Ok(false));
    });
}
