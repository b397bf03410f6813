"""Parked messages are published before the clients start, and counted once the queues answer after the restart."""

import contextlib

import pytest

from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.queues import parked_messages
from pytest_rmqha.probes.queues.parked_messages import add_parked_messages, check_messages_kept
from pytest_rmqha.stack.cluster import Cluster
from tests.support.stages import make_stage, stub


@pytest.fixture
def restart(monkeypatch):
    """Return a function that runs a workload with parked messages. It returns these, and the steps in their order."""

    def run(*, version="3.10", left=100, **options):
        steps = []
        stage = make_stage(version=version)
        workload = stage.workload("load")

        @contextlib.contextmanager
        def ending_with(step):
            yield
            steps.append(step)

        def count(*_):
            steps.append("count")
            return left

        stub(stage, "replicated", return_value="parked.ha")
        stub(workload, "publish_some", side_effect=lambda *_, **__: steps.append("park"))
        stub(workload, "await_progress", side_effect=lambda **_: steps.append("progress"))
        monkeypatch.setattr(Cluster, "await_messages", lambda *_: None)
        monkeypatch.setattr(Cluster, "await_all_written", lambda _, queues: steps.extend(queues))
        monkeypatch.setattr(Cluster, "settled_messages", count)
        monkeypatch.setattr(parked_messages, "recovering_queues", lambda _stage: ending_with("queues answer"))
        workload.additions.append(lambda: ending_with("backlog is read"))

        parked = add_parked_messages(stage, workload, **options)
        with workload.running():
            steps.append("restart")
        return parked, steps

    return run


def test_messages_are_parked_before_the_load_and_counted_after_the_recovery(restart):
    _, steps = restart()

    assert steps[:4] == ["park", "park", "progress", "restart"]
    assert steps[4:] == ["backlog is read", "queues answer", "count", "count", "progress"]


@pytest.mark.parametrize(("version", "written"), [("3.10", {"quorum.load"}), ("4.3", {"quorum.load", "parked.ha"})])
def test_sudden_fault_waits_until_the_quorum_queues_are_on_disk(restart, version, written):
    _, steps = restart(version=version, sudden=True)

    assert {"quorum.load", "parked.ha"} & set(steps[: steps.index("restart")]) == written


@pytest.mark.parametrize(("left", "outcome"), [(100, Outcome.HELD), (99, Outcome.BROKEN), (101, Outcome.BROKEN)])
def test_each_queue_must_keep_exactly_its_messages(restart, left, outcome):
    parked, _ = restart(left=left)

    assert check_messages_kept(parked).outcome is outcome


@pytest.mark.parametrize(("version", "in_replicated_queue"), [("3.10", 100), ("4.3", 140)])
def test_only_a_quorum_queue_must_keep_transient_messages(restart, version, in_replicated_queue):
    parked, _ = restart(version=version, transient=40)

    assert parked.expected == {"parked.ha": in_replicated_queue, "parked.plain": 100}
