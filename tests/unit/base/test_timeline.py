"""The timeline: order, look-ups, nested waits, JSON lines; and the clock's anchor."""

from __future__ import annotations

import json
import threading
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Event, Timeline

SET = timedelta(seconds=1)
"""The wall clock may have been set a little since the process began."""


def test_events_are_sorted_by_time() -> None:
    timeline = Timeline()
    timeline.add("note", "second", at=2.0)
    timeline.add("note", "first", at=1.0)

    assert [event.subject for event in timeline.events] == ["first", "second"]


def test_event_time_defaults_to_now() -> None:
    before = clock.now()
    event = Timeline().add("boot", "rmq1", "up", line="3.10")

    assert before <= event.at <= clock.now()
    assert (event.kind, event.subject, event.text, dict(event.data)) == ("boot", "rmq1", "up", {"line": "3.10"})


def test_between_is_inclusive_and_last_returns_the_latest_match() -> None:
    timeline = Timeline()
    for at in (1.0, 2.0, 3.0, 4.0):
        timeline.add("leader", f"q{at % 2:.0f}", str(at), at=at)

    assert [event.at for event in timeline.between(2, 3)] == [2.0, 3.0]
    assert timeline.last("leader") == timeline.events[-1]
    assert timeline.last("leader", "q1") == timeline.events[2]
    assert timeline.last("vip") is None


def test_data_cannot_be_changed_afterwards() -> None:
    event = Event(1.0, "vip", "198.18.40.100", data={"held": True})

    with pytest.raises(TypeError):
        event.data["held"] = False  # type: ignore[index]


def test_waits_of_one_label_may_be_nested_and_end_when_their_block_fails() -> None:
    timeline = Timeline()

    with pytest.raises(ZeroDivisionError), timeline.waiting("rmq1 back"), timeline.waiting("rmq1 back"):
        raise ZeroDivisionError

    assert [(event.kind, event.data["wait"]) for event in timeline.events] == [
        ("wait.begin", 1),
        ("wait.begin", 2),
        ("wait.end", 2),
        ("wait.end", 1),
    ]


def test_concurrent_writers_lose_no_event() -> None:
    timeline = Timeline()
    threads = [threading.Thread(target=lambda: [timeline.add("note", "x") for _ in range(200)]) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert len(timeline.events) == 1600


def test_json_lines_keep_all_data_and_write_unknown_types_as_text(tmp_path: Path) -> None:
    timeline, began = Timeline(), datetime.now(UTC)
    timeline.add("vip", "198.18.40.100", "hält", at=clock.now(), member="lb1", held=True, where=Path("/x"))
    ended = datetime.now(UTC)
    timeline.to_jsonl(tmp_path / "timeline.jsonl")

    (line,) = (tmp_path / "timeline.jsonl").read_text(encoding="utf-8").splitlines()
    record = json.loads(line)
    assert record["data"] == {"member": "lb1", "held": True, "where": "/x"}
    assert (record["kind"], record["subject"], record["text"]) == ("vip", "198.18.40.100", "hält")
    assert began - SET < datetime.fromisoformat(record["utc"]) < ended + SET


def test_utc_follows_the_monotonic_clock() -> None:
    assert time.monotonic() <= clock.now() <= time.monotonic()
    assert (clock.utc(10.5) - clock.utc(10.0)).total_seconds() == pytest.approx(0.5)
    began, at, ended = datetime.now(UTC), clock.utc(clock.now()), datetime.now(UTC)
    assert began - SET < at < ended + SET


def test_archived_events_leave_memory_but_not_the_file(tmp_path):
    timeline = Timeline()
    for at, member, state in ((1, "lb1", "held"), (2, "lb2", "free"), (3, "lb1", "free")):
        timeline.add("vip", "198.18.0.1", state, at, member=member)
        timeline.add("note", "old", at=at + 0.5)
        timeline.archive()
    timeline.add("note", "new", at=4)

    timeline.to_jsonl(tmp_path / "t.jsonl")

    assert [event.at for event in timeline.events] == [2, 3, 4]
    written = [json.loads(line)["at"] for line in (tmp_path / "t.jsonl").read_text().splitlines()]
    assert written == [1, 1.5, 2, 2.5, 3, 3.5, 4]
