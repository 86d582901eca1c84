import pytest

import acta


def work(queue, failing=()):
    """Run what is available, and return the keys in the order of their runs."""
    keys = []
    for item in queue.items():
        with item:
            keys.append(item.key)
            if item.key in failing:
                raise acta.BusinessException("broken", code="BROKEN")
            item.output = item.key
    return keys


def test_refs_name_earlier_items_of_the_call(client, queue):
    first, second, last = queue.enqueue_many(
        [{"key": "a", "ref": "a"}, {"key": "b", "ref": "b", "after": "a"}, {"key": "c", "after": ["b", "a"]}]
    )
    job = client.job(last.id)
    assert (job.state, job.after, job.always, job.parent) == ("waiting", [second.id, first.id], False, None)
    assert (client.job(first.id).ref, client.job(first.id).after) == ("a", [])
    assert [result.status for result in client.dependencies(last.id)] == ["unfinished"] * 2
    assert work(queue) == ["a", "b", "c"]


@pytest.mark.parametrize("wrap", [lambda job: job, lambda job: [job], lambda job: iter([job])])
def test_after_takes_ids_and_handles(client, queue, wrap):
    added = queue.enqueue()
    for dependency in added.id, added, client.job(added.id):
        assert client.job(queue.enqueue(after=wrap(dependency)).id).after == [added.id]


def test_an_item_reads_dependencies_in_other_queues(client, queue):
    other = client.queue(queue.name.replace("transactions/", "plain/other-"))
    source = other.enqueue({"n": 1}, key="source")
    queue.enqueue(after=source)
    assert work(queue) == []
    work(other)
    item = next(queue.items())
    assert item.after == [source.id]
    assert list(item.dependencies()) == [
        acta.JobResult(source.id, "succeeded", other.name, "source", {"n": 1}, "source")
    ]


def test_a_failure_cancels_all_but_always_jobs_until_a_retry(client, queue):
    setup, build, release, clean = queue.enqueue_many(
        [
            {"key": "setup", "ref": "setup"},
            {"key": "build", "ref": "build", "after": ["setup"]},
            {"key": "release", "after": ["build"]},
            {"key": "clean", "after": ["setup", "build"], "always": True},
        ]
    )
    assert work(queue, failing=["build"]) == ["setup", "build", "clean"]
    assert client.job(release.id).failure.code == "dependency-failed"
    assert client.job(clean.id).always
    [failed] = client.dependencies(clean.id, "failed")
    assert (failed.id, failed.failure) == (build.id, acta.Failure("business", "broken", "BROKEN", None))

    graph = client.graph(release.id)
    states = {node.label: node.state for node in graph.nodes}
    assert states == {"setup": "succeeded", "build": "failed", "release": "cancelled", "clean": "succeeded"}
    assert acta.GraphEdge(setup.id, build.id, child=False) in graph.edges
    assert (len(graph.edges), graph.truncated) == (4, False)

    assert client.retry(release.id, reason="fixed") == acta.Retried(2, 0, {})
    assert work(queue) == ["build", "release"]


def test_a_retry_says_why_it_refused_a_job(client, queue):
    first = queue.enqueue()
    second = queue.enqueue(after=first)
    client.cancel(first.id)
    retried = client.retry(second.id)
    assert (retried.changed, retried.refused) == (0, 1)
    assert f"{first.id} was cancelled" in retried.refusals[second.id]


@pytest.mark.parametrize(
    ("items", "message"),
    [
        ([{"after": ["later"]}, {"ref": "later"}], "neither the id of an existing job nor the ref"),
        ([{"ref": "a"}, {"ref": "a"}], "used by an earlier item"),
        ([{"always": True}], "requires after"),
    ],
)
def test_a_bad_graph_adds_nothing(queue, items, message):
    queue.enqueue()
    with pytest.raises(acta.ApiError, match=message):
        queue.enqueue_many(items)
    assert len(list(queue.find())) == 1


@pytest.mark.parametrize("after", [7, [None], b"id", {"id": "a"}, [["a"]]])
def test_after_refuses_other_types(queue, after):
    with pytest.raises(TypeError, match=r"items\[0\] has .* in 'after'"):
        queue.enqueue(after=after)
