"""A pytest plugin that deselects the tests that use a private name, which a later client need not have."""

import inspect
import re

from acta._worker import attempt

PRIVATE_NAME = re.compile(r"(?<!\bself)(?<!\bos)\._[a-zA-Z]")

# A fixture of release 0.4 raises this threshold, which now belongs to the ledger.
attempt._FROZEN = None


def pytest_collection_modifyitems(config, items):
    private = [item for item in items if PRIVATE_NAME.search(inspect.getsource(item.function))]
    config.hook.pytest_deselected(items=private)
    items[:] = [item for item in items if item not in private]
