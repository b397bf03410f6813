"""The installed wheel runs a scenario on containers, outside the checkout."""

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT
from tests.sabotage.ending import run_to_completion
from tests.support.installed import find_foreign_lines


def test_installed_command_gives_a_verdict_without_output_of_pytest(installed_programs, kept_stack, tmp_path):
    command = [installed_programs / "rmqha", "verify", "--scenario=V4", f"--reuse={kept_stack}"]

    run = run_to_completion(command, cwd=tmp_path, output=tmp_path / "output.txt", within=600)

    assert run.code == NO_VERDICT, run.output  # only the whole gate can be SAFE
    assert find_foreign_lines(run.output) == [], run.output
    (file,) = tmp_path.glob("reports/*/manifest.json")
    manifest = read_manifest(file.parent, asked_by="the test")
    assert {(record.ids, record.outcome) for record in manifest.scenarios} == {(("V4",), "passed")}
    assert assess(manifest).verdict is RunVerdict.INCOMPLETE
    assert "\nINCOMPLETE: " in run.output
    assert file.with_name("verdict.html").is_file()
