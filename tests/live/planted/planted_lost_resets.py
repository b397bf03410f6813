"""A pytest plugin that hides a VIP move from one publisher by dropping its resets. test_lost_resets.py loads it."""

from __future__ import annotations

import contextlib
import re

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.scenarios.stage import Stage

CLIENT, PUBLISHER = "rmqha-client", "p.quorum.load"


def find_publisher_port(stage):
    """Return the port of the publisher that has sent the most. Behind HAProxy, the brokers do not know it."""
    sockets = stage.vip.holder().service_control.must(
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
    """Drop the resets from just before the fault until the workload has ended."""
    workload_led_by = Stage.workload_led_by

    def make_workload(stage, *homes):
        workload = workload_led_by(stage, *homes)
        running = workload.running

        @contextlib.contextmanager
        def running_without_resets():
            with contextlib.ExitStack() as rules, running():
                rules.enter_context(drop_resets(stage, workload))
                yield workload

        workload.running = running_without_resets
        return workload

    monkeypatch.setattr(Stage, "workload_led_by", make_workload)
