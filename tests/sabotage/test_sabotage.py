"""Every planted defect fails with the right exception and message, and every twin without a defect passes."""

from __future__ import annotations

import re

import pytest

from conftest import InnerRun

PLANTED = {
    "test_a_kill_that_has_no_effect": ("FaultNotInjected", r"rmq3 killed \(SIGKILL\)” to take effect"),
    "test_a_cut_whose_api_answers_500": ("FaultNotInjected", r"cut off from its peers.*500"),
    "test_a_cut_that_reports_success_and_does_nothing": ("FaultNotInjected", r"is not on proxy \S+ after it was added"),
    "test_a_cut_that_reports_success_and_closes_nothing": ("FaultNotInjected", r"still enabled after being closed"),
    "test_a_heal_that_has_no_effect": ("NotHealed", r"cut off from its peers"),
    "test_a_load_that_never_publishes": ("NoProgress", r"progress \(new confirms and deliveries\)"),
    "test_a_consumer_that_stalls": ("NoProgress", r"progress \(new confirms and deliveries\)"),
    "test_a_broker_that_loses_a_message": ("InvariantNotUpheld", r"nothing_confirmed_is_lost.*1 of"),
    "test_a_broker_that_invents_a_message": ("InvariantNotUpheld", r"nothing_comes_from_nowhere"),
    "test_a_broker_that_duplicates_without_the_flag": ("InvariantNotUpheld", r"redeliveries_are_flagged"),
    "test_a_broker_that_reorders_a_message": ("InvariantNotUpheld", r"order_is_kept"),
    "test_a_ledger_that_records_nothing": ("NoProgress", r"progress"),
    "test_a_vip_held_twice": ("InvariantNotUpheld", r"one_holder_outside_transitions"),
    "test_a_checker_with_an_empty_history": ("NoVerdict", r"not measured: no message was published"),
    "test_a_scenario_that_asserts_nothing": ("NoVerdict", r"recorded no result"),
    "test_a_broker_that_crashes_and_restarts": (
        "InvariantNotUpheld",
        r"unexpected log messages.*rmq3's log.*the broker ended with 137 by itself",
    ),
    "test_a_watcher_that_died": ("HarnessError", r"the watcher of lb1 stopped"),
    "test_a_clock_that_steps": ("NoVerdict", r"the engine's clock stepped by -[12]\.\d s"),
    "test_a_client_that_dies": ("ToolFailed", r"the load client is gone"),
    "test_an_application_without_confirms": (
        "InvariantNotUpheld",
        r"\b[1-9]\d* of \d+ messages that the application logged as sent were lost",
    ),
    "test_an_application_that_forgets_to_subscribe": (
        "InvariantNotUpheld",
        r"consumer did not subscribe to queue orders again",
    ),
}
TWINS = tuple(f"test_the_ordinary_{name}" for name in ("load", "kill", "cut", "vip", "application"))
REPEATED = "test_a_request_that_times_out_before_the_fault"


@pytest.mark.slow
@pytest.mark.parametrize("name", PLANTED)
def test_planted_defect_fails_for_the_right_reason(inner: InnerRun, name: str) -> None:
    error, message = PLANTED[name]
    outcome, details = inner.outcomes.get(name, ("not run", inner.output[-2000:]))

    assert outcome == "red", f"{name} was {outcome}: {details}"
    assert error in details, details[:1500]
    assert re.search(message, details, re.DOTALL), details[:1500]


@pytest.mark.slow
@pytest.mark.parametrize("name", TWINS)
def test_same_scenario_passes_without_the_defect(inner: InnerRun, name: str) -> None:
    outcome, details = inner.outcomes.get(name, ("not run", inner.output[-2000:]))

    assert outcome == "passed", details[:3000]


@pytest.mark.slow
def test_time_out_before_the_first_fault_ends_in_a_verdict(inner: InnerRun) -> None:
    outcome, details = inner.outcomes[REPEATED]

    assert outcome == "passed", details[:3000]
    assert re.search(rf"repeated: {REPEATED}: run a second time", inner.output)


@pytest.mark.slow
def test_run_with_planted_defects_fails(inner: InnerRun) -> None:
    assert inner.code == 1, inner.output[-3000:]
    assert set(inner.outcomes) == {*PLANTED, *TWINS, REPEATED}


@pytest.mark.slow
def test_verbose_summary_names_every_error_and_the_test_it_is_from(inner: InnerRun) -> None:
    summary = inner.output.partition("RabbitMQ HA verdict")[2]
    for name, (error, _) in PLANTED.items():
        expected = f"::{name} ({error})\n"
        assert expected in summary, f"{error} of {name}: {summary[-6000:]}"
