"""What the files and the release prove reaches the verdict through G25, until the agreement accepts it."""

from __future__ import annotations

import json
import re

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from tests.plugin.bad_input import machine
from tests.support.features import of_commands, of_feature
from tests.support.inputs.small_deployments import MINORITY, write_deployment, write_files
from tests.support.session_results import assess_newest_run

MIRRORS = "definitions.mirrored-queues"
RELEASE = "deployment.release-loses-messages"
TERMS = "owner: Messaging team, reason: migration planned"


def write_stack(folder, version, *, mirrored=False):
    stack = write_deployment(folder, 3, MINORITY, queue_type="classic" if mirrored else "quorum")
    export = json.loads((stack / "export.json").read_text()) | {"rabbit_version": version}
    if mirrored:
        definition = {"ha-mode": "all", "ha-sync-mode": "automatic"}
        export["policies"] = [{"vhost": "/", "name": "ha", "pattern": "", "definition": definition}]
    (stack / "export.json").write_text(json.dumps(export, indent=1))
    return stack


@pytest.fixture
def verify(tmp_path):
    """Return a function that runs ``rmqha verify`` without its check of the engine, which no test here needs."""

    def run(*arguments, agreement=""):
        options = []
        if agreement:
            (tmp_path / "agreement.yaml").write_text(agreement)
            options = ["--agreement=agreement.yaml"]
        words = ["verify", *map(str, arguments), *options]
        return machine.run("rmqha", words, tmp_path, {}, machine.skip_check_of_machine)

    return run


def judge_as_whole_gate(folder):
    """Return the verdict of the newest run, as if it had selected every promise."""
    newest = max((folder / "reports").glob("2*/"), key=lambda run: run.stat().st_mtime_ns)
    manifest = read_manifest(newest, asked_by="test")
    return assess(manifest.model_copy(update={"left_out": [], "promises": []})).verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "options", "verdict"),
    [
        ("4.0.5", (), RunVerdict.NOT_SAFE),
        ("3.13.7", (), RunVerdict.NOT_SAFE),
        ("4.0.9", ("--version=4.0.6",), RunVerdict.NOT_SAFE),
        ("4.0.9", ("--image=rabbitmq:4.0.5-management",), RunVerdict.NOT_SAFE),
        ("4.0.5", ("--version=4.0",), RunVerdict.NOT_SAFE),
        ("4.3.0", ("--version=4.0",), RunVerdict.CONDITIONS),
        ("4.0.5", ("--version=4.0.7",), RunVerdict.SAFE),
        ("4.0.10", (), RunVerdict.SAFE),
        ("4.1.0", (), RunVerdict.SAFE),
    ],
)
def test_stated_release_with_a_known_loss_is_not_safe(tmp_path, verify, version, options, verdict):
    verify(write_stack(tmp_path, version), "--scenario=G25", *options)

    assert judge_as_whole_gate(tmp_path) is verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "verdict"),
    [of_feature("upgrade", "4.0.5", "NOT SAFE"), of_feature("upgrade", "4.0.7", None)],
)
def test_upgrade_is_judged_by_the_patch_release_of_its_target(tmp_path, target, verdict):
    stack = write_stack(tmp_path, "3.13.7")

    plan = machine.run(
        "rmqha", ["upgrade", str(stack), f"--to={target}", "--plan", "--json"], tmp_path, {}, machine.keep_interpreter
    )

    assert json.loads(plan.out)["expected_verdict"] == verdict


@pytest.mark.slow
def test_defect_fails_a_run_of_another_scenario_and_names_its_line(tmp_path, verify):
    result = verify(write_stack(tmp_path, "3.13.7", mirrored=True), "--scenario=G14")

    assert result.code == 1
    assessment = assess_newest_run(tmp_path / "reports")
    assert (assessment.failed, [cause.rule for cause in assessment.causes]) == (("G25",), [MIRRORS])
    assert "export.json:" in result.out


@pytest.mark.slow
@pytest.mark.parametrize("command", of_commands(["verify", "fix"]))
def test_drafted_deviation_accepts_the_defect_once_it_is_filled_in(tmp_path, verify, command):
    stack = write_stack(tmp_path, "3.13.7", mirrored=True)
    plan = machine.run("rmqha", [command, str(stack), "--plan"], tmp_path, {}, machine.keep_interpreter)
    draft = re.search(r"^deviations:\n(  - .*\n)+", plan.out, re.MULTILINE)[0]

    unfilled = verify(stack, "--scenario=G25", agreement=draft)
    filled = verify(stack, "--scenario=G25", agreement=draft.replace("TODO", "Messaging team"))

    assert unfilled.code == 4
    assert "Messaging team" in " ".join(filled.out.split())
    assert judge_as_whole_gate(tmp_path) is RunVerdict.CONDITIONS


@pytest.mark.slow
@pytest.mark.parametrize(
    ("entry", "is_accepted"),
    [
        (f"defect: {MIRRORS}, {TERMS}, expires: never", True),
        (f"defect: {MIRRORS}, subjects: [policy ha in vhost /], {TERMS}, expires: 2099-01-01", True),
        (f"defect: {MIRRORS}, subjects: [policy other in vhost /], {TERMS}, expires: 2099-01-01", False),
        (f"defect: {MIRRORS}, {TERMS}, expires: 2020-01-01", False),
        (f"defect: {RELEASE}, {TERMS}, expires: never", False),
    ],
)
def test_deviation_accepts_only_its_own_defect_until_it_expires(tmp_path, verify, entry, is_accepted):
    stack = write_stack(tmp_path, "3.13.7", mirrored=True)
    agreement = f"deviations:\n  - {{{entry}}}\n"

    plan = verify(stack, "--plan", "--json", "--fail-on-new", agreement=agreement)
    verify(stack, "--scenario=G25", agreement=agreement)

    assert plan.code == (0 if is_accepted else 1)
    assert json.loads(plan.out)["expected_verdict"] == (None if is_accepted else "NOT SAFE")
    assert judge_as_whole_gate(tmp_path) is (RunVerdict.CONDITIONS if is_accepted else RunVerdict.NOT_SAFE)


@pytest.mark.slow
def test_known_defect_passes_the_check_of_a_pull_request_without_an_effect(tmp_path, verify):
    stack = write_stack(tmp_path, "3.13.7", mirrored=True)
    draft = json.loads(verify(stack, "--plan", "--json", "--fail-on-new").out)["draft"]

    result = verify(stack, "--scenario=G25", "--fail-on-new", "--json", agreement=draft.replace("TODO", "Team"))

    document = json.loads(result.out)
    assert document["verdict"] == "NOT SAFE"
    assert {item["standing"] for item in document["known_failures"]} == {"known"}
    assert document["draft"] == ""


@pytest.mark.slow
@pytest.mark.parametrize(("version", "verdict"), [("3.10", RunVerdict.CONDITIONS), ("4.3", RunVerdict.SAFE)])
def test_reference_has_its_agreement_without_an_option(tmp_path, verify, version, verdict):
    verify("--scenario=G25", f"--version={version}")

    assert judge_as_whole_gate(tmp_path) is verdict


@pytest.mark.slow
def test_exported_reference_does_not_inherit_that_agreement(tmp_path, verify):
    machine.run("rmqha", ["config", "export", "mine", "--version=3.10"], tmp_path, {})

    assert verify("mine", "--scenario=G25").code == 1


@pytest.mark.slow
@pytest.mark.parametrize(("setting", "code"), [("", 1), ("SERVER_ADDITIONAL_ERL_ARGS='-setcookie shared-value'\n", 0)])
def test_different_cookies_fail_a_pull_request_unless_an_option_overrides_them(tmp_path, verify, setting, code):
    stack = write_stack(tmp_path, "4.2.3")
    for host, cookie in (("mq1", "FIRSTCOOKIE"), ("mq2", "FIRSTCOOKIE"), ("mq3", "OTHERCOOKIE")):
        files = {"var/lib/rabbitmq/.erlang.cookie": cookie, "etc/rabbitmq/rabbitmq-env.conf": setting}
        write_files(stack / host, files)

    result = verify(stack, "--plan", "--fail-on-new")

    assert result.code == code
    assert ("mq3/var/lib/rabbitmq/.erlang.cookie" in result.out) == bool(code)
    assert "OTHERCOOKIE" not in result.out
