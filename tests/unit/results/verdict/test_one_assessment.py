"""A run, a merge, a matrix, a comparison and a resumed run agree, and a further attempt never hides a loss.

Each example is a few attempts at the same tests, with results that a seeded generator has drawn.
"""

import ast
import random
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

import pytest_rmqha
from pytest_rmqha import cli
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS
from pytest_rmqha.model.findings.difference import DifferenceKind, make_missing_part
from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN, Extent
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.model.findings.verdict import FINISHES, SAFETY_IS_CHECKED
from pytest_rmqha.report.terminal.comparison import format_comparison
from pytest_rmqha.report.terminal.final_line import NONE_LOST, format_last_line
from pytest_rmqha.results.compare.comparison import RunFolder, compare
from pytest_rmqha.results.compare.matrix import matrix
from pytest_rmqha.results.experiments import Impact
from pytest_rmqha.results.model import Deselected, Error, Gap, Measured, Setting, Shard
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.runs.resume import take_over
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.known_runs import check, entry, loss, record, run
from tests.support.run_folders import old_manifest, write_run

SEEDS = range(150)
TESTS = ("G4", "G7")
STOPPED = Error("ToolFailed", "the engine does not answer")
GAVE_UP = Error("InvariantNotUpheld", "no broker answers")


def make_result(scenario, *checks, lost=0, unverified=0, **fields):
    measured = Measured(outage=1.0, lost=lost, undecided=unverified, play=scenario)
    return replace(record(scenario, *checks, **fields), measured=measured)


def passes(scenario):
    return make_result(scenario, loss(0))


def fails_as_known(scenario):
    return make_result(scenario, check("known"), loss(0))


def lacks_messages(scenario):
    return make_result(scenario, check(ACCOUNTED_FOR, "undecided"), unverified=500)


def draw_result(chance, scenario):
    result = partial(make_result, scenario)
    results = [
        *[passes(scenario)] * 4,
        fails_as_known(scenario),
        lacks_messages(scenario),
        result(check("new"), loss(0)),
        result(replace(check("late"), accepted=True), loss(0), outcome="accepted"),
        result(loss(200), lost=200),
        result(loss(25_000), lost=25_000),
        result(check(SAFETY_IS_CHECKED, "undecided"), outcome="failed", exception=GAVE_UP, unverified=300),
        result(outcome="harness", exception=STOPPED),
        result(outcome="harness", exception=STOPPED, unverified=40),
        result(outcome="undecided", exception=Error("NoVerdict", "no evidence"), lost=7),
    ]
    return chance.choice(results)


def list_entries():
    entries = []
    for scenario in TESTS:
        known_loss = entry(scenario=scenario, check=LOSS, subject="queue q")
        entries.append(replace(known_loss, cause=scenario, extent=Extent(messages=1000)))
        entries += [entry(scenario=scenario, check=name) for name in ("known", FINISHES)]
    return entries


LIMITS = {
    "narrowed": {"narrowed": ["only a.py was asked"]},
    "deselected": {"left_out": [Deselected("G8.py::test_a", ("G8",), "not chosen", code="not_selected")]},
    "not collected": {"promises": [*TESTS, "G8"]},
    "collection error": {"uncollected": ["a.py"]},
    "altered": {"altered": ["timeline.jsonl"]},
    "killed at its end": {"unfinished": True, "exit_status": None},
    "crashed": {"exit_status": 3},
    "gap of a worker": {"gaps": [Gap("worker 2 has not answered")], "exit_status": 1},
    "missing part": {
        "missing_parts": [
            make_missing_part(
                DifferenceKind.PLUGIN, "rabbitmq_shovel", Location("enabled_plugins"), broker_version="3.10"
            )
        ]
    },
}
"""What else can keep a run from being SAFE."""


def make_run(records, number=0, *, fail_on_new=False, **fields):
    has_failed = any(record.outcome not in ("passed", "accepted") for record in records)
    settings = {"fail_on_new": Setting(fail_on_new), "version": Setting("3.10")}
    defaults = {"run": f"run-{number}", "started": str(number), "settings": settings, "exit_status": int(has_failed)}
    return run(*records, entries=list_entries(), **(defaults | fields))


def draw_runs(chance, count, **fields):
    fields.setdefault("fail_on_new", chance.random() < 0.5)
    return [make_run([draw_result(chance, test) for test in TESTS], number, **fields) for number in range(count)]


def conclude(manifest):
    assessment = assess(manifest)
    return assessment.verdict, assessment.exit_code


def in_folder(manifest):
    return RunFolder(manifest, Path(manifest.run))


@pytest.mark.parametrize("limit", [{}, *LIMITS.values()], ids=["whole", *LIMITS])
def test_merge_matrix_and_comparison_give_the_answer_of_the_run(limit):
    sound = make_run([passes(test) for test in TESTS], 9)
    drawn = [draw_runs(random.Random(seed), 1, **limit)[0] for seed in SEEDS[:20]]

    for manifest in (make_run(sound.scenarios, **limit), *drawn):
        verdict, code = conclude(make_run(manifest.scenarios, **limit))
        table = matrix([in_folder(manifest)])

        assert conclude(merge([manifest], "merged")) == conclude(manifest)
        assert (table.columns[0].assessment.verdict, table.exit_code) == (verdict, code)
        assert compare(in_folder(sound), in_folder(manifest)).exit_code == code
        assert code != SAFE or not limit


@pytest.mark.parametrize("limit", LIMITS.values(), ids=LIMITS)
@pytest.mark.parametrize("order", [1, -1])
def test_limit_of_either_shard_reaches_the_merge(limit, order):
    common = {name: value for name, value in limit.items() if name in ("narrowed", "left_out", "promises")}
    first = make_run([passes("G4")], 1, shard=Shard(1, 2), **common)
    second = make_run([passes("G7")], 2, shard=Shard(2, 2), **limit)

    assert assess(merge([first, second][::order], "merged")).exit_code == NO_VERDICT


@pytest.mark.slow
def test_neither_shards_nor_the_order_of_merges_change_the_answer():
    for seed in SEEDS:
        chance = random.Random(seed)
        runs = draw_runs(chance, 3)
        fail_on_new = runs[0].setting("fail_on_new")
        shards = [
            make_run([result], index, shard=Shard(index, 2), fail_on_new=fail_on_new)
            for index, result in enumerate(runs[0].scenarios, start=1)
        ]
        expected = conclude(merge(runs, "flat"))
        chance.shuffle(runs)

        assert conclude(merge(shards, "whole")) == conclude(min(runs, key=lambda manifest: manifest.started)), seed
        assert conclude(merge(runs, "shuffled")) == expected, seed
        assert conclude(merge([merge(runs[:2], "inner"), runs[2]], "nested")) == expected, seed


@pytest.mark.slow
def test_further_attempt_hides_no_failure_no_loss_and_no_unverified_message():
    for seed in SEEDS:
        chance = random.Random(seed)
        runs = draw_runs(chance, chance.choice([2, 3]))
        merged = merge(runs, "merged")
        impact = Impact.of(merged.scenarios)

        for manifest in runs:
            own = Impact.of(manifest.scenarios)
            assert (impact.lost or 0) >= (own.lost or 0), seed
            assert impact.unverified >= own.unverified, seed
            if assess(manifest).exit_code == UNSAFE:
                assert assess(merged).exit_code == UNSAFE, seed
            if own.lost or own.unverified:
                assert NONE_LOST not in format_last_line(assess(merged)), seed
            if own.unverified:
                assert assess(merged).exit_code != SAFE, seed


def resume(earlier, chance):
    """Return the run that repeats the tests without a final result."""
    records = []
    left_out = []
    for result in earlier.scenarios:
        if result.outcome in ("passed", "failed"):
            code = f"{result.outcome}_earlier"
            left_out.append(Deselected(result.nodeid, result.ids, "settled", code=code, run=earlier.run))
        else:
            records.append(draw_result(chance, result.ids[0]))
    return take_over(make_run(records, 1, left_out=left_out, fail_on_new=earlier.setting("fail_on_new")), earlier)


@pytest.mark.slow
def test_resumed_run_exits_as_its_merge_with_the_earlier_run_does():
    codes = set()
    for seed in SEEDS:
        chance = random.Random(seed)
        limit = LIMITS.get(chance.choice(["altered", "crashed", "gap of a worker", *["none"] * 6]), {})
        [earlier] = draw_runs(chance, 1, **limit)
        resumed = resume(earlier, chance)
        if resumed.scenarios:
            codes.add(assess(resumed).exit_code)
            assert assess(resumed).exit_code == assess(merge([earlier, resumed], "merged")).exit_code, seed

    assert codes == {SAFE, UNSAFE, NO_VERDICT}


@pytest.mark.parametrize("retry", [passes, fails_as_known])
def test_retry_decides_an_attempt_unless_it_lacks_messages(retry):
    def merge_with_retry(first):
        return merge([make_run([first], 1, fail_on_new=True), make_run([retry("G4")], 2, fail_on_new=True)], "merged")

    assert assess(merge_with_retry(make_result("G4", outcome="harness", exception=STOPPED))).exit_code == SAFE
    assert assess(merge_with_retry(lacks_messages("G4"))).exit_code == NO_VERDICT
    without_count = make_result("G4", check(ACCOUNTED_FOR, "undecided"))  # as for the ordinary clients
    assert assess(merge_with_retry(without_count)).exit_code == NO_VERDICT


def test_record_of_a_merge_has_the_failed_checks_and_the_notes_of_every_attempt():
    held = make_result("G4", check("known"), check("new", "passed"))
    failed = make_result("G4", check("new"), notes=(Note(KNOWN_RISK, "a client has hung"),))

    [combined] = merge([make_run([held], 1), make_run([failed], 2)], "merged").scenarios

    assert [(check.name, check.outcome) for check in combined.checks] == [("known", "failed"), ("new", "failed")]
    assert combined.notes == failed.notes


@pytest.mark.parametrize(
    ("further", "code"),
    [(f"{NO_DEFECT_IS_PROVEN}(second)", UNSAFE), ("one_holder_outside_transitions", UNSAFE), ("a_wait", SAFE)],
)
def test_failed_promise_does_not_hide_a_further_harm_from_a_comparison(further, code):
    first = check(f"{NO_DEFECT_IS_PROVEN}(first)")
    earlier = make_run([make_result("G4", first)], 1)
    later = make_run([make_result("G4", first, check(further))], 2)

    comparison = compare(in_folder(earlier), in_folder(later))

    assert comparison.exit_code == code
    assert ("  G4: what was seen" in format_comparison(comparison)) == (code == UNSAFE)


@pytest.mark.slow
@pytest.mark.parametrize("flaw", ["narrowed", "altered"])
def test_no_command_passes_a_narrowed_or_an_altered_run(tmp_path, capsys, flaw):
    sound = write_run(tmp_path, old_manifest("sound"))
    flawed = write_run(tmp_path, old_manifest("flawed", narrowed=["only a.py was asked"] if flaw == "narrowed" else []))
    if flaw == "altered":
        (flawed / "timeline.jsonl").write_text("")

    def report(*arguments):
        code = cli.main(["report", *map(str, arguments), "--reports", str(tmp_path)])
        return code, "INCOMPLETE" in capsys.readouterr().out

    assert report("merge", sound, "--into", tmp_path / "control") == (SAFE, False)
    assert report("merge", flawed, "--into", tmp_path / "merged") == (NO_VERDICT, True)
    assert report("matrix", flawed) == (NO_VERDICT, True)
    assert report("compare", sound, flawed) == (NO_VERDICT, True)
    assert assess(read_manifest(tmp_path / "merged", asked_by="the test")).exit_code == NO_VERDICT


@pytest.mark.slow
def test_only_the_assessment_derives_conclusions():
    steps = {"list_open_items", "compare_run", "collect_causes", "collect_problems"}
    importers = set()
    for file in Path(pytest_rmqha.__file__).parent.rglob("*.py"):
        for node in ast.parse(file.read_text(encoding="utf-8")).body:
            is_from_results = isinstance(node, ast.ImportFrom) and ".results." in str(node.module)
            if is_from_results and steps.intersection(alias.name for alias in node.names):
                importers.add(file.name)

    assert importers == {"assessment.py"}


def test_error_in_the_causes_does_not_cost_the_exit_code(monkeypatch):
    def crash(*_):
        raise ValueError("a defect of the grouping")

    monkeypatch.setattr("pytest_rmqha.results.verdict.assessment.collect_causes", crash)
    assessment = assess(make_run([make_result("G4", check("new"))]))

    assert assessment.exit_code == UNSAFE
    with pytest.raises(ValueError, match="grouping"):
        len(assessment.causes)
