"""Every gate that the benchmark starts is counted, and only a whole gate that would not block a merge passes."""

import json
import subprocess

import pytest

from tests.mutation import counted_gates, ordinary, reference, run_mutants
from tests.mutation.counted_gates import Gate, Kind, StartedGate, bound_failure_rate, load_gates
from tests.support.manifests import manifest, scenario

DRAFT = "known_failures:\n  - owner: TODO\n"


@pytest.fixture(autouse=True)
def own_records(tmp_path, monkeypatch):
    monkeypatch.setattr(counted_gates, "RESULTS", tmp_path / "gate_results.json")
    monkeypatch.setattr(ordinary, "AGREEMENTS", tmp_path / "agreements")


def make_run(outcome="passed", **fields):
    return {**manifest("run", scenario("a::b", outcome), promises=["N1"]), **fields}


def store_run(folder, run):
    folder.mkdir(parents=True)
    (folder / "manifest.json").write_text(json.dumps(run))


@pytest.mark.parametrize(
    ("kind", "run", "exit_code", "has_passed"),
    [
        (Kind.SOUND, make_run(), 0, True),
        (Kind.SOUND, make_run(), 3, False),
        (Kind.SOUND, make_run(promises=["N1", "N2"]), 0, False),
        (Kind.SOUND, None, 0, False),
        (Kind.PULL_REQUEST, make_run("failed"), 0, True),
        (Kind.PULL_REQUEST, make_run("failed"), 1, False),
        (Kind.PULL_REQUEST, make_run("failed", not_reached=["a::c"]), 0, False),
        (Kind.PULL_REQUEST, make_run("failed", unfinished=True), 0, False),
        (Kind.PULL_REQUEST, make_run(scenarios=[]), 0, False),
    ],
)
def test_gate_passes_only_if_it_is_whole_and_does_not_block(kind, run, exit_code, has_passed):
    StartedGate(kind, "stack", "4.3").finish(run, exit_code)

    assert [gate.has_passed for gate in load_gates(kind)] == [has_passed]


def test_gate_without_a_scenario_of_its_case_does_not_pass():
    assert not StartedGate(Kind.SOUND, "stack", "4.3").finish(make_run(), 0, required=["V6"]).has_passed


@pytest.mark.parametrize("case_id", ["control", "leastconn", "five-listed"])
def test_counted_gate_is_refused_with_wider_limits(case_id, monkeypatch):
    monkeypatch.setattr(run_mutants, "run_cases", lambda *_: pytest.fail("a case was run"))

    assert run_mutants.main([case_id, "--budget-scale=5"]) == 2


@pytest.mark.parametrize(("on_3_10", "on_4_3", "missing"), [(0, 0, 20), (20, 1, 1), (18, 2, 0)])
def test_target_needs_twenty_gates_and_both_series(on_3_10, on_4_3, missing):
    all_series = ["3.10"] * on_3_10 + ["4.3"] * on_4_3
    gates = [Gate(kind=Kind.SOUND, stack="reference", series=series, commit="") for series in all_series]

    assert reference.count_missing_gates(gates) == missing


def test_new_adoption_needs_new_pull_requests():
    stack = ordinary.STACKS[0]
    StartedGate(Kind.PULL_REQUEST, stack.name, stack.series, shards=3)
    assert ordinary.list_missing_runs(stack) == [1, 1]

    StartedGate(Kind.ADOPTION, stack.name, stack.series)
    assert ordinary.list_missing_runs(stack) == [1, 1, 3]


def test_killed_and_failed_gates_still_count_after_a_repetition():
    StartedGate(Kind.SOUND, "stack", "4.3")
    StartedGate(Kind.SOUND, "stack", "4.3").finish(make_run("failed"), 1)
    StartedGate(Kind.SOUND, "stack", "4.3").finish(make_run(), 0)

    assert counted_gates.summarise(load_gates()).startswith("1 of 3 gates passed")


@pytest.mark.parametrize(
    ("failures", "runs", "percent"), [(0, 30, 10), (0, 12, 23), (1, 30, 15), (0, 5, 46), (3, 3, 100), (0, 0, 100)]
)
def test_bound_of_the_rate_of_false_alarms(failures, runs, percent):
    assert bound_failure_rate(failures, runs) == percent


@pytest.mark.parametrize(("case_id", "counted"), [("leastconn", ["leastconn"]), ("K08", [])])
def test_sound_case_is_counted_and_a_mutant_is_not(case_id, counted, tmp_path, monkeypatch):
    run_command = subprocess.run

    def crash_pytest(command, **options):
        return run_command(["false"] if "pytest" in command else command, **options)

    monkeypatch.setattr(subprocess, "run", crash_pytest)

    run_mutants.run(run_mutants.CASES[case_id], whole=True, budget_scale="1", evidence=tmp_path / "evidence")

    assert [gate.stack for gate in load_gates()] == counted
    assert not any(gate.has_passed for gate in load_gates())


def test_reference_is_counted_with_its_seed(tmp_path, monkeypatch):
    def execute(command, folder, _output):
        assert command[3:] == ["verify", "--version=4.3"]
        store_run(folder / "reports" / "run", make_run(seed=7))
        return 0

    monkeypatch.setattr(reference, "execute", execute)

    reference.run_gate("4.3", tmp_path)

    assert [(gate.series, gate.seed, gate.has_passed) for gate in load_gates(Kind.SOUND)] == [("4.3", 7, True)]


@pytest.mark.parametrize(("merge_exit_code", "expected"), [(0, 0), (3, 1)])
def test_stack_is_adopted_once_and_gets_three_pull_requests(merge_exit_code, expected, tmp_path, monkeypatch):
    commands = []

    def execute(command, folder, _output):
        commands.append(" ".join(command[3:]))
        if any(word.startswith("--shard=") for word in command):
            return 0
        store_run(folder / "reports" / "run", make_run("failed"))
        if "merge" in command:
            return merge_exit_code
        if "--agreement=agreement.yaml" in command:
            assert (folder / "agreement.yaml").read_text() == DRAFT.replace("TODO", "benchmark")
            return 0
        (folder / "reports" / "run" / "known-failures.yaml").write_text(DRAFT)
        return 1

    monkeypatch.setattr(ordinary, "execute", execute)
    arguments = ["--stack=legacy-pair", f"--evidence={tmp_path / 'evidence'}"]

    assert ordinary.main(["--stack=legacy-pair"]) == 1
    assert ordinary.main(arguments) == expected
    assert ordinary.main(arguments) == expected

    verify = "verify legacy-pair --fail-on-new"
    assert commands == [
        f"{verify} --seed=1",
        f"{verify} --seed=2 --agreement=agreement.yaml",
        f"{verify} --seed=3 --agreement=agreement.yaml",
        f"{verify} --seed=4 --agreement=agreement.yaml --shard=1/3 --reports=shards",
        f"{verify} --seed=4 --agreement=agreement.yaml --shard=2/3 --reports=shards",
        f"{verify} --seed=4 --agreement=agreement.yaml --shard=3/3 --reports=shards",
        "report merge --fail-on-new --into=reports/merged",
    ]
