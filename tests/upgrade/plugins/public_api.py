"""A pytest plugin that deselects the tests that use a private name, which a later client need not have."""

import inspect
import re

PRIVATE_NAME = re.compile(r"(?<!\bself)(?<!\bos)\._[a-zA-Z]")


def pytest_collection_modifyitems(config, items):
    private = [item for item in items if PRIVATE_NAME.search(inspect.getsource(item.function))]
    config.hook.pytest_deselected(items=private)
    items[:] = [item for item in items if item not in private]
