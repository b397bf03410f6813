"""A time that the timers of a known defect explain is known, wherever chance puts it. Anything beyond it is new."""

import shutil
from dataclasses import replace

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.known_failures import (
    WAITS,
    DefectRecord,
    Extent,
    FailureKey,
    KnownFailure,
    MemberNames,
)
from pytest_rmqha.report.wording.known_draft import draft_run
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.known_failures import append_draft, read_baseline
from tests.support.known_runs import TODAY, check, record, run, standings, wait

SLOW_CHECK = "haproxy.slow-check"
FIFTEEN_SECONDS = Extent(value="seconds to notice a dead broker", at_most=15)
DEFECT = DefectRecord(rule=SLOW_CHECK, subject="listen amqp on gw1", part="port 5672", extent=FIFTEEN_SECONDS)
ENTRY = KnownFailure(
    key=FailureKey(rule=SLOW_CHECK, subject="port 5672"),
    cause=SLOW_CHECK,
    extent=FIFTEEN_SECONDS,
    owner="ops",
    reason="later",
    expires=TODAY,
)
CEILING = 28  # 1.5 times 15 s, plus the timer of 5 s


def run_with_slow_checks(*records, entries=(ENTRY,), **fields):
    return run(*records, entries=entries, defects=[DEFECT], **fields)


def blame(result):
    return replace(result, locations=(Location("haproxy.cfg", rule=SLOW_CHECK),))


def change_baseline(manifest, **fields):
    return manifest.model_copy(update={"baseline": replace(manifest.baseline, **fields)})


@pytest.mark.parametrize(
    ("scenario", "result", "exit_code"),
    [
        ("N2", wait(15.4), SAFE),
        ("N2", blame(wait(CEILING)), SAFE),
        ("N2", blame(wait(CEILING + 0.1)), UNSAFE),
        ("G4", wait(19), SAFE),
        ("G4", wait(CEILING), UNSAFE),
        ("G5", wait(16), SAFE),
        ("K12", blame(wait(15.2, "default_publisher_resumes_in_time")), SAFE),
        ("N2", blame(replace(wait(16), metric="")), UNSAFE),
        ("N1", replace(wait(15.2), outcome="undecided"), SAFE),
        ("N1", replace(wait(40), outcome="undecided"), NO_VERDICT),
        ("N1", replace(wait(15.2), outcome="undecided", value=None), NO_VERDICT),
        ("N2", replace(wait(16), needed_repair=True), UNSAFE),
        ("N2", check("nothing_confirmed_is_lost"), UNSAFE),
        ("P2", wait(16, "an_isolated_broker_pauses"), UNSAFE),
        ("V4", wait(16), UNSAFE),
        ("B3", wait(16), UNSAFE),
        ("N2", replace(wait(16), locations=(Location("rabbitmq.conf", rule="rabbitmq.partition-strategy"),)), UNSAFE),
        ("V2", wait(16), UNSAFE),
    ],
)
def test_slow_checks_explain_only_a_wait_for_a_dead_broker_within_their_ceiling(scenario, result, exit_code):
    assert assess(run_with_slow_checks(record(scenario, result))).exit_code == exit_code


@pytest.mark.parametrize(
    ("entry", "deployed_timer", "ceiling"),
    [
        (ENTRY, None, CEILING),
        (ENTRY, 10, 33),
        (replace(ENTRY, ceiling=20), 10, 20),
        (replace(ENTRY, extent=replace(FIFTEEN_SECONDS, at_most=30)), None, 50),
        (replace(ENTRY, key=FailureKey(rule=SLOW_CHECK, subject=DEFECT.subject), cause="", extent=Extent()), None, 28),
    ],
)
def test_ceiling_comes_from_the_list_or_the_deployed_files_and_not_from_the_tested_ones(entry, deployed_timer, ceiling):
    def judge(seconds):
        manifest = run_with_slow_checks(record("N2", blame(wait(seconds))), entries=[entry])
        return assess(change_baseline(manifest, longest_timer=15, deployed_timer=deployed_timer)).exit_code

    assert (judge(ceiling), judge(ceiling + 0.1)) == (SAFE, UNSAFE)


def test_single_entry_takes_its_value_from_the_deployed_files(request, tmp_path):
    folder = shutil.copytree(request.config.rootpath / "examples/typical-pair", tmp_path / "config")
    haproxy = folder / "haproxy.cfg"
    haproxy.write_text(haproxy.read_text().replace("inter 5s", "inter 15s"))
    single = replace(ENTRY, key=FailureKey(rule=SLOW_CHECK, subject=DEFECT.subject), cause="", extent=Extent())
    deployed = read_baseline(folder, AgreementTerms(known_failures=(single,)), is_deployed=True)

    def judge(seconds):
        manifest = run_with_slow_checks(record("N2", blame(wait(seconds))), entries=[single])
        fields = {"deployed_timer": deployed.deployed_timer, "deployed_defects": deployed.deployed_defects}
        return assess(change_baseline(manifest, **fields)).exit_code

    assert (judge(83), judge(83.1)) == (SAFE, UNSAFE)  # 1.5 times 45 s, plus 15 s


def test_written_ceiling_wins():
    effect = replace(ENTRY, key=FailureKey(scenario="N2", check=WAITS), extent=Extent(at_most=16))

    assert assess(run_with_slow_checks(record("N2", blame(wait(17))), entries=[ENTRY, effect])).exit_code == UNSAFE


SLOW_PORT = """
listen batch
    bind *:5680
    server bus1 198.18.81.11:5672 check inter 60s fall 3
    server bus2 198.18.81.12:5672 check inter 60s fall 3
    server bus3 198.18.81.13:5672 check inter 60s fall 3
"""


def test_slow_check_of_another_port_widens_no_ceiling(request, tmp_path):
    folder = shutil.copytree(request.config.rootpath / "examples/typical-pair", tmp_path / "config")
    haproxy = folder / "haproxy.cfg"
    haproxy.write_text(haproxy.read_text() + SLOW_PORT)
    draft = draft_run(assess(run().model_copy(update={"baseline": read_baseline(folder)})))
    baseline = read_baseline(folder, append_draft(tmp_path / "agreement.yaml", draft))

    def judge(seconds):
        return assess(run(record("N2", blame(wait(seconds)))).model_copy(update={"baseline": baseline})).exit_code

    assert "at_most: 180\n" in draft
    assert f"at_most: 15\n        ceiling: {CEILING}\n" in draft
    assert (judge(CEILING), judge(CEILING + 0.1)) == (SAFE, UNSAFE)


def test_broker_on_a_balancers_host_dies_with_it():
    manifest = run_with_slow_checks(record("V2", wait(13.6)))
    members = (MemberNames("BROKER", ("mq1", "198.18.0.1")), MemberNames("BALANCER", ("gw1", "198.18.0.1")))

    assert assess(change_baseline(manifest, members=members)).exit_code == SAFE


@pytest.mark.parametrize("entry", [replace(ENTRY, expires="2029-01-01"), replace(ENTRY, extent=Extent(value="other"))])
def test_timers_explain_nothing_unless_their_defect_is_accepted(entry):
    assert standings(run_with_slow_checks(record("N2", wait(16)), entries=[entry]))[f"N2 {WAITS}"] == "new"


def test_deviation_still_limits_the_time():
    deviation = replace(ENTRY, key=FailureKey(scenario="N2", check="publishing"), cause="", extent=Extent(at_most=12))

    assert assess(run_with_slow_checks(record("N2", wait(16)), deviations=[deviation])).exit_code == UNSAFE


@pytest.mark.parametrize(("defects", "standing"), [([DEFECT], "intermittent"), ([], "repaired")])
def test_effect_is_repaired_only_once_its_defective_line_is_gone(defects, standing):
    effect = replace(ENTRY, key=FailureKey(scenario="V12", check="its_clients_move"), extent=Extent())
    manifest = run(record("V12", check("its_clients_move", "passed")), entries=[ENTRY, effect], defects=defects)

    assert standings(manifest)["V12 its_clients_move"] == standing
