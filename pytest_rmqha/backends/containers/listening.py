"""Waits for the brokers to listen on their ports, and explains why one does not."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterable, Mapping, Sequence

from pytest_rmqha import dialling
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.checkers.logs import find_failed_boots
from pytest_rmqha.config.diagnosis.rejections import explain_rejection
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.config.loading.origin import find_boot_definitions
from pytest_rmqha.errors import BudgetSpent, DefinitionsRejected, StackNotUp, UserInputError
from pytest_rmqha.expectations.problems import Symptom, blaming
from pytest_rmqha.node import Node
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.waiting import await_match, format_value, seconds

MAX_FAILED_BOOTS = 3
LOGS_EVERY = 15
"""The logs are read once per this many polls of the ports."""
BOOT_ERROR = re.compile(r"(?:Error during startup: |\s(?:exit|error|throw):)([{a-z][^\n\x1b]*)")
"""Matches ``exit:{error,<<"Validation failed">>}``. ``find_failed_boots`` truncates it, perhaps before the entry's name."""
IMPORT_FRAME = re.compile(r"\brabbit_definitions\w*:")
"""Matches ``rabbit_definitions:add_policy/3`` in a stack trace."""


def await_listeners(stack: Parts, check: Callable[[], None] = lambda: None) -> None:
    """Wait until every broker listens and its start script has finished. ``check`` runs before each poll and may raise to end the wait."""
    closed: dict[Node, list[int]] = {}
    wanted = (stack.services.amqp.port, stack.services.management.port)
    ports = " and ".join(map(str, wanted))
    polls = itertools.count(1)

    def find_closed() -> str:
        nonlocal closed
        check()
        for node in stack.nodes:
            if node.state() == ServiceState.STOPPED:
                with blaming([Symptom.FORMED], [node.service]):
                    _refuse_definitions(stack, node, "exited while booting")
                    raise StackNotUp(f"broker {node} exited while booting\n{stack.engine.logs(node.service, 15)}")
        found = {node: [port for port in wanted if not _is_open(node.address, port)] for node in stack.nodes}
        closed = {node: ports for node, ports in found.items() if ports}
        if next(polls) % LOGS_EVERY == 0:
            _refuse_failing_boots(stack, closed)
        waiting = [f"{node} is not listening on {format_value(ports)}" for node, ports in closed.items()]
        return ", ".join(
            waiting
            or [f"the start script of {node} has not finished" for node in stack.nodes if node.runs_start_script()]
        )

    try:
        await_match(
            find_closed, lambda c: not c, what=f"every broker to listen on {ports}", within=seconds(120), every=0.3
        )
    except BudgetSpent as timeout:
        hosts = [node.service for node in closed]
        if closed and all(_is_running(stack, node.service) for node in stack.nodes):
            if len(closed) < len(stack.nodes):
                with blaming((), hosts):
                    raise _make_unreachable_error(stack, closed) from None
            raise UserInputError(
                "broker ports",
                f"running brokers, none of which listens on both {ports}",
                f"AMQP on {wanted[0]} and the management API on {wanted[1]}, which the harness uses",
                "enable the AMQP listener and the rabbitmq_management plugin",
            ) from None
        with blaming([Symptom.FORMED], hosts):
            raise StackNotUp(str(timeout)) from None


def _refuse_failing_boots(stack: Parts, nodes: Iterable[Node]) -> None:
    """Raise StackNotUp for a broker that keeps failing to boot. The restart loop keeps its container running."""
    for node in nodes:
        failed = find_failed_boots(stack.engine.logs(node.service))
        with blaming([Symptom.FORMED], [node.service]):
            if len(failed) > 1 and failed[-1] == failed[-2]:
                _refuse_definitions(stack, node, "failed to boot twice")
                raise StackNotUp(f"{node} failed to boot twice with the same error: {failed[-1]}")
            if len(failed) >= MAX_FAILED_BOOTS:
                _refuse_definitions(stack, node, f"failed to boot {len(failed)} times")
                raise StackNotUp(f"{node} failed to boot {len(failed)} times: {failed[-1]}")


def _refuse_definitions(stack: Parts, node: Node, symptom: str) -> None:
    """Raise DefinitionsRejected if the broker's last boot failed on the definitions that it loads."""
    files = find_boot_definitions(stack.config_files[node.service])
    if not files:
        return
    _, heading, report = stack.engine.logs(node.service).rpartition("BOOT FAILED")
    boot_error = BOOT_ERROR.search(report)
    if not heading or boot_error is None:
        return
    rejection = explain_rejection(files, boot_error[1])
    if rejection.is_recognised or IMPORT_FRAME.search(report):
        raise DefinitionsRejected(f"{node} {symptom}, because it rejects the definitions", [rejection.location])


def _make_unreachable_error(stack: Parts, closed: Mapping[Node, Sequence[int]]) -> StackNotUp:
    """Blame the files of the running brokers that are unreachable while others are reachable."""
    files = stack.config_files
    reached = [files[node.service] for node in stack.nodes if node not in closed]
    messages = (f"broker {node} is running but unreachable on {format_value(ports)}" for node, ports in closed.items())
    error = StackNotUp("; ".join(messages))
    for node in closed:
        error.locations += (*find_suspects([Symptom.LISTENING], [files[node.service]], stack.line, reached),)
    return error


def _is_running(stack: Parts, service: str) -> bool:
    return (
        stack.engine.state(service) == ServiceState.RUNNING
        and stack.engine.exec(service, "rabbitmq-diagnostics", "check_running").code == 0
    )


def _is_open(host: str, port: int) -> bool:
    return dialling.probe(host, port, 0.5) == "open"
