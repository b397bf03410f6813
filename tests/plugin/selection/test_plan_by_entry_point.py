"""Which of the shipped scenarios run with which entry point."""

from __future__ import annotations

import functools
import os
import re
import tempfile
from pathlib import Path

import pytest

from tests.plugin.bad_input import machine

ROOT = Path(__file__).parents[3]
PLANNED = re.compile(r"^ +\d+ ((?:[A-Z]\d+ )+) *(?:demonstration|scenario)\b", re.MULTILINE)
PLUGIN = """
from dataclasses import replace

from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.backends.containers.backend import declared_topology


def pytest_rmqha_topology(config):
    pair = declared_topology(config.stash[SETTINGS], with_docker=False)
    first = pair.balancers[0]
    return replace(pair, {changes})
"""
CHANGES = {
    "VIP pair": "",
    "VIP on one host": "balancers=(first,)",
    "one HAProxy": "vip=None, balancers=(first,)",
    "two HAProxies": "vip=None",
    "nginx": "vip=None, balancers=(replace(first, program='nginx'),), entry_port=5672",
    "brokers": "vip=None, balancers=()",
}
OF_HAPROXY = {"G23", "V10", "V11", "V12", "V18", "V20", "P16"}
OF_KEEPALIVED = {"L6", "G7", "G8", "K13", "V1", "V2", "V3", "V4", "V5", "V6", "V8", "V19", "V21", "V23", "V28"}


@functools.cache
def plan(entry: str) -> tuple[frozenset[str], str]:
    """Return the ids of the planned scenarios, and the output."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "entry_point.py").write_text(PLUGIN.format(changes=CHANGES[entry]), encoding="utf-8")
        options = ["--rmq-version=4.3", "--rmq-profile=weekly", "--rmq-plan", "-v", "-o", f"pythonpath={folder}"]
        arguments = ["suites/", "-p", "no:cacheprovider", "-p", "entry_point", *options]
        result = machine.run("session", arguments, ROOT, environment)
    assert result.code == 0, result.text
    return frozenset(name for names in PLANNED.findall(result.out) for name in names.split()), result.out


@pytest.mark.slow
def test_vip_pair_runs_all_promises_except_single_point_of_failure() -> None:
    ids, output = plan("VIP pair")

    assert ids >= {"G1", "G6", "G9", "N1", "P7", "B1", "C14", "K9", *OF_HAPROXY, *OF_KEEPALIVED}
    assert "deselected G13: two balancers share a VIP" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("entry", "lost", "gained", "reason"),
    [
        ("VIP on one host", set(), {"G13"}, "requires at least 2 balancers"),
        ("one HAProxy", set(), {"G13"}, "requires a VIP"),
        ("two HAProxies", set(), {"G13"}, "requires a VIP"),
        ("nginx", OF_HAPROXY, {"G13"}, "requires HAProxy (3node has nginx"),
        ("brokers", {"G6", "V17", *OF_HAPROXY}, set(), "requires a proxy (3node has none)"),
    ],
)
def test_only_promises_about_missing_entry_point_features_are_deselected(
    entry: str, lost: set[str], gained: set[str], reason: str
) -> None:
    ids, output = plan(entry)

    assert ids == plan("VIP pair")[0] - OF_KEEPALIVED - lost | gained
    assert reason in output
