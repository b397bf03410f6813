"""The collection phase: validates markers and configuration, then selects and orders the scenarios."""

from __future__ import annotations

import contextlib
import importlib.util
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeVar

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.errors import ConsentRequired, HarnessError, MissingImages, UserInputError
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.output.experiments import format_duration
from pytest_rmqha.plan.plan import build_plan
from pytest_rmqha.plan.selection import applicability, choice, order
from pytest_rmqha.plan.selection.capabilities import Lack
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin.collection import marker_errors, resumed_run
from pytest_rmqha.plugin.collection.planning import describe_test
from pytest_rmqha.plugin.inputs import load_inputs
from pytest_rmqha.plugin.lifecycle.beginning import is_worker, take_charge
from pytest_rmqha.plugin.lifecycle.images import fetch_images
from pytest_rmqha.plugin.markers import MARKS, read
from pytest_rmqha.plugin.pytest_internals import is_skipped_by_marker
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    ENGINE,
    NOT_CHOSEN,
    RUN,
    SETTINGS,
    is_dry_run,
    is_in_charge,
)
from pytest_rmqha.results.model import Shard
from pytest_rmqha.results.runs import records as runs_records
from pytest_rmqha.results.runs import shards
from pytest_rmqha.results.runs.records import Deselected
from pytest_rmqha.results.runs.resume import Resumed
from pytest_rmqha.scenarios.catalogue import CATALOGUE, Scenario
from pytest_rmqha.settings import paths
from pytest_rmqha.settings.settings import Settings

Result = TypeVar("Result")
_REQUESTED: pytest.StashKey[Settings] = pytest.StashKey()
"""The settings before their release series was first resolved for plain tests."""


@dataclass(frozen=True)
class CollectedScenarios:
    """The scenarios that pytest has collected, and what the user's project defines for them."""

    scenarios: Sequence[pytest.Item]
    not_chosen: Mapping[str, Marks]
    """The markers of those that -k, -m or --deselect removed, by node id."""
    ids: set[str]
    """The ids of both."""
    user_scenarios: Mapping[str, Scenario]
    user_capabilities: Mapping[str, Lack]


def get_user_scenarios(config: pytest.Config) -> dict[str, Scenario]:
    """Return the scenarios that conftest files and other plugins define, by id."""
    scenarios = {}
    for hook_result in config.hook.pytest_rmqha_scenarios(config=config):
        for scenario in hook_result:
            scenarios[scenario.id] = _inherit_from_catalogue(scenario)
    return scenarios


def _inherit_from_catalogue(scenario: Scenario) -> Scenario:
    """Keep the traits of a shipped id that a hook describes anew, because its shipped test relies on them."""
    shipped = CATALOGUE.get(scenario.id)
    if shipped is None:
        return scenario
    return replace(scenario, traits=scenario.traits or shipped.traits, expects=scenario.expects or shipped.expects)


def get_user_capabilities(config: pytest.Config) -> dict[str, Lack]:
    """Return the capabilities that conftest files and other plugins define, by name."""
    capabilities: dict[str, Lack] = {}
    for hook_result in config.hook.pytest_rmqha_capabilities(config=config):
        capabilities.update(hook_result)
    return capabilities


def refuse_deployment_paths(config: pytest.Config, items: Sequence[pytest.Item]) -> None:
    """Raise UsageError for a deployment among the paths of tests, where pytest would ignore it."""
    settings = config.stash[SETTINGS]
    if config.args_source is not pytest.Config.ArgsSource.ARGS:
        return
    for word in config.args:
        path = (config.invocation_params.dir / word).resolve()
        if not path.is_dir() or path in (settings.own_files, settings.config_base):
            continue
        has_items = any(item.path.resolve().is_relative_to(path) for item in items)
        if not has_items and not paths.has_tests(path) and paths.has_deployment(path):
            error = UserInputError(word, "a deployment", "a path of tests", f"write --rmq-deployment={word}")
            raise pytest.UsageError(str(error))


def settle(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Reduce the scenarios in ``items`` to the selected ones, in running order. Other tests stay in place."""
    try:
        collected = _read_collection(config, items)
        _refuse_unguarded_tests(config, items, collected.scenarios)
        choice.refuse_unknown_ids(config.stash[SETTINGS], collected.ids)
        known_ids = {**CATALOGUE, **collected.user_scenarios}
        ordinary_tests = [item for item in items if not item.stash[MARKS].ids]

        if collected.scenarios or resumed_run.is_requested(config):
            marker_errors.refuse_repeats(config)
            if not collected.scenarios:
                resumed_run.refuse_empty_selection(config)
            if uses_stack(collected.scenarios) and not is_dry_run(config):
                require_supported_system()  # first, because reading the inputs may advise installing Docker
            choose = partial(_choose_scenarios, config, collected, ordinary_tests)
            ordered = _apply_inputs(config, items, known_ids, choose)
            _replace_scenarios(items, collected.scenarios, ordered)
            config.stash[ACCEPTED] = True
        elif not is_in_charge(config) and not config.stash[SETTINGS].plan:
            load_inputs_if_possible(config, items)
        elif _need_inputs(items):
            # Only ordinary tests use the stack. There is nothing to order, but the stack must be able to start.
            # A worker cannot report a usage error now, so it leaves that to the fixture.
            deferred_errors = (UserInputError, HarnessError) if is_worker(config) else ()
            with contextlib.suppress(*deferred_errors):
                _apply_inputs(config, items, known_ids, partial(_prepare_ordinary_tests, config, collected, items))
    except (UserInputError, HarnessError) as error:
        raise pytest.UsageError(str(error)) from error


def _need_inputs(items: Sequence[pytest.Item]) -> bool:
    return uses_stack(items) or any(item.stash[MARKS].requires for item in items)


def load_inputs_if_possible(config: pytest.Config, plain_tests: Sequence[pytest.Item]) -> None:
    """Load the inputs if one of the tests needs them. That test reports a problem, unless it is skipped."""
    if _need_inputs(plain_tests):
        with contextlib.suppress(UserInputError, HarnessError):
            load_inputs_for_plain_tests(config)


def load_inputs_for_plain_tests(config: pytest.Config, *, checks_machine: bool = False) -> None:
    """Load the inputs again. With ``checks_machine``, also check the engine, and fetch the images that it lacks."""
    require_supported_system()
    config.stash[SETTINGS] = config.stash.setdefault(_REQUESTED, config.stash[SETTINGS])
    known_ids = {**CATALOGUE, **get_user_scenarios(config)}
    if checks_machine:
        _apply_inputs(config, (), known_ids, partial(_validate_machine, config))
    else:
        load_inputs(config, (), known_ids)


def require_supported_system() -> None:
    """Raise UserInputError on Windows, which lacks the file locks and the signals that a stack needs."""
    if importlib.util.find_spec("fcntl") is None:
        raise UserInputError("operating system", "Windows", "Linux", "run pytest on Linux, for example in WSL 2")


def _apply_inputs(
    config: pytest.Config,
    items: Sequence[pytest.Item],
    known_ids: Collection[str],
    prepare: Callable[[Inputs], Result],
) -> Result:
    """Load the session's inputs, and pass them to ``prepare``.

    If that needs images which are missing, fetch them and begin again. A new image can state another release series,
    to which other files and scenarios apply.
    """
    requested = config.stash[SETTINGS]
    inputs = load_inputs(config, items, known_ids)
    try:
        return prepare(inputs)
    except MissingImages as missing:
        fetch_images(config, requested, inputs.topology, missing)
    config.stash[SETTINGS] = requested
    return prepare(load_inputs(config, items, known_ids))


def _read_collection(config: pytest.Config, items: Sequence[pytest.Item]) -> CollectedScenarios:
    """Store ``Marks`` on every item. Raise UsageError if a marker is invalid."""
    capabilities = get_user_capabilities(config)
    user_scenarios = get_user_scenarios(config)
    scenarios = marker_errors.read_marks(items, user_scenarios, capabilities)
    not_chosen = config.stash[NOT_CHOSEN]

    ids: set[str] = set()
    chosen_marks = [item.stash[MARKS] for item in scenarios]
    for marks in [*chosen_marks, *not_chosen.values()]:
        ids.update(marks.ids)
        user_scenarios |= {scenario.id: scenario for scenario in marks.scenarios if scenario.id not in CATALOGUE}
    return CollectedScenarios(
        scenarios=scenarios,
        not_chosen=not_chosen,
        ids=ids,
        user_scenarios=user_scenarios,
        user_capabilities=capabilities,
    )


def _choose_scenarios(
    config: pytest.Config, collected: CollectedScenarios, ordinary_tests: Sequence[pytest.Item], inputs: Inputs
) -> list[pytest.Item]:
    """Return the scenarios to run, in their order, and report the others as deselected."""
    resumed = resumed_run.load_settled(config, inputs)
    items = {describe_test(item, inputs): item for item in collected.scenarios}
    chosen = choice.select(
        list(items), inputs, collected.user_capabilities, resumed.settled, may_idle=is_worker(config)
    )

    if chosen.selected:
        take_charge(config)
    marker_errors.refuse_conflicting_markers(chosen.selected)
    resumed_run.refuse_partial_selection(resumed, chosen.selected)
    if is_in_charge(config):
        _prepare_ordinary_tests(config, collected, ordinary_tests, inputs, [items[test] for test in chosen.selected])

    deselected = config.stash[RUN].deselected
    deselected[:] = _hand_on_failures([*_refine_reasons(deselected, collected, inputs), *chosen.reasons], resumed)
    _record_facts(config, collected, inputs, chosen)
    ordered = order.sort_for_session(chosen.selected, inputs, is_worker=is_worker(config))
    if chosen.deselected:
        # note_not_chosen ignores them, because they have a reason.
        config.hook.pytest_deselected(items=[items[test] for test in chosen.deselected])
    return [items[test] for test in ordered]


def _replace_scenarios(
    items: list[pytest.Item], scenarios: Sequence[pytest.Item], ordered: Sequence[pytest.Item]
) -> None:
    """Replace ``scenarios`` in ``items`` with ``ordered``, leaving other tests in place."""
    replaced = set(scenarios)
    waiting = deque(ordered)
    placed = []
    for item in items:
        if item not in replaced:
            placed.append(item)
        elif waiting:
            placed.append(waiting.popleft())
    items[:] = placed


def _prepare_ordinary_tests(
    config: pytest.Config,
    collected: CollectedScenarios,
    ordinary_tests: Sequence[pytest.Item],
    inputs: Inputs,
    scenarios: Sequence[pytest.Item] = (),
) -> None:
    """Check the machine for the tests that will run, and skip the ordinary ones whose requirements are not met."""
    reasons = {}
    for item in ordinary_tests:
        marks = item.stash[MARKS]
        if marks.requires:
            reasons[item] = applicability.explain_unmet_requirements(marks, inputs, collected.user_capabilities)
    running = [item for item in ordinary_tests if not reasons.get(item) and not is_skipped_by_marker(item)]
    _check_machine(config, inputs, [*scenarios, *running])

    # The check comes first: it can fetch an image of another release series, after which this is called again.
    for item, reason in reasons.items():
        if reason:
            item.add_marker(pytest.mark.skip(reason=reason))


def _refuse_unguarded_tests(
    config: pytest.Config, items: Sequence[pytest.Item], scenarios: Sequence[pytest.Item]
) -> None:
    """Raise UserInputError if an ordinary test would use a stack that is not disposable."""
    if is_disposable(config.stash[SETTINGS]):
        return
    for item in items:
        if uses_stack([item]) and item not in scenarios:
            raise describe_unguarded_test(f"the test {item.nodeid}")


def describe_unguarded_test(test: str) -> UserInputError:
    expected = "scenarios only, which the safety rules cover"
    return UserInputError("--rmq-servers", test, expected, "mark it with rmq_scenario and rmq_on_servers")


def _refine_reasons(tests: Sequence[Deselected], collected: CollectedScenarios, inputs: Inputs) -> Iterator[Deselected]:
    """Yield the tests that pytest has deselected, each with its most informative reason."""
    for test in tests:
        if marks := collected.not_chosen.get(test.nodeid):
            yield applicability.refine_reason(test, marks, inputs, collected.user_capabilities)
        else:
            yield test


def _hand_on_failures(deselected: Sequence[Deselected], resumed: Resumed) -> list[Deselected]:
    """Add the failures of the earlier run, even if this session does not select or collect their tests."""
    others = [test for test in deselected if test.nodeid not in resumed.failed]
    return [*others, *resumed.failures]


def _record_facts(
    config: pytest.Config, collected: CollectedScenarios, inputs: Inputs, chosen: choice.Selection
) -> None:
    settings = inputs.settings
    facts = config.stash[RUN].facts
    if settings.shard is not None:
        facts["shard"] = Shard(settings.shard.index, settings.shard.count, shards.digest(chosen.all_shards))
    if collected.user_scenarios:
        facts["own_scenarios"] = {name: scenario.title for name, scenario in collected.user_scenarios.items()}
    if chosen.by_change is not None:
        facts["selection"] = chosen.by_change
    if settings.config_base is not None:
        facts["config_changes"] = list(inputs.deployed.changes)
    if inputs.deployed.listed_differences is not None:
        facts["differences"] = list(inputs.deployed.listed_differences)


def uses_stack(items: Sequence[pytest.Item]) -> bool:
    return any("rmq_stack" in getattr(item, "fixturenames", ()) for item in items)


def _check_machine(config: pytest.Config, inputs: Inputs, items: Sequence[pytest.Item]) -> None:
    """Check that the back end can provide a stack, if one of the tests will ask for it."""
    if is_dry_run(config) or not uses_stack(items):
        return
    try:
        _validate_machine(config, inputs)
    except ConsentRequired as proposal:
        proposed = build_plan(inputs.settings, [describe_test(item, inputs) for item in items], inputs)
        proposal.summary += "\n\n" + format_duration(proposed)
        raise


def _validate_machine(config: pytest.Config, inputs: Inputs) -> None:
    require_supported_system()
    backend = get_backend(inputs.settings)
    if description := backend.describe_machine():
        config.stash[ENGINE] = description
    backend.validate_machine(inputs.settings, inputs.topology)


def cancel_plan(config: pytest.Config) -> None:
    """Let the tests run despite ``RMQ_PLAN``, because none of the selected ones needs the plugin."""
    config.stash[SETTINGS] = replace(config.stash[SETTINGS], plan=False)


def note_not_chosen(items: list[pytest.Item]) -> None:
    """Record the scenarios that -k, -m or --deselect removed, so that reports list them."""
    for item in items:
        deselected = item.config.stash[RUN].deselected
        marks, _ = read(item, get_user_scenarios(item.config))
        if marks.ids and item.nodeid not in {test.nodeid for test in deselected}:
            deselected.append(Deselected.because(runs_records.NOT_CHOSEN, item.nodeid, marks.ids, marks.kind))
            item.config.stash[NOT_CHOSEN][item.nodeid] = marks
