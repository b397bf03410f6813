"""The evidence attached to a failed test is bounded, and belongs to that test only."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.checkers.audit.logs import blame_version
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.plugin.output.failure_evidence import (
    MAX_CHARACTERS,
    MAX_LINES,
    attach,
    has_evidence,
    save_for_experiment,
    save_for_start_up,
    take_tail,
)


@pytest.fixture(autouse=True)
def report(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Maps the name of each attachment to its text."""
    attachments: dict[str, str] = {}

    def attach_text(text: str, name: str) -> None:
        attachments[name] = text

    monkeypatch.setattr("pytest_rmqha.report.allure.allure.attach_text", attach_text)
    return attachments


class DumpingStack:
    """A stack that writes the files of a dump, as far as ``policy`` allows."""

    def __init__(self, folder: Path, *services: str, policy: str = "on-failure") -> None:
        self.folder, self.names, self.policy = folder, services, policy
        self.dumped: list[tuple[str, str, bool]] = []
        self.known_defects: tuple[str, ...] = ()
        self.searched_windows: list[tuple[float, float | None]] = []

    @property
    def engine(self) -> DumpingStack:
        return self

    def services(self) -> tuple[str, ...]:
        return self.names

    def diagnoses(self, since: float, until: float | None = None) -> tuple[str, ...]:
        self.searched_windows.append((since, until))
        return self.known_defects

    def dump(self, name: str, error: str, *, logs_only: bool = False) -> None:
        self.dumped.append((name, error, logs_only))
        if self.policy != "never":
            keep(self.folder, name, error, *self.names)


def keep(folder: Path, name: str, error: str, *services: str) -> None:
    place = folder / "evidence" / name
    place.mkdir(parents=True, exist_ok=True)
    (place / "error.txt").write_text(error)
    (place / "states.txt").write_text("rmq1 running")
    for service in services:
        (place / f"{service}-log.txt").write_text(f"{service} says\n")


def test_the_error_and_each_members_log_are_attached(tmp_path: Path, report: dict[str, str]) -> None:
    keep(tmp_path, "p", "it broke", "rmq1", "lb1")
    attach(tmp_path, "p")
    assert report == {"error.txt": "it broke", "lb1-log.txt": "lb1 says\n", "rmq1-log.txt": "rmq1 says\n"}


def test_evidence_of_a_passed_test_is_not_attached(tmp_path: Path, report: dict[str, str]) -> None:
    keep(tmp_path, "always", "", "rmq1")
    for name in ("always", "nowhere"):
        attach(tmp_path, name)
        assert not has_evidence(tmp_path, name)
    assert report == {}


def test_long_log_is_cut_to_its_end_and_names_the_full_file() -> None:
    lines = [f"line {number}\n" for number in range(1000)]
    shown = take_tail("".join(lines), "evidence/p/rmq1-log.txt").splitlines(keepends=True)
    assert shown[0] == "(shortened by 800 lines; the full text is in evidence/p/rmq1-log.txt)\n"
    assert shown[1:] == lines[-MAX_LINES:]
    assert take_tail("".join(lines[:MAX_LINES]), "x") == "".join(lines[:MAX_LINES])
    assert len(take_tail("x" * 10 * MAX_CHARACTERS, "x")) < MAX_CHARACTERS + 100


def test_failure_after_a_completed_experiment_is_dumped_once(tmp_path: Path, report: dict[str, str]) -> None:
    stack = DumpingStack(tmp_path, "rmq1")
    for _ in range(2):
        save_for_experiment(stack, tmp_path, "p", AssertionError("3 messages are lost"), 0.0)
    [(name, error, logs_only)] = stack.dumped
    assert (name, logs_only) == ("p", False)
    assert "AssertionError: 3 messages are lost" in error
    assert sorted(report) == ["error.txt", "rmq1-log.txt"]


def test_known_defects_in_the_logs_are_reported_unless_already_named(tmp_path: Path) -> None:
    stack = DumpingStack(tmp_path, "rmq1")
    assert save_for_experiment(stack, tmp_path, "p", AssertionError("x"), 7.0, 9.0) == ()

    stack.known_defects = ("rmq1: a hang", "rmq3: no leader")
    assert save_for_experiment(stack, tmp_path, "p", AssertionError("x"), 7.0, 9.0) == stack.known_defects
    assert (
        save_for_experiment(stack, tmp_path, "p", blame_version(InvariantNotUpheld("x"), stack.known_defects), 7.0, 9.0)
        == ()
    )
    assert stack.searched_windows == [(7.0, 9.0)] * 2


def test_nothing_is_attached_if_evidence_is_disabled(tmp_path: Path, report: dict[str, str]) -> None:
    save_for_experiment(DumpingStack(tmp_path, "rmq1", policy="never"), tmp_path, "p", AssertionError("x"), 0.0)
    assert report == {}


@pytest.mark.parametrize(
    ("error", "logs_only"), [(ValueError("x"), False), (KeyboardInterrupt("SIGTERM"), True), (SystemExit(1), True)]
)
def test_interrupted_bring_up_keeps_only_logs(tmp_path: Path, error: BaseException, logs_only: bool) -> None:
    stack = DumpingStack(tmp_path, "rmq1")
    save_for_start_up(stack, tmp_path, error)
    assert stack.dumped == [("bring-up", f"{type(error).__name__}: {error}\n", logs_only)]


def test_no_evidence_is_kept_before_containers_exist(tmp_path: Path) -> None:
    stack = DumpingStack(tmp_path)
    save_for_start_up(stack, tmp_path, KeyboardInterrupt())
    assert stack.dumped == []


def test_failure_to_collect_evidence_is_only_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    class Gone(DumpingStack):
        def services(self) -> tuple[str, ...]:
            raise OSError("the engine is gone")

        def dump(self, name: str, error: str, *, logs_only: bool = False) -> None:
            raise OSError("the disk is full")

    save_for_start_up(Gone(tmp_path), tmp_path, ValueError())
    assert save_for_experiment(Gone(tmp_path), tmp_path, "p", ValueError(), 0.0) == ()
    assert caplog.messages == [
        "could not save the evidence of the start-up: OSError: the engine is gone",
        "could not save the evidence: OSError: the disk is full",
    ]
