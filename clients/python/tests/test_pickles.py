"""Applications keep pickles in caches and files, so those of each release must load."""

import pickle
import sys
from pathlib import Path

import pytest

import acta
from acta._worker.waits import step_values
from pickles import samples
from support import run

FOLDER = Path(samples.__file__).parent
# These hold connections or a claim, and no release could pickle them.
LIVE = {"AsyncClient", "AsyncQueue", "Client", "Driver", "Queue", "Server", "Task", "Worker"}
CLAIMED = {"AsyncChildren", "AsyncItem", "Children", "Item"}


@pytest.fixture(params=sorted(FOLDER.glob("*.pickle")), ids=lambda file: file.stem)
def released(request):
    return pickle.loads(request.param.read_bytes())


def state_of(value):
    """Compares by content, also where the type compares by identity."""
    if isinstance(value, list | tuple):
        return [state_of(member) for member in value]
    if not type(value).__module__.startswith("acta."):
        return value
    # An earlier release's value gets a new field's default from its class.
    names = {*vars(value), *getattr(value, "__dataclass_fields__", ())}
    attributes = {name: state_of(getattr(value, name)) for name in names}
    return type(value), getattr(value, "args", None), attributes


def test_every_public_type_has_a_sample():
    classes = {name for name, each in samples.definitions().items() if isinstance(each, type)}
    plain_dicts = {"ItemOptions", "NewItem", "ScheduleOptions"}
    assert classes - LIVE - CLAIMED - plain_dicts == set(samples.values())


def test_released_values_load(released):
    expected = samples.values()
    for name, pickled in released["values"].items():
        if name != "Encryption":
            assert state_of(pickle.loads(pickled)) == state_of(expected[name])


def test_released_classes_and_functions_load(released):
    for name, pickled in released["definitions"].items():
        assert pickle.loads(pickled) is samples.definitions()[name]


def test_a_released_encryption_keeps_its_key(released, client, queue):
    payload = {"tenant": "north", "card": "confidential"}
    with acta.Client(middleware=[pickle.loads(released["values"]["Encryption"])]) as writer:
        job = writer.queue(queue.name).enqueue(payload)
    stored = client.job(job.id).payload
    assert (stored["tenant"], "confidential" in str(stored)) == ("north", False)
    with acta.Client(middleware=[acta.Encryption(samples.KEY)]) as reader:
        assert reader.job(job.id).payload == payload


def test_a_pickle_loads_before_the_package_is_imported():
    program = "import pickle, sys; print(pickle.loads(pickle.load(open(sys.argv[1], 'rb'))['values']['Attachment']))"
    assert "name='a.pdf'" in run(sys.executable, "-c", program, FOLDER / "0.3.0.pickle")


def test_a_step_saves_a_value_of_this_package_under_its_released_name():
    failure = samples.values()["Failure"]
    saved = step_values.freeze(failure)
    assert (saved["class"], step_values.thaw(saved)) == ("acta._job:Failure", failure)
