"""The commands of the pipelines in examples/ci run unchanged, job by job, in a repository with a configuration.

Nothing is installed, no engine or registry is asked, and a shard is only planned and leaves a prepared run. The plan,
the merge, the annotations and the summary are real. tests/live/pipelines runs every step, and the job ``images``.
"""

from __future__ import annotations

import filecmp
import json
import re
import shlex
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.results.model import UNDECIDED
from tests.support.manifests import scenario
from tests.support.pipelines.github import GitHubRun
from tests.support.pipelines.gitlab import GitLabRun
from tests.support.pipelines.repository import BRANCH, add_unreplicated_queue, append_line, commit, create_repository
from tests.support.pipelines.runner import EXAMPLES, ROOT, Runner, git
from tests.support.run_folders import old_manifest, write_run

SHARDS = 3
BROKEN = "BROKEN x: a client stayed connected 80 s; see config/rabbitmq.conf:2: heartbeat = 0 (0 never notices)"
RMQHA = f"""#!/bin/bash -e
reports=$RMQ_REPORTS
for word; do
  case $word in
    --shard=*) shard=$(dirname "${{word#*=}}") ;;
    --reports=*) reports=${{word#*=}} ;;
  esac
done
if [ "$1" = images ]; then exit; fi
if [ "$2" = allure ]; then echo "Allure is unavailable for:" $(ls "$3"); exit 3; fi
if [ -n "$shard" ]; then
  mkdir -p "$reports"
  mv "$PREPARED/$shard"/* "$reports"
  [ "$shard" = 1 ] || exit 0  # one plan tells whether the options are good
  set -- "$@" --plan
fi
exec {sys.executable} -c 'import sys; from pytest_rmqha import cli; sys.exit(cli.main(sys.argv[1:]))' "$@"
"""


@pytest.fixture
def runner(tmp_path: Path) -> Runner:
    program = tmp_path / "rmqha"
    program.write_text(RMQHA)
    program.chmod(0o755)
    variables = {
        "PYTHONPATH": str(ROOT),
        "DOCKER_HOST": f"unix://{tmp_path}/absent.sock",
        "PREPARED": str(tmp_path / "prepared"),
    }
    repository = create_repository(tmp_path / "repository")
    return Runner(repository=repository, branch=BRANCH, work=tmp_path / "work", variables=variables, rmqha=program)


def prepare_shard(runner: Runner, index: int, *records: dict[str, Any], attempt: int = 1) -> None:
    """Write what the next run of this shard leaves in its reports folder."""
    reports = Path(runner.variables["PREPARED"]) / str(index)
    name = f"run-{index}-{attempt}"
    shard = {"index": index, "count": SHARDS, "of": "x"}
    fields = {"shard": shard, "settings": {"config": "/ci/config"}, "baseline": {"day": "2025-01-01"}}
    write_run(reports, old_manifest(name, *records, **fields))
    (reports / "allure-results").mkdir()
    (reports / "allure-results" / f"{name}-result.json").write_text("{}")


def prepare_change(runner: Runner, record_of_second_shard: dict[str, Any]) -> None:
    append_line(runner.repository, "config/rabbitmq.conf", "max_message_size = 8388608")
    prepare_shard(runner, 1)
    prepare_shard(runner, 2, record_of_second_shard)
    prepare_shard(runner, 3)


def make_record(outcome: str) -> dict[str, Any]:
    record = scenario("suites/t.py::test_g2", outcome, ids=("G2",))
    return record | {"verdicts": [BROKEN]} if outcome == "failed" else record


def assert_failure_is_published(runner: Runner, published: Path) -> None:
    assert {job: code for job, code in runner.exit_codes.items() if code} == {"verdict": 1}, runner.format_logs()
    assert re.search(r"changed from \S*deployed/config: rabbitmq.conf", runner.jobs["verify-1"].log)
    assert "The change concerns only limits on clients." in runner.jobs["verify-1"].log
    assert "taken to be unchanged" not in runner.jobs["verify-1"].log
    assert "NOT SAFE" in (published / "verdict.html").read_text()
    given_to_allure = re.findall(r"(\S+)-result\.json", runner.jobs["verdict"].log)
    assert given_to_allure == ["rmqha-verdict", "run-1-1", "run-2-1", "run-3-1"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "schema"), [("github-actions.yml", "vendor.github-workflows"), ("gitlab-ci.yml", "vendor.gitlab-ci")]
)
def test_pipeline_matches_the_official_schema(name: str, schema: str) -> None:
    command = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", schema, str(EXAMPLES / name)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.skipif(not shutil.which("actionlint"), reason="needs actionlint")
def test_github_workflow_passes_actionlint() -> None:
    result = subprocess.run(["actionlint", EXAMPLES / "github-actions.yml"], capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.slow
def test_github_publishes_a_failure_that_a_rerun_does_not_hide(runner: Runner) -> None:
    prepare_change(runner, make_record("failed"))
    pipeline = GitHubRun(runner)

    assert not pipeline.run()

    assert_failure_is_published(runner, pipeline.published)
    verdict = runner.jobs["verdict"]
    assert "::error file=config/rabbitmq.conf,line=2,title=G2 failed (new)::" in verdict.log
    assert "RabbitMQ: NOT SAFE" in verdict.workspace.with_name("summary.md").read_text()

    prepare_shard(runner, 2, make_record("passed"), attempt=2)
    pipeline.run(only=["verify-2", "verdict"])
    assert runner.exit_codes["verdict"] == 1, runner.format_logs()


@pytest.mark.slow
def test_github_rerun_of_all_jobs_does_not_pass_without_the_first_attempt(runner: Runner) -> None:
    prepare_change(runner, make_record("failed"))
    pipeline = GitHubRun(runner)
    pipeline.run()
    for index in range(1, SHARDS + 1):
        prepare_shard(runner, index, make_record("passed"), attempt=2)

    assert not pipeline.run()
    assert "The first attempt has no results" in runner.jobs["verdict"].log


@pytest.mark.slow
@pytest.mark.parametrize("service", [GitHubRun, GitLabRun])
def test_rerun_decides_an_undecided_shard(runner: Runner, service: type) -> None:
    prepare_change(runner, make_record(UNDECIDED))
    pipeline = service(runner)
    pipeline.run()
    assert runner.exit_codes["verdict"] == 3, runner.format_logs()

    prepare_shard(runner, 2, make_record("passed"), attempt=2)

    assert pipeline.run(only=["verify-2", "verdict"]), runner.format_logs()


@pytest.mark.slow
def test_github_check_fails_at_the_line_of_a_new_defect(runner: Runner) -> None:
    line = add_unreplicated_queue(runner.repository)

    GitHubRun(runner).run()

    assert runner.exit_codes == {"changes": 0, "plan": 1, "verdict": 1}, runner.format_logs()
    assert f"::error file=config/definitions.json,line={line},title=new defect" in runner.jobs["plan"].log


@pytest.mark.slow
def test_github_check_fails_at_a_line_that_prevents_the_start(runner: Runner) -> None:
    definitions = runner.repository / "config" / "definitions.json"
    before, _, after = definitions.read_text().partition('"user": "')
    definitions.write_text(f'{before}"user": "undefined-{after}')
    commit(runner.repository)
    line = before.count("\n") + 1

    assert not GitHubRun(runner).run()

    assert f"::error file=config/definitions.json,line={line},title=invalid configuration" in runner.jobs["plan"].log


def test_github_check_passes_for_an_unrelated_change(runner: Runner) -> None:
    workflow = yaml.load((EXAMPLES / "github-actions.yml").read_text(), yaml.BaseLoader)
    assert not workflow["on"]["pull_request"]
    append_line(runner.repository, "README.md", "Text")

    assert GitHubRun(runner).run()
    assert runner.exit_codes == {"changes": 0}


@pytest.mark.parametrize("variable", ["RMQ_DEPLOYMENT", "RMQ_AGREEMENT"])
def test_github_check_fails_for_a_misspelt_path(runner: Runner, variable: str) -> None:
    append_line(runner.repository, "README.md", "Text")
    runner.variables |= {variable: "misspelt"}

    GitHubRun(runner).run()

    assert runner.exit_codes == {"changes": 1, "verdict": 1}


@pytest.mark.slow
@pytest.mark.parametrize("service", [GitHubRun, GitLabRun])
def test_change_to_the_agreement_alone_is_checked(runner: Runner, service: type) -> None:
    append_line(runner.repository, "agreement.yaml", "misspelt: 1")

    service(runner).run()

    assert (runner.exit_codes["plan"], runner.exit_codes["verdict"]) == (4, 1), runner.format_logs()


@pytest.mark.slow
@pytest.mark.parametrize("service", [GitHubRun, GitLabRun])
def test_new_agreement_and_new_pin_select_every_scenario(runner: Runner, service: type) -> None:
    append_line(runner.repository, "agreement.yaml", "# reviewed")
    append_line(runner.repository, "rmqha.lock", "pluggy==1.6.0")

    service(runner).run(only=["changes", "plan"])

    selection = json.loads((runner.jobs["plan"].workspace / "plan.json").read_text())["selection"]
    assert (selection["areas"], selection["left_out"]) == (["agreement", "harness"], [])


def add_user_to_main(repository: Path, name: str) -> None:
    git(repository, "switch", "--quiet", "main")
    file = repository / "config" / "definitions.json"
    definitions = json.loads(file.read_text())
    definitions["users"].append({**definitions["users"][0], "name": name})
    definitions["permissions"].append({**definitions["permissions"][0], "user": name})
    file.write_text(json.dumps(definitions, indent=2))
    commit(repository)
    git(repository, "switch", "--quiet", BRANCH)


@pytest.mark.slow
@pytest.mark.parametrize("has_merged_main", [False, True])
@pytest.mark.parametrize(
    "service", [GitHubRun, GitLabRun, partial(GitLabRun, merges_results=True)], ids=["GitHub", "GitLab", "merged"]
)
def test_change_is_not_blamed_for_what_main_has_gained(runner: Runner, service: Any, has_merged_main: bool) -> None:
    append_line(runner.repository, "config/rabbitmq.conf", "log.console.level = info")
    add_user_to_main(runner.repository, "billing")
    if has_merged_main:
        git(runner.repository, "merge", "--quiet", "--no-edit", "main")
    pipeline = service(runner)
    add_user_to_main(runner.repository, "shipping")

    pipeline.run(only=["changes", "plan"])

    assert runner.exit_codes["plan"] == 0, runner.format_logs()
    workspace = runner.jobs["plan"].workspace
    deployed_files = (workspace / "deployed" / "config").glob("*.*")
    changed = [file.name for file in deployed_files if not filecmp.cmp(file, workspace / "config" / file.name)]
    assert changed == ["rabbitmq.conf"]


def test_default_branch_runs_the_whole_gate() -> None:
    github = yaml.safe_load((EXAMPLES / "github-actions.yml").read_text())
    gitlab = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())
    command = "rmqha verify --fail-on-new --reports=gate"

    assert github["jobs"]["gate"]["needs"] == "images"
    assert {"run": command} in github["jobs"]["gate"]["steps"]
    assert gitlab["gate"]["rules"][0]["if"] == "$CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH"
    assert gitlab["gate"]["script"] == [command]
    assert "RMQ_AFFECTED" not in github["env"] | gitlab["variables"]


def test_gitlab_gives_every_commit_of_the_default_branch_a_report_to_compare_with(tmp_path: Path) -> None:
    pipeline = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())
    rule = {"if": "$CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH"}
    assert rule in pipeline["workflow"]["rules"]
    [job] = [job for job in pipeline.values() if "script" in job and rule in job["rules"]]

    subprocess.run(["sh", "-ec", "\n".join(job["script"])], cwd=tmp_path, check=True)

    assert json.loads((tmp_path / job["artifacts"]["reports"]["codequality"]).read_text()) == []


def test_github_restores_the_cache_of_the_default_branch() -> None:
    workflow = yaml.load((EXAMPLES / "github-actions.yml").read_text(), yaml.BaseLoader)
    saved, restored = (
        next(step["with"] for step in workflow["jobs"][job]["steps"] if step.get("uses", "").startswith(action))
        for job, action in (("images", "actions/cache@"), ("verify", "actions/cache/restore@"))
    )
    assert saved == restored
    assert {"push", "schedule"} <= workflow["on"].keys()


@pytest.mark.slow
def test_gitlab_publishes_a_failure_that_a_retry_does_not_hide(runner: Runner) -> None:
    prepare_change(runner, make_record("failed"))
    pipeline = GitLabRun(runner)

    assert not pipeline.run()

    assert_failure_is_published(runner, pipeline.published)
    assert "RabbitMQ: NOT SAFE" in (pipeline.published / "summary.md").read_text()
    issue, notice = json.loads((runner.jobs["verdict"].workspace / "codequality.json").read_text())
    assert notice["description"].startswith("not tested: ")
    assert issue["location"] == {"path": "config/rabbitmq.conf", "lines": {"begin": 2}}

    # A retry that cannot read the earlier attempts must neither run nor replace them.
    prepare_shard(runner, 2, make_record("passed"), attempt=2)
    pipeline.registry.can_be_read = False
    pipeline.run(only=["verify-2"])
    assert runner.exit_codes["verify-2"] == 3, runner.format_logs()

    pipeline.registry.can_be_read = True
    pipeline.run(only=["verify-2", "verdict"])
    assert (runner.exit_codes["verify-2"], runner.exit_codes["verdict"]) == (0, 1), runner.format_logs()
    assert "merged: 4 runs" in runner.jobs["verdict"].log


@pytest.mark.slow
def test_gitlab_check_fails_at_the_line_of_a_new_defect(runner: Runner) -> None:
    line = add_unreplicated_queue(runner.repository)

    GitLabRun(runner).run()

    assert runner.exit_codes == {"plan": 1, "verdict": 1}, runner.format_logs()
    issues = json.loads((runner.jobs["plan"].workspace / "codequality.json").read_text())
    assert issues[0]["location"] == {"path": "config/definitions.json", "lines": {"begin": line}}


@pytest.mark.slow
def test_hook_of_the_plan_fails_at_the_line_of_a_new_defect(runner: Runner) -> None:
    hooks = yaml.safe_load((ROOT / ".pre-commit-hooks.yaml").read_text())
    hook = next(hook for hook in hooks if hook["id"] == "rmqha-plan")
    line = add_unreplicated_queue(runner.repository)
    job = runner.start_job("hook")
    runner.check_out(BRANCH, job.workspace)

    assert runner.run_script(job, f"{hook['entry']} {shlex.join(hook['args'])}", {}) == 1
    assert f"definitions.json:{line}" in job.log


@pytest.mark.parametrize("name", ["github-actions.yml", "gitlab-ci.yml"])
def test_pipeline_installs_pinned_versions(name: str) -> None:
    text = (EXAMPLES / name).read_text()
    assert re.search(r"RMQHA: git\+\S+@COMMIT\n", text)
    assert {"--constraint rmqha.lock" in line for line in re.findall("pip install.*", text)} == {True}
    assert not re.findall(r"uses: \S+@(?![0-9a-f]{40} # v).*", text)
