"""Every broker listens where the harness and the balancers look for it; who does not is named, with the lines of its files."""

from __future__ import annotations

import itertools
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence

from pytest_rmqha.adapters.route import refuse_unreachable
from pytest_rmqha.checkers.logs import failed_boots
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.errors import BudgetSpent, StackNotUp, UserInputError
from pytest_rmqha.expectations.problems import Measure, blaming
from pytest_rmqha.node import Node
from pytest_rmqha.stack.override import CLIENT_HOST, host_of
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.waiting import await_match, seconds

MAX_FAILED_BOOTS = 3
LOGS_EVERY = 15
"""Looks at the ports for each look at the logs."""


def refuse_unreachable_client(stack: Parts) -> None:
    """The load client listens nowhere: it is there as soon as it runs, and the refusal of a connection is an answer."""
    refuse_unreachable(stack.engine, "rmqha-client", host_of(stack.topology, CLIENT_HOST), 8474)


def await_listeners(stack: Parts, check: Callable[[], None] = lambda: None) -> None:
    """Wait until every broker listens. ``check`` runs before each poll and may raise to end the wait."""
    if not stack.link_map:
        refuse_unreachable_client(stack)
    closed: dict[Node, list[int]] = {}
    wanted = (stack.services.amqp.port, stack.services.management.port)
    ports = " and ".join(map(str, wanted))

    looks = itertools.count(1)

    def look() -> str:
        nonlocal closed
        check()
        for node in stack.nodes:
            if node.state() == "exited":
                with blaming([Measure.FORMED], [node.service]):
                    raise StackNotUp(f"broker {node} exited during its boot\n{stack.engine.logs(node.service, 15)}")
        found = {node: [port for port in wanted if not _open(node.address, port)] for node in stack.nodes}
        closed = {node: ports for node, ports in found.items() if ports}
        if next(looks) % LOGS_EVERY == 0:
            _refuse_failing_boots(stack, closed)
        return ", ".join(f"{node} not on {' and '.join(map(str, ports))}" for node, ports in closed.items())

    try:
        await_match(look, lambda c: not c, what=f"every broker listening on {ports}", within=seconds(120), every=0.3)
    except BudgetSpent as timeout:
        hosts = [node.service for node in closed]
        if all(_is_running(stack, node.service) for node in stack.nodes):
            if len(closed) < len(stack.nodes):
                with blaming((), hosts):
                    raise _out_of_reach(stack, closed) from None
            raise UserInputError(
                "ports of the brokers",
                f"every broker runs, and not every one listens on {ports}",
                f"AMQP on {wanted[0]} and the management API on {wanted[1]}: the harness looks through them",
                "switch the AMQP listener and the plugin rabbitmq_management on",
            ) from None
        with blaming([Measure.FORMED], hosts):
            raise StackNotUp(str(timeout)) from None


def _refuse_failing_boots(stack: Parts, nodes: Iterable[Node]) -> None:
    """A service manager starts such a broker again and again, so its container never ends."""
    for node in nodes:
        failed = failed_boots(stack.engine.logs(node.service))
        with blaming([Measure.FORMED], [node.service]):
            if len(failed) > 1 and failed[-1] == failed[-2]:
                raise StackNotUp(f"the broker ended with the same error twice while {node} booted: {failed[-1]}")
            if len(failed) >= MAX_FAILED_BOOTS:
                raise StackNotUp(f"{node} failed to boot {len(failed)} times: {failed[-1]}")


def _out_of_reach(stack: Parts, closed: Mapping[Node, Sequence[int]]) -> StackNotUp:
    """Who runs and can't be reached while others can: what its own files say is to blame."""
    reached = [stack.config_files[node.service] for node in stack.nodes if node not in closed]
    told = [
        f"broker {node} runs, and nobody reaches it on {' and '.join(map(str, ports))}"
        for node, ports in closed.items()
    ]
    error = StackNotUp("; ".join(told))
    for node in closed:
        error.locations += (
            *find_suspects([Measure.LISTENING], [stack.config_files[node.service]], stack.line, reached),
        )
    return error


def _is_running(stack: Parts, service: str) -> bool:
    return (
        stack.engine.state(service) == "running"
        and stack.engine.exec(service, "rabbitmq-diagnostics", "check_running").code == 0
    )


def _open(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=0.5).close()
    except OSError:
        return False
    return True
