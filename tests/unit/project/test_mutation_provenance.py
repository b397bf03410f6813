"""A result of the benchmark records its commit and its files, so that an interrupted benchmark can go on."""

import subprocess
from dataclasses import replace

import pytest

from tests.mutation import judging, provenance, run_mutants, table
from tests.mutation.edits import Added, Certificate, Mode
from tests.mutation.harmless import CONTROL
from tests.mutation.judging import Result
from tests.mutation.mutants import BY_ID
from tests.mutation.provenance import digest_files, find_commit, is_measured, measure

MUTANT = BY_ID["R01"]


@pytest.fixture
def commit(tmp_path, monkeypatch):
    """Give the benchmark a repository of its own. Return a function that commits its files, and returns the id."""
    folder = tmp_path / "tests/mutation"
    folder.mkdir(parents=True)
    (folder / "README.md").write_text(f"{table.BEGIN}\n{table.END}\n")
    (folder / "results.json").write_text("{}")
    (tmp_path / "checker.py").touch()
    monkeypatch.setattr(provenance, "CHECKOUT", tmp_path)
    monkeypatch.setattr(run_mutants, "PAGE", folder / "README.md")
    monkeypatch.setattr(run_mutants, "RESULTS", folder / "results.json")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    git = ["git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.invalid"]
    subprocess.run([*git, "init", "-q"], check=True)

    def commit_files():
        subprocess.run([*git, "add", "."], check=True)
        subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "Change"], check=True)
        return find_commit("HEAD")

    return commit_files


def run_as_expected(case):
    if case is CONTROL:
        return Result(case.id, judging.PASSED_GATE, verdict="SAFE", ran=case.scenarios)
    return Result(case.id, judging.CAUGHT, ran=case.scenarios)


def test_digest_ignores_the_wording_of_a_case_and_its_generated_key():
    case = replace(MUTANT, edits=(Certificate("site.pem"),))

    assert digest_files(case) == digest_files(replace(case, description="in other words"))


@pytest.mark.parametrize("edit", [Added("extra.conf", ""), Mode("check_haproxy.sh", 0o644), *BY_ID["H05"].edits])
def test_result_of_other_files_does_not_count(edit):
    result = measure(MUTANT, run_as_expected)

    assert is_measured(MUTANT, result)
    assert not is_measured(replace(MUTANT, edits=(*MUTANT.edits, edit)), result)


def test_result_counts_since_its_own_commit_and_earlier_ones(commit):
    earlier = commit()
    own = commit()
    result = measure(MUTANT, run_as_expected)
    later = commit()

    assert result.commit == own
    assert [is_measured(MUTANT, result, since) for since in (earlier, own, later)] == [True, True, False]


@pytest.mark.parametrize(
    "doubt",
    [
        {"commit": ""},
        {"commit": "0" * 12},
        {"commit_note": provenance.UNCOMMITTED_CHANGES},
    ],
)
def test_result_of_an_uncertain_commit_is_measured_again(commit, doubt):
    since = commit()
    result = replace(measure(MUTANT, run_as_expected), **doubt)

    assert not is_measured(MUTANT, result, since)


@pytest.mark.parametrize(
    ("file", "note"), [("checker.py", provenance.UNCOMMITTED_CHANGES), ("tests/mutation/results.json", "")]
)
def test_uncommitted_changes_are_noted_except_for_results(commit, tmp_path, file, note):
    commit()
    (tmp_path / file).write_text("changed")

    assert measure(MUTANT, run_as_expected).commit_note == note


def test_benchmark_goes_on_with_the_cases_not_measured_since_a_commit(commit, monkeypatch):
    def run_benchmark(*arguments):
        ran = []

        def run(case, **_):
            ran.append(case.id)
            return run_as_expected(case)

        monkeypatch.setattr(run_mutants, "run", run)
        assert run_mutants.main(arguments) == 0
        return ran

    commit()
    run_benchmark("K08", "H05")
    start = commit()

    assert run_benchmark("--since", start, "K08") == ["control", "K08"]
    later = commit()
    assert run_benchmark("--since", start, "K08", "H05") == ["H05"]
    commits = {case_id: result.commit for case_id, result in run_mutants.read_results().items()}
    assert commits == {"control": start, "K08": start, "H05": later}


def test_unknown_commit_is_refused(capsys):
    with pytest.raises(SystemExit):
        run_mutants.main(["--list", "--since", "no-such-commit"])

    assert "--since: got no-such-commit; expected a commit" in capsys.readouterr().err


def test_all_selects_every_group(capsys):
    run_mutants.main(["--all", "--list"])

    listed = [line.split()[0] for line in capsys.readouterr().out.splitlines()]
    assert listed == [*run_mutants.CASES, *run_mutants.SHAPES_BY_ID]


def test_unexpected_result_still_fails_a_benchmark_that_skips_it(commit):
    start = commit()
    run_mutants.save_result(MUTANT.id, measure(MUTANT, lambda case: Result(case.id, judging.MISSED)))

    assert run_mutants.main(["--since", start, MUTANT.id]) == 1
