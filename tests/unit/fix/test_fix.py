"""``rmqha fix`` from its arguments to its patches. A function that writes a manifest stands in for each run."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.cli import main
from pytest_rmqha.fix.command import request as fix_request
from pytest_rmqha.fix.command import runs
from pytest_rmqha.results.model import Check, Manifest, ScenarioRecord
from pytest_rmqha.results.runs.manifest import write
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.inputs.fix_folders import (
    EXAMPLES,
    PRINTED,
    TYPICAL_PAIR,
    copy_example,
    read_folder,
    replace_text,
    run_git,
)

GATE = ("G8", "G9", "V12")
PREEMPTION = {"G8": "keepalived.preemption"}
CHECKS = {"gw1": {"chk_haproxy": True}, "gw2": {"chk_haproxy": True}}  # those of the typical pair


def write_run(folder, ids, rules_by_failure, settings=None, **facts):
    records = []
    for name in ids:
        outcome = "failed" if name in rules_by_failure else "passed"
        locations = (Location("file", rule=rules_by_failure[name]),) if name in rules_by_failure else ()
        check = Check("holds", outcome, "", locations=locations)
        records.append(ScenarioRecord((name,), f"test_{name}", "promise", outcome, 1.0, checks=(check,)))
    manifest = Manifest(
        run=folder.name,
        exit_status=int(any(record.outcome == "failed" for record in records)),
        settings=settings or {},
        promises=list(GATE),
        scenarios=records,
        left_out=[],
        bring_up_seconds=1.0,
        **facts,
    )
    write(folder, manifest.model_dump())
    return assess(manifest).exit_code


@pytest.fixture
def stack(tmp_path, monkeypatch):
    """Return a deployment that preempts, in the current folder. With equal priorities, no edit is predicted."""
    monkeypatch.chdir(tmp_path)
    folder = copy_example(EXAMPLES / "five-hosts", tmp_path)
    for edge in ("edge1", "edge2"):
        replace_text(folder / edge / "keepalived.conf", "    nopreempt\n", "")
    replace_text(folder / "edge1/keepalived.conf", "priority 150", "priority 100")
    replace_text(folder / "rmqha.yaml", 'version: "4.3"', 'version: "3.12"')
    return folder


@pytest.fixture
def script_runs(monkeypatch):
    """Provide a function that sets how the runs end: ``behave`` maps the text of the files to the failures."""
    tested_folders = []

    def script(behave):
        def verify(arguments, _output):
            options = dict(argument.split("=", 1) for argument in arguments)
            folder = Path(options.get("--rmq-deployment") or options["--rmq-config"])
            tested_folders.append(folder)
            text = b"".join(content for content, _ in read_folder(folder).values()).decode()
            ids = options["--rmq-scenario"].split(",") if "--rmq-scenario" in options else GATE
            return write_run(Path(options["--rmq-reports"], "run"), ids, behave(text), keepalived_checks=CHECKS)

        monkeypatch.setattr(runs, "_verify", verify)
        return tested_folders

    return script


def fail_while_preempting(text):
    return {} if "    nopreempt\n" in text else PREEMPTION


def run_printed_commands(output, title, skipped="rmqha verify"):
    """Run the commands below a title of the summary in a shell, and return what they print."""
    lines = output.partition(f"{title}\n")[2].partition("\n\n")[0].splitlines()
    script = "\n".join(line.replace(skipped, "echo") for line in lines)
    assert script
    return subprocess.run(["sh", "-ec", script], check=True, capture_output=True, text=True).stdout


def test_patch_is_written_and_the_files_stay_as_they_are(stack, script_runs, capsys):
    before = read_folder(stack)
    tested_folders = script_runs(fail_while_preempting)

    assert main(["fix", "stack"]) == 0

    assert read_folder(stack) == before
    assert not tested_folders[0].exists()
    assert Path("fix.patch").stat().st_mode & 0o777 == 0o600
    assert Path("fix.patch").read_text().count("Failed before, and passes now: G8.") == 2
    assert "\nSAFE: a copy of your files with the 1 edit" in capsys.readouterr().out


def test_json_describes_the_result_and_the_summary_goes_to_stderr(stack, script_runs, capsys):
    script_runs(fail_while_preempting)

    assert main(["fix", "stack", "--json", "--write"]) == 0

    output = capsys.readouterr()
    document = json.loads(output.out)
    assert (document["exit_code"], document["verdict"], document["written"]) == (0, "SAFE", True)
    assert [(edit["rule"], edit["proof"]) for edit in document["edits"]] == [("keepalived.preemption", "helped")]
    assert "+    nopreempt" in Path(document["patch"]).read_text()
    assert Path(document["manifest"]).is_file()
    assert "SAFE: your files with the 1 edit" in output.err


@pytest.mark.slow
def test_json_of_a_plan_lists_the_edits(tmp_path, capsys):
    folder = copy_example(PRINTED, tmp_path)

    assert main(["fix", "--config", str(folder), "--plan", "--json"]) == 0

    output = capsys.readouterr()
    edits = json.loads(output.out)["edits"]
    assert edits
    text = " ".join(output.err.split())
    assert all(f"{edit['title']} [{edit['rule']}] {edit['purpose']}" in text for edit in edits)


@pytest.mark.slow
def test_exported_folder_is_patched_as_a_configuration_without_its_marker(tmp_path, monkeypatch, script_runs):
    monkeypatch.chdir(tmp_path)
    main(["config", "export", "mine"])
    for balancer in ("lb1", "lb2"):
        replace_text(tmp_path / "mine" / balancer / "keepalived.conf", "    nopreempt\n", "")
    script_runs(fail_while_preempting)

    assert main(["fix", "mine"]) == 0

    patch = Path("fix.patch").read_text()
    assert "+    nopreempt" in patch
    assert ".rmqha-config" not in patch


@pytest.mark.slow
@pytest.mark.parametrize("place", ["outside a repository", "top of a repository", "within a repository", "elsewhere"])
def test_printed_commands_apply_the_patch_and_restore_the_deployed_files(
    place, stack, script_runs, capsys, monkeypatch
):
    before = read_folder(stack)
    script_runs(fail_while_preempting)
    monkeypatch.setenv("TMPDIR", str(stack.parent.parent))
    if place in ("top of a repository", "within a repository"):
        run_git(stack.parent, "init")
    if place == "within a repository":
        monkeypatch.chdir(stack)
    if place == "elsewhere":
        monkeypatch.chdir(stack / "edge1")
    patch_file = stack.parent / "it's a.patch"

    main(["fix", str(stack), "--patch", str(patch_file), "--reports", str(stack.parent / "reports")])
    output = capsys.readouterr().out
    run_printed_commands(output, "To apply the patch:")
    rollout = run_printed_commands(output, "To rehearse the rollout, once the patch is applied:")

    assert "nopreempt" in (stack / "edge2/keepalived.conf").read_text()
    assert read_folder(Path(rollout.partition("--config-base=")[2].split()[0])) == before


def test_write_applies_a_harmless_patch(stack, script_runs):
    script_runs(fail_while_preempting)

    assert main(["fix", "stack", "--write"]) == 0

    assert "    nopreempt\n" in (stack / "edge1/keepalived.conf").read_text()


def test_edit_that_made_something_worse_is_neither_in_the_patch_nor_written(stack, script_runs, capsys):
    before = read_folder(stack)
    script_runs(lambda text: fail_while_preempting(text) or {"V12": ""})

    assert main(["fix", "stack", "--write"]) == 1

    assert read_folder(stack) == before
    assert Path("fix.patch").read_bytes() == b""
    assert "fails with this edit: V12." in " ".join(capsys.readouterr().out.split())


def test_write_does_not_apply_a_patch_with_a_new_failure_that_no_edit_explains(stack, script_runs, capsys):
    before = read_folder(stack)
    results = iter([PREEMPTION, {}, {"V12": ""}])
    script_runs(lambda _: next(results, {}))

    assert main(["fix", "stack", "--write"]) == 1

    assert read_folder(stack) == before
    assert "DO NOT APPLY" in Path("fix.patch").read_text()
    assert "To apply the patch" not in capsys.readouterr().out


@pytest.mark.slow
def test_hunks_describe_predictions_side_effects_and_decisions(tmp_path, monkeypatch, script_runs, capsys):
    monkeypatch.chdir(tmp_path)
    copy_example(TYPICAL_PAIR, tmp_path)
    tested_folders = script_runs(lambda text: {} if "balancer-check" in text else {"V12": "haproxy.read-only-check"})

    assert main(["fix", "stack", "--json"]) == 1

    output = capsys.readouterr()
    assert len(tested_folders) == 3  # the gate, the comparison and the decision
    assert [decision["repairs"] for decision in json.loads(output.out)["decisions"]] == [["V12"]]
    assert 'G8 ("a returning balancer causes no further outage") is expected to fail' in Path("fix.patch").read_text()
    assert "when the VIP moves for port 80, port 3306." in Path("fix.patch").read_text()
    assert "Repaired: V12." in Path("fix-decisions.patch").read_text()
    assert "gw1/keepalived.conf:10, vrrp_instance VI_1\n     -    state MASTER" in output.err
    assert "systemctl reload keepalived" in output.err.partition("To deploy the patch:")[2]


@pytest.mark.slow
def test_write_does_not_apply_a_patch_to_files_that_changed_meanwhile(stack, script_runs):
    def behave(text):
        (stack / "haproxy.cfg").write_text((stack / "haproxy.cfg").read_text() + "# edited\n")
        return fail_while_preempting(text)

    script_runs(behave)

    assert main(["fix", "stack", "--write"]) == 4

    assert "    nopreempt\n" not in (stack / "edge1/keepalived.conf").read_text()


@pytest.mark.slow
def test_edit_of_a_link_changes_its_target_in_the_copy_only(stack, script_runs):
    (stack / "edge1/keepalived.conf").rename(stack / "first.txt")
    (stack / "edge1/keepalived.conf").symlink_to(stack / "first.txt")
    before = read_folder(stack)
    script_runs(fail_while_preempting)

    assert main(["fix", "stack"]) == 0

    assert read_folder(stack) == before
    assert "--- a/stack/first.txt" in Path("fix.patch").read_text()


def test_sound_stack_gets_an_empty_patch(stack, script_runs):
    script_runs(lambda _: {})

    assert main(["fix", "stack"]) == 0

    assert Path("fix.patch").read_bytes() == b""
    assert not Path("fix-decisions.patch").exists()


@pytest.mark.slow
def test_decisions_are_drafted_apart_and_no_secret_is_shown(tmp_path, monkeypatch, script_runs, capsys):
    monkeypatch.chdir(tmp_path)
    folder = copy_example(PRINTED, tmp_path)
    script_runs(lambda text: {"G9": "definitions.guest-user"} if '"guest"' in text else {})

    assert main(["fix", "--config", "stack", "--write"]) == 1
    output = capsys.readouterr().out
    assert '"guest"' in (folder / "definitions.json").read_text()
    run_printed_commands(output, "To make all the decisions as drafted, and test them:")

    password = (folder / "definitions.json").read_text().partition('"password": "')[2][:32]
    (summary,) = Path("reports").glob("fix-*/fix.txt")
    assert password in Path("fix-decisions.patch").read_text()
    assert Path("fix-decisions.patch").stat().st_mode & 0o777 == 0o600
    for secret in (password, "balancer-02", "kI3GDrLPTd0S"):
        assert secret not in output + summary.read_text()


@pytest.mark.slow
def test_from_option_reuses_the_failures_of_a_run_of_the_same_files(stack, script_runs, capsys):
    request = fix_request.read_request(fix_request.build_parser().parse_args(["stack"]))
    imported = {file.name: file.sha256 for file in [request.files.imported] if file}
    digests = {"config_sha256": fix_request.list_digests(request.files), "imported_sha256": imported}
    write_run(Path("reports/earlier"), GATE, PREEMPTION, request.settings.as_dict(), **digests)
    tested_folders = script_runs(fail_while_preempting)

    assert main(["fix", "stack", "--from", "earlier"]) == 0
    assert len(tested_folders) == 2

    assert main(["fix", "stack", "--from", "earlier", "--budget-scale=2"]) == 4
    assert "ran with another --budget-scale" in capsys.readouterr().err

    replace_text(stack / "rabbitmq.conf", "heartbeat = 20", "heartbeat = 15")
    assert main(["fix", "stack", "--from", "earlier"]) == 4
    assert "earlier, which tested other files" in capsys.readouterr().err


@pytest.mark.slow
def test_plan_runs_and_writes_nothing(tmp_path, monkeypatch, script_runs, capsys):
    monkeypatch.chdir(tmp_path)
    tested_folders = script_runs(lambda _: {})

    assert main(["fix", "--config", str(PRINTED), "--plan"]) == 0

    assert "+    bind 0.0.0.0:8888" in capsys.readouterr().out
    assert (tested_folders, list(tmp_path.iterdir())) == ([], [])


@pytest.mark.parametrize(
    ("words", "variables", "message"),
    [
        ([], {}, "the files to correct"),
        (["missing"], {}, "missing"),
        (["stack", "--rounds", "0"], {}, "1 to 20"),
        (["stack", "--patch", "stack/haproxy.cfg"], {}, "which would be overwritten"),
        (["stack", "--from", "nowhere"], {}, "nowhere"),
        (["stack"], {"RMQ_SCENARIO": "G1"}, "whole gate"),
        (["stack"], {"PYTEST_ADDOPTS": "-k G1"}, "PYTEST_ADDOPTS"),
    ],
)
def test_bad_input_is_refused_before_any_run(words, variables, message, stack, script_runs, monkeypatch, capsys):
    tested_folders = script_runs(lambda _: {})
    for name, value in variables.items():
        monkeypatch.setenv(name, value)

    assert main(["fix", *words]) == 4

    assert message in capsys.readouterr().err
    assert tested_folders == []


@pytest.mark.parametrize("words", [["--scenario=G1"], ["--version"], ["-k", "G1"], ["--servers", "stack"]])
def test_option_that_would_narrow_the_gate_is_refused(words, stack):
    with pytest.raises(SystemExit, match="4"):
        sys.exit(main(["fix", "stack", *words]))  # the parser itself exits for a missing value


def test_run_without_a_result_gives_no_verdict_and_no_patch(stack, monkeypatch, capsys):
    def verify(_arguments, output):
        output.write_text("no engine answers\n")
        return 0

    monkeypatch.setattr(runs, "_verify", verify)

    assert main(["fix", "stack"]) == 3

    assert "no engine answers" in capsys.readouterr().err
    assert not Path("fix.patch").exists()


@pytest.mark.slow
@pytest.mark.parametrize("naming", [["mine"], ["--config", "mine"]], ids=["operand", "option"])
def test_next_steps_name_an_exported_folder_as_the_user_did(tmp_path, monkeypatch, script_runs, capsys, naming):
    monkeypatch.chdir(tmp_path)
    assert main(["config", "export", "mine", "--version", "3.12"]) == 0
    for balancer in ("lb1", "lb2"):
        replace_text(tmp_path / "mine" / balancer / "keepalived.conf", "    nopreempt\n", "")
    script_runs(fail_while_preempting)

    main(["fix", *naming, "--version", "3.12"])

    assert f"  rmqha verify {' '.join(naming)} --version" in capsys.readouterr().out


@pytest.mark.slow
def test_pull_request_of_the_patch_passes_with_its_confirmations(tmp_path, monkeypatch, script_runs, capsys):
    monkeypatch.chdir(tmp_path)
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    with (folder / "rabbitmq.conf").open("a") as settings:
        settings.write("heartbeat = 580\n")
    shutil.copytree(folder, "deployed")
    script_runs(lambda text: {"G9": "rabbitmq.heartbeat-slow"} if "heartbeat = 580" in text else {})
    main(["fix", "stack", "--write", "--json"])
    confirmations = json.loads(capsys.readouterr().out)["confirmations"]

    def plan(*options):
        command = [sys.executable, "-m", "pytest_rmqha.cli", "verify", "stack", "--plan", "--fail-on-new", "--json"]
        return json.loads(subprocess.run([*command, *options], check=False, capture_output=True).stdout)

    known = plan()["draft"] or "known_failures:\n"
    Path("agreement.yaml").write_text((known + "\n".join(confirmations)).replace("TODO", "ops"))
    change = plan("--agreement=agreement.yaml", "--config-base=deployed")
    assert change["exit_code"] == 0
    assert [loss["subject"] for loss in change["losses"]] == ["heartbeat: 580 s -> 20 s, on every broker"]
    assert any(assumption["confirmed_by"] for assumption in change["new_assumptions"])
