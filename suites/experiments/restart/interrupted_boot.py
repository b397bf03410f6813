"""Kill a broker twice while it boots, as a service manager with a short start timeout would."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.probes.stored_state import await_written
from experiments.restart.cold_starts import seconds_since_heal
from experiments.restart.start_alone import DISTRIBUTION, WAITING, client_ports, listening_ports
from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

Ports = frozenset[int]
BootStage = Callable[[Node, float], bool]
"""Returns whether a broker that was started at the given time has reached a stage of its boot."""
MAX_ATTEMPTS = 3
"""A boot is repeated if polling missed the stage. The last stage lasts only 0.7 s."""


@dataclass(frozen=True)
class InterruptedBoot:
    """Observations of interrupted boots."""

    history: History
    victim: str
    served: tuple[Ports, ...]  # client ports open at each kill; none if it was still booting
    healthy_after: float  # seconds from the last start until all nodes saw each other


@experiment(seconds=55)
def a_broker_is_killed_twice_while_it_boots(stage: Stage) -> InterruptedBoot:
    keeper, victim, *_ = stage.cluster.nodes
    workload = load_led_by(stage, keeper)
    boot_stages = (_is_reachable, _is_reachable if stage.line.metadata_needs_majority else _loads_tables)
    served: list[Ports] = []

    with workload.running():
        await_written(stage.cluster, "quorum.load")
        with stage.chaos.inject(_interrupt_boot(stage.cluster, victim, boot_stages, served)):
            workload.await_progress(within=seconds(15))
        healthy_after = seconds_since_heal(stage)
    return InterruptedBoot(workload.history, str(victim), tuple(served), healthy_after)


def _interrupt_boot(cluster: Cluster, node: Node, boot_stages: Sequence[BootStage], served: list[Ports]) -> Fault:
    """Kill a broker, then start it and kill it again at each of the given stages of its boot."""

    def inject() -> None:
        node.kill()
        served.extend(_start_and_kill(node, has_reached) for has_reached in boot_stages)

    title = f"{node} killed, and {len(boot_stages)} times again while it boots"
    return dataclasses.replace(killed(cluster, node), title=title, inject=inject)


def _start_and_kill(node: Node, has_reached: BootStage) -> Ports:
    """Start the broker and kill it at a boot stage. Return its open client ports: none unless every kill was late."""
    served: Ports = frozenset()
    for _ in range(MAX_ATTEMPTS):
        started = clock.now()
        node.start()
        served = _await_boot(node, started, has_reached)
        node.kill()
        if not served:
            break
    return served


def _await_boot(node: Node, since: float, has_reached: BootStage) -> Ports:
    """Wait for a boot stage. Return the open client ports, which are empty unless the stage was missed."""

    def poll() -> tuple[bool, Ports]:
        ports = listening_ports(node)
        return DISTRIBUTION in ports and has_reached(node, since), client_ports(ports)

    _, served = await_match(
        poll,
        lambda seen: seen[0] or bool(seen[1]),
        what=f"{node} to reach the middle of its boot",
        within=seconds(30),
        every=0.05,
        ignore=(ToolFailed,),
    )
    return served


def _is_reachable(_node: Node, _since: float) -> bool:
    """Return True, because the caller has already checked the distribution port."""
    return True


def _loads_tables(node: Node, since: float) -> bool:
    return any(WAITING in line for line in lines_since(node.containers, node.service, since))
