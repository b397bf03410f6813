"""The checks of the VIP's holders, on synthetic events."""

from __future__ import annotations

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.vip import (
    holder_moved,
    interruptions,
    one_holder_outside_transitions,
    stretches,
)
from pytest_rmqha.model.findings.verdict import Outcome

VIP = "198.18.40.100"


def vip(at: float, member: str, state: str, address: str = VIP) -> Event:
    return Event(at, "vip", address, state, {"member": member, "held": state == "held"})


START = (vip(0, "lb1", "held"), vip(0.01, "lb2", "not held"))
END = Event(100, "note", "the end")


def test_a_quiet_run_has_one_holder_and_no_interruption() -> None:
    verdict = one_holder_outside_transitions([*START, END], seconds(5))

    assert (verdict.outcome, verdict.measured, verdict.budget) == (Outcome.HELD, 0.01, 5)
    assert verdict.reason.endswith("(limit 5 s); 0 interruptions")


def test_a_move_with_a_short_gap_is_one_interruption() -> None:
    events = [*START, vip(20, "lb1", "not held"), vip(23.5, "lb2", "held"), END]

    verdict = one_holder_outside_transitions(events, seconds(5))
    assert (verdict.outcome, verdict.measured) == (Outcome.HELD, 3.5)
    assert interruptions(stretches(events, VIP)) == 1
    assert one_holder_outside_transitions(events, seconds(3)).outcome is Outcome.BROKEN


def test_two_holders_for_longer_than_the_budget_fail() -> None:
    events = [*START, vip(20, "lb2", "held"), vip(50, "lb2", "not held"), END]

    verdict = one_holder_outside_transitions(events, seconds(5))
    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 30)
    assert verdict.evidence == (f"{VIP}: lb1 and lb2 for 30.0 s from +20.0 s",)


def test_open_interval_lasts_until_the_last_event() -> None:
    verdict = one_holder_outside_transitions([*START, vip(20, "lb1", "not held"), END], seconds(5))

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 80)


def test_steps_of_one_transition_form_one_interval() -> None:
    events = [
        *START,
        vip(20, "lb2", "held"),
        vip(23, "lb1", "not held"),
        vip(23, "lb2", "not held"),
        vip(26, "lb2", "held"),
        END,
    ]

    assert one_holder_outside_transitions(events, seconds(5)).measured == 6
    assert interruptions(stretches(events, VIP)) == 1


def test_silent_member_makes_a_long_interval_undecided() -> None:
    events = [*START, vip(20, "lb1", "unanswered"), vip(40, "lb1", "held"), END]

    verdict = one_holder_outside_transitions(events, seconds(5))
    assert verdict.outcome is Outcome.UNDECIDED
    assert verdict.evidence == (f"{VIP}: no holder for 20.0 s from +20.0 s, lb1 did not answer",)


def test_state_of_a_member_without_events_is_unknown() -> None:
    changes_only = [vip(20, "lb2", "held"), vip(60, "lb1", "not held"), END]

    assert one_holder_outside_transitions(changes_only, seconds(5)).outcome is Outcome.UNDECIDED


def test_time_window_starts_from_the_preceding_state() -> None:
    events = [*START, vip(20, "lb1", "not held"), vip(50, "lb2", "held"), END]

    assert one_holder_outside_transitions(events, seconds(5), window=(60, 90)).outcome is Outcome.HELD
    assert one_holder_outside_transitions(events, seconds(5), window=(40, 90)).measured == 10


def test_vip_that_never_had_a_holder_is_undecided() -> None:
    assert one_holder_outside_transitions([END], seconds(5)).outcome is Outcome.UNDECIDED
    assert one_holder_outside_transitions([vip(0, "lb1", "not held"), END], seconds(5)).outcome is Outcome.UNDECIDED


def test_each_address_has_its_own_holder() -> None:
    other = "198.18.40.101"
    events = [*START, vip(0, "lb2", "held", other), vip(30, "lb2", "not held", other), END]

    verdict = one_holder_outside_transitions(events, seconds(5))
    assert verdict.evidence == (f"{other}: no holder for 70.0 s from +30.0 s",)
    assert "70.0 s (no holder; limit" in verdict.reason


def test_failover_and_failback_are_both_counted() -> None:
    events = [
        *START,
        vip(20, "lb1", "not held"),
        vip(23, "lb2", "held"),
        vip(60, "lb2", "not held"),
        vip(60.1, "lb1", "held"),
        END,
    ]

    verdict = holder_moved(events, VIP, before="lb1", after="lb1", times=2)
    assert (verdict.outcome, verdict.measured, verdict.budget) == (Outcome.HELD, 2, 2)
    assert verdict.reason == f"the VIP {VIP} was held by lb1 → lb2 → lb1, with 2 interruptions"
    assert holder_moved(events, VIP, before="lb1", after="lb1", times=1).outcome is Outcome.BROKEN


def test_wrong_final_holder_fails_and_wrong_initial_holder_is_undecided() -> None:
    events = [*START, END]

    assert holder_moved(events, VIP, before="lb1", after="lb2").reason == (
        f"the VIP {VIP} was held by lb1, with 0 interruptions; expected lb2 as the only holder at the end"
    )
    assert holder_moved(events, VIP, before="lb1", after="lb2").outcome is Outcome.BROKEN
    assert holder_moved(events, VIP, before="lb2", after="lb1").outcome is Outcome.UNDECIDED
    assert holder_moved([END], VIP, before="lb1", after="lb2").outcome is Outcome.UNDECIDED


def test_unknown_final_holder_is_undecided() -> None:
    events = [*START, vip(20, "lb1", "unanswered"), END]

    assert holder_moved(events, VIP, before="lb1", after="lb2").outcome is Outcome.UNDECIDED


def test_takeover_budget_does_not_excuse_a_second_holder() -> None:
    def judged(*events: Event) -> Outcome:
        return one_holder_outside_transitions([*START, *events, END], seconds(5), unheld=seconds(10)).outcome

    assert judged(vip(20, "lb1", "not held"), vip(27, "lb2", "held")) is Outcome.HELD
    assert judged(vip(20, "lb1", "not held"), vip(47, "lb2", "held")) is Outcome.BROKEN
    assert judged(vip(20, "lb2", "held"), vip(27, "lb1", "not held")) is Outcome.BROKEN
