"""A failure that ends a step of an upgrade is explained by the right line or message."""

import importlib
from pathlib import Path

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.problems import Symptom, blaming
from pytest_rmqha.model.releases.upgrade_steps import StepKind
from pytest_rmqha.upgrade.sources import Sources

ROOT = Path(__file__).parents[4]
FAILED_BOOT = """\
2026-12-27 21:01:17.764751+00:00 [error] <0.209.0> BOOT FAILED

BOOT FAILED
===========
Error during startup: {error,
                          {failed_to_deny_deprecated_features,
                              [transient_nonexcl_queues]}}

2026-12-27 21:01:18.773150+00:00 [notice] <0.45.0> Application rabbit exited
"""


@pytest.mark.parametrize(
    ("symptoms", "text"),
    [
        ([Symptom.NOT_MARKED_UP, Symptom.NOT_MARKED_UP], "option tcp-check"),
        ([Symptom.CLUSTER_FORMATION, Symptom.NOT_MARKED_UP], "no line is known"),
    ],
)
def test_health_check_is_blamed_only_if_the_broker_has_rejoined(symptoms, text):
    sources = Sources(Configuration.of_deployment(load_deployment(ROOT / "examples/five-hosts")))
    with pytest.raises(InvariantNotUpheld) as failure, blaming(symptoms):
        raise InvariantNotUpheld("the stack did not become healthy")

    rehearsal = importlib.import_module("pytest_rmqha.upgrade.rehearsal.engine")

    assert rehearsal.locate_failure(failure.value, StepKind.BROKERS, sources).text == text


def test_boot_error_of_several_lines_is_quoted_whole():
    find_boot_error = importlib.import_module("pytest_rmqha.upgrade.rehearsal.failed_boot").find_boot_error

    assert find_boot_error(FAILED_BOOT.splitlines()) == (
        "Error during startup: {error, {failed_to_deny_deprecated_features, [transient_nonexcl_queues]}}"
    )
    assert find_boot_error(["Server startup complete"]) is None
