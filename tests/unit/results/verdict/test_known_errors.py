"""An entry for an error covers that error on any host and at any time, and no other error of its test."""

import pytest

from pytest_rmqha.base.waiting import await_match
from pytest_rmqha.checkers.audit.logs import name_crashes
from pytest_rmqha.errors import InvariantNotUpheld, add_further_error
from pytest_rmqha.model.findings.verdict import FINISHES, LOGS
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.report.wording.known_draft import draft_run
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import SAFE, UNSAFE
from tests.support.known_failures import append_draft
from tests.support.known_runs import entry, record, run

BROKER = "mq1: start-broker: the broker ended with 1 by itself"
HAPROXY = "gw1: Current worker (8) exited with code 139 (Segmentation fault)"
KEEPALIVED = "gw1: VRRP child process(9) died: Respawning"


def await_condition(is_met, *, what):
    await_match(lambda: is_met, bool, what=what, within=0.001, every=0.001, error=InvariantNotUpheld)


def run_scenario(failing_step, host):
    await_condition(failing_step != "leader", what=f"a leader other than {host}")
    await_condition(failing_step != "member", what=f"{host} to rejoin")
    assert failing_step != "first assert", f"{host}: # it's ${{gone}}"
    assert failing_step != "second assert", host
    if failing_step == "first fail":
        pytest.fail(f"{host} is slow")
    pytest.fail(f"{host} is down")


def catch(failing_step, host="mq1"):
    with pytest.raises((AssertionError, pytest.fail.Exception)) as caught:
        run_scenario(failing_step, host)
    return caught.value


def find_in_logs(*messages):
    error = InvariantNotUpheld("unexpected log messages")
    error.check = LOGS
    error.kinds = name_crashes(messages)
    return error


def follow_failure(further_error):
    error = InvariantNotUpheld("no broker answers")
    add_further_error(error, "Also", further_error)
    return error


def assess_error(error, entries=()):
    return assess(run(record("V6", outcome="failed", exception=to_error(error)), entries=entries))


@pytest.fixture
def adopt(tmp_path):
    return lambda error: append_draft(tmp_path / "agreement.yaml", draft_run(assess_error(error))).known_failures


@pytest.mark.parametrize(
    ("known", "other"), [("leader", "member"), ("first assert", "second assert"), ("first fail", "second fail")]
)
def test_entry_covers_only_the_statement_that_has_failed(adopt, known, other):
    entries = adopt(catch(known))

    assert assess_error(catch(known, "mq2"), entries).exit_code == SAFE
    assert assess_error(catch(other), entries).exit_code == UNSAFE


def test_entry_for_the_clean_up_covers_only_its_statement(adopt):
    entries = adopt(follow_failure(catch("leader")))

    assert assess_error(follow_failure(catch("leader", "mq2")), entries).exit_code == SAFE
    assert assess_error(follow_failure(catch("member")), entries).exit_code == UNSAFE


def test_entry_covers_a_milder_failure_only_of_its_own_statement(adopt):
    def catch_milder(failing_step):
        error = catch(failing_step)
        error.subject = "only queues"
        return error

    entries = adopt(catch("leader"))

    assert assess_error(catch_milder("leader"), entries).exit_code == SAFE
    assert assess_error(catch_milder("member"), entries).exit_code == UNSAFE


def test_entry_without_a_subject_covers_no_statement():
    assert assess_error(catch("leader"), [entry(scenario="V6", check=FINISHES)]).exit_code == UNSAFE


@pytest.mark.parametrize(
    ("known", "later", "code"),
    [
        ([HAPROXY], ["gw2: Current worker (31) exited with code 139"], SAFE),
        ([HAPROXY, BROKER], [BROKER], SAFE),
        ([HAPROXY], [KEEPALIVED], UNSAFE),
        ([BROKER], [BROKER, HAPROXY], UNSAFE),
    ],
)
def test_entry_for_the_logs_covers_only_the_programs_that_had_crashed(adopt, known, later, code):
    assert assess_error(find_in_logs(*later), adopt(find_in_logs(*known))).exit_code == code
