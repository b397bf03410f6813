"""The journal preserves the timeline of a run that is killed."""

from __future__ import annotations

import json
import os
from pathlib import Path

from pytest_rmqha.base.timeline import JOURNAL, Journal, Timeline


def lines(folder: Path) -> list[dict[str, object]]:
    return [json.loads(line) for line in (folder / JOURNAL).read_text(encoding="utf-8").splitlines()]


def test_an_event_is_on_disk_when_it_has_been_added(tmp_path: Path) -> None:
    timeline = Timeline()
    journal = Journal(timeline, tmp_path / "run")
    timeline.add("fault.injected", "killed rmq1", "größer", pid=7)
    assert [(event["kind"], event["subject"], event["text"], event["data"]) for event in lines(tmp_path / "run")] == [
        ("fault.injected", "killed rmq1", "größer", {"pid": 7})
    ]
    timeline.add("note", "stack")
    assert len(lines(tmp_path / "run")) == 2
    journal.end(keep=True)


def test_journal_is_removed_only_after_the_timeline_is_written(tmp_path: Path) -> None:
    for keep in (False, True):
        timeline = Timeline()
        Journal(timeline, tmp_path).end(keep=keep)
        timeline.add("note", "after the end")
        assert (tmp_path / JOURNAL).exists() == keep
    assert lines(tmp_path) == []


def test_full_disk_stops_the_journal_but_not_the_run(tmp_path: Path) -> None:
    timeline = Timeline()
    journal = Journal(timeline, tmp_path)
    full = os.open("/dev/full", os.O_WRONLY)
    os.dup2(full, journal._file)
    os.close(full)
    timeline.add("vip", "a")
    assert "a listener was removed after it raised OSError" in timeline.events[-1].text
    timeline.add("vip", "b")
    assert [event.subject for event in timeline.events] == ["a", "timeline", "b"]
    journal.end(keep=False)


def test_written_timeline_replaces_the_journal(tmp_path: Path) -> None:
    timeline = Timeline()
    journal = Journal(timeline, tmp_path)
    timeline.add("note", "it happened")

    journal.finalise(tmp_path / "timeline.jsonl")

    assert "it happened" in (tmp_path / "timeline.jsonl").read_text()
    assert not (tmp_path / JOURNAL).exists()


def test_journal_is_kept_if_the_timeline_cannot_be_written(tmp_path: Path) -> None:
    timeline = Timeline()
    journal = Journal(timeline, tmp_path)
    timeline.add("note", "it happened")

    journal.finalise(tmp_path / "no such folder" / "timeline.jsonl")

    assert "it happened" in (tmp_path / JOURNAL).read_text()
