//! The SQL function for a signal that commits with its caller's transaction.

use crate::common::session::Session;
use crate::sql::with_ledger;

const SIGNAL: &str = "BEGIN; SELECT acta.signal('plain/q', 'order 7', 'paid', '1')";

async fn claimed(session: &Session) -> String {
    session.run("SELECT acta.enqueue('plain/q', '{}', key => 'order 7')").await;
    session.one("SELECT id FROM acta.claim('plain/q', 'worker')").await
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_open_signal_holds_up_nothing_and_ends_a_wait_that_has_begun_since() {
    with_ledger(async |url, slow| {
        let (id, worker) = (claimed(&slow).await, Session::open(&url).await);
        slow.run(SIGNAL).await;
        let beat = format!("SELECT lost, busy FROM acta.heartbeat('plain/q', ARRAY['{id}'], ARRAY[1])");
        assert_eq!(worker.lines(&beat).await, ["f|f"]);
        assert_eq!(worker.one(&format!("SELECT state FROM acta.wait('plain/q', '{id}', 1, 'paid')")).await, "waiting");
        slow.run("COMMIT").await;
        assert_eq!(worker.one("SELECT fence FROM acta.claim('plain/q', 'worker')").await, "2");
        assert_eq!(
            worker.lines("SELECT name, value FROM acta.steps").await,
            [r#"wait:1|{"signal":"paid","payload":1}"#]
        );

        slow.run(SIGNAL).await;
        worker.run(&format!("SELECT acta.complete('plain/q', '{id}', 2)")).await;
        slow.run("COMMIT").await;
        let counts = "SELECT (SELECT count(*) FROM acta.signals), (SELECT count(*) FROM acta.open_signals)";
        assert_eq!(worker.lines(counts).await, ["1|0"], "it is unread");
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_signal_that_cannot_be_sent_is_refused_at_once() {
    with_ledger(async |_, session| {
        let id = claimed(&session).await;
        claimed(&session).await;
        session.run(r#"SELECT acta.enqueue('plain/q', '{"acta.encrypted": ""}', key => 'sealed')"#).await;
        for (arguments, state) in [
            ("'plain/q', 'order 7', 'paid'".to_owned(), "ACTA4"),
            ("'plain/q', 'order 8', 'paid'".to_owned(), "ACTA2"),
            ("'plain/q', 'sealed', 'paid', '1'".to_owned(), "ACTA4"),
            ("'plain/q', NULL, 'paid'".to_owned(), "ACTA1"),
            (format!("'plain/other', '{id}', 'paid'"), "ACTA2"),
            (format!("'plain/q', '{id}', 'acta.children'"), "ACTA1"),
            (format!("'plain/q', '{id}', NULL"), "ACTA1"),
        ] {
            assert_eq!(session.refused(&format!("SELECT acta.signal({arguments})")).await.state, state, "{arguments}");
        }
    });
}
