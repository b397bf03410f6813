"""Writes to the Allure report. Without ``--alluredir``, nothing here has any effect.

Calls from other threads than the main one are ignored, because Allure tracks the current test per thread.
"""

from __future__ import annotations

import contextlib
import json
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any

import allure
import allure_commons
from allure_commons.model2 import Label, StatusDetails

from pytest_rmqha.base import outputs
from pytest_rmqha.base.masking.known import mask_file, mask_within
from pytest_rmqha.errors import HarnessError, NoVerdict, StackNotUp, ToolFailed
from pytest_rmqha.report.allure.files import CATEGORIES_FILE, COMMAND_LABEL, END_OF_VERDICT, ENVIRONMENT_FILE, may_write

RESULTS_FOLDER = "allure-results"
"""Where the ``rmqha`` commands put the results, within the reports folder."""
VERDICT_PREFIX = "Verdict: "
"""Begins the title and the message of the result that stands for the whole run."""
EPICS = {
    "promise": "Scenarios that the stack must pass",
    "demonstration": "Demonstrations of unsafe settings and client behaviour",
}
ALLURE_MODULES = "allure_commons."
MEDIA_TYPES = {
    ".svg": "image/svg+xml",
    ".json": "application/json",
    ".txt": "text/plain",
    ".csv": "text/csv",
    ".html": "text/html",
}
"""The media type of each suffix. Older versions of Allure have the wrong type for SVG."""
STEPS = {"inject": "inject “{}” and observe its effect", "heal": "heal “{}” and observe that it is gone"}
PASSED = (None, "passed")  # a successful fixture teardown has no status
SHOWN_LABELS = frozenset({"epic", "feature", "story", "tag", "severity", COMMAND_LABEL})
MARKER_PREFIX = "rmq_"
"""Begins the names of the plugin's markers, which Allure turns into tags."""
UNCOUNTED_SUITE = "Skipped: deselected or interrupted"
"""Has the tests that began but have no record, and that the summary therefore does not count."""
UNSAFE_IN_FILE_NAME = re.compile(r"[^A-Za-z0-9_.-]+")
"""Matches the brackets in ``kill[leader]``."""
ERROR_MESSAGE = r"^(?:\w+\.)*(?:{class_names})\b[\s\S]*"
"""Matches ``pytest_rmqha.errors.ToolFailed: no answer``, given the class name ``ToolFailed``."""
VERDICT_MESSAGE = rf"^{VERDICT_PREFIX}[\s\S]*"
"""Matches ``Verdict: INCOMPLETE. No scenario has failed``."""
TEST_LINE = "Test: {}\n"
"""Begins the trace of a failed scenario, because a category can select tests only by their message or trace."""


class SecretFilter:
    """Masks known secrets in everything that Allure writes into ``folder``, including user attachments."""

    def __init__(self, folder: str) -> None:
        self._folder = Path(folder).absolute()

    @allure_commons.hookimpl(tryfirst=True)
    def report_result(self, result: Any) -> None:
        mask_within(result, ALLURE_MODULES)

    @allure_commons.hookimpl(tryfirst=True)
    def report_container(self, container: Any) -> None:
        mask_within(container, ALLURE_MODULES)

    @allure_commons.hookimpl(trylast=True)
    def report_attached_file(self, file_name: str) -> None:
        mask_file(self._folder / file_name)

    @allure_commons.hookimpl(trylast=True)
    def report_attached_data(self, file_name: str) -> None:
        mask_file(self._folder / file_name)


class CommandFilter:
    """Labels every result, so that the next command knows which ones it may remove."""

    def __init__(self, command: str) -> None:
        self._command = command

    @allure_commons.hookimpl(tryfirst=True)
    def report_result(self, result: Any) -> None:
        result.labels.append(Label(COMMAND_LABEL, self._command))


class ScenarioFilter:
    """Gives each scenario a suite, and removes the harness's labels and uneventful fixtures from it."""

    def __init__(self) -> None:
        self.chapters: dict[str, str] = {}  # by the UUID of the result

    @allure_commons.hookimpl(tryfirst=True)
    def report_result(self, result: Any) -> None:
        if result.uuid not in self.chapters:
            return
        result.labels = [label for label in result.labels if _is_shown(label)]
        if result.status in PASSED and not result.descriptionHtml:
            # Allure gives an interrupted test the status of its setup. pytest does not count such a test.
            result.status = "skipped"
            result.statusDetails = StatusDetails(message="The run ended during this test.")

        # The first page has a bar for each suite.
        suite = UNCOUNTED_SUITE if result.status == "skipped" else self.chapters[result.uuid]
        result.labels.append(Label("suite", suite))

    @allure_commons.hookimpl(tryfirst=True)
    def report_container(self, container: Any) -> None:
        if any(child in self.chapters for child in container.children):
            container.befores = [fixture for fixture in container.befores if _has_content(fixture)]
            container.afters = [fixture for fixture in container.afters if _has_content(fixture)]


def mask_results(folder: str | None) -> None:
    """Start masking the results in ``folder``, or stop if it is None."""
    manager = allure_commons.plugin_manager
    if manager.has_plugin(SecretFilter.__name__):
        manager.unregister(name=SecretFilter.__name__)
    if folder:
        manager.register(SecretFilter(folder), SecretFilter.__name__)


def label_results(command: str) -> Callable[[], None]:
    """Start labelling the results as those of a command. Return a function that stops it."""
    plugin = CommandFilter(command)
    allure_commons.plugin_manager.register(plugin)
    return partial(allure_commons.plugin_manager.unregister, plugin)


def step(act: str, title: str) -> AbstractContextManager[Any]:
    """Return a report step for an injection or a heal, as in ``Chaos(on_step=step)``."""
    if not _in_main_thread():
        return contextlib.nullcontext()
    template = STEPS.get(act, act + ": {}")
    report_step: AbstractContextManager[Any] = allure.step(template.format(title))
    return report_step


def attach_file(path: Path, name: str) -> None:
    """Attach a copy of the file, as text if its suffix is unknown."""
    suffix = path.suffix if path.suffix in MEDIA_TYPES else ".txt"
    if _in_main_thread():
        allure.attach.file(str(path), name=name, attachment_type=MEDIA_TYPES[suffix], extension=suffix[1:])


def attach_text(text: str, name: str) -> None:
    if _in_main_thread():
        allure.attach(text, name=name, attachment_type=MEDIA_TYPES[".txt"], extension="txt")


def is_active() -> bool:
    """Return whether Allure records the current test, which requires ``--alluredir``."""
    return _find_result() is not None


def begin_scenario(title: str, chapter: str) -> bool:
    """Mark the current test as a scenario. Return False if it is marked already or Allure is not active."""
    result = _find_result()
    if result is None:
        return False

    manager = allure_commons.plugin_manager
    if not manager.has_plugin(ScenarioFilter.__name__):
        manager.register(ScenarioFilter(), ScenarioFilter.__name__)
    chapters = manager.get_plugin(ScenarioFilter.__name__).chapters
    is_new = result.uuid not in chapters
    chapters[result.uuid] = chapter
    result.name = title
    return is_new


def set_title(title: str) -> None:
    _find_result().name = title


def set_description(html: str) -> None:
    _find_result().descriptionHtml = html


def set_failure(nodeid: str, message: str) -> None:
    """Replace the exception by a plain message, if Allure counts the test as failed. The trace keeps the exception."""
    result = _find_result()
    if result.status == "failed" and result.statusDetails:
        trace = result.statusDetails.trace or result.statusDetails.message or ""
        result.statusDetails = StatusDetails(message=message, trace=TEST_LINE.format(nodeid) + trace)


def label(*, ids: Sequence[str], chapter: str, titles: Mapping[str, str], kind: str) -> None:
    """Label the test with its kind (epic and severity), its chapter (feature) and its ids (stories and tags)."""
    if not _in_main_thread():
        return
    allure.dynamic.epic(EPICS.get(kind, kind))
    allure.dynamic.feature(chapter)
    for name in ids:
        allure.dynamic.story(f"{name} {titles.get(name, '')}".strip())
    allure.dynamic.tag(*ids, kind)
    severity = allure.severity_level.CRITICAL if kind == "promise" else allure.severity_level.NORMAL
    allure.dynamic.severity(severity)


def distinguish(stack: str) -> None:
    """Name the stack of a test that runs on several. Allure would otherwise take its results for retries."""
    if _in_main_thread():
        allure.dynamic.parameter("stack", stack)


def categories() -> list[dict[str, Any]]:
    """Return the categories of unsuccessful tests. The first match applies.

    Allure 2 and 3 read them, so the expressions must work without flags both in Java (full match) and in JavaScript
    (search). They are anchored, so that an error mentioned later in a message does not match.
    """
    return [
        {"name": "Product: the stack under test is not safe", "matchedStatuses": ["failed"]},
        _build_category("Infrastructure: the stack or a tool was unavailable", StackNotUp, ToolFailed),
        _build_category("Harness: undecided for lack of evidence", NoVerdict),
        _build_category("Harness: the test could not be carried out", HarnessError),
        {"name": "Run: undecided or incomplete", "matchedStatuses": ["broken"], "messageRegex": VERDICT_MESSAGE},
        {"name": "Harness: an unexpected error", "matchedStatuses": ["broken"]},
    ]


def write_categories(folder: str | None, tests_by_cause: Mapping[str, Sequence[str]] | None = None) -> None:
    """Write ``categories.json``: one for each cause with these node ids, and then the general ones."""
    if not folder:
        return
    of_causes = []
    for name, nodeids in (tests_by_cause or {}).items():
        tests = "|".join(re.escape(TEST_LINE.format(nodeid)) for nodeid in nodeids)
        of_causes.append({"name": name, "matchedStatuses": ["failed"], "traceRegex": rf"^(?:{tests})[\s\S]*"})
    write_file(folder, CATEGORIES_FILE, json.dumps([*of_causes, *categories()], indent=2) + "\n")


def write_environment(folder: str | None, facts: Mapping[str, object]) -> None:
    """Replace the rows that follow those of the verdict."""
    if folder:
        verdict_rows, _, _ = _read_environment(Path(folder)).rpartition(END_OF_VERDICT)
        write_file(folder, ENVIRONMENT_FILE, verdict_rows + END_OF_VERDICT + _format_properties(facts))


def write_verdict_rows(folder: Path, rows: Mapping[str, object]) -> None:
    """Replace the rows of the verdict, with which the environment begins, and keep its other rows."""
    _, _, other_rows = _read_environment(folder).rpartition(END_OF_VERDICT)
    write_file(folder, ENVIRONMENT_FILE, _format_properties(rows) + END_OF_VERDICT + other_rows)


def write_performance(folder: str | None, name: str, rows: Sequence[Mapping[str, object]]) -> None:
    """Write the metrics of one experiment. Allure 3 reads every ``*-perf.json``."""
    if folder and rows:
        stem = UNSAFE_IN_FILE_NAME.sub("-", name)
        write_file(folder, f"{stem}-perf.json", json.dumps(list(rows), indent=2) + "\n")


def write_file(folder: str | Path, name: str, text: str) -> None:
    """Write a file of the results, unless another program has one of that name there."""
    file = Path(folder, name)
    if may_write(file):
        outputs.write_file(file, text)


def replay(fault_titles: Sequence[str], experiment: str) -> None:
    """Add a step for each fault of an experiment that an earlier test has already run."""
    if _in_main_thread():
        for title in fault_titles:
            with allure.step(f"“{title}” was injected once for all tests of {experiment}"):
                pass


def _in_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _find_result() -> Any:
    if not _in_main_thread():
        return None
    for plugin in allure_commons.plugin_manager.get_plugins():
        logger = getattr(plugin, "allure_logger", None)
        if logger:
            return logger.get_test(None)
    return None


def _is_shown(label: Label) -> bool:
    is_own_marker = label.name == "tag" and str(label.value).startswith(MARKER_PREFIX)
    return label.name in SHOWN_LABELS and not is_own_marker


def _has_content(fixture: Any) -> bool:
    return fixture.status not in PASSED or bool(fixture.steps or fixture.attachments)


def _build_category(name: str, *errors: type[Exception]) -> dict[str, Any]:
    """Return the category of the tests that broke with one of these errors, or with a subclass."""
    class_names = "|".join(sorted(_collect_class_names(errors)))
    return {"name": name, "matchedStatuses": ["broken"], "messageRegex": ERROR_MESSAGE.format(class_names=class_names)}


def _collect_class_names(errors: Sequence[type[Exception]]) -> set[str]:
    names = set()
    for error in errors:
        names.add(error.__name__)
        names |= _collect_class_names(error.__subclasses__())
    return names


def _read_environment(folder: Path) -> str:
    file = folder / ENVIRONMENT_FILE
    return file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""


def _format_properties(facts: Mapping[str, object]) -> str:
    return "".join(f"{_format_key(name)}={_format_value(fact)}\n" for name, fact in facts.items())


def _format_key(name: str) -> str:
    """Replace the characters that end a key in a properties file."""
    return "_".join(str(name).replace("=", " ").replace(":", " ").split())


def _format_value(fact: object) -> str:
    return " ".join(str(fact).replace("\\", "\\\\").split())
