"""Sets the title and description of a scenario in the Allure report, and hides what only concerns the harness."""

from __future__ import annotations

import threading
from typing import Any

import allure_commons
from allure_commons.model2 import StatusDetails

PASSED = (None, "passed")  # a successful fixture teardown has no status
SHOWN_LABELS = frozenset({"epic", "feature", "story", "tag", "severity"})


class ScenarioFilter:
    """Removes the harness's labels and uneventful fixtures from scenarios. Other tests are not changed."""

    def __init__(self) -> None:
        self.scenarios: set[str] = set()

    @allure_commons.hookimpl(tryfirst=True)
    def report_result(self, result: Any) -> None:
        if result.uuid not in self.scenarios:
            return
        result.labels = [label for label in result.labels if label.name in SHOWN_LABELS]
        if result.status in PASSED and not result.descriptionHtml:
            # Allure gives an interrupted test the status of its setup. pytest does not count such a test.
            result.status, result.statusDetails = "skipped", StatusDetails(message="The run ended during this test.")

    @allure_commons.hookimpl(tryfirst=True)
    def report_container(self, container: Any) -> None:
        if self.scenarios.intersection(container.children):
            container.befores = [fixture for fixture in container.befores if _has_content(fixture)]
            container.afters = [fixture for fixture in container.afters if _has_content(fixture)]


def is_active() -> bool:
    """Return whether Allure records the current test, which requires ``--alluredir``."""
    return _find_result() is not None


def begin(title: str) -> bool:
    """Mark the current test as a scenario. Return False if it is marked already or Allure is not active."""
    result, manager = _find_result(), allure_commons.plugin_manager
    if result is None:
        return False
    if not manager.has_plugin(ScenarioFilter.__name__):
        manager.register(ScenarioFilter(), ScenarioFilter.__name__)
    scenarios = manager.get_plugin(ScenarioFilter.__name__).scenarios
    is_new = result.uuid not in scenarios
    scenarios.add(result.uuid)
    result.name = title
    return is_new


def show(html: str) -> None:
    _find_result().descriptionHtml = html


def _find_result() -> Any:
    if threading.current_thread() is not threading.main_thread():
        return None
    loggers = (getattr(plugin, "allure_logger", None) for plugin in allure_commons.plugin_manager.get_plugins())
    return next((logger.get_test(None) for logger in loggers if logger), None)


def _has_content(fixture: Any) -> bool:
    return fixture.status not in PASSED or bool(fixture.steps or fixture.attachments)
