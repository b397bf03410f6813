"""Source code and options for the pytest sessions that several plugin tests run."""

from __future__ import annotations

PASSING_SCENARIO = '@pytest.mark.rmq_scenario("N1")\ndef test_killed(): holds()'
VERIFY = ("-p", "pytest_rmqha.cli.verification")
WITHOUT_ENGINE = """
from pathlib import Path
import pytest
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.plugin.collection import collecting
from pytest_rmqha.plugin.lifecycle import stack_fixture

collecting._check_machine = lambda *_: None
leftovers.take_down = lambda run: Path(f"removed-{run}").touch()
"""

ROLLOUT_SCENARIOS = """
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.plugin.runtest.notes import add_runbook

@pytest.mark.rmq_scenario("R7")
@pytest.mark.rmq_requires("rollout")
@pytest.mark.rmq_fresh_cluster
def test_rollout(request):
    add_runbook(request.node, RunbookStep("reload HAProxy on <lb2>", ("/etc/a",), \
("systemctl reload haproxy",), 8, 1.5, 3))
    holds()

@pytest.mark.rmq_scenario("G11")
def test_end(): holds()
"""

UNORDERED_SCENARIOS = """
from pytest_rmqha.scenarios.experiment import experiment
from pytest_rmqha.faults.node import killed


@experiment(seconds=18)
def the_leaders_node_is_stopped(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=41)
def the_last_stopped_starts_first(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=6)
def haproxy_is_killed_on_the_holder(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=14)
def keepalived_is_stopped_on_the_holder(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=6)
def nobody_does_any_harm(stage): stage.cluster.nodes


@pytest.mark.rmq_scenario("G11")
def test_the_end(): holds()

@pytest.mark.rmq_scenario("G1")
def test_idle(): holds()

@pytest.mark.rmq_scenario("B1")
def test_cold(rmq_observe): rmq_observe(the_last_stopped_starts_first)

@pytest.mark.rmq_scenario("N2")
def test_stopped(rmq_observe): rmq_observe(the_leaders_node_is_stopped)

@pytest.mark.rmq_scenario("V1")
def test_keepalived(rmq_observe): rmq_observe(keepalived_is_stopped_on_the_holder)

@pytest.mark.rmq_scenario("V4")
def test_haproxy(rmq_observe): rmq_observe(haproxy_is_killed_on_the_holder)

@pytest.mark.rmq_scenario("G3")
def test_peace(rmq_observe): rmq_observe(nobody_does_any_harm)

@pytest.mark.rmq_scenario("K1")
def test_client(rmq_observe): rmq_observe(haproxy_is_killed_on_the_holder)

@pytest.mark.rmq_scenario("N3")
@pytest.mark.rmq_fresh_cluster
def test_fresh(): holds()

@pytest.mark.rmq_scenario("G10")
def test_the_start(): holds()
"""

LETTERED_SCENARIOS = """
def a_play(stage): pass

@pytest.mark.rmq_scenario("N1")
def test_a(): a_play; holds()

@pytest.mark.rmq_scenario("N2")
def test_b(): holds()

@pytest.mark.rmq_scenario("N3")
def test_c(): holds()

@pytest.mark.rmq_scenario("K1")
def test_d(): a_play; holds()
"""

# The variable ENDS says how each test ends, for example "test_b=broken test_d=dies".
SCENARIOS_WITH_ENDINGS = (
    (
        """
import os, sys

def ctrl_c(): raise KeyboardInterrupt
def harness_fails(): raise NotHealed("we failed")
def dies(): os._exit(9)

def ends():
    how = dict(pair.split("=") for pair in os.environ.get("ENDS", "").split())
    globals()[how.get(sys._getframe(1).f_code.co_name, "holds")]()
"""
        + LETTERED_SCENARIOS
    )
    .replace("; holds()", "; ends()")
    .replace(": holds()", ": ends()")
)
