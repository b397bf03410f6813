"""What a balancer of the copy lacks makes a run incomplete, and is neither a failure nor a new one."""

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.difference import DifferenceKind, format_parts, make_missing_part
from pytest_rmqha.results.known.comparison import has_new
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.known_runs import check, entry, record, run, undecided
from tests.support.manifests import manifest, parse, scenario

PASSED = record("G6", check("delivery", "passed"))


def make_part(kind, name, file, version=""):
    location = Location(file, 2, "the copy lacks it", fix="Add it.")
    return make_missing_part(DifferenceKind(kind), name, location, broker_version=version)


GAP = make_part("check", "probe", "east/keepalived.conf")


def test_part_of_the_balancers_is_named_once_with_all_its_lines():
    parts = [
        GAP,
        make_part("check", "probe", "west/keepalived.conf"),
        make_part("program", "nmap", "notify.sh"),
        make_part("program", "nmap", "notify.sh"),
        make_part("plugin", "my_plugin", "enabled_plugins", version="4.2.5"),
    ]

    assert format_parts(parts) == (
        "my_plugin (enabled_plugins:2; RabbitMQ 4.2.5), "
        "what the check probe needs (east/keepalived.conf:2, west/keepalived.conf:2), nmap (notify.sh:2)"
    )


def test_gap_makes_a_run_without_failures_incomplete():
    gap = {"kind": "check", "name": "probe", "version": "", "location": {"file": "keepalived.conf", "line": 2}}
    stored = parse(manifest("a", scenario("test_a"), format=3, missing_parts=[gap], exit_status=1))

    assert assess(stored).verdict == RunVerdict.INCOMPLETE
    assert assess(stored).exit_code == NO_VERDICT


def test_gap_and_the_scenario_that_it_leaves_undecided_are_no_new_failure():
    compared_run = run(PASSED, undecided("V4", "GapInCopy"), missing_parts=[GAP])

    assert not has_new(assess(compared_run).known_failures)
    assert assess(compared_run).exit_code == NO_VERDICT


def test_gap_does_not_excuse_the_failure_of_another_scenario():
    compared_run = run(record("G6", check("delivery")), missing_parts=[GAP])

    assert assess(compared_run).verdict == RunVerdict.NOT_SAFE
    assert assess(compared_run).exit_code == UNSAFE


@pytest.mark.parametrize(
    ("records", "missing_parts"),
    [([PASSED], [GAP]), ([undecided("G6", "GapInCopy")], [])],
    ids=["no-scenario-depends-on-it", "prevents-the-start"],
)
def test_gap_is_neither_new_nor_a_success_with_fail_on_new(records, missing_parts):
    compared_run = run(*records, missing_parts=missing_parts)

    assert not has_new(assess(compared_run).known_failures)
    assert assess(compared_run).exit_code == NO_VERDICT


def test_known_failure_does_not_turn_a_gap_into_a_success():
    failed = record("G6", check("delivery"))
    entries = [entry(scenario="G6", check="delivery")]

    assert assess(run(failed, entries=entries)).exit_code == SAFE
    assert assess(run(failed, entries=entries, missing_parts=[GAP])).exit_code == NO_VERDICT
