"""Describes pytest's items as the plain data that ``pytest_rmqha.plan`` takes, and stores the plan of the session."""

from __future__ import annotations

import pytest

from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.plan import build_plan
from pytest_rmqha.plan.selection.code_inspection import find_experiments, unwrap_function
from pytest_rmqha.plan.selection.experiments import estimate_from_options
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.plugin.collection.uncollected import list_collection_errors
from pytest_rmqha.plugin.markers import MARKS, is_scenario
from pytest_rmqha.plugin.stash import ACCEPTED, INPUTS, PLAN, RUN, SETTINGS
from pytest_rmqha.plugin.usage import ITEMS, uses_plugin


def describe_test(item: pytest.Item, inputs: Inputs | None) -> CollectedTest:
    """Return what a plan needs to know about an item whose markers have been read."""
    marks = item.stash[MARKS]
    function = item.function if isinstance(item, pytest.Function) else None
    fixtures = getattr(item, "fixturenames", ())
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    return CollectedTest(
        nodeid=item.nodeid,
        name=item.name,
        marks=marks,
        function=unwrap_function(function),
        experiments=tuple(find_experiments(function, fixtures, parameters)),
        uses_stack="rmq_stack" in fixtures,
        requested_duration=estimate_from_options(marks, inputs) if inputs else None,
    )


def store_plan(session: pytest.Session) -> None:
    """Build the plan from the final items, of which other plugins may have removed some after our selection.

    A session whose scenarios were refused has no plan.
    """
    config = session.config
    stash = config.stash
    items = [item for item in session.items if is_scenario(item)]
    if items and ACCEPTED not in stash:
        return
    if stash[SETTINGS].plan and ITEMS in stash:  # without a usage error, the markers of all items have been read
        items = [item for item in session.items if MARKS in item.stash and uses_plugin(item)]

    inputs = stash.get(INPUTS, None)
    deselected = stash[RUN].deselected
    stash[PLAN] = build_plan(
        stash[SETTINGS],
        [describe_test(item, inputs) for item in items],
        inputs,
        deselected=deselected,
        collection_errors=list_collection_errors(config),
    )
