//! Every combination of outbox database and ledger store, with relay and server crashes.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use acta_testkit::{mariadb, postgres};

use super::checker::{arrived, faults};
use super::relay::Relay;
use super::shop::Shop;
use crate::common::Fixture;

const PRODUCERS: usize = 8;

/// Stops the thread that kills relays, and releases waiting producers.
struct StopOnDrop<'d>(&'d AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// A server that is restarted under load.
enum Server {
    Postgres(postgres::Server),
    Mariadb(mariadb::Server),
}

impl Server {
    fn restart(&self) {
        match self {
            Self::Postgres(server) => {
                server.stop(postgres::Stop::Immediate);
                server.resume();
            }
            Self::Mariadb(server) => {
                server.kill();
                server.resume();
            }
        }
    }
}

/// Creates a ledger and an application database, each on a dedicated server if it needs one.
fn set_up(kind: &str, ledger: &'static str) -> (Fixture, Shop, Vec<Server>) {
    // The data need not survive a power failure.
    let postgres = || postgres::Server::start(&["fsync=off"]);
    let mut servers = Vec::new();
    let fixture = if ledger == "postgres" {
        let server = postgres();
        let fixture = Fixture::on_server(&server.url("postgres"));
        servers.push(Server::Postgres(server));
        fixture
    } else {
        Fixture::on(ledger)
    };
    let shop = match kind {
        "postgres" => {
            let server = postgres();
            let database = postgres::Database::new(&server.url("postgres"), None);
            servers.push(Server::Postgres(server));
            Shop::Postgres(database).open(&fixture)
        }
        "mysql" => {
            let server = mariadb::Server::start(&[]);
            let database = mariadb::Database::new(&server.url("mysql"));
            servers.push(Server::Mariadb(server));
            Shop::Mysql(database).open(&fixture)
        }
        kind => Shop::new(&fixture, kind),
    };
    (fixture, shop, servers)
}

/// Runs eight producers and two relays, kills a relay every half second and crashes each server twice. Every committed
/// order must be delivered once, in lane order.
fn orders_arrive(kind: &str, ledger: &'static str) {
    let long = std::env::var_os("ACTA_LONG").is_some();
    let (total, lanes) = if long { (10_000, 200) } else { (500, 40) };
    let (fixture, shop, servers) = set_up(kind, ledger);
    let began = Instant::now();
    let mut relays = [Relay::start(&fixture, &shop), Relay::start(&fixture, &shop)];
    let (done, staged) = (AtomicBool::new(false), AtomicUsize::new(0));
    // The crashes divide the orders into equal parts. Producers stop halfway through a part until the crash that began it
    // is over, so a slow restart cannot leave the next crash without load.
    let part = total / (2 * servers.len() + 1);
    let allowed = AtomicUsize::new(part + part / 2);
    std::thread::scope(|scope| {
        let (fixture, shop, done, staged, allowed) = (&fixture, &shop, &done, &staged, &allowed);
        let wait_until = move |is_met: &dyn Fn() -> bool| {
            while !is_met() && !done.load(Ordering::SeqCst) {
                std::thread::park_timeout(Duration::from_millis(5));
            }
        };
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|producer| {
                scope.spawn(move || {
                    // Each lane has one producer, so its orders are staged sequentially.
                    for number in (producer..total).step_by(PRODUCERS) {
                        let lane = producer + PRODUCERS * ((number / PRODUCERS) % (lanes / PRODUCERS));
                        wait_until(&|| number < allowed.load(Ordering::SeqCst));
                        shop.order(number, &format!("lane {lane}"), !number.is_multiple_of(11));
                        staged.fetch_add(1, Ordering::SeqCst);
                    }
                })
            })
            .collect();
        // A drop guard also stops the thread if the test panics.
        let stop_killer = StopOnDrop(done);
        let killer = scope.spawn(move || {
            let mut next = 0;
            while !done.load(Ordering::SeqCst) {
                // On a busy machine, a relay can need longer than this to start. So once all orders are staged and the
                // servers stay up, each kill also waits for a delivery.
                let left = (staged.load(Ordering::SeqCst) == total).then(|| shop.left());
                std::thread::park_timeout(Duration::from_millis(500));
                while left.is_some_and(|left| shop.left() == left) && !done.load(Ordering::SeqCst) {
                    std::thread::park_timeout(Duration::from_millis(200));
                }
                relays[next % 2].kill();
                relays[next % 2] = Relay::start(fixture, shop);
                next += 1;
            }
            (relays, next)
        });
        for (crash, server) in servers.iter().chain(&servers).enumerate() {
            // No producer can finish yet, unless it panicked.
            let has_failed = || producers.iter().any(ScopedJoinHandle::is_finished);
            wait_until(&|| staged.load(Ordering::SeqCst) >= part * (crash + 1) || has_failed());
            assert!(staged.load(Ordering::SeqCst) < total, "the servers must crash under load");
            server.restart();
            allowed.fetch_add(part, Ordering::SeqCst);
        }
        for producer in producers {
            producer.join().unwrap();
        }
        let deadline = Instant::now() + Duration::from_secs(if long { 600 } else { 60 });
        while shop.left() > 0 {
            assert!(Instant::now() < deadline, "{} rows are still there", shop.left());
            std::thread::park_timeout(Duration::from_millis(100));
        }
        drop(stop_killer);
        let (_, kills) = killer.join().unwrap();
        assert!(kills > 0, "no relay was killed");
        println!("{kind} to {ledger}: {total} orders in {:?}, {kills} relay kills", began.elapsed());
    });
    let (committed, arrived) = (shop.orders(), arrived(&fixture));
    assert_eq!(committed.len(), (0..total).filter(|number| !number.is_multiple_of(11)).count());
    assert_eq!(faults(&committed, &arrived), Vec::<String>::new());
    // Drop the databases before their servers.
    drop((fixture, shop));
    drop(servers);
}

#[test]
fn orders_arrive_from_sqlite_in_sqlite() {
    orders_arrive("sqlite", "sqlite");
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn orders_arrive_from_sqlite_in_files() {
    orders_arrive("sqlite", "file");
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn orders_arrive_from_sqlite_in_postgres() {
    orders_arrive("sqlite", "postgres");
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn orders_arrive_from_postgres_in_sqlite() {
    orders_arrive("postgres", "sqlite");
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn orders_arrive_from_postgres_in_files() {
    orders_arrive("postgres", "file");
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn orders_arrive_from_postgres_in_postgres() {
    orders_arrive("postgres", "postgres");
}

#[test]
#[ignore = "needs MariaDB; runs in ./test full"]
fn orders_arrive_from_mysql_in_sqlite() {
    orders_arrive("mysql", "sqlite");
}

#[test]
#[ignore = "needs MariaDB; runs in ./test full"]
fn orders_arrive_from_mysql_in_files() {
    orders_arrive("mysql", "file");
}

#[test]
#[ignore = "needs PostgreSQL and MariaDB; runs in ./test full"]
fn orders_arrive_from_mysql_in_postgres() {
    orders_arrive("mysql", "postgres");
}
