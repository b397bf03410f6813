"""A workload on a fake client requires progress at both ends, and does not count late messages as lost."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.messages.delivery import nothing_confirmed_is_lost
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.workload.workload import Access, NoProgress, Workload
from tests.support.doubles.fakes import FakeClient, FakeClock

ACCESS = Access("198.18.2.100", "u", "secret", "mine")


@pytest.fixture
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock(stride=1)
    fake_clock.hold(monkeypatch, "workload.workload")
    fake_clock.hold(monkeypatch, "workload.outstanding")
    return fake_clock


@pytest.fixture
def client() -> FakeClient:
    return FakeClient()


def load(client: FakeClient, *queues: str, **options: Any) -> Workload:
    return Workload(client, Timeline(), ACCESS, queues or ("q",), **options)


# from beginning to end


def test_workload_starts_progresses_and_stops_in_order(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client, "q", "r")

    with workload.running():
        client.asked.append(("— body —", {}))

    assert client.verbs == [
        *("reset", "open", "idle", "probe"),
        *("consume", "consume", "consume", "publish", "publish"),
        "— body —",
        *("release", "stop", "drain", "stop", "dump"),
    ]
    assert client.arguments("consume")[-1] == {"role": "held", "queue": "q", "hold": True, "prefetch": 5}
    assert client.arguments("stop") == [{"stream": "*"}, {"role": "*"}]
    assert [stream.name for stream in workload.history.streams] == ["p.q", "p.r"]


def test_further_load_runs_only_while_the_clients_do(client, fake_clock):
    @contextlib.contextmanager
    def addition():
        client.asked.append(("begin", {}))
        yield
        client.asked.append(("end", {}))

    with load(client, additions=[addition]).running():
        client.asked.append(("body", {}))

    first = client.verbs.index("publish")
    assert client.verbs[first : first + 5] == ["publish", "begin", "body", "end", "release"]


@pytest.mark.parametrize(("failing_polls", "polls"), [(0, 1), (3, 4)])
def test_workload_ends_once_its_quiet_clients_have_connected_again(client, fake_clock, failing_polls, polls) -> None:
    workload = load(client)
    answers = []

    def report_status() -> dict[str, Any]:
        answers.append({"alive": True, "has_failed_to_connect": len(answers) < failing_polls})
        return {"roles": {"prober": answers[-1]}}

    with workload.running():
        workload.await_progress = lambda **_: None
        workload.status = report_status

    assert len(answers) == polls


def test_target_and_rate_are_passed_to_the_client(client: FakeClient, fake_clock: FakeClock) -> None:
    with load(client, rate=20, window=7, patience=12.0).running():
        pass

    assert client.arguments("open") == [
        {"host": "198.18.2.100", "port": 5672, "user": "u", "password": "secret", "vhost": "mine", "heartbeat": 20}
    ]
    assert client.arguments("publish") == [{"stream": "p.q", "queue": "q", "rate": 20, "window": 7, "patience": 12.0}]


def test_a_password_is_not_shown() -> None:
    assert "secret" not in repr(ACCESS)


def test_without_consumers_nothing_is_consumed_awaited_or_drained(client: FakeClient, fake_clock: FakeClock) -> None:
    client.steps["p.q"] = (1, 0)

    with load(client, quiet_clients=False).running(consume=False):
        pass

    assert client.verbs == ["reset", "open", "publish", "stop", "stop", "dump"]


def test_there_is_no_history_before_the_end(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    with pytest.raises(NoVerdict, match="there is no history yet"):
        _ = workload.history
    with workload.running(), pytest.raises(NoVerdict, match="there is no history yet"):
        _ = workload.history


def test_second_run_discards_the_history_of_the_first(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)
    with workload.running():
        pass

    with workload.running(), pytest.raises(NoVerdict):
        _ = workload.history
    assert client.verbs.count("reset") == 2


def test_earlier_messages_stay_in_the_ledger(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)
    workload.prepare()
    workload.publish_some("q", 3, stream="before")

    with workload.running():
        pass

    assert client.verbs.count("reset") == 1
    assert {stream.name for stream in workload.history.streams} == {"before", "p.q"}


# no progress


@pytest.mark.parametrize(("steps", "expected"), [((0, 0), "0 confirmed and 0 delivered"), ((1, 0), "and 0 delivered")])
def test_workload_without_progress_fails_to_start(
    client: FakeClient, fake_clock: FakeClock, steps: tuple[int, int], expected: str
) -> None:
    client.steps["p.r"] = steps

    with (
        pytest.raises(NoProgress, match=rf"timed out after .* s waiting for progress.*p\.r: .*{expected}") as caught,
        load(client, "q", "r").running(),
    ):
        pytest.fail("the body must not run")

    assert "p.q" not in str(caught.value)
    assert fake_clock.at - 100 == pytest.approx(20)


def test_stalled_workload_raises_at_the_end(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    with pytest.raises(NoProgress, match="progress"), workload.running(progress_within=seconds(30)):
        client.steps["p.q"] = (0, 0)

    assert fake_clock.at - 100 == pytest.approx(30)
    assert "dump" in client.verbs, "what there is of the history belongs into the report of a red verdict"


def test_workload_that_resumes_in_time_ends_normally(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    def recover() -> None:
        if fake_clock.at > 115:
            client.steps["p.q"] = (1, 1)

    fake_clock.then = recover
    with workload.running():
        client.steps["p.q"] = (0, 0)

    assert workload.history.streams


def test_progress_can_be_awaited_for_selected_streams(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client, "q", "r")

    with workload.running():
        client.steps["p.r"] = (0, 0)
        workload.await_progress(within=seconds(5), streams=["p.q"])
        with pytest.raises(NoProgress, match=r"p\.r"):
            workload.await_progress(within=seconds(5), streams=["p.r"])
        with pytest.raises(NoProgress, match=r"p\.unknown: 0 confirmed"):
            workload.await_progress(within=seconds(5), streams=["p.unknown"])
        client.steps.clear()


def test_unexplained_stall_is_undecided() -> None:
    assert issubclass(NoProgress, NoVerdict)
    assert not issubclass(NoProgress, AssertionError)


# the cause of a stall


def test_attempts_without_confirms_fail_the_promise(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    with (
        pytest.raises(InvariantNotUpheld, match=r"clients are not served: p\.q gets no confirms \(7 outstanding\)"),
        workload.running(),
    ):
        client.steps["p.q"], client.unanswered["p.q"] = (0, 0), 7
        workload.await_progress(within=seconds(5))


def test_rejection_of_all_messages_fails_the_promise(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    def refuse() -> None:
        client.counts["p.q"]["nacked"] = client.counts["p.q"].get("nacked", 0) + 1

    with (
        pytest.raises(InvariantNotUpheld, match=r"clients are not served: p\.q gets no confirms \(\d+ rejected\)"),
        workload.running(),
    ):
        client.steps["p.q"] = (0, 0)
        fake_clock.then = refuse
        workload.await_progress(within=seconds(5))


def test_failure_to_connect_at_the_end_fails_the_promise(client: FakeClient, fake_clock: FakeClock) -> None:
    with (
        pytest.raises(InvariantNotUpheld, match=r"clients are not served: p\.q cannot connect"),
        load(client).running(progress_within=seconds(5)),
    ):
        client.steps["p.q"] = (0, 0)
        client.disconnected.add("p.q")
    assert "dump" in client.verbs


def test_a_load_that_was_never_served_proves_nothing_about_the_stack(client: FakeClient, fake_clock: FakeClock) -> None:
    client.steps["p.q"] = (0, 0)
    client.disconnected.add("p.q")

    with pytest.raises(NoProgress), load(client).running():
        pytest.fail("the body must not run")


def test_publisher_that_exits_is_a_harness_error(client: FakeClient, fake_clock: FakeClock) -> None:
    with pytest.raises(NoProgress, match="0 confirmed"), load(client).running(progress_within=seconds(5)):
        client.steps["p.q"] = (0, 0)
        client.disconnected.add("p.q")
        client.ended.add("p.q")


def test_deliveries_that_stop_while_confirms_go_on_are_undecided(client: FakeClient, fake_clock: FakeClock) -> None:
    with pytest.raises(NoProgress, match="and 0 delivered"), load(client).running(progress_within=seconds(5)):
        client.steps["p.q"], client.unanswered["p.q"] = (1, 0), 3


# a body that fails


def test_history_is_kept_if_the_block_raises(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    with pytest.raises(InvariantNotUpheld, match="two leaders"), workload.running():
        raise InvariantNotUpheld("two leaders")

    assert workload.history.streams
    assert client.arguments("drain")[0]["for"] == 5


def test_undelivered_messages_of_an_aborted_workload_are_undecided(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    with pytest.raises(InvariantNotUpheld, match="two leaders"), workload.running():
        stream = client.ledger.stream("p.q", "q")
        stream.confirm(stream.attempt())
        raise InvariantNotUpheld("two leaders")

    (recorded,) = workload.history.streams
    assert (recorded.lost.count(), recorded.unseen.count()) == (0, 1)
    verdict = nothing_confirmed_is_lost(workload.history)
    assert verdict.outcome is Outcome.UNDECIDED
    assert verdict.reason == "1 of 1 confirmed messages did not arrive, and the scenario was aborted"


def test_dead_client_does_not_hide_an_error_of_the_block(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)

    with pytest.raises(InvariantNotUpheld, match="two leaders"), workload.running():
        client.fails["dump"] = ToolFailed("the load client is gone")
        raise InvariantNotUpheld("two leaders")

    with pytest.raises(NoVerdict):
        _ = workload.history


def test_dead_client_at_the_end_is_an_error(client: FakeClient, fake_clock: FakeClock) -> None:
    with pytest.raises(ToolFailed, match="gone"), load(client).running():
        client.fails["dump"] = ToolFailed("the load client is gone")


# late messages


def test_workload_without_missing_messages_is_drained_once(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client, holds=lambda _queues: True)

    with workload.running():
        pass

    assert client.verbs.count("drain") == 1
    assert workload.timeline.last("wait.begin", "messages held by a dead session") is None


def test_messages_held_by_a_dead_session_are_awaited(client: FakeClient, fake_clock: FakeClock) -> None:
    client.missing = [3, 3, 1, 0]
    workload = load(client, holds=lambda queues: queues == ["q"])

    with workload.running():
        pass

    assert client.verbs.count("drain") == 4
    assert [d["for"] for d in client.arguments("drain")] == [20, 10, 10, 10]
    assert workload.timeline.last("wait.begin", "messages held by a dead session") is not None


def test_missing_messages_that_are_not_held_get_one_more_drain(client: FakeClient, fake_clock: FakeClock) -> None:
    client.missing = [3]
    workload = load(client, holds=lambda _queues: False)

    with workload.running():
        pass

    assert client.verbs.count("drain") == 2
    assert fake_clock.at < 102


def test_the_wait_for_late_messages_ends(client: FakeClient, fake_clock: FakeClock) -> None:
    client.missing = [3]

    def holds(_queues: Sequence[str]) -> bool:
        fake_clock.at += 10
        return True

    with load(client, holds=holds).running():
        pass

    assert client.verbs.count("drain") == 1 + 8


def test_undelivered_messages_are_swept_from_their_queue(client: FakeClient, fake_clock: FakeClock) -> None:
    client.missing = [3]
    workload = load(client, holds=lambda _queues: False, broker=lambda: "198.18.2.1")

    with workload.running():
        pass

    assert client.verbs[-3:] == ["stop", "get", "dump"]
    assert (client.arguments("get")[0]["queue"], client.arguments("get")[0]["host"]) == ("q", "198.18.2.1")


@pytest.mark.parametrize(("undrained", "lost", "unread"), [(set(), 2, 0), ({"q"}, 0, 2)])
def test_messages_in_an_undrained_queue_are_not_lost(
    client: FakeClient, fake_clock: FakeClock, undrained: set[str], lost: int, unread: int
) -> None:
    client.missing, client.undrained = [2], undrained
    workload = load(client, holds=lambda _queues: False, broker=lambda: "198.18.2.1")

    with workload.running():
        stream = client.ledger.stream("p.q", "q")
        for _ in range(3):
            stream.confirm(stream.attempt())
        stream.deliver(0, redelivered=False)

    (recorded,) = [s for s in workload.history.streams if s.name == "p.q"]
    assert (recorded.lost.count(), recorded.unseen.count()) == (lost, unread)


@pytest.mark.parametrize(("is_held_after_sweep", "lost", "unread"), [(True, 0, 1), (False, 1, 0)])
def test_messages_that_stay_unacknowledged_are_not_lost(
    client: FakeClient, fake_clock: FakeClock, is_held_after_sweep: bool, lost: int, unread: int
) -> None:
    client.missing = [1]

    def holds(_queues: Sequence[str]) -> bool:
        fake_clock.at += 10
        return is_held_after_sweep or "get" not in client.verbs

    workload = load(client, holds=holds, broker=lambda: "198.18.2.1")
    with workload.running():
        stream = client.ledger.stream("p.q", "q")
        stream.confirm(stream.attempt())

    (recorded,) = [s for s in workload.history.streams if s.name == "p.q"]
    assert (recorded.lost.count(), recorded.unseen.count()) == (lost, unread)


def test_messages_of_a_deleted_queue_are_lost(client: FakeClient, fake_clock: FakeClock) -> None:
    client.missing = [1]
    client.fails["get"] = ToolFailed("NOT_FOUND - no queue 'q' in vhost 'v'")

    def holds(_queues: Sequence[str]) -> bool:
        fake_clock.at += 10
        return True  # as after any failed query

    workload = load(client, holds=holds, broker=lambda: "198.18.2.1")
    with workload.running():
        stream = client.ledger.stream("p.q", "q")
        stream.confirm(stream.attempt())

    (recorded,) = [s for s in workload.history.streams if s.name == "p.q"]
    assert (recorded.lost.count(), recorded.unseen.count()) == (1, 0)


# a known number of messages


def test_fixed_batch_is_published_and_every_answer_counts(client: FakeClient, fake_clock: FakeClock) -> None:
    client.counts["p.q"] = {"confirmed": 0, "delivered": 0, "nacked": 2, "returned": 1}
    workload = load(client)

    workload.publish_some("q", 5, persistent=False, within=seconds(9))

    (request,) = client.arguments("publish")
    assert (request["limit"], request["rate"], request["persistent"]) == (5, 0, False)
    assert (request["stream"], request["host"]) == ("p.q", "198.18.2.100")
    assert client.counts["p.q"]["confirmed"] == 6, "five more answers than the three and one that there were"


def test_unanswered_batch_is_undecided(client: FakeClient, fake_clock: FakeClock) -> None:
    client.steps["s"] = (0, 0)

    with pytest.raises(NoProgress, match=r"to answer 5 messages published to q.*last seen: 0"):
        load(client).publish_some("q", 5, stream="s", host="198.18.2.1")
    assert client.arguments("publish")[0]["host"] == "198.18.2.1"


def test_workload_can_be_collected_explicitly(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)
    workload.prepare()
    workload.publish_some("q", 2)

    assert workload.collect(settle=seconds(3)) is workload.history
    assert client.arguments("drain")[0]["for"] == 3


def test_streams_that_no_promise_covers_are_left_out(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)
    workload.prepare()
    workload.publish_some("q", 1, stream="transient.q")
    workload.publish_some("q", 1)
    workload.collect()

    workload.leave_out(lambda name: name.startswith("transient."))
    assert [stream.name for stream in workload.history.streams] == ["p.q"]


@pytest.mark.parametrize("streams", [None, []])
def test_there_is_no_progress_without_a_publisher(
    client: FakeClient, fake_clock: FakeClock, streams: list[str] | None
) -> None:
    workload = load(client)
    workload.queues = () if streams is None else workload.queues

    with pytest.raises(NoProgress, match="the workload has no publisher"):
        workload.await_progress(within=seconds(5), streams=streams)


def test_publisher_that_ends_early_gives_too_little_evidence(client: FakeClient, fake_clock: FakeClock) -> None:
    workload = load(client)
    workload.prepare()
    workload.publish("q", rate=10)
    workload.publish("q", stream="some", limit=5)
    workload.publish("q", stream="doomed", reconnect=False)
    workload.publish("q", stream="done")
    workload.stop(stream="done")
    client.ended = {"some", "doomed", "done"}
    assert workload.collect() is workload.history

    workload.prepare()
    workload.publish("q", rate=10)
    client.ended = {"p.q"}
    with pytest.raises(NoProgress, match=r"p\.q stopped publishing before the workload ended"):
        workload.collect()
    assert workload.history.streams, "there is a report all the same"
