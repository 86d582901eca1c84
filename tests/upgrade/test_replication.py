"""Follows the manual's advice for logical replication, with its own commands, across a migration under load."""

import os
import re
from contextlib import closing
from pathlib import Path

import pytest

from support import REPOSITORY, run, wait_for
from support.postgres import Postgres, program, sql

from .fleet import QUEUE
from .releases import UPGRADES, binaries

PAGE = (REPOSITORY / "docs/operations/upgrading.md").read_text(encoding="utf-8")
ADVICE = PAGE.partition("\n## Logical replication\n")[2].partition("\n## ")[0]
DISCARD, SUBSCRIBE, COUNT_UNCOPIED = re.findall(r"```\w+\n(.*?)```", ADVICE, re.DOTALL)
TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'acta' ORDER BY 1"
# PostgreSQL refuses to update or delete the rows of such a table once it is published.
WITHOUT_IDENTITY = """SELECT relname FROM pg_class
WHERE relnamespace = 'acta'::regnamespace AND relkind = 'r' AND relreplident <> 'f'
AND pg_get_replica_identity_index(oid) IS NULL"""


@pytest.fixture
def subscriber(tmp_path):
    with closing(Postgres(tmp_path / "subscriber.log")) as server:
        server.create()
        sql(server.url("postgres"), "CREATE ROLE shop LOGIN")
        yield server.url("postgres")


def enable_publishing(server):
    sql(server.url("postgres"), "ALTER SYSTEM SET wal_level = logical")
    server.crash()
    server.start()


def follow(commands, publisher, subscriber):
    path = os.pathsep.join([str(Path(program("pg_dump")).parent), os.environ["PATH"]])
    run("bash", "-euo", "pipefail", "-c", commands, PUBLISHER=publisher, SUBSCRIBER=subscriber, PATH=path)


def subscribe(publisher, subscriber):
    follow(SUBSCRIBE, publisher, subscriber)
    wait_for("the initial copy", lambda: sql(subscriber, COUNT_UNCOPIED) == ["0"], interval_s=0.5)
    assert sql(subscriber, "SELECT count(*) FROM pg_subscription_rel") == [str(len(sql(publisher, TABLES)))]


def contents(url):
    """Each table's name, with a checksum of its rows."""
    checksum = "SELECT '{0} ' || coalesce(sum(hashtextextended(t::text, 0)), 0) FROM acta.{0} t"
    return sql(url, ";".join(map(checksum.format, sql(url, TABLES))))


@pytest.mark.parametrize("fleet", ["postgres"], indirect=True)
@pytest.mark.parametrize("releases", UPGRADES)
def test_a_rebuilt_subscriber_can_take_over(fleet, subscriber, releases):
    old, new = binaries(releases)
    fleet.create(old, old_jobs=1000)
    enable_publishing(fleet.postgres)
    subscribe(fleet.owner, subscriber)
    server = fleet.start_server(old)
    fleet.produce(old)
    worker = fleet.start_worker(old)

    fleet.cli(new, "migrate")
    fleet.run_some_jobs()
    follow(DISCARD, fleet.owner, subscriber)
    subscribe(fleet.owner, subscriber)
    fleet.run_some_jobs()
    assert sql(fleet.owner, WITHOUT_IDENTITY) == []

    fleet.stop_producing()
    added = [key for keys in fleet.added.values() for key in keys]
    wait_for("the last jobs", lambda: len(fleet.ran()) >= len(added))
    fleet.stop(worker)
    fleet.stop(server)
    fleet.cli(new, "migrate", "--finalize")
    published = contents(fleet.owner)
    wait_for("the subscriber to catch up", lambda: contents(subscriber) == published, interval_s=0.5)
    assert fleet.failures == []

    sql(subscriber, "DROP SUBSCRIPTION acta; SELECT acta.repair()")
    fleet.environment["DATABASE_URL"] = subscriber.replace("user=postgres", "user=shop")
    fleet.cli(new, "buildout", "add", f"--queue={QUEUE}", "--job-name=work", '--payload="after"')
    fleet.cli(new, "worker", f"--queue={QUEUE}", "--jobdefs=job.json", "--robots=1", "--once")
    assert fleet.ran()[len(added) :] == ["after"]


@pytest.mark.parametrize("fleet", ["postgres"], indirect=True)
def test_swapped_urls_discard_nothing(fleet, subscriber):
    fleet.create_empty(*binaries("CURRENT"))
    before = contents(fleet.owner)
    with pytest.raises(AssertionError, match='subscription "acta" does not exist'):
        follow(DISCARD, subscriber, fleet.owner)
    assert contents(fleet.owner) == before
