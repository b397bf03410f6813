"""A pytest plugin that hides a VIP move from one publisher by dropping its resets. test_lost_resets.py loads it."""

from __future__ import annotations

import contextlib
import re

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.faults import vip as vip_faults

CLIENT, PUBLISHER = "rmqha-client", "p.quorum.load"


def find_publisher_port(stage):
    """Return the port of the publisher that has sent the most. Behind HAProxy, the brokers do not know it."""
    sockets = stage.vip.holder().containers.must(
        CLIENT, "ss", "-Htni", "state", "established", "dst", stage.vip.address
    )
    sent = {int(port): int(size) for port, size in re.findall(r":(\d+) +\S+:\d+\s+[^\n]*?bytes_sent:(\d+)", sockets)}
    assert sent, sockets
    return max(sent, key=sent.get)


@contextlib.contextmanager
def drop_resets(stage, workload):
    await_match(
        lambda: workload.progress()[PUBLISHER][0],
        lambda confirmed: confirmed > 150,
        what="confirms",
        within=seconds(20),
    )
    drops = stage.stack.filter_on(CLIENT)
    drops.drop([("input", f"tcp dport {find_publisher_port(stage)} tcp flags & rst == rst")])
    try:
        yield
        assert drops.dropped(), "no reset was dropped, so the case was not forced"
    finally:
        drops.lift()


@pytest.fixture(autouse=True)
def _plant(monkeypatch):
    """The experiments are imported late, because only collection puts them on the path."""
    import test_7_balancers as failover

    run_failover = failover.run_failover

    def run_without_resets(stage, workload, make_fault):
        with contextlib.ExitStack() as rules:

            def drop_and_make_fault(holder, vip):
                rules.enter_context(drop_resets(stage, workload))
                return make_fault(holder, vip)

            assert make_fault is vip_faults.keepalived_stopped
            return run_failover(stage, workload, drop_and_make_fault)

    monkeypatch.setattr(failover, "run_failover", run_without_resets)
