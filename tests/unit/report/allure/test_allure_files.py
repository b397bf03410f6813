"""The Allure results that real sessions of allure-pytest write."""

from __future__ import annotations

import json
import os
import re
import threading
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.errors import HarnessError, NotHealed, NoVerdict, StackNotUp, ToolFailed
from pytest_rmqha.report.allure import allure
from tests.plugin.bad_input import machine

ROOT = Path(__file__).resolve().parents[4]
PRODUCT, INFRASTRUCTURE, NO_EVIDENCE, NOT_CARRIED_OUT, _, UNEXPECTED = (entry["name"] for entry in allure.categories())
pytestmark = pytest.mark.xdist_group("allure")  # one session's results are read by all
SESSION = """
import threading
from pathlib import Path
import pytest
from pytest_rmqha.report.allure import allure
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, StackNotUp

def test_green(tmp_path):
    allure.label(ids=("N1", "N5"), chapter="1 Node failure", titles={"N1": "SIGKILL the leader"}, kind="promise")
    with allure.step("inject", "rmq2 killed"):
        pass
    with allure.step("heal", "rmq2 killed"):
        pass
    allure.attach_text("ten messages", "ledger.txt")
    for name in ("figures.json", "timeline.svg", "states.csv"):
        (tmp_path / name).write_text("1")
        allure.attach_file(tmp_path / name, name)

def test_shown():
    allure.label(ids=("S1",), chapter="2 Mirrors", titles={}, kind="demonstration")

def test_from_another_thread():
    def report():
        with allure.step("inject", "elsewhere"):
            allure.attach_text("lost", "lost.txt")
            allure.label(ids=("X1",), chapter="x", titles={}, kind="promise")
    thread = threading.Thread(target=report)
    thread.start()
    thread.join()

@pytest.mark.parametrize("error", [InvariantNotUpheld, AssertionError, NoVerdict, StackNotUp, KeyError])
def test_red(error):
    raise error("because")
"""


def session(folder: Path, *options: str) -> str:
    """The session's own summary line."""
    (folder / "test_sample.py").write_text(SESSION)
    words = ["-q", "-p", "no:cacheprovider", "--rootdir=.", *options]
    return machine.run("session", words, folder, os.environ).out.splitlines()[-1]


@pytest.fixture(scope="module")
def results(tmp_path_factory: pytest.TempPathFactory) -> dict[str, dict[str, Any]]:
    """Test name -> its result file."""
    folder = tmp_path_factory.mktemp("session")
    assert session(folder, "--alluredir=out").startswith("5 failed, 3 passed")
    read = [json.loads(path.read_text()) for path in (folder / "out").glob("*-result.json")]
    return {result["name"]: result for result in read}


def labels(result: dict[str, Any], name: str) -> list[str]:
    return sorted(label["value"] for label in result["labels"] if label["name"] == name)


@pytest.mark.slow
def test_a_scenario_is_labelled_with_its_chapter_and_ids(results: dict[str, dict[str, Any]]) -> None:
    passing = results["test_green"]

    assert labels(passing, "epic") == [allure.EPICS["promise"]]
    assert labels(passing, "feature") == ["1 Node failure"]
    assert labels(passing, "story") == ["N1 SIGKILL the leader", "N5"]
    assert labels(passing, "tag") == ["N1", "N5", "promise"]
    assert labels(passing, "severity") == ["critical"]
    assert labels(results["test_shown"], "severity") == ["normal"]


@pytest.mark.slow
def test_actions_are_steps_and_attachments_keep_their_types(results: dict[str, dict[str, Any]]) -> None:
    passing = results["test_green"]

    steps = [step["name"] for step in passing["steps"]]
    assert steps == [allure.STEPS[action].format("rmq2 killed") for action in ("inject", "heal")]
    assert {a["name"]: a["type"] for a in passing["attachments"]} == {
        "ledger.txt": "text/plain",
        "figures.json": "application/json",
        "timeline.svg": "image/svg+xml",
        "states.csv": "text/csv",
    }


@pytest.mark.slow
def test_nothing_is_recorded_from_another_thread(results: dict[str, dict[str, Any]]) -> None:
    result = results["test_from_another_thread"]

    assert not result.get("steps")
    assert not result.get("attachments")
    assert labels(result, "tag") == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "category"),
    [
        ("InvariantNotUpheld", PRODUCT),
        ("AssertionError", PRODUCT),
        ("NoVerdict", NO_EVIDENCE),
        ("StackNotUp", INFRASTRUCTURE),
        ("KeyError", UNEXPECTED),
    ],
)
def test_failed_test_has_one_category(results: dict[str, dict[str, Any]], error: str, category: str) -> None:
    result = results[f"test_red[{error}]"]

    assert first_match(result["status"], result["statusDetails"]["message"]) == category


def first_match(status: str, message: str) -> str:
    """Pick a category as Allure 2 and 3 do: the first whose pattern matches the whole message."""
    for category in allure.categories():
        if status in category["matchedStatuses"] and re.fullmatch(category.get("messageRegex", r"[\s\S]*"), message):
            return str(category["name"])
    return ""


class NoAnswerFromX(ToolFailed):
    """A class that the adapter does not know by name."""


@pytest.mark.parametrize(
    ("error", "category"),
    [
        (NoAnswerFromX, INFRASTRUCTURE),
        (NotHealed, NOT_CARRIED_OUT),
        (HarnessError, NOT_CARRIED_OUT),
    ],
)
def test_error_subclass_gets_the_category_of_its_parent(error: type[Exception], category: str) -> None:
    assert first_match("broken", f"{error.__module__}.{error.__name__}: what\nhappened") == category


def test_error_that_is_only_mentioned_does_not_decide_the_category() -> None:
    message = f"{NoVerdict.__module__}.NoVerdict: nothing\nAnd the fault was not healed: {StackNotUp.__name__}: x"

    assert first_match("broken", message) == NO_EVIDENCE


def test_category_patterns_need_no_flags_that_javascript_lacks() -> None:
    assert not any("(?s" in category.get("messageRegex", "") for category in allure.categories())


def test_the_files_of_a_run_are_written_beside_the_results(tmp_path: Path) -> None:
    folder = tmp_path / "new" / "results"

    allure.write_categories(str(folder))
    allure.write_environment(str(folder), {"rabbitmq": "3.10.25", "config dir": "C:\\x\ny", "a=b:c": 1})

    assert json.loads((folder / "categories.json").read_text()) == allure.categories()
    lines = (folder / "environment.properties").read_text().splitlines()
    assert lines[1:] == ["rabbitmq=3.10.25", "config_dir=C:\\\\x y", "a_b_c=1"]


@pytest.mark.parametrize("folder", [None, ""])
def test_without_a_folder_nothing_is_written(
    folder: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    allure.write_categories(folder)
    allure.write_environment(folder, {"a": "b"})

    assert list(tmp_path.iterdir()) == []


def test_recording_is_disabled_without_alluredir(tmp_path: Path) -> None:
    assert session(tmp_path).startswith("5 failed, 3 passed")

    assert not list(tmp_path.rglob("*-result.json"))


def test_a_step_in_another_thread_still_runs_its_block() -> None:
    ran: list[str] = []

    def run_step() -> None:
        with allure.step("inject", "x"):
            ran.append("x")

    thread = threading.Thread(target=run_step)
    thread.start()
    thread.join()

    assert ran == ["x"]
