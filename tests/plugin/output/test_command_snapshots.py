"""The wording and the layout of what ``rmqha verify`` prints. After an intended change, run ``make snapshots``.

The suite is the tests' own, so that a new scenario changes no snapshot.
"""

import json
import os
import re
from functools import partial

import pytest

from pytest_rmqha.plugin.runtest import notes
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD, REQUIRE_NO_PROMISES
from tests.support.inputs.balancer_pair import COMPARISON, HAPROXY, write_pair
from tests.support.session_scenarios import SCENARIOS_WITH_ENDINGS, UNORDERED_SCENARIOS
from tests.support.snapshots import check_snapshot

SOUND = [("rmqha.yaml", "3.13", "4.1"), (HAPROXY, "maxconn 4000", "maxconn 40000"), (HAPROXY, "", COMPARISON)]
SLOW_CHECK = (HAPROXY, "inter 1s", "inter 60s")
PULL_REQUESTS = {
    "harmless": (HAPROXY, "timeout connect 3s", "timeout connect 2s"),
    "a new defect": SLOW_CHECK,
    "fewer connections": (HAPROXY, "maxconn 40000", "maxconn 4000"),
    "a new user on the hosts": (HAPROXY, "global\n", "global\n    user proxy\n"),
}
CHANGE = ["verify", "shop", "--plan", "--fail-on-new", "--agreement=agreement.yaml", "--config-base=deployed"]
VARYING = {
    "RUN": re.compile(r"\b\d{8}-\d{6}-\w+"),  # 20300110-090000-ab12
    "DIGEST": re.compile(r"\b[0-9a-f]{12}\b"),  # in the tag of an image
    "DATE": re.compile(r"\b\d{4}-\d\d-\d\d\b"),
}


def keep_series_supported():
    """Leave out the note on the end of support, which would appear on some later day."""
    notes.describe_ended_support = lambda *_: ""


@pytest.fixture
def rmqha(tmp_path):
    """Return a function that runs the command on a suite of the given tests."""
    suites = tmp_path / "suites"
    suites.mkdir()
    use_suite = partial(machine.use_suite_without_engine, suites)

    def run(words, tests=UNORDERED_SCENARIOS, **variables):
        (suites / "test_all.py").write_text(f"{HEAD}\n{REQUIRE_NO_PROMISES}\n{tests}")
        environment = os.environ | {"COLUMNS": "100"} | variables
        return machine.run("rmqha", words, tmp_path, environment, use_suite, keep_series_supported)

    return run


def transcribe(result, folder):
    text = result.text.replace(str(folder), "FOLDER")
    for name, pattern in VARYING.items():
        text = pattern.sub(name, text)
    return f"{text.rstrip()}\n[exit code {result.code}]"


@pytest.mark.slow
@pytest.mark.parametrize(("name", "changes"), [("sound", []), ("failing", [SLOW_CHECK])])
def test_plan(rmqha, tmp_path, name, changes):
    write_pair(tmp_path / "shop", [*SOUND, *changes])

    terminal = rmqha(["verify", "shop", "--plan"])
    (tmp_path / "plan.json").write_text(rmqha(["verify", "shop", "--plan", "--json"]).out)
    sections = {
        "terminal": transcribe(terminal, tmp_path),
        "Markdown": transcribe(rmqha(["report", "summary", "plan.json"]), tmp_path),
        "annotations": transcribe(rmqha(["report", "annotations", "plan.json"]), tmp_path),
    }

    check_snapshot(f"plan-{name}", sections)


@pytest.mark.slow
def test_plans_of_pull_requests(rmqha, tmp_path):
    write_pair(tmp_path / "deployed", SOUND)
    draft = json.loads(rmqha(["verify", "deployed", "--plan", "--fail-on-new", "--json"]).out)["draft"]
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops") or "known_failures: []\n")

    sections = {}
    for name, change in PULL_REQUESTS.items():
        write_pair(tmp_path / "shop", [*SOUND, change])
        sections[name] = transcribe(rmqha(CHANGE), tmp_path)

    check_snapshot("plan-changes", sections)


@pytest.mark.slow
def test_lines_of_a_run_in_progress(rmqha, tmp_path):
    write_pair(tmp_path / "shop", SOUND)
    endings = "test_b=broken test_c=broken test_d=harness_fails"

    # A wrapped line would depend on the length of the temporary folder.
    result = rmqha(["verify", "shop", "--seed=5"], SCENARIOS_WITH_ENDINGS, ENDS=endings, COLUMNS="300")

    check_snapshot("run-in-progress", {"terminal": transcribe(result, tmp_path)})
