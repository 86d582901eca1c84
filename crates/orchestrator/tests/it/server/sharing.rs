//! Shared limits with real processes: concurrent changes, separate workers, copies and tokens.

use serde_json::json;

use super::Served;
use super::access::token;
use crate::common::{Fixture, PROVIDERS, Running, until, wait};

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn queues_that_join_at_once_share_one_slot_and_take_turns() {
    for provider in PROVIDERS {
        let (fixture, queues) = (Fixture::on(provider), ["a", "b", "c", "d"]);
        fixture.ok("limits set api --queue a --concurrency 1");
        let join = |queue| fixture.start(&["limits", "set", "api", "--queue", queue, "--share-with", "a"]);
        for ended in ["b", "c", "d"].map(join).map(wait) {
            assert_eq!(ended.code, Some(0), "{provider}: {ended:?}");
        }
        let command = ["sh", "-c", "mkdir slot || echo ! >>log; cat >>log; sleep 0.05; rmdir slot"];
        let start = |queue: &str| {
            let jobdef = format!("{queue}.json");
            fixture.write(&jobdef, &json!({ "name": "work", "queue": queue, "command": command }).to_string());
            Running(fixture.start(&["worker", "--queue", queue, "--jobdefs", &jobdef, "--robots", "2"]))
        };
        let _workers = queues.map(start);
        for queue in queues {
            fixture.write("rows.jsonl", &format!("{{\"payload\": \"{queue}\"}}\n").repeat(400));
            fixture.ok(&format!("buildout add --queue {queue} --from rows.jsonl --job-name work"));
        }
        let log = || fixture.read("log").replace(['"', '\n'], "");
        let turns = |queue: &str| log().split(|other| !queue.contains(other)).filter(|turn| !turn.is_empty()).count();
        until("every queue has had two turns", || queues.iter().all(|queue| turns(queue) >= 2));
        let log = log();
        assert!(!log.contains('!'), "{provider}: {log}");
        assert!(queues.iter().all(|queue| log.matches(queue).count() < 400), "{provider}: {log}");
    }
}

#[test]
fn a_queue_that_joins_keeps_the_numbers_that_it_does_not_give() {
    let fixture = Fixture::new();
    fixture.ok("limits set api --queue a --by /t --window 10/1s --window 5000/1d");
    let join = [
        "limits",
        "set",
        "api",
        "--queue=b",
        "--share-with=a",
        "--share-with=typo",
        "--concurrency=5",
        "--window=9/1s",
    ];
    for is_new in [true, false] {
        assert_eq!(fixture.run(&join).err.contains("jobs/typo did not exist"), is_new);
        let limit = fixture.json("limits list --queue a").remove(0);
        assert_eq!(json!([limit["by"], limit["concurrency"], limit["windows"]]), json!(["/t", 5, ["9/1s", "5000/1d"]]));
    }
}

#[test]
fn no_queue_gets_another_limit_without_a_word() {
    let fixture = Fixture::new();
    let set = |flags: &str| fixture.run(&format!("limits set api {flags}").split(' ').collect::<Vec<_>>()).err;
    set("--queue a --share-with b --rate 9/1m --burst 5 --window 5000/1d");
    for (flags, difference) in [
        ("--window 90000/1d", "numbers"),
        ("--concurrency 1 --job-name z", "job name"),
        ("--concurrency 1 --by /t", "pointer"),
    ] {
        set(&format!("--queue c {flags}"));
        let refusal = set("--queue a --share-with c");
        assert!(refusal.contains(&format!("differ in the {difference}")), "{refusal}");
    }
    assert!(set("--queue e --share-with a --rate 9/1m").contains("jobs/e did not exist"));
    assert_eq!(fixture.json("limits list --queue a")[0]["burst"], 5);
    assert!(set("--queue a --concurrency 40").contains("the limit api of jobs/b was "));
    assert!(
        set("--queue c --share-with a --by /t --concurrency 40").contains("jobs/a now has another job name or pointer")
    );
    assert_eq!(fixture.run(&["limits", "set", "typo", "--queue=f", "--share-with=a"]).code, Some(6));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_copy_of_the_ledger_keeps_the_windows() {
    for provider in PROVIDERS {
        let (fixture, target) =
            (Fixture::on(provider), Fixture::on(if provider == "sqlite" { "postgres" } else { "sqlite" }));
        fixture.ok("limits set api --queue a --share-with b --window 1/1d");
        let [_, id] = ["a", "b"].map(|queue| fixture.put(queue, "1"));
        fixture.ok("buildout claim --queue b --robot r");
        fixture.ok(&format!("buildout complete {id} --fence 1"));
        fixture.ok(&format!("copy --from {} --to {}", fixture.location(), target.location()));
        assert_eq!(target.json("limits list --queue b")[0]["usage"][0]["used"], json!([1]), "{provider}");
        assert_eq!(target.run(&["buildout", "claim", "--queue=a", "--robot=r"]).code, Some(4));
    }
}

#[test]
fn a_token_sees_no_job_or_tenant_of_another_queue() {
    let fixture = Fixture::new();
    fixture.ok("limits set api --queue transactions/t --share-with other --by /t --concurrency 1");
    let hidden = [r#"{"t": "north"}"#, r#"{"t": "secret"}"#].map(|payload| fixture.put("transactions/other", payload));
    fixture.ok("buildout claim --queue transactions/other --robot r --count 2");
    let waiting = fixture.put("transactions/t", r#"{"t": "north"}"#);
    let own = token(&fixture, "own --grant read=transactions/t --grant consume=transactions/t");
    let (all, server) = (token(&fixture, "all --role operator"), Served::start(&fixture, &[]));
    let pages = [
        format!("GET /jobs/{waiting}/explanation"),
        format!("GET /ui/jobs/{waiting}"),
        "GET /uiQ".into(),
        "GET Q/limits".into(),
    ];
    for line in pages.iter().map(String::as_str).chain(["POST Q/claim"]) {
        let shown = |token: &str| {
            let answer = server.send(line, &[("authorization", token)], r#"{"robot": "r"}"#);
            assert!(answer.status < 300, "{line}: {answer:?}");
            let text = format!("{} {:?}", answer.text, answer.headers);
            text.contains("secret") || hidden.iter().any(|id| text.contains(id.as_str()))
        };
        assert_eq!([shown(&all), shown(&own)], [true, false], "{line}");
    }
}

#[test]
fn a_robots_token_sees_only_its_own_failures() {
    let fixture = Fixture::new();
    fixture.ok("queues set --queue transactions/t --breaker 2 --max-attempts 1");
    let ids = [(); 3].map(|()| fixture.put("transactions/t", "1"));
    let [failing, other] = ["a", "b"].map(|name| token(&fixture, &format!("{name} --grant consume=transactions/t")));
    let server = Served::start(&fixture, &[]);
    let send = |line, token: &str, body: &str| server.send(line, &[("authorization", token)], body);
    for id in &ids[..2] {
        send("POST Q/claim", &failing, r#"{"robot": "r"}"#);
        let failed = json!({ "id": id, "fence": 1, "outcome": "failed", "message": "account 4711" });
        send("POST Q/settle", &failing, &json!({ "robot": "r", "settlements": [failed] }).to_string());
    }
    let reason = |token| send("GET Q", token, "").json["suspensions"][0]["reason"].take();
    assert_eq!([reason(&failing), reason(&other)], ["account 4711", "that of another robot"]);
}

#[test]
fn the_page_of_an_on_failure_queue_shows_what_it_takes_from_its_source() {
    let fixture = Fixture::new();
    fixture.ok("queues set plain/orders --timeout 47m");
    fixture.put("plain/orders.on-failure", "1");
    let page = Served::start(&fixture, &[]).send("GET /ui/queues/plain/orders.on-failure", &[], "").text;
    assert!(page.contains("47m <small>default</small>"), "{page}");
}
