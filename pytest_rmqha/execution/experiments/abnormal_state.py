"""Describes what was abnormal during an experiment's faults, for failures that no rule explains.

No verdict depends on it, and what cannot be read is left out. It uses what the watchers and the check of steady state
have read anyway. Only after a loss of messages does it query the brokers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple, TypedDict, cast

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.base.waiting import format_value
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.execution.overload import has_lost
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.results.metrics.events import is_backend_down
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import belongs_to
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.steady import VHOST_PREFIX

MAX_HAPROXY_SENTENCES = 2
MAX_NAMED_QUEUES = 2
ANSWERED_CHECKS = ("Layer7 invalid response", "Layer7 wrong status")
"""These results of a health check show that the broker was running."""
PROBE_QUEUES = ("rmqha.", "rmqha-", "aliveness-test")
"""The prefixes of queues that the harness or a health check declares."""
MEMORY_FILE_SYSTEMS = ("tmpfs", "ramfs")
LIST_DATA_FOLDERS = """\
[
  rabbit_data_coercion:to_list(Folder)
  || {App, Key} <- [{mnesia, dir}, {rabbit, data_dir}, {ra, data_dir}, {ra, wal_data_dir}, {osiris, data_dir}],
     {ok, Folder} <- [application:get_env(App, Key)]
]."""
QUOTED_FOLDER = re.compile(r'"(/[^"]*)"')  # each folder in ["/data/quorum","/data/stream"]


class SingleCopies(TypedDict):
    """The user's queues that have their only copy on one broker. Only the first few are named."""

    count: int
    names: list[str]


class _DownMark(NamedTuple):
    """A balancer has marked a broker DOWN. ``check`` and ``step`` are empty if HAProxy did not report them."""

    balancer: str
    broker: str
    check: str
    step: str


def describe_abnormal_state(stage: Stage, events: Sequence[Event]) -> tuple[str, ...]:
    """Return at most four masked sentences about an experiment that has ended."""
    own_events = [event for event in events if event.at >= stage.started]
    sentences: list[str] = []
    with warn_on_error("look for data in memory"):
        sentences += _describe_data_in_memory(stage)
    with warn_on_error("describe the brokers that HAProxy marked DOWN"):
        sentences += _describe_down_marks(stage.stack, own_events)
    with warn_on_error("describe the queues with one copy"):
        sentences += _describe_single_copies(own_events)
    return tuple(escape(clean(sentence)) for sentence in sentences)


def _find_victims(stack: LeasedStack, fault: Event) -> set[str]:
    """Return the fault's targets, both ends of each link among them, and the brokers on a targeted balancer's host."""
    victims: set[str] = set()
    for target in cast("Sequence[str]", fault.data["targets"]):
        victims.update(target.split("→"))
    addresses = {balancer.address for balancer in stack.balancers if balancer.service in victims}
    return victims | {node.service for node in stack.cluster.nodes if node.address in addresses}


def _list_down_marks(stack: LeasedStack, events: Sequence[Event]) -> Iterator[_DownMark]:
    """Yield the marks that were set during a fault, unless the broker or the balancer was a victim."""
    in_effect: set[str] = set()
    victims_by_fault: dict[str, set[str]] = {}  # a victim remains one until it has recovered
    for event in events:
        if event.kind == EventKind.FAULT_INJECTED:
            in_effect.add(event.subject)
            victims_by_fault[event.subject] = _find_victims(stack, event)
        elif event.kind == EventKind.FAULT_HEALED:
            in_effect.discard(event.subject)
        elif event.kind == EventKind.FAULT_GONE:
            victims_by_fault.pop(event.subject, None)
        elif in_effect and is_backend_down(event):
            mark = _to_down_mark(stack, event)
            if mark and not any(_is_expected(mark, victims) for victims in victims_by_fault.values()):
                yield mark


def _is_expected(mark: _DownMark, victims: set[str]) -> bool:
    """Return whether a fault explains the mark. One that names no victims may have struck any member."""
    return not victims or mark.broker in victims or mark.balancer in victims


def _to_down_mark(stack: LeasedStack, event: Event) -> _DownMark | None:
    """Return None if the server is not a broker."""
    name, _, server = event.subject.partition("/")
    if any(balancer.service == name and server in balancer.elsewhere for balancer in stack.balancers):
        return None
    address = str(event.data.get("address", ""))
    check = str(event.data.get("check", ""))
    step = str(event.data.get("step", ""))
    for node in stack.cluster.nodes:
        if belongs_to(node, server, address, port=None):
            return _DownMark(balancer=name, broker=node.service, check=check, step=step)
    return None


def _describe_down_marks(stack: LeasedStack, events: Sequence[Event]) -> list[str]:
    """Return a sentence for each group of balancers that have marked the same brokers for the same reason."""
    marks_by_view: dict[tuple[str, str], list[_DownMark]] = {}
    for mark in _list_down_marks(stack, events):
        marks_by_view.setdefault((mark.balancer, mark.check), []).append(mark)

    groups: dict[tuple[frozenset[str], str], list[_DownMark]] = {}
    for (_balancer, check), marks in marks_by_view.items():
        brokers = frozenset(mark.broker for mark in marks)
        groups.setdefault((brokers, check), []).extend(marks)
    sentences = [_format_down_marks(marks) for marks in groups.values()]
    return sentences[:MAX_HAPROXY_SENTENCES]


def _format_down_marks(marks: Sequence[_DownMark]) -> str:
    check = marks[0].check
    balancers = format_value({mark.balancer for mark in marks})
    brokers = {mark.broker for mark in marks}
    steps = {mark.step for mark in marks if mark.step}

    noun = "broker" if len(brokers) == 1 else "brokers"
    if check in ANSWERED_CHECKS:
        sentence = f"HAProxy on {balancers} marked the running {noun} {format_value(brokers)} DOWN"
    else:
        sentence = f"HAProxy on {balancers} marked {format_value(brokers)} DOWN, which the fault had not targeted"
    if check:
        sentence += f": {check}"
    if len(steps) == 1:
        sentence += f", at step {steps.pop()} of its check"
    return sentence


def find_single_copies(stack: LeasedStack) -> dict[str, SingleCopies]:
    """Return the user's queues that had one copy at the last check of steady state, by the service that holds it."""
    by_service: dict[str, SingleCopies] = {}
    with warn_on_error("find the queues with one copy"):
        services = {node.name: node.service for node in stack.cluster.nodes}
        for queue in stack.steady.last_queues:
            if not _is_users_queue(queue) or not _has_one_copy(queue):
                continue
            [holder] = Replicas.of(queue).members
            copies = by_service.setdefault(services[holder], SingleCopies(count=0, names=[]))
            copies["count"] += 1
            if len(copies["names"]) < MAX_NAMED_QUEUES:
                copies["names"].append(f"“{queue['name']}” in vhost {queue['vhost']}")
    return by_service


def _is_users_queue(queue: Mapping[str, Any]) -> bool:
    """Exclusive queues do not count, because they end with their connection."""
    is_own = queue["vhost"].startswith(VHOST_PREFIX) or queue["name"].startswith(PROBE_QUEUES)
    return not is_own and not queue.get("exclusive")


def _has_one_copy(queue: Mapping[str, Any]) -> bool:
    """Return False for an entry without statistics, which lists no replicas even if there are some."""
    statistics_key = "messages" if queue.get("type", "classic") == "classic" else "members"
    return statistics_key in queue and len(Replicas.of(queue).members) == 1


def _describe_single_copies(events: Sequence[Event]) -> list[str]:
    """Name the queues whose only copy was on a victim. Further copies do not help while the cluster is stopped."""
    by_service: dict[str, SingleCopies] = {}
    targets: set[str] = set()
    for event in events:
        if event.kind == EventKind.SCENARIO_BEGIN:
            by_service.update(cast("Mapping[str, SingleCopies]", event.data.get("single_copies", {})))
        elif event.kind == EventKind.FAULT_SEEN and not event.data.get("stops_cluster"):
            targets.update(cast("Sequence[str]", event.data["targets"]))

    holders = sorted(targets & by_service.keys())
    if not holders:
        return []
    count = sum(by_service[holder]["count"] for holder in holders)
    names = by_service[holders[0]]["names"]
    place = f"on {' or '.join(holders)}, which the fault targeted"
    if count == 1:
        return [f"The queue {names[0]} had its only copy {place}"]
    rest = f" and {count - len(names)} more" if count > len(names) else ""
    return [f"{count} queues had their only copy {place}: {', '.join(names)}{rest}"]


def _describe_data_in_memory(stage: Stage) -> list[str]:
    """After a loss that was not allowed, name the brokers of a copy that keep data on a file system in memory."""
    is_unsafe = any(verdict.outcome is Outcome.BROKEN for verdict in stage.lease.safety)
    if not (stage.is_disposable and is_unsafe and has_lost(stage.histories)):
        return []

    nodes = stage.cluster.nodes
    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(_list_folders_in_memory, nodes))
    brokers = []
    folders: set[str] = set()
    for node, in_memory in zip(nodes, answers, strict=True):
        if in_memory:
            brokers.append(node.service)
            folders.update(in_memory)
    if not brokers:
        return []
    return [f"RabbitMQ on {format_value(brokers)} keeps data in memory, not on a disk: {format_list(sorted(folders))}"]


def _list_folders_in_memory(node: Node) -> list[str]:
    try:
        folders = QUOTED_FOLDER.findall(node.evaluate(LIST_DATA_FOLDERS))
        result = node.try_run("stat", "-f", "-c", "%T %n", *folders)  # some of them may not exist
    except HarnessError:
        return []

    in_memory = []
    for line in result.out.splitlines():
        file_system, _, folder = line.partition(" ")
        if file_system in MEMORY_FILE_SYSTEMS:
            in_memory.append(folder)
    return in_memory
