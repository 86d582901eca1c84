//! Files on the command line, and in a program's folders.

use crate::common::{Ended, Fixture};

/// Every byte value, in more than two chunks.
pub(crate) fn document() -> Vec<u8> {
    b"%PDF-1.7\n".iter().copied().chain((0..=255).chain([7]).cycle().take(1_200_000)).collect()
}

fn add(fixture: &Fixture, flags: &str) -> String {
    fixture.ok(format!("buildout add --queue work --job-name work {flags}").trim_end()).trim().into()
}

fn work(fixture: &Fixture) -> Ended {
    fixture.run(&["worker", "--queue", "work", "--jobdefs", "job.json", "--robots", "1", "--once"])
}

/// The name and fence of each file.
fn files(fixture: &Fixture, id: &str) -> Vec<String> {
    let describe = |file: serde_json::Value| format!("{} {}", file["name"].as_str().unwrap(), file["fence"]);
    fixture.json(&format!("jobs attachments {id}")).into_iter().map(describe).collect()
}

#[test]
fn a_program_reads_its_inputs_and_leaves_results_in_folders_that_are_then_deleted() {
    let fixture = Fixture::new();
    std::fs::write(fixture.path().join("März.pdf"), document()).unwrap();
    let script = r#"echo "$ACTA_INPUT_DIR" > folder; stat -c %a "$ACTA_INPUT_DIR" "$ACTA_OUTPUT_DIR" > mode; cd "$ACTA_OUTPUT_DIR"; mkdir shots; cp "$ACTA_INPUT_DIR"/*.pdf copy.pdf
        echo 1 > shots/a.png; echo 2 > shots_a.png; echo 3 > 'what?.txt'"#;
    fixture.shell(script, "");
    let id = add(&fixture, "--attach März.pdf");
    assert_eq!(work(&fixture).code, Some(0));
    assert_eq!(
        files(&fixture, &id),
        ["März.pdf null", "copy.pdf 1", "shots_a-2.png 1", "shots_a.png 1", "what_.txt 1"]
    );
    assert!(!std::path::Path::new(fixture.read("folder").trim()).exists());
    assert_eq!(fixture.read("mode"), "700\n700\n");
    let save = ["jobs", "attachments", &id, "--save", "saved", "copy.pdf"];
    assert_eq!(fixture.run(&save).code, Some(0));
    assert!(std::fs::read(fixture.path().join("saved/copy.pdf")).unwrap() == document());
    fixture.write("saved/copy.pdf", "edited");
    assert_eq!((fixture.run(&save).code, fixture.read("saved/copy.pdf")), (Some(2), "edited".into()));
}

#[test]
fn each_failure_keeps_its_screenshot_and_a_result_that_cannot_be_kept_fails_a_success() {
    let fixture = Fixture::new();
    let script =
        r#"cd "$ACTA_OUTPUT_DIR"; echo "$ACTA_ATTEMPT" > shot.png; [ "$ACTA_ATTEMPT" = 2 ] && truncate -s 101M huge"#;
    fixture.shell(script, r#", "backoff": "none""#);
    assert_eq!(work(&fixture).code, Some(4));
    let id = add(&fixture, "--max-attempts 2");
    work(&fixture);
    assert_eq!(files(&fixture, &id), ["shot.png 1", "shot.png 2"]);
    let job = &fixture.json(&format!("jobs show {id}"))[0];
    assert_eq!((&job["status"], &job["exception"]["code"]), (&"failed".into(), &"bad-attachment".into()), "{job}");
    assert!(fixture.ok(&format!("jobs logs {id}")).contains("100 MiB"));
}

/// The second robot may take the job over while the first is still attaching.
#[test]
fn each_attempt_that_times_out_keeps_its_files() {
    let fixture = Fixture::new();
    let script = r#"cd "$ACTA_OUTPUT_DIR"; truncate -s 1M $(seq 20) && echo "$ACTA_FENCE" >> "$OLDPWD/made"; sleep 60"#;
    fixture.shell(script, "");
    fixture.ok("queues set --queue work --timeout 3s --backoff none");
    let id = add(&fixture, "--max-attempts 2");
    fixture.ok("worker --queue work --jobdefs job.json --robots 2 --once");
    assert_eq!(fixture.json(&format!("jobs show {id}"))[0]["exception"]["code"], "timeout");
    assert_eq!((fixture.read("made"), files(&fixture, &id).len()), ("1\n2\n".into(), 40));
}

#[test]
fn files_that_cannot_be_attached_are_refused_before_anything_is_added() {
    let fixture = Fixture::new();
    std::fs::create_dir(fixture.path().join("sub")).unwrap();
    std::fs::File::create(fixture.path().join("huge")).unwrap().set_len((100 << 20) + 1).unwrap();
    for name in ["a.txt", "sub/A.txt", "nul.txt"] {
        fixture.write(name, "x");
    }
    for (second, fix) in [
        ("huge", "100 MiB"),
        ("sub", "regular file"),
        ("sub/A.txt", "rename"),
        ("nul.txt", "rename"),
        ("absent", "absent"),
    ] {
        let ended = fixture.run(&["buildout", "add", "--queue", "work", "--attach", "a.txt", "--attach", second]);
        assert!(ended.code == Some(2) && ended.err.contains(fix), "{second}: {ended:?}");
    }
    assert_eq!(fixture.jobs(), []);
}

#[test]
fn a_robot_attaches_only_under_its_claim() {
    let fixture = Fixture::new();
    fixture.write("shot.png", "x");
    let id = add(&fixture, "");
    fixture.ok("buildout claim --queue work --robot r");
    assert_eq!(fixture.run(&["buildout", "attach", &id, "--fence", "2", "shot.png"]).code, Some(3));
    fixture.ok(&format!("buildout fail {id} --robot r --reason stuck --attach shot.png"));
    assert_eq!(files(&fixture, &id), ["shot.png 1"]);
}

#[test]
fn a_jobdef_sets_and_passes_on_the_variables_that_the_robot_does_not_set() {
    let fixture = Fixture::new();
    let more = r#", "env": {"ACTA_INPUT_QUEUE": "q"}, "passEnv": ["ERP_PASSWORD", "UNSET"]"#;
    fixture.shell(r#"echo "$ACTA_INPUT_QUEUE $ERP_PASSWORD ${UNSET-unset} ${OTHER-unset}" > seen"#, more);
    add(&fixture, "");
    let mut worker =
        fixture.command(&["worker", "--queue", "work", "--jobdefs", "job.json", "--robots", "1", "--once"]);
    assert!(worker.env("ERP_PASSWORD", "secret").env("OTHER", "x").output().unwrap().status.success());
    assert_eq!(fixture.read("seen"), "q secret unset unset\n");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn files_are_copied_between_all_providers_and_backed_up() {
    let (fixture, postgres) = (Fixture::on("sqlite"), Fixture::on("postgres"));
    std::fs::write(fixture.path().join("in.pdf"), document()).unwrap();
    fixture.write("empty", "");
    let id = add(&fixture, "--attach in.pdf");
    fixture.ok("buildout claim --queue work --robot r");
    fixture.ok(&format!("buildout complete {id} --robot r --attach empty"));
    let listed = fixture.ok(&format!("jobs attachments {id} --json"));
    fixture.ok(&format!("copy --from sqlite:root/acta.db --to {}", postgres.database_url().unwrap()));
    fixture.ok(&format!("copy --from {} --to file:files", postgres.database_url().unwrap()));
    fixture.ok("backup restored --provider file --root files");
    fixture.ok("copy --from file:restored --to sqlite:new/acta.db");
    fixture.ok("backup last --root new");
    assert_eq!(fixture.ok(&format!("jobs attachments {id} --json --root last")), listed);
    fixture.ok(&format!("jobs attachments {id} --root last --save saved"));
    assert!(std::fs::read(fixture.path().join("saved/in.pdf")).unwrap() == document());
}

#[test]
fn a_damaged_input_fails_its_attempt_and_is_never_saved() {
    let fixture = Fixture::on("sqlite");
    std::fs::write(fixture.path().join("in.pdf"), document()).unwrap();
    fixture.shell("touch started", "");
    let id = add(&fixture, "--attach in.pdf");
    damage(&fixture);
    let ended = fixture.run(&["jobs", "attachments", &id, "--save", "saved"]);
    assert!(ended.code == Some(7) && ended.err.contains("digest"), "{ended:?}");
    assert_eq!(std::fs::read_dir(fixture.path().join("saved")).unwrap().count(), 0);
    work(&fixture);
    assert_eq!(fixture.json(&format!("jobs show {id}"))[0]["exception"]["code"], "bad-attachment");
    assert!(!fixture.path().join("started").exists());
}

/// Overwrites the first chunk of every file of a SQLite ledger.
pub(crate) fn damage(fixture: &Fixture) {
    if let Some(url) = fixture.database_url() {
        let script = "UPDATE acta.attachment_chunks SET bytes = set_byte(bytes, 0, 0) WHERE nth = 0 RETURNING nth";
        return assert!(!acta_testkit::postgres::sql(&url, script).unwrap().is_empty());
    }
    if fixture.provider() == "file" {
        let script = r#"find root -ipath '*attachments*' -type f ! -name '*.json' -size +0 -print -exec sh -c 'printf "\0" 1<>"$0"' {} \;"#;
        let found = std::process::Command::new("sh").args(["-c", script]).current_dir(fixture.path()).output().unwrap();
        return assert!(!found.stdout.is_empty(), "{found:?}");
    }
    let connection = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    assert_ne!(
        connection
            .execute("UPDATE acta_attachment_chunks SET bytes = zeroblob(length(bytes)) WHERE nth = 0", [])
            .unwrap(),
        0
    );
}

#[test]
fn a_report_of_jobs_with_files_can_be_imported_and_corrects_a_failed_one() {
    let fixture = Fixture::new();
    fixture.write("in.txt", "x");
    let id = add(&fixture, r#"--attach in.txt --key k --payload {"a":1}"#);
    fixture.ok("buildout claim --queue work --robot r");
    fixture.ok(&format!("buildout fail {id} --robot r --reason wrong --business"));
    for (format, queue) in [("jsonl", "one"), ("csv", "two")] {
        fixture.ok(&format!("jobs export --queue work --output report.{format}"));
        let copy = fixture.ok(&format!("buildout add --queue {queue} --from report.{format}"));
        assert_eq!(files(&fixture, copy.trim()), [""; 0]);
    }
    fixture.ok("buildout add --queue work --from report.jsonl --replace-failed");
    assert_eq!(fixture.json(&format!("jobs show {id}"))[0]["status"], "queued");
    assert_eq!(files(&fixture, &id), ["in.txt null"]);
}
