"""Detects programs that have exited permanently, so that bring-up does not wait for them."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator, Sequence

from pytest_rmqha.backends.common.quotes import find_start_error, pick_last_message
from pytest_rmqha.backends.common.reported_lines import locate_in_balancer
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import StackNotUp, ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.problems import Problem, Symptom, blaming, find_misbehaving_hosts
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.node import Node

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
        read_files: Callable[[str], Sequence[ConfigFile]] = lambda _: (),
    ) -> None:
        # Without a VIP, the proxy is the main process, so its container's state is enough.
        self._programs = STARTED if vip else {}
        self._nodes = nodes
        self._balancers = balancers
        self._clock = clock
        self._read_files = read_files  # those of a balancer, as its container has them
        self._reasons: dict[Problem, str] = {}
        self._checked_at: float | None = None
        self._absent_since: dict[Problem, float] = {}  # when each current problem was first seen

    def check(self) -> None:
        """Raise StackNotUp if a program has exited and nothing has restarted it."""
        checked_at = self._clock()
        if self._checked_at is not None and checked_at - self._checked_at < INTERVAL:
            return
        self._checked_at = checked_at
        with contextlib.suppress(ToolFailed):
            absent = list(self._find_absent())
            self._update_absences(absent, checked_at)
            if any(checked_at - since >= GRACE.seconds for since in self._absent_since.values()):
                with blaming((problem.symptom for problem in absent), find_misbehaving_hosts(absent)):
                    raise self._make_error(absent)

    def _make_error(self, absent: Sequence[Problem]) -> StackNotUp:
        """Return the error with each program's own reason once, and the lines that it names."""
        texts = []
        quoted: list[str] = []
        locations = []
        for problem in absent:
            reason = self._reasons.get(problem, "")
            if reason:
                locations += locate_in_balancer(reason, self._read_files(problem.hosts[0]))
            if reason and reason not in quoted:
                quoted.append(reason)
                texts.append(f"{problem.text}: {reason}")
            else:
                texts.append(problem.text)
        error = StackNotUp("; ".join(texts))
        error.reason = next(iter(quoted), "")
        error.locations = tuple(dict.fromkeys(locations))
        return error

    def _update_absences(self, absent: Sequence[Problem], checked_at: float) -> None:
        """Start timing the new absences, and forget those of programs that have come back."""
        earlier = self._absent_since
        self._absent_since = {problem: earlier.get(problem, checked_at) for problem in absent}

    def _find_absent(self) -> Iterator[Problem]:
        """Yield a problem for each container that has exited, and each program that was started and is gone."""
        for node in self._nodes:
            if node.state() == ServiceState.STOPPED:
                yield Problem(f"RabbitMQ exited on {node}", Symptom.CLUSTER_FORMATION, (node.service,))
        for balancer in self._balancers:
            host = balancer.service
            if balancer.state() == ServiceState.STOPPED:
                problem = Problem(f"the container of {host} exited", hosts=(host,))
                self._reasons[problem] = pick_last_message(balancer.service_control.logs(host)) or "it logged nothing"
                yield problem
                continue
            for program, started in self._programs.items():
                if program in balancer.scripted_programs:
                    continue
                if not balancer.runs(program) and started.search(log := balancer.service_control.logs(host)):
                    symptom = Symptom.HAPROXY if program == "haproxy" else ""
                    problem = Problem(f"{program} exited on {host}", symptom, (host,))
                    self._reasons[problem] = find_start_error(log, program)
                    yield problem
