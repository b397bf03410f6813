"""The collection phase: validates markers and configuration, then selects and orders the scenarios."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import ConsentRequired, HarnessError, UserInputError
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.procedures.campaign.reader import read_schedule
from pytest_rmqha.procedures.campaign.schedule import CHECKS, Repertoire
from pytest_rmqha.results.model import Shard
from pytest_rmqha.results.runs import records as runs_records
from pytest_rmqha.results.runs import shards
from pytest_rmqha.results.runs.records import Deselected
from pytest_rmqha.results.runs.resume import Resumed
from pytest_rmqha.scenarios.catalogue import CATALOGUE, Scenario
from pytest_rmqha.session import agreement, ending, new_config, order, resumed_run, selection, upgrade
from pytest_rmqha.session.capabilities import Lack
from pytest_rmqha.session.experiments import group_by_experiment
from pytest_rmqha.session.markers import MARKS, read
from pytest_rmqha.session.output import plan
from pytest_rmqha.session.stash import (
    ACCEPTED,
    CONFIGURATION,
    DESELECTED,
    ENGINE,
    NOT_CHOSEN,
    RUN,
    SETTINGS,
    TOPOLOGY,
    is_dry_run,
)
from pytest_rmqha.settings import paths


def get_user_scenarios(config: pytest.Config) -> dict[str, Scenario]:
    """Return the scenarios that conftest files and other plugins define, by id."""
    scenarios = {}
    for hook_result in config.hook.pytest_rmqha_scenarios(config=config):
        for scenario in hook_result:
            scenarios[scenario.id] = scenario
    return scenarios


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
    capabilities = get_user_capabilities(config)
    scenarios = selection.read_marks(items, get_user_scenarios(config), capabilities)
    _refuse_unguarded_tests(config, items, scenarios)
    _refuse_unknown_ids(config, scenarios)

    is_worker = hasattr(config, "workerinput")
    if scenarios or resumed_run.is_requested(config):
        _select_scenarios(config, items, scenarios, capabilities, is_worker=is_worker)
    elif _uses_stack(items) and not is_worker:
        # Only ordinary tests use the stack. There is nothing to select, but the stack must be able to start.
        with _as_usage_error():
            _load_input(config, items)
            _check_machine(config, items)


def _select_scenarios(
    config: pytest.Config,
    items: list[pytest.Item],
    scenarios: Sequence[pytest.Item],
    capabilities: Mapping[str, Lack],
    *,
    is_worker: bool,
) -> None:
    """Validate the input, apply the selection to ``items``, and mark the run as accepted."""
    selection.refuse_repeats(config)
    with _as_usage_error():
        if not scenarios:
            resumed_run.refuse_empty_selection(config)
        files = _load_input(config, items)
        resumed = resumed_run.load_settled(config)

        settings = config.stash[SETTINGS]  # _load_input has resolved their release series
        chosen = selection.select(scenarios, settings, files, capabilities, resumed.settled, may_idle=is_worker)
        if settings.upgrade_first:
            upgrade.require_rehearsal(chosen.selected, chosen.reasons)
        selection.refuse_conflicting_markers(chosen.selected)
        resumed_run.refuse_partial_selection(config, chosen.selected)
        _check_machine(config, chosen.selected)

    _record_deselected(config, chosen, resumed, capabilities)
    _record_facts(config, chosen)
    ordered = order.sort_for_session(config, chosen.selected)
    if settings.upgrade_first:
        ordered = upgrade.put_upgrade_first(ordered)
    selection.replace_scenarios(items, scenarios, ordered)
    if chosen.deselected:
        config.hook.pytest_deselected(items=chosen.deselected)
    config.stash[ACCEPTED] = True


def _refuse_unguarded_tests(
    config: pytest.Config, items: Sequence[pytest.Item], scenarios: Sequence[pytest.Item]
) -> None:
    """Raise UsageError if an ordinary test would use a stack that is not disposable."""
    if is_disposable(config.stash[SETTINGS]):
        return
    for item in items:
        if _uses_stack([item]) and item not in scenarios:
            expected = "scenarios only, which the safety rules cover"
            remedy = "mark it with rmq_scenario and rmq_on_servers"
            raise pytest.UsageError(str(UserInputError("--rmq-servers", f"the test {item.nodeid}", expected, remedy)))


def _refuse_unknown_ids(config: pytest.Config, scenarios: Sequence[pytest.Item]) -> None:
    collected_ids: list[str] = []
    for item in scenarios:
        collected_ids += item.stash[MARKS].ids
    for marks in config.stash[NOT_CHOSEN].values():
        collected_ids += marks.ids
    with _as_usage_error():
        selection.refuse_unknown_ids(config.stash[SETTINGS], collected_ids)


def _record_deselected(
    config: pytest.Config, chosen: selection.Selection, resumed: Resumed, capabilities: Mapping[str, Lack]
) -> None:
    """List every scenario that does not run, with the most informative reason."""
    stash = config.stash
    deselected = []
    for test in stash[DESELECTED]:
        marks = stash[NOT_CHOSEN].get(test.nodeid)
        if marks is not None:
            test = selection.refine_reason(test, marks, stash[SETTINGS], stash[CONFIGURATION], capabilities)
        deselected.append(test)
    deselected += chosen.reasons

    # An earlier failure is handed on even if this session does not select or collect its test.
    stash[DESELECTED][:] = [test for test in deselected if test.nodeid not in resumed.failed]
    stash[DESELECTED].extend(resumed.failures)


def _record_facts(config: pytest.Config, chosen: selection.Selection) -> None:
    facts = config.stash[RUN].facts
    shard = config.stash[SETTINGS].shard
    if shard is not None:
        facts["shard"] = Shard(shard.index, shard.count, shards.digest(chosen.all_shards))
    if user_scenarios := get_user_scenarios(config):
        facts["own_scenarios"] = {name: scenario.title for name, scenario in user_scenarios.items()}


@contextlib.contextmanager
def _as_usage_error() -> Iterator[None]:
    try:
        yield
    except (UserInputError, HarnessError) as error:
        raise pytest.UsageError(str(error)) from error


def _uses_stack(items: Sequence[pytest.Item]) -> bool:
    return any("rmq_stack" in getattr(item, "fixturenames", ()) for item in items)


def _load_input(config: pytest.Config, items: Sequence[pytest.Item]) -> Configuration:
    """Read and check the agreement, the topology, the configuration, the application and the schedule.

    The topology, the configuration and the settings with their resolved release series are stored in the stash.
    """
    agreement.load_session_agreement(config, {**CATALOGUE, **get_user_scenarios(config)})
    topology = config.hook.pytest_rmqha_topology(config=config)
    config.stash[TOPOLOGY] = topology
    agreement.record_agreement(config)

    backend = get_backend(config.stash[SETTINGS])
    settings = backend.resolve_series(config.stash[SETTINGS], topology)
    config.stash[SETTINGS] = settings
    files = load_configuration(settings, topology)
    backend.validate_files(files)
    new_config.load_new_files(config, settings, files)
    if settings.app is not None:
        backend.validate_application(settings.app, files)
    if settings.replay is not None:
        _validate_schedule(settings.replay, topology, items)
    config.stash[CONFIGURATION] = files
    return files


def _validate_schedule(file: Path, topology: Topology, items: Sequence[pytest.Item]) -> None:
    """Raise UserInputError for a mistake in the schedule. A user's own replay may make checks of any name."""
    replays = [item.path.resolve() for item in items if "replay" in item.stash[MARKS].requires]
    is_shipped = replays and all(path.is_relative_to(shipped.suites_folder().resolve()) for path in replays)
    read_schedule(file, Repertoire.of(topology, with_disks=True), CHECKS if is_shipped else None)


def _check_machine(config: pytest.Config, items: Sequence[pytest.Item]) -> None:
    """Check that the back end can provide a stack, if one of the tests will ask for it."""
    if is_dry_run(config) or not _uses_stack(items):
        return
    settings = config.stash[SETTINGS]
    backend = get_backend(settings)
    if description := backend.describe_machine():
        config.stash[ENGINE] = description
    try:
        backend.validate_machine(settings, config.stash[TOPOLOGY])
    except ConsentRequired as proposal:
        proposal.summary += "\n\n" + plan.format_duration(group_by_experiment(items), ending.load_estimates(config))
        raise


def note_not_chosen(items: list[pytest.Item]) -> None:
    """Record the scenarios that -k, -m or --deselect removed, so that reports list them."""
    for item in items:
        deselected = item.config.stash[DESELECTED]
        marks, _ = read(item, get_user_scenarios(item.config))
        if marks.ids and item.nodeid not in {test.nodeid for test in deselected}:
            deselected.append(Deselected.because(runs_records.NOT_CHOSEN, item.nodeid, marks.ids, marks.kind))
            item.config.stash[NOT_CHOSEN][item.nodeid] = marks
