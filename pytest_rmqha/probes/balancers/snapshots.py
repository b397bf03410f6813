"""Records what an operator would see: the management API behind the VIP, and HAProxy's statistics pages."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base import clock, dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import await_match, poll_until, seconds
from pytest_rmqha.probes.balancers.reaction import await_reaction
from pytest_rmqha.probes.ports.logins import Login, is_kept_out, probe_login
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node

REPORTED_WITHIN = seconds(15)  # as long as V11 gives a balancer to mark a dead broker DOWN
Pages = dict[str, dict[str, frozenset[str]]]  # balancer -> broker -> states on the statistics page


class PageComparison(NamedTuple):
    """What the statistics pages show, beside what the brokers do."""

    pages: Pages
    serving: dict[str, bool]  # broker -> whether its ports accept connections

    def agrees(self) -> bool:
        return all(page == expected_page(self.serving) for page in self.pages.values())


@dataclass(frozen=True)
class Snapshot:
    """The monitoring interfaces at one step. The last poll is kept, even if pages and brokers disagree."""

    login: Login  # through the VIP, timed from the fault or from the first attempt
    pages: Pages
    serving: dict[str, bool]  # broker -> whether its ports accept connections


class SnapshotRecorder:
    """Takes a snapshot of the monitoring interfaces at each step of the experiment."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self.by_step: dict[str, Snapshot] = {}

    def take(self, step: str, balancers: Sequence[Balancer], *, since: float) -> None:
        """Log in through the VIP, then wait until these balancers' pages match the brokers. Timeouts do not raise."""
        login = self._log_in(since)
        pages, serving = _await_pages(self._stage, balancers)
        self.by_step[step] = Snapshot(login, pages, serving)

    def _log_in(self, since: float) -> Login:
        if not has_vip_pair(self._stage):
            return Login(math.inf, why="no VIP can fail over")
        first = next(iter(self.by_step.values()), None)
        if first is None and not find_management_gaps(self._stage) and is_kept_out(self._stage):
            return Login(math.inf, is_kept_out=True)
        if first is not None and not first.login.worked:
            return first.login  # it fails even without a fault, so another attempt would only cost time
        return probe_login(self._stage, since)


def await_open_ports(stage: Stage) -> None:
    await_match(
        lambda: [str(node) for node in stage.cluster.nodes if not _serves(node)],
        lambda closed: not closed,
        what="the AMQP and management ports of every broker to open",
        within=seconds(15),
    )


def has_vip_pair(stage: Stage) -> bool:
    return stage.has_vip and len(stage.balancers) > 1


def _await_pages(stage: Stage, balancers: Sequence[Balancer]) -> PageComparison:
    """Return the statistics pages and which brokers serve, as soon as they agree or the time is up."""

    def read_states() -> PageComparison:
        serving = {str(node): _serves(node) for node in stage.cluster.nodes}
        pages = {}
        for balancer in balancers:
            pages[str(balancer)] = {str(node): balancer.sees(node) for node in stage.cluster.nodes}
        return PageComparison(pages, serving)

    what = "the statistics pages to show the state of each broker"
    began = clock.now()
    comparison = poll_until(read_states, PageComparison.agrees, what=what, within=REPORTED_WITHIN)
    is_every_haproxy_running = len(balancers) == len(stage.balancers)
    if not comparison.agrees() and is_every_haproxy_running:
        await_reaction(stage, began)  # the speed of the health checks is for V11 to judge
        return read_states()
    return comparison


def expected_page(serving: dict[str, bool]) -> dict[str, frozenset[str]]:
    """Return the states that a statistics page should show for these brokers."""
    return {broker: frozenset({"UP" if serves else "DOWN"}) for broker, serves in serving.items()}


def _serves(node: Node) -> bool:
    """Return whether both the AMQP and the management port accept connections."""
    ports = (node.services.amqp.port, node.services.management.port)
    return all(dialling.probe(node.address, port, 0.5) == PortState.OPEN for port in ports)
