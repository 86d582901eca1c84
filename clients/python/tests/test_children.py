import itertools
import json
from collections import Counter

import pytest

import acta
from support import run


def children(*payloads):
    return [{"name": "child", "payload": payload} for payload in payloads]


def work(queue, parent, child=lambda item: item.payload):
    # With one handler at a time, no child can finish before its parent waits.
    worker = acta.Worker(queue)
    worker.handler("child")(child)
    worker.handler(parent)
    worker.run(wait=0)


def spawn_once(queue, items, /, **options):
    for item in queue.items():
        spawned = item.spawn("once", items, **options)
        item.succeed()
        return spawned


def test_a_fan_out_runs_the_parent_twice(client, queue):
    job, runs = queue.enqueue(), []

    def parent(item):
        runs.append(item.spawn("all", children(*range(200))).ids)
        done = item.wait_for_children(step="children")
        assert done.counts == acta.ChildCounts(succeeded=200)
        return [result.output for result in done.results()]

    work(queue, parent, lambda item: item.payload * 2)
    assert client.result(job.id, timeout=0) == list(range(0, 400, 2))
    assert runs == [[child.id for child in client.children(job.id)]] * 2
    assert (client.job(runs[0][0]).parent, client.job(runs[0][0]).detached) == (job.id, False)
    assert client.graph(job.id).nodes[0].children == client.child_counts(job.id) == acta.ChildCounts(succeeded=200)


def test_results_are_read_a_page_at_a_time(queue, gateway):
    job = queue.enqueue()
    ids = spawn_once(queue, children(*range(450))).ids
    with acta.Client(gateway.url) as gated:
        results = gated.children(job.id)
        assert (next(results).id, len(gateway.exchanges)) == (ids[0], 1)
        assert ([result.id for result in results], len(gateway.exchanges)) == (ids[1:], 3)


@pytest.mark.parametrize("spawns", ["nothing", "no items", "detached"])
def test_without_awaited_children_the_wait_returns_at_once(client, gated, gateway, spawns):
    job = gated.enqueue()
    for item in gated.items():
        if spawns != "nothing":
            spawned = item.spawn("some", children(1) if spawns == "detached" else [], detached=spawns == "detached")
            assert spawned.children == 0
            assert all(client.job(child).detached for child in spawned.ids)
        done = item.wait_for_children(step="children")
        assert (done.counts, list(done.results()), list(client.children(job.id))) == (acta.ChildCounts(), [], [])
        item.succeed()
        break
    assert not [exchange for exchange in gateway.exchanges if exchange.operation.startswith(("counts", "children?"))]


def test_a_replay_sends_nothing_and_does_not_read_the_items(client, gated, gateway):
    job, spawns = gated.enqueue(), []

    def parent(item):
        spawns.append(item.spawn("all", children(1, 2) if item.fence == 1 else map(pytest.fail, ["was read"])))
        item.wait_for_children(step="children")

    work(gated, parent)
    assert client.job(job.id).state == "succeeded"
    assert spawns == [spawns[0]] * 2
    assert len(gateway.seen("children")) == 1


def test_a_spawn_applies_once_after_a_lost_response(client, gated, gateway):
    job = gated.enqueue()
    gateway.on_first("children", drop=True)
    spawned = spawn_once(gated, children(1, 2))
    assert len(gateway.seen("children")) == 2
    assert [child.id for child in client.children(job.id)] == spawned.ids


def test_each_wait_keeps_its_own_children_between_signal_waits(client, queue):
    job = queue.enqueue()

    def parent(item):
        nothing = item.wait_for_children(step="children")
        item.spawn("z", children(1))
        item.spawn("a", children(2))
        first = item.wait_for_children(step="children")
        go = item.wait_signal("go", step="go")
        item.spawn("m", children(3))
        second = item.wait_for_children(step="children")
        stop = item.wait_signal("stop", step="stop")
        return [go, stop, *([result.output for result in done.results()] for done in (nothing, first, second))]

    for signal in "go", "stop":
        work(queue, parent)
        assert client.job(job.id).state == "waiting"
        client.signal(job.id, signal, signal.upper())
    work(queue, parent)
    assert client.result(job.id, timeout=0) == ["GO", "STOP", [], [1, 2], [1, 2, 3]]
    steps = {step["name"]: step["value"] for step in client._http.request("GET", f"/jobs/{job.id}/steps")["items"]}
    assert [steps[f"acta.wait:children:{number}:children"] for number in (1, 2, 3)] == [0, 2, 3]
    assert sorted(name for name in steps if name.startswith("wait:")) == ["wait:1", "wait:2"]


def test_a_retry_reruns_only_what_did_not_succeed(client, queue):
    job, runs = queue.enqueue(), Counter()

    def child(item):
        runs[item.payload] += 1
        if item.payload == "flaky" and runs["flaky"] == 1:
            raise acta.BusinessException("not yet")

    def parent(item):
        good, flaky, follower, cleanup = children("good", "flaky", "follower", "cleanup")
        spawned = item.spawn("first", [good, flaky | {"ref": "flaky"}, follower | {"after": "flaky"}])
        item.spawn("second", [cleanup | {"after": spawned.ids, "always": True}])
        done = item.wait_for_children(step="children")
        if failures := [result.failure.message for result in done.results("failed")]:
            raise acta.BusinessException(failures[0])

    work(queue, parent, child)
    assert client.job(job.id).failure.message == "not yet"
    assert client.child_counts(job.id) == acta.ChildCounts(succeeded=2, failed=1, cancelled=1)
    assert [result.payload for result in client.children(job.id, "cancelled")] == ["follower"]
    assert client.retry(job.id).changed == 3
    work(queue, parent, child)
    assert client.job(job.id).state == "succeeded"
    assert runs == {"good": 1, "flaky": 2, "follower": 1, "cleanup": 1}


def test_a_duplicate_does_not_become_a_child(client, queue):
    queue.enqueue()
    existing = queue.enqueue(key="taken", unique=True)
    spawned = spawn_once(queue, [{}, {"key": "taken", "unique": True}])
    assert (spawned.ids[1], spawned.duplicates, spawned.children) == (existing.id, [1], 1)


@pytest.mark.parametrize(("prefix", "kind"), [("", "transactions"), ("queues/", "jobs"), ("plain/", "plain")])
def test_queue_names_follow_the_clients_rule(client, queue, prefix, kind):
    name = queue.name.removeprefix("transactions/")
    home = client.queue(f"jobs/{name}-home")
    for target in prefix + name, client.queue(prefix + name):
        home.enqueue()
        assert client.job(spawn_once(home, [{}], queue=target).ids[0]).queue == f"{kind}/{name}"


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (lambda item: item.spawn("s", [1]), TypeError, "must be a dict"),
        (lambda item: item.spawn("s", [{"amount": 1}]), TypeError, "unknown option 'amount'"),
        (lambda item: item.spawn("s", itertools.repeat({})), ValueError, "at most 5000"),
        (lambda item: item.spawn("s", [{}], queue="other/q"), ValueError, "not a kind of queue"),
        (lambda item: item.spawn("s", [{}, {"after": item}]), acta.ApiError, "not a child of the same parent"),
        (lambda item: list(item.dependencies("done")), acta.ApiError, "status"),
    ],
)
def test_bad_input_leaves_the_item_usable(client, queue, call, error, message):
    job = queue.enqueue()
    for item in queue.items():
        with pytest.raises(error, match=message):
            call(item)
        assert item.spawn("s", [{}]).children == 1
        item.succeed()
        break
    assert client.child_counts(job.id).total == 1


def test_a_spawn_takes_5000_items(queue):
    queue.enqueue()
    assert len(spawn_once(queue, [{}] * 5000).ids) == 5000


def test_a_lost_item_cannot_spawn(client, queue):
    job = queue.enqueue()
    for item in queue.items():
        client.cancel(job.id, force=True)
        with pytest.raises(acta.LeaseLost):
            item.spawn("late", [{}])
        assert item.lost
    assert client.child_counts(job.id).total == 0


@pytest.fixture
def clients(own_server):
    def create(name, *grants):
        options = [f"--grant={grant}" for grant in grants]
        return json.loads(run(*own_server.command, "tokens", "create", name, *options))["token"]

    tokens = {
        "parent": create("parent", "consume=transactions/a", "add=transactions/b"),
        "reader": create("reader", "read=transactions/a"),
        "operator": create("operator", "operate"),
    }
    # A running server may take a second to notice its first token.
    own_server.close()
    own_server.start()
    return {name: acta.Client(own_server.url, token) for name, token in tokens.items()}


def test_a_restricted_token_spawns_where_it_may_add_and_reads_its_children(clients):
    job = clients["operator"].queue("a").enqueue()

    def parent(item):
        with pytest.raises(acta.ApiError) as refusal:
            item.spawn("own queue", children(1))
        assert (refusal.value.code, item.lost) == ("forbidden", False)
        item.spawn("other queue", children("secret"), queue="b")
        return [result.output for result in item.wait_for_children(step="children").results()]

    work(clients["parent"].queue("a"), parent)
    work(clients["operator"].queue("b"), parent)
    work(clients["parent"].queue("a"), parent)
    assert clients["operator"].result(job.id, timeout=0) == ["secret"]
    [concealed] = clients["reader"].children(job.id)
    assert concealed == acta.JobResult(concealed.id, "succeeded")
    for call in clients["parent"].retry, clients["parent"].graph, clients["reader"].retry:
        with pytest.raises(acta.ApiError, match="token"):
            call(job.id)


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_lost_item_does_not_read_concealed_outputs_as_empty(clients, is_taken):
    operator = clients["operator"]
    job = operator.queue("a").enqueue(after=operator.queue("b").enqueue("secret"))
    work(operator.queue("b"), lambda item: item.payload)
    for item in clients["parent"].queue("a").items():
        assert next(item.dependencies()).output == "secret"
        operator.cancel(job.id, force=True)
        if is_taken:
            operator.restart(job.id)
            next(operator.queue("a").items())
        with pytest.raises(acta.LeaseLost):
            next(item.dependencies())
        break


@pytest.fixture
def mailing(client, plain):
    """A worker of `plain` and of a queue for mail, with a task of the latter that returns where it has run."""
    mail = client.queue(f"{plain.name}-mail")
    worker = acta.Worker([plain, mail])

    @worker.task(queue=mail)
    def send():
        return acta.current_item().queue

    return worker, send, mail


@pytest.mark.parametrize("form", ["as it is", "copied", "saved", "with a queue"])
def test_a_child_goes_to_the_queue_of_its_task(client, plain, mailing, form):
    worker, send, mail = mailing

    @worker.handler("parent")
    def parent(item):
        forms = {"copied": {**send.item(), "key": "k"}, "saved": item.step("plan", send.item)}
        item.spawn("mail", [forms.get(form, send.item())], queue=plain if form == "with a queue" else None)

    job = plain.enqueue(name="parent")
    worker.run(wait=0)
    assert [child.output for child in client.children(job.id)] == [plain.name if form == "with a queue" else mail.name]


def test_the_children_of_an_on_failure_handler_run(plain, mailing):
    worker, send, mail = mailing
    worker.handler("parent")(lambda _: 1 / 0)
    worker.handler("child")(lambda item: item.queue)

    @worker.on_failure("parent")
    def report(item):
        item.spawn("mail", [send.item()])
        item.spawn("tidy", children(None))

    plain.enqueue(name="parent", max_attempts=1)
    worker.run(wait=0)
    assert [job.output for job in (*mail.find(), *plain.find(name="child"))] == [mail.name, plain.name]


def test_a_spawn_takes_children_for_several_queues(client, plain, mailing):
    _, send, mail = mailing
    plain.enqueue()
    spawned = spawn_once(plain, [send.item(), {}])
    assert [client.job(child).queue for child in spawned.ids] == [mail.name, plain.name]


def test_an_enqueue_puts_the_item_of_a_task_into_its_own_queue(client, plain, mailing):
    _, send, _ = mailing
    (job,) = plain.enqueue_many([send.item()])
    assert client.job(job.id).queue == plain.name
