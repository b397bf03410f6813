"""Provides for tests without a scenario id, which are the user's: each pays for its own needs, and fails by itself.

A run of scenarios checks its inputs and the machine after collection, and a problem ends the session. Here the same
checks wait until a test needs their result, and a problem is an error of that test.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

import pytest

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.errors import EngineUnavailable, HarnessError, UserInputError
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plan.selection import applicability
from pytest_rmqha.plan.selection.capabilities import CAPABILITIES
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin.collection import collecting, marker_errors
from pytest_rmqha.plugin.markers import MARKS, read
from pytest_rmqha.plugin.pytest_internals import skip_running_test
from pytest_rmqha.plugin.stash import INPUTS, SETTINGS, TOPOLOGY, is_in_charge
from pytest_rmqha.plugin.unavailable import StackUnavailable
from pytest_rmqha.plugin.usage import uses_plugin

ENGINE_REMEDY = "install and start Docker Engine with Compose v2, or set DOCKER_HOST to its address"


def begin(config: pytest.Config, items: Sequence[pytest.Item]) -> None:
    """Read the markers and the inputs, because a running test has activated the plugin."""
    scenarios = collecting.get_user_scenarios(config)
    capabilities = tuple({**CAPABILITIES, **collecting.get_user_capabilities(config)})
    for item in items:
        item.stash[MARKS] = Marks()
        if uses_plugin(item):
            item.stash[MARKS], item.stash[marker_errors.ERRORS] = read(item, scenarios, capabilities)
    collecting.load_inputs_if_possible(config, items)


def apply_markers(item: pytest.Item) -> None:
    """End a test that has an invalid marker, and skip one whose ``rmq_requires`` is not met."""
    config = item.config
    if errors := item.stash.get(marker_errors.ERRORS, []):
        pytest.fail("\n".join(errors), pytrace=False)
    marks = item.stash[MARKS]
    if not marks.requires or is_in_charge(config):
        return
    if INPUTS not in config.stash and collecting.uses_stack([item]):
        return  # the stack's fixture reports why, unless another fixture skips the test first
    if INPUTS not in config.stash:
        with reporting_to_test(config):
            collecting.load_inputs_for_plain_tests(config)
    skip_unless_requirements_are_met(item)


def skip_unless_requirements_are_met(item: pytest.Item) -> None:
    stash = item.config.stash
    marks = item.stash[MARKS]
    if not marks.requires:
        return
    capabilities = collecting.get_user_capabilities(item.config)
    if reason := applicability.explain_unmet_requirements(marks, stash[INPUTS], capabilities):
        skip_running_test(reason)


def get_topology(config: pytest.Config) -> Topology:
    """Return the topology, which may not have been read yet."""
    if TOPOLOGY not in config.stash:
        with reporting_to_test(config):
            collecting.require_supported_system()
            config.stash[TOPOLOGY] = config.hook.pytest_rmqha_topology(config=config)
    return config.stash[TOPOLOGY]


def prepare_stack(config: pytest.Config) -> None:
    """Check the inputs and the machine, and fetch the images. A run of scenarios has done so after collection."""
    if is_in_charge(config):
        return
    with reporting_to_test(config):
        if not is_disposable(config.stash[SETTINGS]):
            raise collecting.describe_unguarded_test("a test without a scenario id")
        collecting.load_inputs_for_plain_tests(config, checks_machine=True)


@contextlib.contextmanager
def reporting_to_test(config: pytest.Config) -> Iterator[None]:
    """Turn a problem with the inputs or the machine into the error of the running test."""
    try:
        yield
    except (UserInputError, HarnessError) as error:
        if is_in_charge(config):
            raise
        raise StackUnavailable(describe_problem(error)) from None


def describe_problem(error: UserInputError | HarnessError) -> str:
    """Return the message of an error. The usual advice for a missing engine assumes a clone of this project."""
    if isinstance(error, EngineUnavailable):
        error = UserInputError(error.what, error.got, error.allowed, ENGINE_REMEDY, code=error.code)
    if not isinstance(error, UserInputError):
        return str(error)
    finding, _, remedy = str(error).rpartition(". To do: ")
    return f"This test needs the RabbitMQ stack, which cannot start ({finding}): {remedy}"
