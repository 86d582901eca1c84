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
fn a_database_url_chooses_postgresql_unless_it_may_be_the_applications_own() {
    let fixture = Fixture::on("postgres");
    let run = |arguments: &[&str]| ended(fixture.command(arguments).env_remove("TS_QUEUE_PROVIDER").output().unwrap());
    let url = fixture.database_url().unwrap();
    assert_eq!(run(&["jobs", "add", "--queue", "jobs/mail", "--payload", "1", "--database-url", &url]).code, Some(0));
    assert!(fixture.jobs().len() == 1 && !fixture.path().join("root/acta.db").exists());
    assert_eq!(run(&["migrate", "--provider", "sqlite"]).err, "");
}

#[test]
fn a_database_url_of_the_clients_names_the_ledger_unless_a_flag_names_another() {
    let fixture = Fixture::on("sqlite");
    fixture.write("orchestrator.toml", "provider = 'file'");
    let show = |url: &str, flags: &[&str], variables: &[(&str, &str)]| {
        let mut command = fixture.command(&[&["config", "show"], flags].concat());
        command.env_remove("TS_QUEUE_PROVIDER").env_remove("ORCHESTRATOR_ROOT").env("DATABASE_URL", "postgres://h/own");
        ended(command.env("ACTA_URL", url).envs(variables.iter().copied()).output().unwrap())
    };
    for (url, ledger) in [
        ("sqlite:shop.db", "sqlite:shop.db"),
        ("postgresql+psycopg://u:zq@h/shop", "postgres://h:5432/shop"),
        ("http://127.0.0.1:7878", "http://127.0.0.1:7878"),
    ] {
        let ended = show(url, &[], &[]);
        assert!(ended.out.contains(ledger) && !ended.out.contains("zq") && ended.err.is_empty(), "{ended:?}");
    }
    let by_flag = show("sqlite:shop.db", &["--root", "other"], &[]);
    assert!(by_flag.out.contains("file:other") && by_flag.err.is_empty(), "{by_flag:?}");
    let by_variable = show("sqlite:shop.db", &[], &[("ORCHESTRATOR_ROOT", "other")]);
    assert!(by_variable.code == Some(2) && by_variable.err.contains("two ledgers"), "{by_variable:?}");
    let misspelt = show("postgress://u:zq@h/shop", &[], &[]);
    assert!(
        misspelt.code == Some(2) && misspelt.err.contains("ACTA_URL") && !misspelt.err.contains("zq"),
        "{misspelt:?}"
    );
    let wrong = show("sqlite:///shop.db", &[], &[]);
    assert!(wrong.code == Some(2) && wrong.err.contains("ACTA_URL"), "{wrong:?}");
}

#[test]
fn a_program_in_another_folder_gets_the_same_ledger_in_acta_url() {
    let fixture = Fixture::new();
    let command = r#"["sh", "-c", "echo $ACTA_URL"]"#;
    fixture.write("robot/job.json", &format!(r#"{{"name": "t", "command": {command}, "passEnv": ["ACTA_URL"]}}"#));
    let mut run = fixture.command(&["run", "robot/job.json"]);
    run.env_remove("TS_QUEUE_PROVIDER").env_remove("ORCHESTRATOR_ROOT").env("ACTA_URL", "sqlite:shop.db");
    let ended = ended(run.output().unwrap());
    let printed = format!("{}{}", ended.out, ended.err);
    let path = printed.split_whitespace().find_map(|word| word.strip_prefix("sqlite:/")).expect(&printed);
    assert!(path.ends_with("/shop.db") && std::path::Path::new("/").join(path).is_file(), "{ended:?}");
}
