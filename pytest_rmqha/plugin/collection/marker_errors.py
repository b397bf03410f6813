"""Rejects invalid markers, and anything that would retry a verdict, before the stack starts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from pytest_rmqha.plan.selection.capabilities import CAPABILITIES, Lack
from pytest_rmqha.plan.selection.experiments import group_by_experiment
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.plugin.markers import MARKS, read
from pytest_rmqha.plugin.stash import read_optional_ini
from pytest_rmqha.scenarios.catalogue import Scenario

MAX_MARKER_ERRORS = 20
ERRORS: pytest.StashKey[list[str]] = pytest.StashKey()
"""The messages about the invalid markers of a plain test, if they are read only while the tests run."""
RERUN_OPTIONS = ("reruns", "retries", "force_flaky")
INSTEAD_OF_SKIP = "use rmq_requires or rmq_profile, so that the report lists the reason"
REFUSED_MARKS = {
    "flaky": "a verdict is never retried",
    "xfail": "an expected failure is written as a demonstration, which asserts the damage and passes",
    "skip": INSTEAD_OF_SKIP,
    "skipif": INSTEAD_OF_SKIP,
}


def read_marks(
    items: Sequence[pytest.Item], scenarios: Mapping[str, Scenario], user_capabilities: Mapping[str, Lack]
) -> list[pytest.Item]:
    """Store ``Marks`` on every item and return the scenarios. Raise UsageError with all marker errors."""
    errors: list[str] = []
    known = tuple({**CAPABILITIES, **user_capabilities})
    for item in items:
        item.stash[MARKS], item_errors = read(item, scenarios, known)
        errors += dict.fromkeys(item_errors)

    selected = [item for item in items if item.stash[MARKS].ids]
    for item in selected:
        for name, reason in REFUSED_MARKS.items():
            if item.get_closest_marker(name):
                where = f"{item.nodeid}: marker {name}"
                errors.append(str(UserInputError(where, "it on a scenario", f"none: {reason}", "remove the marker")))

    if errors:
        lines = errors[:MAX_MARKER_ERRORS]
        if len(errors) > MAX_MARKER_ERRORS:
            lines.append(f"and {len(errors) - MAX_MARKER_ERRORS} more")
        raise pytest.UsageError("\n".join(lines))
    return selected


def refuse_repeats(config: pytest.Config) -> None:
    """Raise UsageError if another plugin would rerun failed scenarios."""
    for name in RERUN_OPTIONS:
        value = config.getoption(name, None) or read_optional_ini(config, name)
        if value and str(value) not in ("0", "False"):
            option = "--" + name.replace("_", "-")
            expected = "0, because a verdict is never retried: a stack that loses messages occasionally is not safe"
            error = UserInputError(option, value, expected, f"remove {option} (also from the ini file)")
            raise pytest.UsageError(str(error))


def refuse_conflicting_markers(tests: Sequence[CollectedTest]) -> None:
    """Raise UsageError if tests that share an experiment, which runs only once, have conflicting markers."""
    for experiment in group_by_experiment(tests):
        markers = set()
        for test in experiment.tests:
            marks = test.marks
            allowed_patterns = frozenset(log.pattern.pattern for log in marks.allowed_logs)
            allowed_patterns -= {BOOT_RACE.pattern.pattern}  # the shipped faults allow it with or without a marker
            markers.add((marks.fresh_cluster, allowed_patterns, marks.vhost_like, marks.default_queue_type))
        if len(markers) > 1:
            error = UserInputError(
                f"markers of tests that share the experiment {experiment.name}",
                f"different ones on {', '.join(experiment.nodeids)}",
                "the same rmq_fresh_cluster, rmq_allows_log, rmq_vhost_like and rmq_default_queue_type on each, "
                "because it runs once",
                "put them on all of these tests",
            )
            raise pytest.UsageError(str(error))
