"""A stack and its leases without pytest, on a fake back end."""

import contextlib
import subprocess
import sys
from datetime import date
from unittest.mock import Mock

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, StackNotUp, ToolFailed, UserInputError
from pytest_rmqha.execution import lifecycle
from pytest_rmqha.execution.lifecycle import open_stack, read_settings
from pytest_rmqha.execution.scenario import OpenStack
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.applicability import explain_deselection
from pytest_rmqha.plan.selection.capabilities import explain_unsupported
from pytest_rmqha.plan.selection.tests import Marks
from tests.support.doubles.fake_publishing import publish
from tests.support.doubles.fakes import FakeClient, FakeStack, World


@pytest.fixture
def stack():
    managed = FakeStack(World(), FakeClient())
    managed.enter_variant, managed.rebuild = Mock(), Mock()
    return OpenStack(managed, read_settings())


def test_a_sound_scenario_passes(stack):
    with stack.lease("sound") as stage:
        publish(stage)

    assert (stage.lease.safety, stack.managed.needs_rebuild) == ((), False)


@pytest.mark.parametrize("error", [None, NoVerdict("precondition"), ToolFailed("tool"), AssertionError("own")])
def test_a_loss_raises_however_the_scenario_ends(stack, error):
    with pytest.raises(InvariantNotUpheld, match="10 of 20 confirmed messages were lost"), stack.lease("x") as stage:
        publish(stage, lost=10)
        if error:
            raise error


@pytest.mark.parametrize("kind", [InvariantNotUpheld, KeyboardInterrupt])
def test_a_loss_is_noted_on_another_failure_or_an_interrupt(stack, kind):
    error = kind("the scenario's own")

    with pytest.raises(kind) as raised, stack.lease("x") as stage:
        publish(stage, lost=10)
        raise error

    assert raised.value is error
    assert "10 of 20 confirmed messages were lost" in error.__notes__[-1]


def test_messages_that_were_never_accounted_for_raise(stack):
    with pytest.raises(NoVerdict, match="never accounted for"), stack.lease("x") as stage:
        publish(stage, collect=False)


def test_a_dirty_stack_is_rebuilt_first(stack):
    stack.managed.needs_rebuild = True

    with stack.lease("x"):
        stack.managed.rebuild.assert_called_once()


@pytest.mark.parametrize(
    ("keep", "error", "is_kept"),
    [
        ("never", None, False),
        ("always", None, True),
        ("always", KeyboardInterrupt, False),
        ("always", StackNotUp, False),
        ("on-failure", None, False),
        ("on-failure", InvariantNotUpheld, True),
    ],
)
def test_the_stack_is_removed_unless_it_is_kept(monkeypatch, keep, error, is_kept):
    managed = Mock(run_preflight=lambda _: [], keep=Mock(return_value=[]))
    managed.disposable = managed
    backend = Mock(make_stack=lambda *_: managed)
    managed.start.side_effect = error if error is StackNotUp else None
    monkeypatch.setattr(lifecycle, "get_backend", lambda _: backend)

    with pytest.raises(error) if error else contextlib.nullcontext(), open_stack(read_settings(keep=keep), Mock()):
        if error:
            raise error

    assert (managed.keep.called, managed.down.called) == (is_kept, not is_kept)


def test_an_option_that_would_have_no_effect_is_refused():
    with pytest.raises(UserInputError, match="profile"):
        read_settings(profile="weekly")


@pytest.mark.slow
def test_pytest_is_not_imported():
    code = "import sys, pytest_rmqha.execution.lifecycle; sys.exit('pytest' in sys.modules)"

    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@pytest.mark.parametrize(
    "marks",
    [
        Marks(fresh_cluster=True),
        Marks(variant="autoheal"),
        *(Marks(requires=(name,)) for name in ("upgrade", "rollout", "disposable")),
    ],
)
def test_replacing_the_stack_requires_a_disposable_one(marks):
    assert "a disposable stack" in explain_unsupported(marks.capabilities, {"links"})
    assert explain_unsupported(marks.capabilities, lifecycle.get_backend(read_settings()).CAPABILITIES) == ""
    assert explain_unsupported(Marks(requires=("vip",), on_servers="one").capabilities, ()) == ""


def make_inputs(topology):
    files = Mock(topology=topology)
    return Inputs(settings=read_settings(), topology=topology, files=files, agreement=AgreementTerms(), day=date.min)


def test_the_selection_asks_the_back_end(monkeypatch):
    marks = Marks(fresh_cluster=True)
    inputs = make_inputs(Mock(balancers=()))
    assert explain_deselection(marks, inputs, {}) == ""

    monkeypatch.setattr(lifecycle.get_backend(inputs.settings), "CAPABILITIES", frozenset())

    assert "this back end does not provide" in explain_deselection(marks, inputs, {})


@pytest.mark.parametrize(("requires", "suits_stack"), [((), True), (("vip",), False)])
def test_a_scenario_of_a_larger_profile_records_whether_it_suits_the_stack(requires, suits_stack):
    marks = Marks(profile="weekly", requires=requires)

    reason = explain_deselection(marks, make_inputs(Mock(balancers=(), vip=None)), {})

    assert (reason.code, reason.suits_stack) == ("profile", suits_stack)
