"""Finding a queue's jobs by metadata and statuses, a page at a time."""

import asyncio

import pytest

import acta

ACME = {"customer": "acme"}


def payloads(jobs):
    return [job.payload for job in jobs]


def test_all_entries_and_one_status_must_match(client, plain):
    odd = {'a=b, "c"': " ü&{ "}
    entries = [ACME, ACME | odd, {"customer": "globex"} | odd, {}, ACME]
    added = plain.enqueue_many({"payload": number, "metadata": each} for number, each in enumerate(entries))
    client.cancel(added[4].id)
    assert payloads(plain.find(metadata=ACME)) == [4, 1, 0]
    assert payloads(plain.find(metadata=ACME | odd)) == [1]
    assert payloads(plain.find(metadata=None)) == [4, 3, 2, 1, 0]
    assert payloads(plain.find(metadata=ACME, status=["failed", "ready"])) == [1, 0]
    assert payloads(plain.find(status={"cancelled", "waiting"})) == [4]


def test_a_handlers_job_is_running_and_its_children_can_be_left_out(client, plain):
    worker, job = acta.Worker(plain), plain.enqueue("parent", name="main", metadata=ACME)

    @worker.handler("main")
    def main(item):
        item.spawn("add", [{"name": "child", "payload": "child"}])
        selections = [{}, {"children": False}, {"status": ["waiting", "running"]}]
        return [payloads(plain.find(metadata=ACME, **selection)) for selection in selections]

    worker.run(wait=0)
    assert client.result(job.id, 0) == [["child", "parent"], ["parent"], ["parent"]]


def test_a_cursor_leads_through_the_pages(plain):
    plain.enqueue_many({"payload": number, "metadata": ACME | {"odd": str(number % 2)}} for number in range(10))
    first = plain.find(metadata={"odd": "1"} | ACME, status=["ready", "running"], limit=3, cursor="")
    same = {"metadata": ACME | {"odd": "1"}, "status": ["running", "ready"], "cursor": first.cursor}
    last = plain.find(**same, limit=3)
    assert (payloads(first), payloads(last), last.cursor) == ([9, 7, 5], [3, 1], None)
    assert payloads(plain.find(**same)) == [3, 1]

    async def main():
        queue = acta.AsyncClient().queue(plain.name)
        return await queue.find(**same, limit=1), [job async for job in queue.find(**same)]

    page, rest = asyncio.run(main())
    assert (payloads(page), bool(page.cursor), payloads(rest)) == ([3], True, [3, 1])
    with pytest.raises(acta.ApiError, match="the same filters"):
        plain.find(limit=3, cursor=first.cursor)


def test_a_queue_that_does_not_exist_has_no_jobs(queue, plain):
    for each in (queue, plain):
        page = each.find(metadata=ACME, limit=20)
        assert (page, page.cursor, list(each.find())) == ([], None, [])


@pytest.mark.parametrize(
    ("message", "options"),
    [
        ("must be a string, not int", {"metadata": {"customer": 7}}),
        ("must be a dict of strings", {"metadata": "customer=acme"}),
        ("must be a string, not NoneType", {"metadata": ACME | {"user": None}}),
        ("at least one entry", {"metadata": {}}),
        ("at least one entry", {"metadata": {}, "limit": 1}),
        ("at least one status", {"status": []}),
        ("at least one status", {"status": [""], "limit": 1}),
        ("from 1 to 1000", {"limit": 0}),
        ("from 1 to 1000", {"limit": 1001}),
    ],
)
def test_a_mistake_is_raised(plain, message, options):
    with pytest.raises((TypeError, ValueError), match=message):
        plain.find(**options)
