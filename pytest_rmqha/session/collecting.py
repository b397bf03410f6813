"""Which scenarios a session runs, in which order, and what it leaves out with which reason."""

from __future__ import annotations

import pytest

from pytest_rmqha.adapters import endpoint
from pytest_rmqha.catalogue import CATALOGUE, Scenario
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.runs import records as runs_records
from pytest_rmqha.runs import shards
from pytest_rmqha.runs.records import LeftOut
from pytest_rmqha.session import agreement, order, resumed_run, selection
from pytest_rmqha.session.capabilities import Lack
from pytest_rmqha.session.markers import read
from pytest_rmqha.session.stash import (
    ACCEPTED,
    CONFIGURATION,
    ENGINE,
    LEFT_OUT,
    NOT_CHOSEN,
    RUN,
    SETTINGS,
    TOPOLOGY,
    only_looking,
)
from pytest_rmqha.stack import from_settings

DROPPED = "rmqha_dropped_scenarios"
"""What a worker of pytest-xdist says: an error there could not stop the session in plain words."""


def own_scenarios(config: pytest.Config) -> dict[str, Scenario]:
    return {scenario.id: scenario for found in config.hook.pytest_rmqha_scenarios(config=config) for scenario in found}


def own_capabilities(config: pytest.Config) -> dict[str, Lack]:
    return {
        name: lack for found in config.hook.pytest_rmqha_capabilities(config=config) for name, lack in found.items()
    }


def settle(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves in ``items`` the scenarios that run, in their order; other tests stay where they are."""
    capabilities = own_capabilities(config)
    ours = selection.read_marks(items, own_scenarios(config), capabilities)
    if not ours and not resumed_run.is_asked(config):
        return
    if hasattr(config, "workerinput"):
        selection.put_back(items, ours, [])
        getattr(config, "workeroutput", {})[DROPPED] = True
        return
    selection.refuse_repeats(config)
    try:
        if not ours:
            resumed_run.refuse_nothing(config)
        agreement.agree(config, {**CATALOGUE, **own_scenarios(config)})
        shape = config.hook.pytest_rmqha_topology(config=config)
        config.stash[TOPOLOGY] = shape
        agreement.note_what_counts(config)
        config.stash[SETTINGS] = from_settings.on_its_line(config.stash[SETTINGS], shape)
        files = from_settings.configuration(config.stash[SETTINGS], shape)
        from_settings.refuse_files(files)
        config.stash[CONFIGURATION] = files
        settled = resumed_run.settled(config).settled
        found = selection.select(ours, config.stash[SETTINGS], files, capabilities, settled)
        selection.refuse_mixed_plays(found.runs)
        resumed_run.refuse_less(config, found.runs)
        if not only_looking(config) and any("rmq_stack" in getattr(item, "fixturenames", ()) for item in found.runs):
            config.stash[ENGINE] = endpoint.describe()
            from_settings.refuse_machine(config.stash[SETTINGS], shape)
    except (UserInputError, HarnessError) as error:
        raise pytest.UsageError(str(error)) from None
    shard = config.stash[SETTINGS].shard
    if shard is not None:
        whole = {"index": shard.index, "count": shard.count, "of": shards.digest(found.whole)}
        config.stash[RUN].facts["shard"] = whole
    not_chosen = config.stash[NOT_CHOSEN]
    config.stash[LEFT_OUT][:] = [
        selection.why_anyway(one, not_chosen[one.nodeid], config.stash[SETTINGS], files, capabilities)
        if one.nodeid in not_chosen
        else one
        for one in config.stash[LEFT_OUT]
    ] + found.reasons
    if own := own_scenarios(config):
        config.stash[RUN].facts["own_scenarios"] = {name: scenario.title for name, scenario in own.items()}
    selection.put_back(items, ours, order.of_session(config, found.runs))
    if found.out:
        config.hook.pytest_deselected(items=found.out)
    config.stash[ACCEPTED] = True


def note_not_chosen(items: list[pytest.Item]) -> None:
    """What -k, -m and --deselect leave out is listed too."""
    for item in items:
        left_out = item.config.stash[LEFT_OUT]
        marks, _ = read(item, own_scenarios(item.config))
        if marks.ids and item.nodeid not in {one.nodeid for one in left_out}:
            left_out.append(LeftOut.because(runs_records.NOT_CHOSEN, item.nodeid, marks.ids, marks.kind))
            item.config.stash[NOT_CHOSEN][item.nodeid] = marks
