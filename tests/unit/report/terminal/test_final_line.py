"""The final line says SAFE only if every promise passed. Otherwise it names the worst problem."""

from __future__ import annotations

from dataclasses import asdict, replace
from typing import Any

import pytest

from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.model import FAILED, HARNESS, PASSED, Deselected, Manifest, Measured, ScenarioRecord
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION, PROMISE, list_promises
from tests.support.manifests import NOT_CHOSEN, manifest, parse

NOT_UP = "this configuration does not come up"
SUSPECT_LINES = (
    '; see reference/definitions.json:12: "ha-sync-mode": "manual" (by hand only), my files/x.cfg:3: retries 0'
)


def record(
    ids: str,
    outcome: str = PASSED,
    *,
    kind: str = PROMISE,
    reason: str = "",
    error: str = "",
    outage: float | None = None,
    lost: int = 0,
    experiment: str = "",
) -> ScenarioRecord:
    names = tuple(ids.split())
    verdicts = (f"BROKEN a_checker: {reason}",) if reason else ()
    measured = Measured(outage, lost, play=experiment)
    return ScenarioRecord(names, f"t.py::test_{names[0]}_{kind}", kind, outcome, 1.0, measured, verdicts, error)


COLD = record("B1", outage=38.0, experiment="cold")
KILL = record("N1", outage=4.25, experiment="kill")
SHOWN = record("S1", kind=DEMONSTRATION, outage=90.0, lost=500, experiment="restarts")


def run_of(*records: ScenarioRecord, left_out: tuple[Deselected, ...] = (), **fields: Any) -> Manifest:
    """Return the manifest of a run whose profile requires exactly these tests."""
    scenarios, out = [asdict(entry) for entry in records], [asdict(entry) for entry in left_out]
    return parse(manifest("run-1", *scenarios, left_out=out, **{"promises": [], "again": "", **fields}))


def render_final_lines(*records: ScenarioRecord, **fields: Any) -> str:
    return "\n".join(format_final_lines(assess(run_of(*records, **fields)))).replace(
        " Tested: the reference stack (3node).", ""
    )


def test_safe_run_says_how_many_messages_were_at_risk() -> None:
    kill = replace(KILL, measured=replace(KILL.measured, at_risk=5460))

    assert "No confirmed message was lost (5,460 were queued when the faults struck)." in render_final_lines(kill)


def test_passing_run_is_safe_and_shows_its_worst_figures() -> None:
    shares = record("S2", outage=90.0, lost=500, experiment="restarts")
    assert render_final_lines(KILL, COLD, SHOWN, shares) == (
        "SAFE: every scenario passed. No confirmed message was lost. "
        "Longest outage from a single failure: 4.2 s (queue leader killed). "
        "Longest outage from several failures at once: 38.0 s (cluster restarted in the right order)."
    )


def test_unmeasured_figures_are_omitted() -> None:
    assert render_final_lines(record("G10")) == "SAFE: every scenario passed."


def test_a_loss_names_its_situation_and_the_line_to_look_at() -> None:
    losing = record(
        "N1", FAILED, reason=f"3 were never delivered{SUSPECT_LINES} (measured 3, budget 1)", lost=3, experiment="kill"
    )
    assert render_final_lines(losing, COLD) == (
        "NOT SAFE: 1 scenario failed (N1): 3 confirmed messages were lost (queue leader killed). "
        "See reference/definitions.json:12."
    )


def test_other_failed_promise_shows_its_observation() -> None:
    slow = record(
        "V2", FAILED, reason="refused for 34 s; see my files/k.conf:9: advert_int 5", outage=34.0, experiment="host"
    )
    assert render_final_lines(KILL, slow) == (
        "NOT SAFE: 1 scenario failed (V2): refused for 34 s. See my files/k.conf:9."
    )


def test_known_broker_defect_is_not_blamed_on_the_files() -> None:
    text = (
        "InvariantNotUpheld: A defect of this RabbitMQ version, not of the files: its boot hangs. "
        f"Seen: rmq1 is away{SUSPECT_LINES}"
    )
    assert render_final_lines(record("B5", FAILED, error=text)) == (
        "NOT SAFE: 1 scenario failed "
        "(B5) because of a bug in this RabbitMQ version, not the configuration: its boot hangs."
    )


def test_known_broker_defect_does_not_hide_a_loss() -> None:
    text = "InvariantNotUpheld: A defect of this RabbitMQ version, not of the files: its boot hangs. Seen: rmq1 is away"

    assert render_final_lines(record("N1", FAILED, error=text, lost=3, experiment="kill")).endswith(
        "its boot hangs. In addition, 3 confirmed messages were lost (queue leader killed)."
    )


def test_stack_that_never_started_is_reported_once() -> None:
    text = f"InvariantNotUpheld: {NOT_UP}: 2 holders; see lb1/keepalived.conf:22: virtual_router_id differs"
    failures = [record(name, FAILED, error=text) for name in ("G1", "N1", "V1")]
    assert (
        render_final_lines(*failures)
        == "NOT SAFE: the stack did not start with this configuration. See lb1/keepalived.conf:22."
    )


def test_undecided_run_is_neither_safe_nor_unsafe() -> None:
    assert render_final_lines(KILL, record("N2", HARNESS)) == (
        "UNDECIDED: no scenario failed, but 1 scenario was undecided (N2). Continue with --rmq-resume=run-1."
    )


def test_undecided_promise_is_named_with_its_reason() -> None:
    starved = record("N2", "undecided", error="NoVerdict: this machine was starved")

    assert render_final_lines(KILL, starved).endswith("N2: this machine was starved. Continue with --rmq-resume=run-1.")


def test_untestable_promise_is_named_without_advice_to_resume() -> None:
    untestable = record("G8", "undecided", error="UnsupportedSetting: preempt_delay is too long")

    assert render_final_lines(KILL, record("N2", HARNESS), untestable) == (
        "UNDECIDED: no scenario failed, but this configuration prevents a verdict on G8: preempt_delay is too long."
    )


def test_demonstration_never_counts_against_the_configuration() -> None:
    failed_demonstration = record("S1", FAILED, kind=DEMONSTRATION, reason="nothing was lost")
    assert render_final_lines(KILL, failed_demonstration).startswith(
        "UNDECIDED: no scenario failed, but a demonstration did not show"
    )
    assert render_final_lines(SHOWN).startswith("INCOMPLETE: nothing failed, but only demonstrations ran.")


CHOICE = (Deselected("a", ("P2", "G1"), NOT_CHOSEN), Deselected("b", ("S1",), NOT_CHOSEN, DEMONSTRATION))


@pytest.mark.parametrize(
    ("left_out", "gaps"),
    [
        (CHOICE, "2 scenarios were deselected on the command line (G1 P2)"),
        ((Deselected("a", ("N2",), "belongs to shard 2/3"),), "1 scenario was left to other shards (N2)"),
    ],
)
def test_untested_promises_are_named_and_the_run_is_not_safe(left_out: tuple[Deselected, ...], gaps: str) -> None:
    assert render_final_lines(KILL, left_out=left_out) == f"INCOMPLETE: nothing failed, but {gaps}."

    first, last = render_final_lines(record("N1", FAILED, reason="x"), left_out=left_out).splitlines()
    assert first == f"The run is also incomplete: {gaps}."
    assert last == "NOT SAFE: 1 scenario failed (N1): x."


def test_a_long_reason_is_shortened_between_clauses() -> None:
    first = "word " * 40 + "failed"

    assert render_final_lines(record("N1", FAILED, reason=f"{first}; more")) == (
        f"NOT SAFE: 1 scenario failed (N1): {first}."
    )


def test_inapplicable_or_out_of_profile_promise_is_not_a_gap() -> None:
    others = (
        Deselected("a", ("N3",), "profile gate has it not, nightly has"),
        Deselected("b", ("C2",), "three has disc nodes"),
    )
    assert render_final_lines(KILL, left_out=others).startswith("SAFE: ")


def test_resumed_run_is_complete_only_with_the_earlier_run() -> None:
    settled = Deselected("c", ("N2",), "passed already in run-0")
    assert render_final_lines(KILL, left_out=(settled,)) == (
        "INCOMPLETE: nothing failed, but 1 scenario was tested in run-0 (N2), see rmqha report merge."
    )


@pytest.mark.parametrize(
    ("fields", "gaps"),
    [
        (
            {"not_reached": ["a"], "promises": ["N1", "N2"]},
            "1 scenario was not reached (N2). Continue with --rmq-resume=run-1",
        ),
        ({"not_reached": ["a"]}, "the session ended with 1 of its tests not run. Continue with --rmq-resume=run-1"),
        ({"promises": ["N1", "N2", "G1"]}, "2 scenarios were not collected (G1 N2)"),
        ({"uncollected": ["a.py"]}, "a.py could not be collected"),
        ({"narrowed": ["only a.py was asked"]}, "only a.py was asked"),
        ({"lacking": ["x", "y"], "merged": ["a", "b"]}, "the merged runs leave gaps"),
        ({"lacking": ["x", "y"]}, "x; y"),
        ({"exit_status": 3}, "run-1 ended with exit status 3"),
    ],
)
def test_final_line_is_safe_only_if_the_document_is(fields: dict[str, Any], gaps: str) -> None:
    assert render_final_lines(KILL, **fields) == f"INCOMPLETE: nothing failed, but {gaps}."


def test_custom_scenarios_alone_do_not_make_a_run_safe() -> None:
    own = render_final_lines(record("X1"), promises=list(list_promises("gate")))
    assert own.startswith(
        f"INCOMPLETE: nothing failed, but {len(list_promises('gate'))} scenarios were not collected (G1 "
    )


def test_failure_of_an_earlier_run_is_kept() -> None:
    failing = Deselected("c", ("N2",), "FAILED already in run-1: a verdict is never retried")
    assert (
        render_final_lines(KILL, left_out=(failing,))
        == "NOT SAFE: N2 already failed in run-1, and a failure is never retried."
    )


def test_run_without_scenarios_has_no_final_line() -> None:
    assert render_final_lines() == render_final_lines(left_out=CHOICE) == ""


def test_safe_run_shows_the_number_of_undecided_messages() -> None:
    unread = replace(
        KILL, measured=replace(KILL.measured, undecided=12, why_undecided="big could not be read to the end")
    )

    assert "No confirmed message is known to be lost, but 12 could not be verified." in render_final_lines(unread)
