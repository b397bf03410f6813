"""The saved upgrade.sh may run only if its whole rehearsal has passed."""

from dataclasses import replace

import pytest

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.results.model import Deselected, Manifest, Setting
from pytest_rmqha.results.runs.records import NOT_CHOSEN
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact, UpgradeStepReport
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.upgrade.script.saving import IS_MASKED, WITHOUT_GATE, complete_script
from tests.support.summaries import make_record

BLOCKER = UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, "it is refused", Location("definitions.json", 7))
WHOLE_UPGRADE = make_record("R9")
GATE = make_record("N1")


def make_step(number, outcome="passed", **fields):
    report = UpgradeStepReport(number=number, step_count=2, title="t", origin="4.2", target="4.3", is_complete=True)
    return replace(WHOLE_UPGRADE, nodeid=f"t.py::step[{number}]", outcome=outcome, upgrade=replace(report, **fields))


STEPS = (make_step(1), make_step(2))


def complete(folder, records, deselected=()):
    file = folder / "upgrade.sh"
    file.write_text("REFUSAL=unfinished\nWARNING=''\nQUEUE=orders-2f9c41d7\n")
    left_out = [Deselected.because(NOT_CHOSEN, record.nodeid, record.ids) for record in deselected]
    settings = {"upgrade_first": Setting(True)}
    complete_script(folder, assess(Manifest(run="r", settings=settings, scenarios=list(records), left_out=left_out)))
    return file.read_text()


def test_safe_run_releases_the_script(tmp_path):
    assert complete(tmp_path, [*STEPS, WHOLE_UPGRADE, GATE]).startswith("REFUSAL=''\nWARNING=''\n")


def test_run_without_the_gate_releases_it_with_a_warning(tmp_path):
    script = complete(tmp_path, [*STEPS, WHOLE_UPGRADE], deselected=[GATE])

    assert script.startswith(f"REFUSAL=''\nWARNING='{WITHOUT_GATE}'\n")


@pytest.mark.parametrize(
    ("records", "reason"),
    [
        pytest.param([STEPS[0], make_step(2, findings=(BLOCKER,))], "a finding that blocks", id="blocked"),
        pytest.param([STEPS[0], make_step(2, "undecided")], "Not every step", id="undecided step"),
        pytest.param([STEPS[0], make_step(2, is_complete=False)], "Not every step", id="incomplete step"),
        pytest.param([STEPS[0]], "Not every step", id="missing step"),
        pytest.param([], "Not every step", id="no step"),
        pytest.param([*STEPS, replace(GATE, outcome="failed")], "not SAFE", id="failed gate"),
        pytest.param([*STEPS, replace(GATE, outcome="undecided")], "not SAFE", id="undecided gate"),
    ],
)
def test_script_refuses_to_run_after_any_other_result(tmp_path, records, reason):
    assert reason in complete(tmp_path, [*records, WHOLE_UPGRADE]).splitlines()[0]


def test_script_refuses_if_the_test_of_the_whole_upgrade_was_deselected(tmp_path):
    assert "REFUSAL='Not every step" in complete(tmp_path, [*STEPS, GATE], deselected=[WHOLE_UPGRADE])


def test_script_that_masking_has_changed_refuses(tmp_path):
    learn(["orders-2f9c41d7"])

    script = complete(tmp_path, [*STEPS, WHOLE_UPGRADE, GATE])

    assert "2f9c41d7" not in script
    assert IS_MASKED in script.splitlines()[0]
