"""Checks that enough brokers remain when any one host is lost. No fault can show this on a stack that is too small for it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.lint.peers import KEY, PREFERRED
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.definitions import find_entry_line, get_queue_type, read_definitions
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.location import Location
from pytest_rmqha.queues.queue import LossyQueues, describe

CHECKER = "enough_brokers_remain"
ADD_BROKERS = "Run at least three brokers, each on its own host."
LIST_HOSTS = "List nodes of two or more hosts."


def check_redundancy(files: Configuration, line: Line, lossy: Sequence[LossyQueues] = ()) -> Verdict:
    """Fail if the loss of some host must stop the service. Whether the remaining brokers do serve is for faults to show."""
    brokers = files.topology.brokers
    hosts = [host for host in files.topology.hosts if any(broker.address == host.address for broker in brokers)]
    if len(hosts) == 1:
        found = "the deployment has only one broker" if len(brokers) == 1 else f"all brokers run on {hosts[0].name}"
        return _fail(f"{found}, whose loss stops every client", ADD_BROKERS)
    for host in hosts:
        remaining = [broker.service for broker in brokers if broker.address != host.address]
        has_majority = 2 * len(remaining) > len(brokers)
        pauses = [_find_pause(files, name, remaining, has_majority) for name in remaining]
        causes = [] if has_majority else list(_find_majority_needs(files, line, lossy))
        if line.has_partition_strategies and all(pauses):
            causes[:0] = filter(None, pauses)
        if causes:
            left = f"losing {host.name} leaves {len(remaining)} of {len(brokers)} brokers"
            remedy = LIST_HOSTS if has_majority else ADD_BROKERS
            return _fail(f"{left}, {causes[0][0]}", remedy, *dict.fromkeys(one for _, one in causes if one))
    found = f"{format_count(len(brokers), 'broker')} on {len(hosts)} hosts"
    return Verdict(Outcome.HELD, CHECKER, f"{found}; enough of them remain when any one host is lost")


def _fail(reason: str, fix: str, *locations: Location) -> Verdict:
    return Verdict(Outcome.BROKEN, CHECKER, reason, locations=locations, fix=fix)


def _find_pause(
    files: Configuration, broker: str, remaining: Sequence[str], has_majority: bool
) -> tuple[str, Location] | None:
    """Return why a broker pauses when only ``remaining`` are up, and the line that makes it."""
    values = read_settings(files.brokers[broker]).values
    if (setting := values.get(KEY)) is None:
        return None
    fix = LIST_HOSTS if has_majority else ADD_BROKERS
    location = locate(setting.file, setting.line, f"{KEY} = {setting.value}", why="", fix=fix)
    if setting.value == "pause_minority" and not has_majority:
        return "so pause_minority pauses the rest", location
    if setting.value == "pause_if_all_down":
        # RabbitMQ ignores listed nodes that are not members, and never pauses if none is.
        listed = {one.value for key, one in values.items() if key.startswith(PREFERRED)}
        members = {service for service, node in files.node_names.items() if node in listed}
        if members and members.isdisjoint(remaining):
            return "none of which pause_if_all_down lists, so they pause", location
    return None


def _find_majority_needs(
    files: Configuration, line: Line, lossy: Sequence[LossyQueues]
) -> Iterator[tuple[str, Location | None]]:
    """Yield what stops without a majority. A queue whose type comes from a default is left to G4, which asks the broker."""
    if line.metadata_needs_majority:
        yield "but Khepri needs a majority", None
    elif not Line(line.name).has_mirrors:
        yield f"but every replicated queue of RabbitMQ {line.name} needs a majority", None
    elif not line.has_mirrors:
        yield "but no policy mirrors queues, and every other replicated queue needs a majority", None
    for file in files.definitions:
        for entry in read_definitions(file).get("queues", ()):
            vhost, name, kind = str(entry.get("vhost")), str(entry.get("name")), get_queue_type(entry)
            if kind in ("quorum", "stream") and not any(one.matches(vhost, name) for one in lossy):
                number = find_entry_line(file, "queues", entry, "x-queue-type")
                location = locate(file, number, f'"x-queue-type": "{kind}"', why="", fix=ADD_BROKERS)
                yield f"but the {kind} {describe('queue', vhost, name)} needs a majority", location
                return
