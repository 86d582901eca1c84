import copy
from collections.abc import Callable, Iterator

import pytest

from .bad.checks import a_bad_job_ends_with_its_true_cause, no_child_outlives_its_failed_job
from .checks import CHECKS, every_fault_hits_work_in_flight
from .crowd.corruptions import CORRUPTIONS
from .files import checks as of_files  # noqa: F401 (registers the checks)
from .flows import checks as of_flows  # noqa: F401
from .history import Evidence
from .quota import checks as of_quota  # noqa: F401

# This run has no faults, and so no bad jobs either.
NEED_FAULTS = every_fault_hits_work_in_flight, a_bad_job_ends_with_its_true_cause, no_child_outlives_its_failed_job
GUARANTEES = [check for check in CHECKS if check not in NEED_FAULTS]


@pytest.mark.parametrize("check", [*CORRUPTIONS.values(), *GUARANTEES])
def test_guarantee(crowded_run: Evidence, check: Callable[[Evidence], Iterator[str]]) -> None:
    if violations := list(check(crowded_run)):
        pytest.fail("\n".join([f"violations: {len(violations)}", *violations[:10]]), pytrace=False)


@pytest.mark.parametrize("corrupt", CORRUPTIONS)
def test_corruption_is_reported(crowded_run: Evidence, corrupt: Callable[[Evidence], None]) -> None:
    check, corrupted = CORRUPTIONS[corrupt], copy.deepcopy(crowded_run)
    corrupt(corrupted)
    assert set(check(corrupted)) - set(check(crowded_run)), f"{check.__name__} did not notice"
