"""The audit accepts only the planted defect as a reason, and lists what it did not cover."""

from dataclasses import replace

import pytest

from pytest_rmqha.results.model import Check, Error, Measured, ScenarioRecord
from scripts.audit.__main__ import get_result_file, main
from scripts.audit.findings import (
    DROP,
    NOT_APPLICABLE,
    PROVEN,
    SKIP,
    UNPROVEN,
    Finding,
    PassResult,
    format_report,
    is_passed,
    judge_drop,
    judge_skip,
)

LOST = Check("nothing_confirmed_is_lost", "failed", "1 of 9 lost", 1, "messages", 0, total=9)
SLOW = Check("publishing_stalls_for_at_most", "failed", "slow", 20, "s", 10)
UNSEEN = "FaultNotInjected: waited for the fault “kill” to take effect"


def record(outcome, *checks, error=""):
    return ScenarioRecord(("N1",), "t.py::test", "promise", outcome, 1.0, Measured(), error=error, checks=checks)


@pytest.mark.parametrize(
    ("scenario_record", "has_workload", "state"),
    [
        (record("failed", SLOW, LOST), True, PROVEN),
        (record("failed", SLOW), True, UNPROVEN),
        (record("passed"), True, UNPROVEN),
        (record("undecided"), True, UNPROVEN),
        (record("passed"), False, NOT_APPLICABLE),
        (record("harness"), False, UNPROVEN),
        (replace(record("undecided"), exception=Error("UnsupportedSetting", "in a fixture")), False, UNPROVEN),
    ],
)
def test_promise_must_fail_because_of_the_dropped_message(scenario_record, has_workload, state):
    assert judge_drop(scenario_record, has_workload, ()).state == state


@pytest.mark.parametrize(
    ("scenario_record", "faults", "state"),
    [
        (record("harness", error=UNSEEN), ["kill"], PROVEN),
        (record("failed", error=UNSEEN), ["kill"], UNPROVEN),
        (record("harness", error="ToolFailed: no answer"), ["kill"], UNPROVEN),
        (record("passed"), ["kill"], UNPROVEN),
        (record("passed"), [], NOT_APPLICABLE),
    ],
)
def test_promise_must_stop_because_of_the_skipped_fault(scenario_record, faults, state):
    assert judge_skip(scenario_record, faults).state == state


def test_the_report_lists_what_was_not_covered(tmp_path):
    deselected = {"a": (["N1"], "requires Khepri"), "r": (["R9"], "requires --rmq-upgrade-to")}
    later = PassResult(
        {"a": Finding(["N1"], PROVEN, "", ["kill", "stop"]), "g": Finding(["G3"], NOT_APPLICABLE, "no load")}
    )
    later.write(tmp_path / "later.json")
    results = {
        DROP: [PassResult({}, deselected), PassResult.read(tmp_path / "later.json")],
        SKIP: [PassResult({"a": Finding(["N1"], PROVEN, "", ["kill"])})],
    }

    assert is_passed(results)
    assert list(format_report(results))[2:] == [
        "Not covered:",
        "  G3: drop: no load",
        "  R9: not run: requires --rmq-upgrade-to",
        "  N1: skip: stopped before the later fault “stop”",
    ]


@pytest.mark.parametrize("states", [[], [NOT_APPLICABLE], [PROVEN, UNPROVEN]])
def test_an_audit_without_proof_fails(states):
    assert not is_passed({DROP: [PassResult({str(n): Finding(["N1"], state, "") for n, state in enumerate(states)})]})


@pytest.mark.slow
def test_resumed_stage_whose_selected_promises_are_proven_runs_nothing_and_passes(tmp_path):
    command = ["shared", "--pass=drop", f"--folder={tmp_path}", "--collect-only"]
    file = get_result_file(tmp_path, "shared", DROP)
    assert main(command) == 1
    proven = {nodeid: replace(finding, state=PROVEN) for nodeid, finding in PassResult.read(file).findings.items()}
    PassResult(proven).write(file)

    assert main([*command, "--resume"]) == 0, file.with_suffix(".txt").read_text()
    assert {finding.state for finding in PassResult.read(file).findings.values()} == {PROVEN}


@pytest.mark.slow
def test_entry_stage_selects_the_promises_that_do_not_apply_to_the_reference(tmp_path):
    main(["entry", "--pass=skip", f"--folder={tmp_path}", "--collect-only"])

    findings = PassResult.read(get_result_file(tmp_path, "entry", SKIP)).findings
    assert sorted(tuple(finding.ids) for finding in findings.values()) == [("G22",), ("G23",), ("G24",)]


@pytest.mark.parametrize(("has_plugin_port", "status"), [(True, 0), (False, 1)])
def test_entry_stage_fails_if_g22_has_deselected_itself(tmp_path, monkeypatch, has_plugin_port, status):
    monkeypatch.setattr("scripts.audit.__main__.run_stages", lambda *_: True)
    result = PassResult({"reload": Finding(["G23"], PROVEN, "")})
    if has_plugin_port:
        result.findings["ports"] = Finding(["G22"], NOT_APPLICABLE, "publishes no messages")
    else:
        result.deselected["ports"] = (["G22"], "no plugin has a port")
    result.write(get_result_file(tmp_path, "entry", DROP))

    assert main(["entry", "--pass=drop", f"--folder={tmp_path}", "--resume"]) == status
