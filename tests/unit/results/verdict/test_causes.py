"""The order of a run's problems, the list of their causes, and the final line that follows from them."""

import math
from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.errors import FaultNotInjected, InvariantNotUpheld, NotHealed, add_further_error
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import Check, Error, FaultOutage, Manifest, Setting
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.causes import CauseKind
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.summaries import make_failed_record, make_record, summarise


def fail(checker, *locations, **fields):
    return Check(checker, "failed", f"{checker} was seen", locations=locations, **fields)


def suspect(line, fix):
    return Location("a.cfg", line, "text", "why", fix)


OPEN = make_failed_record("G9", fail("no_open_doors", suspect(1, "Require a login."), severity=Severity.EXPOSURE))
SLOW = make_failed_record("V2", fail("stalls", suspect(2, "Check faster."), value=12, unit="s"))
NEVER = make_failed_record(
    "V4", fail("moves", suspect(3, "Check faster."), suspect(4, "Track it."), value=math.inf, unit="s")
)
RISK = make_failed_record(
    "G3", fail("each_queue_has_its_replicas", suspect(5, "Replicate."), severity=Severity.RISK, risks_loss=True)
)
LOST = make_failed_record("P3", fail("own", suspect(6, "Pause."), value=3, unit="messages", limit=0, total=9), lost=3)


def build_manifest(*records):
    return Manifest(run="r", settings={}, scenarios=list(records), left_out=[])


def list_causes(*records):
    return assess(build_manifest(*records)).causes


def rank_scenarios(*records):
    return [problem.ids[0] for problem in assess(build_manifest(*records)).problems]


def test_loss_comes_before_outages_risks_and_exposure():
    assert rank_scenarios(OPEN, RISK, SLOW, NEVER, LOST) == ["P3", "V4", "V2", "G3", "G9"]


def test_outage_that_can_lead_to_a_loss_comes_before_a_longer_one():
    strategy = Location("rabbitmq.conf", fix="Use pause_minority.", rule="rabbitmq.no-partition-strategy")
    split = make_failed_record("P2", fail("stalls", strategy, value=5, unit="s"))

    assert rank_scenarios(NEVER, split) == ["P2", "V4"]


def test_changes_that_prevent_a_loss_come_before_those_for_outages():
    ticktime = Location("rabbitmq.conf", fix="Lower net_ticktime.", rule="rabbitmq.default-ticktime")
    strategy = Location("rabbitmq.conf", fix="Use pause_minority.", rule="rabbitmq.no-partition-strategy")
    split = make_failed_record("P1", fail("stalls", ticktime, strategy, value=5, unit="s"))

    names = [cause.rule or cause.fix for cause in list_causes(OPEN, RISK, SLOW, split, LOST)]

    assert names[:3] == ["Pause.", "rabbitmq.partition-strategy", "Replicate."]
    assert names[3:] == ["rabbitmq.long-ticktime", "Check faster.", "Require a login."]


def test_run_that_stored_no_severities_is_ranked_as_before():
    def without_severity(record):
        return replace(record, checks=tuple(replace(check, severity=None, risks_loss=False) for check in record.checks))

    records = [without_severity(record) for record in (OPEN, RISK, SLOW)]
    stored = Manifest(run="r", settings={}, scenarios=records, left_out=[]).as_dict()

    manifest = parse_manifest(stored)

    assert [problem.severity for problem in assess(manifest).problems] == ["outage", "risk", "exposure"]
    assert assess(manifest).causes[0].fix == "Replicate."


def test_each_remedy_is_one_cause_with_all_its_lines():
    causes = list_causes(OPEN, SLOW, NEVER)

    assert [(cause.fix, cause.positions, cause.ids) for cause in causes] == [
        ("Check faster.", ["a.cfg:3", "a.cfg:2"], ["V2", "V4"]),
        ("Track it.", ["a.cfg:4"], ["V4"]),
        ("Require a login.", ["a.cfg:1"], ["G9"]),
    ]


def test_order_of_causes_does_not_follow_the_measured_times():
    def list_fixes(seconds):
        other = make_failed_record("V4", fail("stalls", suspect(4, "Track it."), value=seconds, unit="s"))
        return [cause.fix for cause in list_causes(SLOW, other)]

    assert list_fixes(11) == list_fixes(13)


def test_loss_counts_once_for_the_tests_of_an_experiment_and_adds_up_over_experiments():
    def lose(name, test, experiment, count):
        check = replace(LOST.checks[0], value=count)
        return replace(make_failed_record(name, check, play=experiment), nodeid=test)

    [cause] = list_causes(lose("P2", "a", "silent", 7), lose("P3", "b", "silent", 7), lose("P2", "c", "clean", 2))

    assert [effect.lost for effect in cause.effects] == [9]


def test_final_line_does_not_borrow_the_suspect_of_a_lesser_failure():
    assert "See" not in summarise(OPEN, make_failed_record("V4", fail("moves", unit="s")))[-1]


@pytest.mark.parametrize(
    ("test", "advice"),
    [
        (make_failed_record("G13", fail("alone", fix="Add a proxy.")), "Add a proxy."),
        (make_failed_record("G16", fail("ports", Location("a.cfg", 1))), "Review these lines."),
        (make_failed_record("N1", fail("unknown")), "No rule knows a remedy."),
        (replace(OPEN, exception=Error("", "hangs", known_defects=("a bug",))), "Use a version of RabbitMQ without"),
    ],
)
def test_every_failure_gets_advice(test, advice):
    [line] = [line for line in summarise(test) if "Fix:" in line]

    assert advice in line


def test_bug_in_the_logs_does_not_hide_the_line_that_explains_a_loss():
    causes = list_causes(replace(LOST, exception=Error("", "hangs", known_defects=("a bug",))))

    assert [(cause.kind, cause.fix) for cause in causes] == [(CauseKind.FAILURE, "Pause."), (CauseKind.BROKER_BUG, "")]


def test_nothing_is_advised_for_demonstrations_or_harness_errors():
    harness = replace(make_record("N2"), outcome="harness", exception=Error("ToolFailed", "no answer"))

    summary = "\n".join(summarise(replace(LOST, kind=DEMONSTRATION), make_record("N1"), harness))

    assert "Seen: no answer" in summary and "Seen: own was seen" in summary
    assert "Fix:" not in summary


def test_accepted_failure_is_no_cause(tmp_path):
    document = build_document(build_manifest(OPEN, replace(SLOW, outcome="accepted")), tmp_path, "en")

    assert [cause.ids for cause in document.assessment.causes] == [["G9"]]


@pytest.mark.parametrize(
    ("settings", "subject"),
    [
        ({"topology": "3node"}, "the reference stack (3node)"),
        ({"topology": None, "deployment": "/srv/shop"}, "the deployment /srv/shop"),
        ({"topology": "3node", "config": "/srv/conf"}, "the configuration folder /srv/conf, on the topology 3node"),
        ({"topology": "/srv/four"}, "the reference configuration, on the topology /srv/four"),
    ],
)
@pytest.mark.parametrize("test", [make_record("N1"), OPEN])
def test_summary_names_what_was_tested(test, settings, subject):
    lines = summarise(test, settings={name: Setting(value) for name, value in settings.items()})

    assert f"Tested: {subject}." in lines


def test_further_error_belongs_to_the_cause_that_its_lines_name():
    failure = InvariantNotUpheld("the stack did not recover")
    afterwards = InvariantNotUpheld("the cluster is split")
    failure.locations = afterwards.locations = (suspect(1, "Pause."),)
    add_further_error(failure, "Also", afterwards)

    [cause] = list_causes(replace(make_record("P2"), outcome="failed", exception=to_error(failure)))

    assert cause.fix == "Pause."
    assert len(cause.problems) == 2


def test_limits_that_one_experiment_missed_on_a_starved_machine_are_one_item():
    checks = tuple(Check(name, "undecided", f"{name} was late", blames_machine=True) for name in ("confirm", "connect"))

    assert len(list_causes(replace(SLOW, outcome="undecided", checks=checks, exception=None))) == 1


def test_errors_that_follow_an_undecided_one_share_its_item():
    error = FaultNotInjected("the broker did not stop")
    add_further_error(error, "Also", NotHealed("it did not return"))

    [cause] = list_causes(replace(make_record("N2"), outcome="harness", exception=to_error(error)))

    assert [problem.message for problem in cause.problems] == ["the broker did not stop", "Also: it did not return"]


def test_wait_without_an_end_has_no_duration():
    endless = fail("new_connections_are_served_within(15 s)", value=math.inf, unit="s", metric="connecting")

    [cause] = list_causes(make_failed_record("N5", endless))

    assert cause.effects[0].longest_wait is None
    assert cause.effects[0].unfinished_wait.message == endless.message


@pytest.mark.parametrize(
    ("other", "has_fault", "count"),
    [
        (fail("stalls", value=12, unit="s"), True, 1),
        (fail("stalls", value=12, unit="s"), False, 2),
        (fail("own", value=3, unit="messages", limit=0, total=9), True, 2),
    ],
)
def test_unexplained_outage_joins_the_cause_of_its_fault_but_a_loss_does_not(other, has_fault, count):
    record = make_failed_record("V4", fail("moves", suspect(3, "Check faster."), value=math.inf, unit="s"), other)
    record = replace(record, measured=replace(record.measured, play="kill"))
    outages = {"kill": [FaultOutage("HAProxy killed", 12)]} if has_fault else {}

    assert len(assess(build_manifest(record).model_copy(update={"outages": outages})).causes) == count
