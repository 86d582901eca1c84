"""A spawn whose children go to several queues."""

import pytest

import acta


class Shop:
    """A worker with a task in each of two queues. Each returns its argument, and fails for a negative one."""

    def __init__(self, client, name, **options):
        self.home, self.mail = client.queue(name), client.queue(f"{name}-mail")
        # So that the queue exists, and can be listed.
        self.mail.enqueue(name="other")
        self.worker = acta.Worker([self.home, self.mail], **options)
        self.bill = self.worker.task(queue=self.home, name="bill", max_attempts=1)(echo)
        self.send = self.worker.task(queue=self.mail, name="send", max_attempts=1)(echo)

    def alternating(self, numbers):
        return [(self.send, self.bill)[index % 2].item(number) for index, number in enumerate(numbers)]

    def run(self, parent):
        self.worker.handler("parent")(parent)
        self.home.enqueue(name="parent", max_attempts=2, backoff=0)
        self.worker.run(wait=0)
        (job,) = self.home.find(name="parent")
        return job

    def numbers(self):
        return sorted(job.payload["number"] for job in (*self.home.find(name="bill"), *self.mail.find(name="send")))


def echo(number):
    if number < 0:
        raise acta.BusinessException("it is negative")
    return number


@pytest.fixture
def shop(client, plain):
    return Shop(client, plain.name)


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_ids_and_results_are_in_the_callers_order(plain, is_encrypted):
    def parent(item):
        item.spawn("before", [shop.bill.item(100)])
        runs.append(item.spawn("both", shop.alternating([0, 1, -2, 3, 4]) if not runs else None))
        item.spawn("after", [shop.send.item(200)])
        children = item.wait_for_children(step="all")
        return [[result.payload["number"] for result in children.results(status)] for status in (None, "succeeded")]

    with acta.Client(middleware=[acta.Encryption("A" * 43 + "=")] * is_encrypted) as client:
        shop, runs = Shop(client, plain.name), []
        assert shop.run(parent).output == [[100, 0, 1, -2, 3, 4, 200], [100, 0, 1, 3, 4, 200]]
        first, replayed = runs
        assert (first, first.children) == (replayed, 6)
        children = [client.job(child) for child in first.ids]
    assert [child.payload["number"] for child in children] == [0, 1, -2, 3, 4]
    assert [child.queue for child in children] == [shop.mail.name, shop.home.name] * 2 + [shop.mail.name]


def test_an_async_handler_reads_them_in_order_too(shop):
    async def parent(item):
        await item.aio.spawn("both", shop.alternating(range(5)))
        return [result.output async for result in (await item.aio.wait_for_children(step="all")).results()]

    assert shop.run(parent).output == list(range(5))


def test_duplicates_have_the_callers_indexes(shop):
    taken = shop.send.using(dedup_key="taken")

    def parent(item):
        spawned = item.spawn("both", [*shop.alternating([0, 1]), taken.item(2), shop.bill.item(3)])
        return (
            spawned.duplicates,
            spawned.ids[2],
            [each.output for each in item.wait_for_children(step="children").results()],
        )

    existing = taken.using(run_at=3600).enqueue(9)
    assert shop.run(parent).output == [[2], existing.id, [0, 1, 3]]


def test_refs_reach_across_queues(client, shop):
    def parent(item):
        first, second, third = shop.alternating(range(3))
        chain = [{**first, "ref": "a"}, {**second, "ref": "b", "after": "a"}, {**third, "after": ["a", "b"]}]
        return item.spawn("chain", chain).ids

    ids = shop.run(parent).output
    assert [(job.after, job.state) for job in map(client.job, ids)] == [(ids[:n], "succeeded") for n in range(3)]


def test_a_refusal_by_the_server_has_the_callers_index(shop):
    def parent(item):
        first, second = shop.alternating(range(2))
        with pytest.raises(acta.ApiError, match=r"^items\[1\]") as refusal:
            item.spawn("chain", [first, {**second, "after": "unknown"}])
        return refusal.value.field

    assert shop.run(parent).output == "items[1].after"


@pytest.mark.parametrize("fault", ["hook", "option"])
def test_a_refusal_in_the_client_adds_no_child(client, plain, fault):
    class Refusing(acta.Middleware):
        def enqueue(self, queue, items):
            if fault == "hook" and queue == plain.name:
                raise ValueError("refused")

    def parent(item):
        first, second = shop.alternating(range(2))
        item.spawn("both", [first, {**second, "cost": 0 if fault == "option" else 1}])

    shop = Shop(client, plain.name, middleware=[Refusing()])
    assert (shop.run(parent).failure.code, shop.numbers()) == ("ValueError", [])


def interrupt_first_run(proxy, client, shop, operation, count):
    """Take the job from its worker after `count` such requests, which leaves the ledger as a crash does."""

    def drops(exchange):
        if exchange.operation == operation and len(proxy.seen(operation)) == count:
            (job,) = shop.home.find(name="parent")
            client.cancel(job.id, force=True)
            client.restart(job.id, keep_steps=True)
            return True
        return False

    proxy.drops = drops


@pytest.mark.parametrize(("operation", "count"), [("children", 1), ("children", 2), ("steps", 1)])
def test_the_next_run_adds_only_the_rest(client, proxy, plain, operation, count):
    def parent(item):
        item.spawn("both", shop.alternating(range(4)), detached=True)
        return item.fence

    with acta.Client(proxy.url) as proxied:
        shop = Shop(proxied, plain.name)
        interrupt_first_run(proxy, client, shop, operation, count)
        assert (shop.run(parent).output > 1, shop.numbers()) == (True, [0, 1, 2, 3])


@pytest.mark.parametrize("numbers", [[], [0], [0, 1]])
def test_an_interrupted_spawn_refuses_other_items(client, proxy, plain, numbers):
    def parent(item):
        item.spawn("both", shop.alternating(range(4) if item.fence == 1 else numbers), detached=True)

    with acta.Client(proxy.url) as proxied:
        shop = Shop(proxied, plain.name)
        interrupt_first_run(proxy, client, shop, "children", 1)
        assert "choose the items in a step" in shop.run(parent).failure.message
        assert shop.numbers() == [0, 2]


def test_a_spawn_that_an_earlier_release_saved_whole_is_passed(shop):
    def parent(item):
        # Release 0.3.0 sent all the children to the parent's queue, as 0.4.0 did if it was given that queue.
        spawned = item.spawn("both", shop.alternating(range(3)), queue=shop.home if item.fence == 1 else None)
        return spawned.ids == [result.id for result in item.wait_for_children(step="children").results()]

    assert (shop.run(parent).output, list(shop.mail.find(name="send"))) == (True, [])


def test_a_patch_after_the_spawn_is_new(shop):
    def parent(item):
        item.spawn("both", shop.alternating(range(2)))
        item.wait_for_children(step="all")
        return item.patched("new")

    assert shop.run(parent).output is True
