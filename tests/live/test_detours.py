"""Faults on routes that get a link proxy temporarily, measured at the affected peer on a real stack."""

from __future__ import annotations

import time

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults import detour as faults
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.links import Detour


def measure_connect(stage: Stage) -> float:
    """Return the seconds that the load client needs to connect through the VIP and declare, or infinity."""
    started_at = time.monotonic()
    try:
        queue = {"name": "probe", "durable": True, "arguments": {}}
        stage.stack.wire.ask("declare", queues=[queue], within=30)  # type: ignore[union-attr]
    except HarnessError:
        return float("inf")
    return time.monotonic() - started_at


def test_latency_before_the_vip_delays_clients_until_it_is_healed(rmq_stage: Stage) -> None:
    rmq_stage.cluster.declare("probe")
    rmq_stage.workload("probe").prepare()
    detour = rmq_stage.detour_to_the_vip()
    before = measure_connect(rmq_stage)

    with rmq_stage.chaos.inject(_in_use(rmq_stage, detour)):
        delayed = measure_connect(rmq_stage)
        with rmq_stage.chaos.inject(faults.slowed(detour, milliseconds=150)):
            slow = measure_connect(rmq_stage)
        healed = measure_connect(rmq_stage)
    after = measure_connect(rmq_stage)

    assert max(before, delayed, healed, after) < 1.0, (before, delayed, healed, after)
    assert slow > before + 5 * 0.3, "a connection takes more than five round trips"


def test_cut_between_a_balancer_and_a_broker_affects_only_that_balancer(rmq_stage: Stage) -> None:
    first, second = rmq_stage.balancers
    broker = rmq_stage.cluster.nodes[0]
    detour = rmq_stage.detour_between(first, broker)

    with rmq_stage.chaos.inject(faults.detoured(detour)):
        await_match(
            lambda: first.sees(broker), lambda states: states == {"UP"}, what="UP by the detour", within=seconds(10)
        )
        with rmq_stage.chaos.inject(faults.cut(detour, silently=True)):
            states = await_match(
                lambda: first.backends()[f"amqp_brokers/{broker}"],
                lambda state: state == "DOWN",
                what=f"{broker} DOWN on {first}",
                within=seconds(15),
            )
            other_state = second.backends()[f"amqp_brokers/{broker}"]

    assert (states, other_state) == ("DOWN", "UP")


def _in_use(stage: Stage, detour: Detour) -> faults.Fault:
    """Make the fault's probe open a connection through the detour, which a workload would otherwise do."""
    fault = faults.detoured(detour)
    original_probe = fault.in_effect

    def in_effect() -> bool:
        measure_connect(stage)
        return original_probe()

    return faults.Fault(
        fault.title, fault.inject, fault.heal, in_effect, fault.is_gone, fault.within, fault.gone_within, fault.targets
    )
