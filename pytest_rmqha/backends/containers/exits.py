"""Detects programs that have exited permanently, so that bring-up does not wait for them."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Callable, Iterator, Sequence

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.clock import now
from pytest_rmqha.errors import StackNotUp, ToolFailed
from pytest_rmqha.expectations.problems import Problem, Symptom, blaming, find_misbehaving_hosts
from pytest_rmqha.node import Node
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.waiting import seconds

INTERVAL = 1.0  # seconds between two queries of the engine
GRACE = seconds(5)
"""How long a program may be absent: a notify script may be restarting it."""
STARTED = {"haproxy": re.compile(r"\[(ALERT|WARNING|NOTICE)\]"), "keepalived": re.compile(r"Starting Keepalived")}
"""Output such as ``[NOTICE]`` proves that a program was started. A custom image may wait for the brokers first."""


class ExitMonitor:
    """Watches the containers and the balancers' programs during one bring-up."""

    def __init__(
        self,
        nodes: Sequence[Node],
        balancers: Sequence[Balancer],
        clock: Callable[[], float] = now,
        *,
        vip: bool = True,
    ) -> None:
        self._programs = STARTED if vip else {}  # a proxy's own image may lack pgrep; the proxy is its main process
        self._nodes = nodes
        self._balancers = balancers
        self._clock = clock
        self._checked_at = -math.inf
        self._absent_since: dict[str, float] = {}

    def check(self) -> None:
        """Raise StackNotUp if a program has exited and nothing has restarted it."""
        checked_at = self._clock()
        if checked_at - self._checked_at < INTERVAL:
            return
        self._checked_at = checked_at
        with contextlib.suppress(ToolFailed):
            absent = list(self._find_absent())
            self._absent_since = {problem: self._absent_since.get(problem, checked_at) for problem in absent}
            longest_absence = checked_at - min(self._absent_since.values(), default=checked_at)
            if longest_absence >= GRACE.seconds:
                with blaming((problem.symptom for problem in absent), find_misbehaving_hosts(absent)):
                    raise StackNotUp("; ".join(absent))

    def _find_absent(self) -> Iterator[Problem]:
        for node in self._nodes:
            if node.state() == ServiceState.STOPPED:
                yield Problem(f"RabbitMQ exited on {node}", Symptom.FORMED, [node.service])
        for balancer in self._balancers:
            host = balancer.service
            if balancer.state() == ServiceState.STOPPED:
                yield Problem(f"the container of {host} exited", hosts=[host])
                continue
            for program, started in self._programs.items():
                if not balancer.runs(program) and started.search(balancer.containers.logs(host)):
                    symptom = Symptom.HAPROXY if program == "haproxy" else ""
                    yield Problem(f"{program} exited on {host}", symptom, [host])
