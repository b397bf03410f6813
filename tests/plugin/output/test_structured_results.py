"""Values and suspect lines travel from a verdict to every report as data, whatever its message says."""

from __future__ import annotations

import json

import pytest

from pytest_rmqha.report.ci.annotations import Checkout, build_annotations
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.manifests import validate

SCENARIO = """
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.base.text.location import Location

LINES = (Location("my stack/rabbitmq.conf", 2, "heartbeat = 0"), Location("my stack/haproxy.cfg", 7, "retries 0"))

@pytest.mark.rmq_scenario("N1")
def test_it():
"""
BY_VERDICT = "    judge(Verdict(Outcome.BROKEN, 'slow', {!r}, measured=21.5, budget=15, unit='s', locations=LINES))"
BY_ERROR = "    error = InvariantNotUpheld('slow')\n    error.locations = LINES\n    raise error"


@pytest.mark.slow
@pytest.mark.parametrize("body", [BY_VERDICT.format("slow"), BY_ERROR], ids=["verdict", "error"])
def test_two_lines_in_a_folder_with_a_space_are_kept_apart(session, pytester, body):
    config = pytester.mkdir("my stack")
    for name in ("rabbitmq.conf", "haproxy.cfg"):
        (config / name).touch()
    session(SCENARIO + body)

    (folder,) = (pytester.path / "reports").iterdir()
    *annotations, _untested = build_annotations(
        assess(read_manifest(folder, asked_by="a test")), Checkout(str(config), pytester.path)
    )
    assert [(annotation.file, annotation.line) for annotation in annotations] == [
        ("my stack/rabbitmq.conf", 2),
        ("my stack/haproxy.cfg", 7),
    ]
    document = (folder / "verdict.html").read_text()
    assert ">my stack/rabbitmq.conf:2" in document and ">my stack/haproxy.cfg:7" in document


@pytest.mark.slow
@pytest.mark.parametrize("message", ["took too long", "budget 3 ms; see a.cfg:1: b (measured 1, budget 2)"])
def test_the_value_does_not_depend_on_the_message(session, pytester, message):
    session(SCENARIO + BY_VERDICT.format(message))

    (folder,) = (pytester.path / "reports").iterdir()
    (check,) = read_manifest(folder, asked_by="a test").scenarios[0].checks
    assert (check.message, check.value, check.unit, check.limit, len(check.locations)) == (message, 21.5, "s", 15, 2)
    assert "21.5 s" in (folder / "verdict.html").read_text()


def test_additions_of_the_manifest_hook_are_stored(session, pytester):
    pytester.makepyfile(
        extra="""
        def pytest_rmqha_manifest(manifest):
            manifest["ticket"] = {"id": 7}
            manifest["scenarios"][0]["owner"] = manifest["scenarios"][0]["verdicts"][0].split()[0]
        """
    )
    pytester.syspathinsert()
    session(SCENARIO + BY_VERDICT.format("slow"), "-p", "extra")

    (folder,) = (pytester.path / "reports").iterdir()
    stored = json.loads((folder / "manifest.json").read_text())
    validate(stored)
    assert (stored["format"], stored["scenarios"][0]["owner"]) == (3, "BROKEN")
    assert read_manifest(folder, asked_by="a test").as_dict()["ticket"] == {"id": 7}
