"""Shows whether the other brokers serve clients that normally stay with one, as with ``backup`` or ``balance source``.

Brokers are taken down by closing their ports. They stay in the cluster, so it keeps its majority even when only the
last ``backup`` server is left.
"""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import dataclass

from pytest_rmqha.probes.ports.amqp_ports import await_health_checks
from pytest_rmqha.testing import BROKER_KILL, Node, Stage, Symptom, experiment, ports_closed, require, seconds


@dataclass(frozen=True, kw_only=True)
class SpareBrokers:
    """Where new clients went while the brokers that they prefer were down."""

    closed: tuple[Node, ...]  # in the order in which they were taken down
    unused: tuple[Node, ...]  # the brokers that received no client, even then
    is_noticed: bool  # whether the health checks had noticed the last fault

    @property
    def is_conclusive(self) -> bool:
        """A balancer that has not noticed the fault has no reason to use another broker."""
        return self.is_noticed or not self.unused


@experiment(seconds=1, faults=[ports_closed], symptoms=[Symptom.UNUSED_BROKER])  # most stacks do not need it
def try_spare_brokers(stage: Stage) -> SpareBrokers:
    """Take the busiest broker down, and then the next, until all the others have received a client or none does."""
    within = seconds(stage.objectives(BROKER_KILL, "connecting"))
    clients = stage.sample_clients(within=within)
    require(clients, "no new client was served before the first broker was taken down")
    closed: list[Node] = []
    unused = set(stage.cluster.nodes)
    is_noticed = True

    with ExitStack() as faults:
        while clients and unused:
            busiest, _ = clients.most_common(1)[0]
            faults.enter_context(stage.chaos.inject(ports_closed(busiest)))
            closed.append(busiest)
            is_noticed = await_health_checks(stage, *closed)
            clients = stage.sample_clients(down=closed, within=within)
            unused -= {busiest, *clients}

    return SpareBrokers(closed=tuple(closed), unused=tuple(sorted(unused, key=str)), is_noticed=is_noticed)
