"""A run records which of keepalived's checks pass in the copy before any fault."""

from types import SimpleNamespace

from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, Effect
from pytest_rmqha.plugin.lifecycle.stack_fixture import _record_keepalived_checks
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from tests.support.doubles.fakes import World
from tests.support.run_settings import make_settings


def test_replaced_check_is_recorded_as_not_passing():
    world = World()
    world.containers.lines = {
        "lb1": ["VRRP_Script(agent) succeeded", "VRRP_Script(curl) succeeded"],
        "lb2": ["VRRP_Script(curl) succeeded"],
    }
    gaps = [
        Difference(kind=kind, effect=Effect.INCOMPLETE, text="", subject=name)
        for kind, name in ((DifferenceKind.CHECK, "agent"), (DifferenceKind.PROGRAM, "curl"))
    ]
    run = SimpleNamespace(facts={"missing_parts": gaps})
    config = SimpleNamespace(stash={SETTINGS: make_settings(), RUN: run})

    _record_keepalived_checks(config, world)

    assert run.facts["keepalived_checks"] == {"lb1": {"agent": False, "curl": True}, "lb2": {"curl": True}}
