"""Says which experiments can tell a change from the deployed files. They run first, or alone with an option.

A scenario that no area lists is always affected: the checks of the healthy stack, the rollout, the larger profiles, the
application, and the user's own tests. A test shows that the lists hold the scenario that caught each mutant.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.deployment.shipped import suites_folder
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.plan.selection.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.plan.selection.tests import CollectedTest

_USER_QUEUES = {"G4", "G5", "G12", "G19", "G20", "B3", "B7", "P2", "P3", "P16", "S2", "S10", "G11"}
"""The faults during which the user's queues hold messages, or that depend on the policies."""
_IDLE_CLIENTS = {"G1", "G2"}
_EACH_PORT = {"G16", "G22"}
_EACH_BALANCER = {"G7", "G8", "G13"}
_BROKER_FAULTS = {
    *_USER_QUEUES,
    *_IDLE_CLIENTS,
    *_EACH_PORT,
    *("N1", "N2", "N5", "C9", "K1", "K12", "V11", "V12", "P7", "B1", "B13", "C14", "C17", "L1", "G23", "V28"),
}
_VIP_FAULTS = {*_EACH_BALANCER, "V1", "V2", "V4", "V6", "V28", "G23"}

SCENARIOS: Mapping[Area, Collection[str]] = {
    Area.MONITORING: (),
    Area.WEB_PORTS: (),
    Area.ACCESS: (),
    Area.ROUTES: (),
    Area.TESTED_QUEUES: (),
    # No other scenario shakes hands on each port with TLS.
    Area.CERTIFICATES: _EACH_PORT,
    Area.QUEUES: _USER_QUEUES,
    # A proxy's timeout also ends the sessions of a frozen broker.
    Area.CLIENT_TIMEOUTS: {*_IDLE_CLIENTS, "V12"},
    Area.CAPACITY: {"G5"},
    Area.PORTS: {*_EACH_PORT, *_EACH_BALANCER, "G23"},
    Area.ONE_BALANCER: {*_EACH_BALANCER, "V28"},
    Area.BROKER_FAILOVER: _BROKER_FAULTS,
    Area.PARTITIONS: _BROKER_FAULTS,
    # keepalived boots after a power cut, and may share its host with a broker.
    Area.VRRP: {*_VIP_FAULTS, "G19", "G20"},
    # A tracked script may ask for the state of a broker.
    Area.TRACKING: {*_VIP_FAULTS, "G19", "G20", "N1", "V12", "P2", "P16"},
}
"""The scenarios that can show a change of each area. Any other area can affect all of them."""
FIRST_SUSPECTS: Mapping[Area, Collection[str]] = {
    Area.BROKER_FAILOVER: {"V12", "P16"},
    Area.PARTITIONS: {"P2", "P3", "P7", "P16"},
    Area.TRACKING: _VIP_FAULTS,
    Area.OTHER_HAPROXY: {*_EACH_PORT, *_EACH_BALANCER, "V12", "G23"},
    Area.OTHER_KEEPALIVED: _VIP_FAULTS,
    Area.OTHER_RABBITMQ: _BROKER_FAULTS,
}
"""The scenarios that are most likely to show a change of a wide area."""
_LISTED = frozenset(name for names in SCENARIOS.values() for name in names)


def list_unplaced(areas: Collection[Area]) -> list[Area]:
    """Return the areas that can affect any scenario."""
    return [area for area in Area if area in areas and area not in SCENARIOS]


def rank_by_change(experiment: ExperimentGroup, areas: Collection[Area]) -> tuple[bool, bool]:
    """Return a sort key for the running order. The checks of the healthy stack stay before the faults."""
    checks_healthy_stack = not experiment.faults and _LISTED.isdisjoint(experiment.ids)
    is_first = checks_healthy_stack or _is_in(FIRST_SUSPECTS, experiment, areas)
    return not is_first, not (is_first or _is_in(SCENARIOS, experiment, areas))


def can_show(name: str, areas: Collection[Area]) -> bool:
    """Return whether a shipped scenario can tell a change of these areas from the deployed files."""
    return name not in _LISTED or any(area not in SCENARIOS or name in SCENARIOS[area] for area in areas)


def list_unaffected(tests: Sequence[CollectedTest], areas: Collection[Area]) -> list[CollectedTest]:
    """Return the tests that cannot show the change. One that observes an affected experiment is free, and stays."""
    unaffected: list[CollectedTest] = []
    for experiment in group_by_experiment(tests):
        is_affected = any(can_show(name, areas) for name in experiment.ids)
        if not is_affected and all(map(_is_shipped, experiment.tests)):
            unaffected += experiment.tests
    return unaffected


def _is_in(lists: Mapping[Area, Collection[str]], experiment: ExperimentGroup, areas: Collection[Area]) -> bool:
    return any(name in lists.get(area, ()) for area in areas for name in experiment.ids)


def _is_shipped(test: CollectedTest) -> bool:
    """Return whether the lists know what the test does. A user's own test can have a shipped id."""
    code = getattr(test.function, "__code__", None)
    return code is not None and Path(code.co_filename).resolve().is_relative_to(suites_folder().resolve())
