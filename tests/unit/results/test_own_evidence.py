"""Each cause shows its own evidence, and says which other changes belong to the same step.

``mixed-queues.json`` has the failed checks of a real gate with classic queues, small quorum queues and a slow check.
"""

import json
import re
from dataclasses import replace

import pytest
from pydantic import TypeAdapter

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN, DefectRecord
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.model.findings.subjects import Subjects
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.findings import format_problems
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.mutation.scenarios import SUITES
from tests.support import stored_gates
from tests.support.stored_gates import FOLDER, GATES, StoredTest, read_baseline, read_gate, replay
from tests.support.summaries import make_failed_record, summarise

QUEUE = re.compile(r"queue \S+ in vhost [\w/]+")  # "queue orders in vhost /"
CLASSIC = "definitions.classic-queue"
SMALL_QUORUM = "definitions.small-quorum"
V12_CAUSES = {"haproxy.slow-check", "haproxy.connect-only-check", "haproxy.long-check-timeout"}


def build_manifest(records, baseline=None):
    return Manifest(run="r", settings={}, scenarios=list(records), left_out=[], baseline=baseline)


def read_mixed_queues():
    stored = json.loads((FOLDER / "mixed-queues.json").read_text())
    records = []
    for scenario in stored["scenarios"]:
        checks = TypeAdapter(list[Check]).validate_python(scenario["checks"])
        records.append(make_failed_record(scenario["ids"][0], *checks))
    defects = TypeAdapter(tuple[DefectRecord, ...]).validate_python(stored["defects"])
    return build_manifest(records, replace(read_baseline(), entries=(), made_for={}, defects=defects))


def list_seen(manifest):
    """Return what each rule's cause says that it has seen."""
    causes = [cause for cause in assess(manifest).causes if cause.rule]
    return {cause.rule: " ".join(describe_cause(ENGLISH, manifest, cause).seen) for cause in causes}


def test_evidence_of_each_cause_names_only_its_own_queues():
    manifest = read_mixed_queues()

    compared = 0
    for record in manifest.scenarios:  # by itself, because a cause quotes only one of its effects
        for rule, seen in list_seen(build_manifest([record], manifest.baseline)).items():
            own_subjects = {defect.subject for defect in manifest.baseline.defects if defect.rule == rule}
            if any(map(QUEUE.fullmatch, own_subjects)):
                assert set(QUEUE.findall(seen)) <= own_subjects, rule
                compared += len(QUEUE.findall(seen))
    assert compared


def fail_for_two_queues(second_line, **fields):
    classic = Location("export.json", 1, rule=CLASSIC, subject="queue a in vhost /")
    subjects = Subjects(failed=("queue a in vhost /", "queue b in vhost /"))
    check = Check("own", "failed", "both failed", locations=(classic, second_line), subjects=subjects, **fields)
    return build_manifest([make_failed_record("G4", check)])


@pytest.mark.parametrize("subject", ["queue b in vhost /", "policy ha in vhost /"])
def test_lines_say_which_queues_belong_to_a_cause(subject):
    seen = list_seen(fail_for_two_queues(Location("export.json", 1, rule=SMALL_QUORUM, subject=subject)))

    assert QUEUE.findall(seen[CLASSIC]) == ["queue a in vhost /"]
    assert QUEUE.findall(seen[SMALL_QUORUM]) == ["queue b in vhost /"]


def test_loss_of_two_causes_is_not_counted_for_either():
    line = Location("export.json", 1, rule=SMALL_QUORUM, subject="queue b in vhost /")

    seen = list_seen(fail_for_two_queues(line, value=77, unit="messages", limit=0, total=99))

    assert seen[CLASSIC].endswith(": confirmed messages were lost in queue a in vhost / (G4)")


@pytest.mark.parametrize("is_proven", [True, False])
def test_line_that_keeps_the_limit_is_no_cause_beside_a_proven_defect(is_proven):
    shallow = Location("haproxy.cfg", 28, rule="haproxy.connect-only-check")
    timeout = Location("haproxy.cfg", 21, rule="haproxy.long-check-timeout")
    records = [make_failed_record("V12", Check("marked_down", "failed", "never", locations=(shallow, timeout)))]
    if is_proven:
        records.append(make_failed_record("G25", Check(NO_DEFECT_IS_PROVEN, "failed", "proven", locations=(shallow,))))

    assert (timeout.rule in list_seen(build_manifest(records))) is not is_proven


@pytest.mark.parametrize(("host", "count"), [("lb2", 1), ("lb1", 2)])
def test_proxy_that_lets_no_client_through_is_one_cause_under_every_fault(host, count):
    closed = BrokenLink(FailureMode.PROXY_NOT_PASSING, ("lb2",))
    wait = Check("waits", "failed", "waited", value=40, unit="s", broken_link=replace(closed, hosts=(host,)))
    explained = replace(wait, broken_link=closed, locations=(Location("a.cfg", 5, rule="haproxy.rejects-clients"),))

    manifest = build_manifest([make_failed_record("G7", wait), make_failed_record("V4", explained)])

    assert len(assess(manifest).causes) == count


def test_causes_of_one_promise_are_one_step():
    manifest = read_mixed_queues()

    causes = assess(manifest).causes

    for cause in causes:
        is_in_step = cause.rule in V12_CAUSES
        assert set(cause.partners) == (V12_CAUSES - {cause.rule} if is_in_step else set())
        assert ("in one step" in describe_cause(ENGLISH, manifest, cause).fix) == is_in_step


def test_no_other_cause_stands_within_a_step():
    rules = [cause.rule for cause in assess(build_manifest(map(replay, read_gate(GATES[0])))).causes]

    places = [place for place, rule in enumerate(rules) if rule in {*V12_CAUSES, "haproxy.no-shutdown-sessions"}]

    assert places == [places[0], places[0] + 1, places[0] + 2]


@pytest.mark.parametrize(("promise", "mentions"), [("V12", 2), ("", 0)])
def test_plan_names_a_step_if_it_predicts_the_failure_for_each_cause(promise, mentions):
    first = Finding(severity="warning", file="a.cfg", line=1, text="", rule="haproxy.slow-check", promise="V12")
    second = replace(first, line=2, rule="haproxy.connect-only-check", promise=promise)

    words = " ".join(format_problems([first, second], verbose=False)).split()

    assert " ".join(words).count("in one step") == mentions


def test_summary_shows_a_new_defect_that_has_caused_no_failure():
    manifest = read_mixed_queues()

    lines = summarise(*manifest.scenarios, baseline=manifest.baseline)

    causes, _, others = "\n".join(lines).partition(ENGLISH("other_defects"))
    assert "[rabbitmq.remote-guest]" in others
    assert "guest" not in causes
    assert f"[{CLASSIC}]" not in others


@pytest.mark.parametrize(
    ("folder", "servers", "checks"),
    [(SUITES, None, ["first", "second"]), (SUITES, "servers.yaml", ["first"]), (FOLDER, None, ["first"])],
    ids=["copy", "servers", "own test"],
)
def test_gate_on_a_copy_judges_every_subject_without_known_failures(monkeypatch, folder, servers, checks):
    make_item = stored_gates._make_item

    def make_plain_item(test):
        item = make_item(test)
        settings = item.config.stash[stored_gates.SETTINGS]
        settings.fail_on_new = False
        settings.servers = servers
        item.path = folder / "test_gate.py"
        return item

    monkeypatch.setattr(stored_gates, "_make_item", make_plain_item)
    steps = [Verdict(Outcome.BROKEN, name, "a queue has failed") for name in ("first", "second")]

    record = replay(StoredTest("G4", "test_rounds", steps))

    assert [check.name for check in record.checks if check.outcome == "failed"] == checks
