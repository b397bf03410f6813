"""The comparison with PerfTest: when it may run, and how its output is read."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import ToolFailed
from scripts.bench import __main__ as bench
from scripts.bench import perftest
from scripts.bench.rates import Plan


def test_the_warm_up_is_left_out():
    samples = ((9.001, 100), (10.002, 100), (11.001, 4000), (12.0, 6000))
    output = "\n".join(
        f"id: test-1, time {at:.3f} s, sent: 1 msg/s, confirmed: {n} msg/s, nacked: 0" for at, n in samples
    )

    assert perftest.read_rate(output) == 5000


def test_output_without_confirms_is_an_error():
    with pytest.raises(ToolFailed, match="no confirms"):
        perftest.read_rate("id: test-1, starting producer #0")


def test_a_changed_jar_is_refused(tmp_path):
    (tmp_path / "perf-test-2.22.1.jar").write_bytes(b"changed")

    with pytest.raises(ToolFailed, match="SHA-256"):
        perftest.fetch(tmp_path)


def test_missing_java_is_reported_and_starts_nothing(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))

    assert bench.compare_with_perftest(None, tmp_path, Plan()) == []
    assert "skipped, because Java is not installed" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("has_uplink", "machine", "obstacle"),
    [
        (True, "127.0.0.1", ""),
        (False, "127.0.0.1", "the stack has no uplink"),
        (True, "198.19.255.254", "the stack's uplink is on another machine"),
    ],
)
def test_perftest_needs_this_machine_on_the_uplink(has_uplink, machine, obstacle):
    hosts, addresses = SimpleNamespace(has_uplink=lambda: has_uplink), SimpleNamespace(machine=machine)
    stack = SimpleNamespace(composition=SimpleNamespace(hosts=hosts, addresses=addresses))

    assert perftest.explain_missing_route(stack) == obstacle
