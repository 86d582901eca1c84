import copy

import pytest

from .bad import corruptions as of_bad_jobs  # noqa: F401
from .checks import CHECKS
from .corruptions import CORRUPTIONS
from .files import corruptions as of_files  # noqa: F401 (registers the checks and corruptions)
from .flows import corruptions as of_flows  # noqa: F401
from .quota import corruptions as of_quota  # noqa: F401


@pytest.mark.parametrize("check", CHECKS)
def test_guarantee(run, check):
    if violations := list(check(run)):
        pytest.fail("\n".join([f"violations: {len(violations)}", *violations[:10]]), pytrace=False)


@pytest.mark.parametrize("corrupt", CORRUPTIONS)
def test_corruption_is_reported(run, corrupt):
    check, corrupted = CORRUPTIONS[corrupt], copy.deepcopy(run)
    corrupt(corrupted)
    reported = set(check(corrupted)) - set(check(run))
    assert reported, f"{check.__name__} did not notice"


def test_every_check_has_a_corruption():
    assert set(CORRUPTIONS.values()) == set(CHECKS)
