//! Connection settings: TLS, passwords and the choice of provider.

use acta_testkit::mariadb;

use crate::common::{Fixture, ended};

#[test]
#[ignore = "needs PostgreSQL"]
fn a_request_for_tls_is_never_ignored() {
    let fixture = Fixture::on("postgres");
    let url = fixture.database_url().unwrap();
    let (port, database) = url.rsplit_once(':').unwrap().1.split_once('/').unwrap();
    let keywords = format!("host=127.0.0.1 port={port} user=postgres dbname={database}");
    assert_eq!(fixture.run(&["migrate", "--database-url", &keywords]).code, Some(0));
    for (url, variable) in [
        (format!("{keywords} sslmode=require"), None),
        (format!("{}?sslmode=require", url.replace('@', ":a?b@")), None),
        (format!("{url}?sslrootcert=system"), None),
        (format!("{url}?ssl=true"), None),
        (format!("{url}?%73slmode=require"), None),
        (url.clone(), Some(("PGSSLMODE", "require"))),
        (url.clone(), Some(("PGREQUIRESSL", "1"))),
        (url.clone(), Some(("PGSSLROOTCERT", "system"))),
    ] {
        let ended =
            ended(fixture.command(&["queues", "list", "--database-url", &url]).envs(variable).output().unwrap());
        assert!(ended.code == Some(7) && ended.err.contains("TLS"), "{url} {variable:?}: {ended:?}");
        assert!(!ended.err.contains("try again"), "{ended:?}");
    }
}

#[test]
#[ignore = "needs MariaDB; runs in ./test full"]
fn a_request_for_tls_is_never_ignored_on_mysql() {
    let source = format!("{}?verify_ca=true", mariadb::Server::shared_url());
    let ended = Fixture::new().run(&["outbox", "status", "--source", &source]);
    assert!(ended.err.contains("SSL") || ended.err.contains("certificate"), "{ended:?}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_output_contains_part_of_a_password() {
    let fixture = Fixture::on("postgres");
    let url = fixture.database_url().unwrap();
    let server = url.split_once('@').unwrap().1;
    for url in [
        format!("postgres://u:zq#zq/zq@zq@{server}"),
        format!("postgres://u:zq#zq/zq?zq=zq@{server}"),
        format!("postgresql+psycopg://u:zq@{server}"),
        format!("postgres://{server}?password=zq@zq&zq=zq"),
        format!("jdbc:postgresql://{server}?password=zq"),
        format!("u:zq@{server}?password=zq"),
        "postgres://u:zq".into(),
        "password=zq zq=zq".into(),
    ] {
        assert_password_is_hidden(&fixture, &url);
    }
}

#[test]
#[ignore = "needs PostgreSQL and MariaDB; runs in ./test full"]
fn no_output_contains_part_of_a_mysql_password() {
    let (fixture, server) = (Fixture::on("postgres"), mariadb::Server::shared_url().split_once('@').unwrap().1);
    for url in [format!("mysql://u:1/zq@{server}"), format!("mysql://u:zq@zq/zq@{server}")] {
        assert_password_is_hidden(&fixture, &url);
    }
}

/// The password in `url` consists of `zq` and punctuation.
fn assert_password_is_hidden(fixture: &Fixture, url: &str) {
    for command in [
        "config show --database-url",
        "queues list --database-url",
        "copy --to sqlite:x --from",
        "outbox status --source",
        "migrate",
    ] {
        let ended = fixture.run(&command.split(' ').chain([url]).collect::<Vec<_>>());
        let printed = format!("{}{}", ended.out, ended.err).replace(fixture.path().to_str().unwrap(), "");
        assert!(!printed.is_empty() && !printed.contains("zq"), "{command} {url}: {printed}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_ignored_database_url_gets_a_warning() {
    let fixture = Fixture::on("postgres");
    let run = |arguments: &[&str]| ended(fixture.command(arguments).env_remove("TS_QUEUE_PROVIDER").output().unwrap());
    for ended in [run(&["migrate", "--database-url", &fixture.database_url().unwrap()]), run(&["migrate"])] {
        assert!(ended.code == Some(0) && ended.err.contains("add --provider postgres"), "{ended:?}");
    }
    assert!(fixture.path().join("root/acta.db").exists());
    assert_eq!(run(&["migrate", "--provider", "sqlite"]).err, "");
}
