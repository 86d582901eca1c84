//! The buffers that PostgreSQL reads must not grow with the ledger.

use std::cell::RefCell;
use std::sync::Arc;

use acta_core::interface::{Action, Contact};
use acta_core::{JobId, State, StoreExt as _};
use acta_store::{PostgresStore, postgres};
use acta_testkit::fixture::{label, namespace, new_job};
use acta_testkit::postgres::sql;
use acta_testkit::spec;
use acta_testkit::work::{PostgresMeter, Rig, SMALL, compare, is_flat};
use acta_testkit::{Fixture, block_on};

/// A ledger on a server of its own, and its URL.
pub(crate) fn rig_and_url() -> (Rig, String) {
    let server = PostgresMeter::server();
    let url = server.url("postgres");
    let fixture = Fixture::open(|given| {
        // One listens. With more, a call that overlaps a notification opens a session, whose catalog reads would count.
        let options = postgres::Options { connections: 2, clock: Some(given.clock), ..postgres::Options::default() };
        let open = || PostgresStore::new(&url.parse().unwrap(), postgres::Options::default()).unwrap();
        block_on(async { open().create_or_accept().await.unwrap() });
        (Arc::new(PostgresStore::new(&url.parse().unwrap(), options).unwrap()), Box::new(server))
    });
    (Rig::new(fixture, PostgresMeter::new(&url)), url)
}

fn rig() -> Rig {
    rig_and_url().0
}

acta_testkit::work_guards!(rig, "slow, and needs PostgreSQL; runs in ./test full");

/// Jobs that an application's transaction has added wait to join their lanes.
#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn pending_jobs_join_their_lanes_in_rounds() {
    let url = RefCell::new(String::new());
    let open = || {
        let (rig, address) = rig_and_url();
        url.replace(address);
        rig
    };
    let add = |lane: &str, size: usize| {
        let jobs = format!(
            "SELECT json_agg(json_build_object('payload', n, 'lane', '{lane}')) FROM generate_series(1, {size}) n"
        );
        let ids = sql(&url.borrow(), &format!("SELECT id FROM acta.enqueue_many('q', ({jobs}))")).unwrap();
        ids.into_iter().map(JobId::trusted).collect::<Vec<_>>()
    };
    let scenario = async |rig: &mut Rig, size| {
        let (long, short) = (add("a", size), add("b", 1));
        for head in [&long[0], &short[0]] {
            let claimed = rig.measure("a claim", async |fixture| fixture.claim_one("q", "r").await).await;
            assert_eq!(claimed.identity.id, *head);
        }
        let other = add("c", size);
        rig.measure("a cancel", async |fixture| fixture.act("q", &other[0], Action::Skip).await.unwrap()).await;
        assert_eq!(rig.fixture.state(&other[1]).await, State::Ready);

        let last = add("d", size).pop().unwrap();
        let job = spec! { lane: Some(label("d")), ..new_job() };
        let behind = rig.measure("an enqueue", async |fixture| fixture.add_one("q", job).await).await;
        while rig.fixture.store.job(behind.clone()).await.unwrap().job.standing.lane.is_none() {
            rig.fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
        }
        let place = async |id: JobId| rig.fixture.store.job(id).await.unwrap().job.standing.place;
        assert!(place(last).await < place(behind).await);
    };
    compare(open, [SMALL, 10 * SMALL], &scenario, |small, large| is_flat(small.largest, large.largest));
}
