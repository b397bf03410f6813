"""Waits for the brokers to listen on their ports, and explains why one does not."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NoReturn

from pytest_rmqha.backends.common.quotes import pick_last_message
from pytest_rmqha.backends.common.reported_lines import locate_in_broker
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.slow_boot import BootExtender
from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import await_match, format_value, seconds
from pytest_rmqha.checkers.audit.logs import find_failed_boots
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.errors import BudgetSpent, DefinitionsRejected, StackNotUp, UserInputError
from pytest_rmqha.model.findings.problems import Symptom, blaming
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.rules.definitions.rejections import explain_rejection
from pytest_rmqha.rules.engine.suspects import find_suspects
from pytest_rmqha.stack.node import Node

MAX_FAILED_BOOTS = 3
QUOTED_LOG_LINES = 15
PROBE_TIMEOUT = 0.5  # seconds
LOGS_EVERY = 15
"""The logs are read once per this many polls of the ports."""
BOOT_ERROR = re.compile(r"(?:Error during startup: |\s(?:exit|error|throw):)([{a-z][^\n\x1b]*)")
"""Matches ``exit:{error,<<"Validation failed">>}``. ``find_failed_boots`` may cut off the entry's name."""
PROCESS_ID = re.compile(r"<[\d.]+>")
"""Matches ``<0.231.0>``, which differs from boot to boot."""
IMPORT_FRAME = re.compile(r"\brabbit_definitions\w*:")
"""Matches ``rabbit_definitions:add_policy/3`` in a stack trace."""


def await_listeners(stack: Parts, check: Callable[[], None] = lambda: None) -> None:
    """Wait until every broker listens and its start script has finished.

    ``check`` runs before each poll and may raise to end the wait.
    """
    amqp_port = stack.services.amqp.port
    management_port = stack.services.management.port
    poller = _PortPoller(stack, (amqp_port, management_port), check)
    what = f"every broker to listen on {amqp_port} and {management_port}"
    extend = BootExtender(stack.nodes, stack.timeline)
    try:
        await_match(poller.poll, lambda pending: not pending, what=what, within=seconds(120), every=0.3, extend=extend)
    except BudgetSpent as timeout:
        _raise_for_timeout(stack, poller.closed_ports, timeout)


class _PortPoller:
    """Polls the ports of booting brokers. ``closed_ports`` keeps the last result, which explains a time-out."""

    def __init__(self, stack: Parts, ports: Sequence[int], check: Callable[[], None]) -> None:
        self._stack = stack
        self._ports = ports
        self._check = check
        self._poll_count = 0
        self.closed_ports: dict[Node, list[int]] = {}

    def poll(self) -> str:
        """Return what remains to be waited for, if anything. Raise if a broker will never finish its boot."""
        self._check()
        _raise_if_broker_exited(self._stack)
        self.closed_ports = _find_closed_ports(self._stack.nodes, self._ports)
        self._poll_count += 1
        if self._poll_count % LOGS_EVERY == 0:
            raise_if_boots_keep_failing(self._stack, self.closed_ports)
        return _describe_pending(self._stack.nodes, self.closed_ports)


def _find_closed_ports(nodes: Sequence[Node], ports: Sequence[int]) -> dict[Node, list[int]]:
    """Return the closed ports of each broker that has any."""
    closed: dict[Node, list[int]] = {}
    for node in nodes:
        for port in ports:
            if not _is_open(node.address, port):
                closed.setdefault(node, []).append(port)
    return closed


def _describe_pending(nodes: Sequence[Node], closed: Mapping[Node, Sequence[int]]) -> str:
    """Return what remains to be waited for, or an empty string."""
    if closed:
        return ", ".join(f"{node} is not listening on {format_value(ports)}" for node, ports in closed.items())
    return ", ".join(f"the start script of {node} has not finished" for node in nodes if node.runs_start_script())


def _raise_for_timeout(stack: Parts, closed: Mapping[Node, Sequence[int]], timeout: BudgetSpent) -> NoReturn:
    """Raise the error that fits: the brokers are still starting, some are unreachable, or none listens."""
    hosts = [node.service for node in closed]
    if not closed or not all(_is_running(stack, node.service) for node in stack.nodes):
        with blaming([Symptom.CLUSTER_FORMATION], hosts):
            raise StackNotUp(str(timeout)) from None
    if len(closed) < len(stack.nodes):
        with blaming((), hosts):
            raise _make_unreachable_error(stack, closed) from None

    amqp_port = stack.services.amqp.port
    management_port = stack.services.management.port
    raise UserInputError(
        "broker ports",
        f"running brokers, none of which listens on both {amqp_port} and {management_port}",
        f"AMQP on {amqp_port} and the management API on {management_port}, which the run uses",
        "enable the AMQP listener and the rabbitmq_management plugin",
    ) from None


def _raise_if_broker_exited(stack: Parts) -> None:
    for node in stack.nodes:
        if node.state() == ServiceState.STOPPED:
            with blaming([Symptom.CLUSTER_FORMATION], [node.service]):
                _raise_if_definitions_rejected(stack, node, "exited while booting")
                last_lines = stack.engine.logs(node.service, QUOTED_LOG_LINES)
                reason = pick_last_message(stack.engine.logs(node.service)) or "it logged nothing"
                raise _make_boot_error(stack, node, f"broker {node} exited while booting", reason, last_lines)


def raise_if_boots_keep_failing(stack: Parts, nodes: Iterable[Node]) -> None:
    """Raise StackNotUp for a broker that keeps failing to boot. The restart loop keeps its container running."""
    for node in nodes:
        errors = find_failed_boots(stack.engine.logs(node.service))
        with blaming([Symptom.CLUSTER_FORMATION], [node.service]):
            if len(errors) > 1 and PROCESS_ID.sub("", errors[-1]) == PROCESS_ID.sub("", errors[-2]):
                _raise_if_definitions_rejected(stack, node, "failed to boot twice")
                raise _make_boot_error(stack, node, f"{node} failed to boot twice with the same error", errors[-1])
            if len(errors) >= MAX_FAILED_BOOTS:
                _raise_if_definitions_rejected(stack, node, f"failed to boot {len(errors)} times")
                raise _make_boot_error(stack, node, f"{node} failed to boot {len(errors)} times", errors[-1])


def _make_boot_error(stack: Parts, node: Node, symptom: str, reason: str, log: str = "") -> StackNotUp:
    """Return the error, with the lines that the broker's reason names."""
    error = StackNotUp(f"{symptom}: {reason}\n{log}".rstrip())
    error.reason = reason
    error.locations = tuple(locate_in_broker(reason, stack.config_files[node.service]))
    return error


def _raise_if_definitions_rejected(stack: Parts, node: Node, symptom: str) -> None:
    if location := locate_rejected_definition(stack, node):
        raise DefinitionsRejected(f"{node} {symptom}, because it rejects the definitions", [location])


def locate_rejected_definition(stack: Parts, node: Node) -> Location | None:
    """Return the entry on which the broker's last boot failed, or None unless it failed on its definitions."""
    files = find_boot_definitions(stack.config_files[node.service])
    if not files:
        return None
    _, heading, report = stack.engine.logs(node.service).rpartition("BOOT FAILED")
    boot_error = BOOT_ERROR.search(report)
    if not heading or boot_error is None:
        return None
    rejection = explain_rejection(files, boot_error[1])
    is_about_definitions = rejection.is_recognised or IMPORT_FRAME.search(report)
    return rejection.location if is_about_definitions else None


def _make_unreachable_error(stack: Parts, closed: Mapping[Node, Sequence[int]]) -> StackNotUp:
    """Blame the files of the running brokers that are unreachable while others are reachable."""
    files = stack.config_files
    reachable_files = [files[node.service] for node in stack.nodes if node not in closed]
    messages = (f"broker {node} is running but unreachable on {format_value(ports)}" for node, ports in closed.items())
    error = StackNotUp("; ".join(messages))
    for node in closed:
        error.locations += tuple(
            find_suspects([Symptom.LISTENING], [files[node.service]], stack.series, reachable_files)
        )
    return error


def _is_running(stack: Parts, service: str) -> bool:
    return (
        stack.engine.state(service) == ServiceState.RUNNING
        and stack.engine.exec(service, "rabbitmq-diagnostics", "check_running").code == 0
    )


def _is_open(host: str, port: int) -> bool:
    return dialling.probe(host, port, PROBE_TIMEOUT) == PortState.OPEN
