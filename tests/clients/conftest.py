import socket
from contextlib import ExitStack
from functools import partial

import pytest
from stage import PROGRAMS, Stage

from support import Server


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def server_arguments():
    return []


@pytest.fixture
def stage(stack, tmp_path, server_arguments):
    return Stage(stack, tmp_path, Server(tmp_path / "ledger", *server_arguments))


@pytest.fixture(params=PROGRAMS)
def language(request):
    return request.param


@pytest.fixture
def other(language):
    return next(name for name in PROGRAMS if name != language)


@pytest.fixture
def start(stage, language):
    return partial(stage.start_worker, language)


@pytest.fixture
def port():
    """Linux gives a bound port to nobody who asks for a free one. With SO_REUSEADDR a worker may still listen on it."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]
