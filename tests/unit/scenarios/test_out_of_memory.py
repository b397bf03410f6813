"""A broker that the machine kills for lack of memory says nothing about the user's stack."""

from __future__ import annotations

from contextlib import nullcontext
from functools import partial
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, StackNotUp
from pytest_rmqha.execution import overload, scenario
from pytest_rmqha.plugin.lifecycle.start_failure import explain_start_failure
from pytest_rmqha.workload.history import History, Stream
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.leases import open_lease
from tests.support.run_settings import make_settings
from tests.support.stages import make_stage

KILLED = "start-broker: the broker ended with 137 by itself"


def make_stack(*, is_oom_killed: bool, limit: int) -> FakeStack:
    """Return a stack whose first broker was killed, with what the engine says about its container."""
    stack = FakeStack(World(), FakeClient())
    stack.logged["rmq1"] = ("broker", KILLED)
    engine = Mock()
    engine.container = lambda service: Mock(
        attrs={"State": {"OOMKilled": is_oom_killed and service == "rmq1"}, "HostConfig": {"Memory": limit}}
    )
    stack.cluster.nodes[0].service_control.was_killed_by_machine = partial(Engine.was_killed_by_machine, engine)
    return stack


def test_crash_for_lack_of_the_machines_memory_is_undecided():
    stack = make_stack(is_oom_killed=True, limit=0)

    with pytest.raises(NoVerdict, match="this machine ran out of memory, and killed rmq1;"), open_lease(stack):
        pass
    assert stack.needs_rebuild


@pytest.mark.parametrize(("is_oom_killed", "limit"), [(False, 0), (True, 256 << 20)])
def test_other_kill_or_the_users_own_limit_still_fails(is_oom_killed, limit):
    stack = make_stack(is_oom_killed=is_oom_killed, limit=limit)

    with pytest.raises(InvariantNotUpheld, match="unexpected log messages") as raised, open_lease(stack):
        pass
    assert raised.value.kinds == ("a broker that has crashed",)


def test_start_that_fails_for_lack_of_the_machines_memory_is_undecided():
    stack = make_stack(is_oom_killed=True, limit=0)

    with pytest.raises(NoVerdict, match=r"ran out of memory.*Observed: rmq1 failed to boot twice"):
        explain_start_failure(stack, Mock(), StackNotUp("rmq1 failed to boot twice"), Mock())


@pytest.mark.parametrize(
    ("is_oom_killed", "lost", "error"),
    [(True, 0, NoVerdict), (True, 1, InvariantNotUpheld), (False, 0, InvariantNotUpheld)],
)
def test_outage_after_such_a_kill_is_undecided_unless_a_message_is_lost(monkeypatch, is_oom_killed, lost, error):
    stack = make_stack(is_oom_killed=is_oom_killed, limit=0)
    stage = make_stage()
    history = History((Stream("publisher", "orders", lost, confirmed=Bitmap.first(lost)),))
    monkeypatch.setattr(type(stage), "histories", (history,))
    monkeypatch.setattr(scenario, "lease", lambda *_: nullcontext(stage))
    monkeypatch.setattr(overload, "read_cpu_times", lambda: (0, 0, 0))

    with pytest.raises(error), scenario.open_stage(stack, make_settings(), "test", (), is_loaded=False):
        await_match(lambda: False, bool, what="confirms", within=seconds(0), error=InvariantNotUpheld)

    assert stack.needs_rebuild == is_oom_killed
