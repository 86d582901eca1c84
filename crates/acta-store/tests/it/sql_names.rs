//! Queue names and job attributes in the public SQL functions.

use acta_core::{JobId, Namespace, StoreExt as _};
use acta_store::{PostgresStore, postgres};
use acta_testkit::block_on;

use crate::common::session::{Session, ledger};

#[test]
#[ignore = "needs PostgreSQL"]
fn every_function_accepts_every_spelling() {
    let database = ledger();
    block_on(async {
        let mut session = Session::open(&database.url()).await;
        let store = PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap();
        for (one, other) in [("jobs/q", "queues/q"), ("queues/q", "jobs/q"), ("plain/q", "q"), ("q", "plain/q")] {
            let queue: Namespace = one.parse().unwrap();
            for (settle, arguments) in [
                ("complete", ""),
                ("fail", ", 'no'"),
                ("snooze", ", now() + interval '1h'"),
                ("wait", ", signal => 'go'"),
                ("cancelled", ""),
                ("release", ""),
            ] {
                let id = session.one(&format!("SELECT id FROM acta.enqueue('{one}', '1', max_attempts => 1)")).await;
                assert_eq!(store.job(JobId::new(&id).unwrap()).await.unwrap().namespace, queue);
                let claim = format!("SELECT id || ' ' || fence FROM acta.claim('{other}', 'r')");
                assert_eq!(session.one(&claim).await, format!("{id} 1"));
                session.run(&format!("SELECT acta.heartbeat('{other}', ARRAY['{id}'], ARRAY[1::bigint])")).await;
                if settle == "cancelled" {
                    let operation = acta_core::interface::Operation {
                        namespace: queue.clone(),
                        ids: vec![JobId::new(&id).unwrap()],
                        action: acta_core::interface::Action::Cancel { force: false },
                        actor: None,
                        reason: None,
                    };
                    store.operate(operation).await.unwrap().remove(0).unwrap();
                }
                session.run(&format!("SELECT acta.{settle}('{one}', '{id}', 1{arguments})")).await;
                assert!(!store.job(JobId::new(&id).unwrap()).await.unwrap().job.standing.state.is_held(), "{settle}");
            }
            session.run(&format!("SELECT acta.enqueue_many('{one}', '[{{\"payload\": 1}}]')")).await;
            let done = format!("SELECT acta.complete('{one}', id, fence) FROM acta.claim('{other}', 'r', 9)");
            assert_eq!(session.lines(&done).await.len(), 2, "the released job and the new one");

            session.run(&format!("LISTEN acta; SELECT acta.wake('{one}')")).await;
            assert_eq!(session.notification().await.1, queue.to_string());
            session.run("UNLISTEN acta").await;
        }
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_on_a_missing_queue_names_its_namesakes() {
    let database = ledger();
    block_on(async {
        let session = Session::open(&database.url()).await;
        session.run("SELECT acta.enqueue('transactions/mail', '1')").await;
        session.run("SELECT acta.claim('other', 'r')").await;
        assert_eq!(session.notices(), Vec::<String>::new());
        assert_eq!(session.lines("SELECT id FROM acta.claim('mail', 'r')").await, Vec::<String>::new());
        assert_eq!(session.notices(), ["there is no queue mail, but there is transactions/mail"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn attributes_are_validated_and_read_back_by_rust() {
    let database = ledger();
    block_on(async {
        let session = Session::open(&database.url()).await;
        let store = PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap();
        let add = |value: &str| {
            format!(
                r#"SELECT id FROM acta.enqueue_many('q', '[{{"payload": 1}}, {{"payload": 2, "scheduledAt": {value}}}]')"#
            )
        };
        for (value, expected) in
            [(r#""2031-03-04T10:00:00.25+01:00""#, Some("2031-03-04T09:00:00.250Z")), ("null", None)]
        {
            let mut ticks = Vec::new();
            for id in session.lines(&add(value)).await {
                let job = store.job(JobId::new(&id).unwrap()).await.unwrap().job;
                ticks.push(job.identity.scheduled_at().map(|tick| tick.to_string()));
            }
            assert_eq!(ticks, [None, expected.map(String::from)]);
        }
        for value in [r#""soon""#, "7", r#""infinity""#] {
            let refused = session.refused(&add(value)).await;
            assert!(refused.message.contains("jobs[1].scheduledAt"), "{refused:?}");
        }
    });
}
