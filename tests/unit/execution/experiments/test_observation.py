"""An experiment runs once per session, and every test that requests it gets its result or its error."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp
from pytest_rmqha.execution.experiments.experiment_runner import Observations
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.experiments.presentation import list_performance_rows, list_properties, present
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.plugin.runtest.observations import report_observation
from pytest_rmqha.plugin.stash import MEASURED, RUN
from pytest_rmqha.results.runs.records import Measured, Run
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History, Stream, TrafficGap
from tests.support.doubles.fakes import FakeClient, FakeStack, World


class Leases:
    """Opens bare stages and counts them. ``refuses`` is raised before the experiment, ``ends`` after it."""

    def __init__(self) -> None:
        self.opened = 0
        self.stack = FakeStack(World(), FakeClient())
        self.refuses: Exception | None = None
        self.ends: Exception | None = None

    @contextlib.contextmanager
    def open(self) -> Iterator[Stage]:
        self.opened += 1
        if self.refuses is not None:
            raise self.refuses
        timeline = self.stack.timeline
        begin = timeline.add("scenario.begin", "p").at
        yield Stage("p", self.stack, self.stack.cluster, Chaos(timeline), begin)
        if self.ends is not None:
            raise self.ends


@pytest.fixture
def leases() -> Leases:
    return Leases()


def test_experiment_runs_once_however_often_it_is_requested(leases: Leases) -> None:
    ran: list[str] = []

    def experiment(stage: Stage) -> list[str]:
        ran.append(stage.name)
        return ran

    observations = Observations()
    first, second = (observations.of(experiment, leases.open) for _ in range(2))

    assert first is second
    assert first.outcome() is ran
    assert (ran, leases.opened) == (["p"], 1)


def test_each_experiment_has_its_own_observation(leases: Leases) -> None:
    observations = Observations()

    def first_experiment(_stage: Stage) -> int:
        return 1

    def second_experiment(_stage: Stage) -> int:
        return 2

    assert [
        observations.of(experiment, leases.open).outcome()
        for experiment in (first_experiment, second_experiment, first_experiment)
    ] == [1, 2, 1]
    assert leases.opened == 2


def test_new_session_runs_the_experiment_again(leases: Leases) -> None:
    def experiment(_stage: Stage) -> None: ...

    Observations().of(experiment, leases.open)
    Observations().of(experiment, leases.open)

    assert leases.opened == 2


@pytest.mark.parametrize("error", [InvariantNotUpheld("two leaders"), AssertionError("1 != 2"), KeyError("q")])
def test_experiment_error_is_raised_for_every_test(leases: Leases, error: Exception) -> None:
    def experiment(_stage: Stage) -> None:
        raise error

    observations = Observations()
    for _ in range(2):
        with pytest.raises(type(error)) as caught:
            observations.of(experiment, leases.open).outcome()
        assert caught.value is error
    assert leases.opened == 1


def test_stack_that_fails_to_start_is_requested_only_once(leases: Leases) -> None:
    leases.refuses = StackNotUp("no steady state before p")

    def experiment(_stage: Stage) -> None:
        pytest.fail("the play must not run")

    observations = Observations()
    for _ in range(2):
        observation = observations.of(experiment, leases.open)
        with pytest.raises(StackNotUp):
            observation.outcome()
    assert leases.opened == 1
    assert (observation.name, observation.history, observation.events, observation.fault_titles) == (
        "experiment",
        None,
        (),
        (),
    )


def test_teardown_error_is_raised_for_every_test(leases: Leases) -> None:
    leases.ends = InvariantNotUpheld("not whole again")

    def experiment(_stage: Stage) -> str:
        return "all well"

    observation = Observations().of(experiment, leases.open)
    assert observation.result == "all well", "the steps of an upgrade are reported from it"
    with pytest.raises(InvariantNotUpheld, match="not whole again"):
        observation.outcome()


@pytest.mark.parametrize("error", [KeyboardInterrupt, SystemExit])
def test_an_interrupt_is_not_an_observation(leases: Leases, error: type[BaseException]) -> None:
    def experiment(_stage: Stage) -> None:
        raise error

    observations = Observations()
    for _ in range(2):
        with pytest.raises(error):
            observations.of(experiment, leases.open)
    assert leases.opened == 2


def test_observation_keeps_the_events_and_the_preceding_state(leases: Leases) -> None:
    leases.stack.timeline.add("vip", "lb1", "before")

    struck: list[bool] = []

    def experiment(stage: Stage) -> None:
        with stage.chaos.inject(Fault("cut", lambda: struck.append(True), bool, lambda: bool(struck), lambda: True)):
            pass
        raise InvariantNotUpheld("lost")

    observation = Observations().of(experiment, leases.open)
    assert observation.fault_titles == ("cut",)
    assert [event.kind for event in observation.events][:2] == ["vip", "scenario.begin"]
    assert "fault.gone" in [event.kind for event in observation.events]
    assert observation.began == leases.stack.timeline.events[1].at


# reporting


def observed(history: History | None) -> Observed:
    return Observed("p", None, None, history, (), (Mock(title="a"), Mock(title="b")), 100.0, 130.0)


def make_history() -> History:
    stream = Stream("p.q", "q", 3, confirmed=Bitmap.of(0, 1), delivered=Bitmap.of(0))
    return History((stream,), window=(100.0, 110.0))


def test_figures_are_recorded_as_properties() -> None:
    assert list_properties(observed(make_history())) == [
        ("rmq.play", "p"),
        ("rmq.faults", "a; b"),
        ("rmq.attempted", "3"),
        ("rmq.confirmed", "2"),
    ]
    assert list_properties(observed(None)) == [("rmq.play", "p"), ("rmq.faults", "a; b")]


def test_phases_and_percentiles_are_properties_and_metrics() -> None:
    stalled = dataclasses.replace(
        make_history(),
        gaps=(TrafficGap("p.q", "publish", 102.0, 105.0),),
        latencies={"publish": ((101, ((2000, 4),)),)},
    )
    events = (Event(100.0, "scenario.begin", "p"), Event(102.0, "fault.injected", "a"), Event(106.0, "fault.gone", "a"))
    observation = dataclasses.replace(observed(stalled), events=events)

    reported = dict(list_properties(observation))
    assert reported["rmq.outage.1.phase.first_confirm"] == "3.000"
    assert reported["rmq.latency.confirm.before.p99_ms"] == "2.000"
    rows = list_performance_rows(observation)
    assert {row["key"] for row in rows} >= {"phase.first_confirm", "latency.confirm.before.p99", "outage.publish"}
    assert rows[0]["stop"] - rows[0]["start"] == pytest.approx(6000, abs=1)
    assert list_performance_rows(observed(None)) == []


def test_without_a_history_there_is_nothing_to_show(tmp_path: Path) -> None:
    assert present(observed(None), tmp_path) == Measured()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("history", [None, make_history()], ids=["no-load", "a-load"])
def test_the_manifest_gets_the_faults_of_every_experiment(tmp_path: Path, history: History | None) -> None:
    """This includes experiments without a workload, because a failure report lists their faults."""
    run = Run("r", tmp_path, 0.0, "")
    config = SimpleNamespace(stash=pytest.Stash(), getoption=lambda *_: None)
    config.stash[RUN] = run
    item = SimpleNamespace(stash=pytest.Stash(), config=config, user_properties=[], add_report_section=print)
    events = (Event(100, "scenario.begin", "p"), Event(102, "fault.injected", "a"), Event(106, "fault.healed", "a"))

    report_observation(item, dataclasses.replace(observed(history), events=events))  # type: ignore[arg-type]

    [fault] = run.facts["outages"]["p"]  # type: ignore[index]
    assert (fault.fault, fault.lasted, fault.seconds) == ("a", 4.0, 0.0)
    assert item.stash[MEASURED].play == "p"


def test_outage_is_the_longest_stall_of_a_publisher_or_consumer(tmp_path: Path) -> None:
    waits = dataclasses.replace(
        make_history(), gaps=(TrafficGap("p.q", "publish", 101.0, 101.3), TrafficGap("c.q", "deliver", 102.0, 108.0))
    )

    assert present(observed(waits), tmp_path).outage == pytest.approx(6.0)


def test_plot_and_ledger_are_written_once_and_attached_to_each(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    attached: list[str] = []
    monkeypatch.setattr(
        "pytest_rmqha.execution.experiments.presentation.allure.attach_file", lambda path, name: attached.append(name)
    )
    observation = observed(make_history())

    first = present(observation, tmp_path)
    plot = tmp_path / "scenarios" / "p.svg"
    plot.write_text("kept")
    second = present(observation, tmp_path)

    assert first == second
    assert first.lost == 1
    assert plot.read_text() == "kept"
    assert (tmp_path / "scenarios" / "p.txt").read_text()
    assert attached == ["timeline.svg", "ledger.txt"] * 2


def test_unread_messages_are_undecided_in_every_report(tmp_path: Path) -> None:
    history = make_history().with_more_in({"q"})

    reported = present(observed(history), tmp_path)

    assert (reported.lost, reported.undecided, reported.why_undecided) == (0, 1, "q could not be drained")
    assert "lost 0, undecided 1 (q could not be drained)" in (tmp_path / "scenarios" / "p.txt").read_text()
    assert "1 not verified (q could not be drained)" in (tmp_path / "scenarios" / "p.svg").read_text()


@pytest.mark.parametrize(("breaks", "lost", "undecided"), [(True, 0, 1), (False, 1, 0)])
def test_aborted_experiment_is_undecided_and_failed_recovery_hides_no_loss(
    leases: Leases, tmp_path: Path, breaks: bool, lost: int, undecided: int
) -> None:
    leases.ends = InvariantNotUpheld("not whole again")

    def experiment(stage: Stage) -> None:
        stage.workload("q")._history = make_history()
        if breaks:
            raise InvariantNotUpheld("no leader")

    reported = present(Observations().of(experiment, leases.open), tmp_path)

    assert (reported.lost, reported.undecided) == (lost, undecided)
    assert reported.why_undecided == ("the scenario was aborted" if breaks else "")


def test_loss_in_an_earlier_workload_of_the_experiment_counts(leases: Leases, tmp_path: Path) -> None:
    whole = Stream("p.q", "q", 1, confirmed=Bitmap.of(0), delivered=Bitmap.of(0))

    def experiment(stage: Stage) -> None:
        stage.workload("q")._history = make_history()
        stage.workload("q")._history = History((whole,), window=(110.0, 120.0))

    reported = present(Observations().of(experiment, leases.open), tmp_path)

    assert reported.lost == 1
    assert (tmp_path / "scenarios" / "p.txt").read_text().count("delivered 1, lost ") == 2
