"""Checks that enough brokers remain when any one host is lost.

This is decided from the files, because a stack that is too small cannot run the scenarios that would show it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.definitions.declared_queues import UNNAMED
from pytest_rmqha.formats.definitions.definitions import find_entry_line, get_queue_type, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.queue import LossyQueues, describe
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.preflight.peers import PAUSE_NODES_PREFIX, STRATEGY_KEY

CHECKER = "enough_brokers_remain"
ADD_BROKERS = "Run at least three brokers, each on its own host."
NO_EXPORT = "but no export of the definitions was given, so it is unknown whether a policy mirrors queues"
ADD_EXPORT = "Run rabbitmqctl export_definitions export.json on a broker, and add that file to the folder."
NAME_EXPORT = "Run rabbitmqctl export_definitions on a broker, and name the file under 'definitions:' in rmqha.yaml."
LIST_HOSTS = "List nodes of two or more hosts."


class _StopReason(NamedTuple):
    """Why the remaining brokers stop serving. ``clause`` continues "losing HOST leaves N of M brokers"."""

    clause: str
    location: Location | None = None


_NO_MIRRORS = _StopReason("but no policy mirrors queues, and every other replicated queue needs a majority")


def check_redundancy(files: Configuration, series: Series, lossy: Sequence[LossyQueues] = ()) -> Verdict:
    """Fail if the loss of some host must stop the service. Only faults can show that the remaining brokers do serve."""
    brokers = files.topology.brokers
    broker_addresses = {broker.address for broker in brokers}
    hosts = [host for host in files.topology.hosts if host.address in broker_addresses]
    if len(hosts) == 1:
        layout = "the deployment has only one broker" if len(brokers) == 1 else f"all brokers run on {hosts[0].name}"
        return _fail(f"{layout}, whose loss stops every client", ADD_BROKERS, _locate_replicas(files))

    for host in hosts:
        remaining = [broker.service for broker in brokers if broker.address != host.address]
        if reasons := _find_stop_reasons(files, remaining, series, lossy):
            loss = f"losing {host.name} leaves {len(remaining)} of {len(brokers)} brokers"
            if reasons == [_NO_MIRRORS] and _lacks_export(files):
                fix = ADD_EXPORT if files.deployment.software.is_package else NAME_EXPORT
                return Verdict(Outcome.UNDECIDED, CHECKER, f"{loss}, {NO_EXPORT}", fix=fix)
            remedy = _choose_fix(files, remaining)
            locations = _locate_replicas(files) if remedy == ADD_BROKERS else []
            locations += [reason.location for reason in reasons if reason.location]
            return _fail(f"{loss}, {reasons[0].clause}", remedy, locations)

    layout = f"{format_count(len(brokers), 'broker')} on {len(hosts)} hosts"
    return Verdict(Outcome.HELD, CHECKER, f"{layout}; enough of them remain when any one host is lost")


def _locate_replicas(files: Configuration) -> list[Location]:
    """Return the line that sets the number of brokers, if one does."""
    orchestration = files.deployment.orchestration
    return [orchestration.replicas] if orchestration else []


def _find_stop_reasons(
    files: Configuration, remaining: Sequence[str], series: Series, lossy: Sequence[LossyQueues]
) -> list[_StopReason]:
    """Return why the service stops when only the ``remaining`` brokers are up, or nothing if it continues."""
    pauses = []
    for broker in remaining:
        if pause := _find_pause(files, broker, remaining):
            pauses.append(pause)
    all_brokers_pause = len(pauses) == len(remaining)

    reasons: list[_StopReason] = []
    if series.has_partition_strategies and all_brokers_pause:
        reasons += pauses
    if not _is_majority(files, remaining):
        reasons += _find_majority_needs(files, series, lossy)
    return reasons


def _lacks_export(files: Configuration) -> bool:
    """Return whether the policies are unknown: servers keep them in their database, or a skipped job sets them."""
    deployment = files.deployment
    return bool(deployment.skipped_setup) or (deployment.software.is_package and not files.definitions)


def _is_majority(files: Configuration, remaining: Sequence[str]) -> bool:
    return 2 * len(remaining) > len(files.topology.brokers)


def _choose_fix(files: Configuration, remaining: Sequence[str]) -> str:
    """Return the advice. If a majority remains, only the list of ``pause_if_all_down`` can have stopped it."""
    return LIST_HOSTS if _is_majority(files, remaining) else ADD_BROKERS


def _fail(reason: str, fix: str, locations: Sequence[Location] = ()) -> Verdict:
    distinct_locations = tuple(dict.fromkeys(locations))
    return Verdict(Outcome.BROKEN, CHECKER, reason, locations=distinct_locations, fix=fix, severity=Severity.OUTAGE)


def _find_pause(files: Configuration, broker: str, remaining: Sequence[str]) -> _StopReason | None:
    """Return why a broker pauses when only ``remaining`` are up, or None if it does not."""
    settings = read_settings(files.brokers[broker])
    strategy = settings.values.get(STRATEGY_KEY)
    if strategy is None:
        return None
    fix = _choose_fix(files, remaining)
    location = locate(strategy.file, strategy.line, f"{STRATEGY_KEY} = {strategy.value}", why="", fix=fix)

    if strategy.value == "pause_minority" and not _is_majority(files, remaining):
        return _StopReason("so pause_minority pauses the rest", location)
    if strategy.value == "pause_if_all_down":
        # RabbitMQ ignores listed nodes that are not members, and never pauses if none is.
        listed = {setting.value for setting in settings.with_prefix(PAUSE_NODES_PREFIX)}
        members = {service for service, node in files.node_names.items() if node in listed}
        if members and members.isdisjoint(remaining):
            return _StopReason("none of which pause_if_all_down lists, so they pause", location)
    return None


def _find_majority_needs(files: Configuration, series: Series, lossy: Sequence[LossyQueues]) -> Iterator[_StopReason]:
    """Yield what stops without a majority."""
    series_supports_mirrors = Series(series.name).has_mirrors  # ``series`` also reflects this stack's policies
    if series.metadata_needs_majority:
        yield _StopReason("but Khepri needs a majority")
    elif not series_supports_mirrors:
        yield _StopReason(f"but every replicated queue of RabbitMQ {series.name} needs a majority")
    elif not series.has_mirrors:
        yield _NO_MIRRORS
    if reason := _find_queue_needing_majority(files, lossy):
        yield reason


def _find_queue_needing_majority(files: Configuration, lossy: Sequence[LossyQueues]) -> _StopReason | None:
    """Report the first quorum queue or stream that is not declared lossy.

    A queue whose type comes from a default is left to scenario G4, which asks the broker.
    """
    for file in files.definitions:
        for entry in read_definitions(file).get("queues", ()):
            vhost = str(entry.get("vhost"))
            name = str(entry.get("name", UNNAMED))
            kind = get_queue_type(entry)
            if kind in ("quorum", "stream") and not any(queues.matches(vhost, name) for queues in lossy):
                number = find_entry_line(file, "queues", entry, "x-queue-type")
                location = locate(file, number, f'"x-queue-type": "{kind}"', why="", fix=ADD_BROKERS)
                return _StopReason(f"but the {kind} {describe('queue', vhost, name)} needs a majority", location)
    return None
