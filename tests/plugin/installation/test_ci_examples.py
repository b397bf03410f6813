"""The commands of the pipelines in examples/ci run unchanged, job by job, in a repository with a configuration.

Whatever needs an engine or a network is faked: images are a list of names, nothing is installed, and a shard is only
planned and leaves a prepared manifest. The merge, the annotations and the summary are real.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.manifests import scenario
from tests.support.run_folders import old_manifest, write_run

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "examples" / "ci"
SHARDS = 3
BROKEN = "BROKEN x: a client stayed connected 80 s; see config/rabbitmq.conf:2: heartbeat = 0 (0 never notices)"
RMQHA = f"""#!{sys.executable}
import shutil, sys

words = sys.argv[1:]
if words[:2] == ["images", "list"]:
    sys.exit(print("3.10  broker     missing  rmqha/broker:1"))
if words[0] == "images":
    sys.exit()
if words[0] == "verify":
    part = next(word for word in words if word.startswith("--rmq-shard=")).partition("=")[2].partition("/")[0]
    shutil.copytree(f"../made/run-{{part}}", f"reports/run-{{part}}")
    if part != "1":  # one plan tells whether the options are good
        sys.exit()
    words.append("--rmq-plan")
from pytest_rmqha import cli
sys.exit(cli.main(words))
"""
STAND_INS = {
    "docker": '#!/bin/sh\necho "docker $*"\n',
    "pip": "#!/bin/sh\n",
    "python3": "#!/bin/sh\n[ \"$*\" = '-m venv .venv' ] && mkdir -p .venv/bin && touch .venv/bin/activate\n",
}


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A repository with a change to its configuration, its origin, and the programs that its pipeline calls."""
    for number in range(1, SHARDS + 1):
        red = scenario("suites/t.py::test_g2", "failed", ids=("G2",)) | {"verdicts": [BROKEN]}
        part = {"index": number, "count": SHARDS, "of": "x"}
        shard_manifest = old_manifest(
            f"run-{number}", *([red] if number == 2 else []), shard=part, settings={"config": "/ci/config"}
        )
        write_run(tmp_path / "made", shard_manifest)
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, text in {"rmqha": RMQHA, **STAND_INS}.items():
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_", "GIT_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PATH", str(programs), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    place = tmp_path / "checkout"
    sh = f"""
        git init -q -b main ../origin && cp -r {ROOT}/examples/own-files ../origin/config && cd ../origin
        echo 'version: "3.10"' > config/rmqha.yaml && git add .
        git -c user.name=a -c user.email=a@example.org commit -qm one && git clone -q . ../checkout
        echo 'heartbeat = 0' >> ../checkout/config/rabbitmq.conf
    """
    (tmp_path / "made" / "start").mkdir()
    subprocess.run(["bash", "-ec", sh], cwd=tmp_path / "made", check=True)
    return place


def bash(script: str, place: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run a script as both CI services do: it ends at the first command that fails."""
    command = ["bash", "-eo", "pipefail", "-c", script]
    return subprocess.run(command, cwd=place, env=os.environ | environment, capture_output=True, text=True, timeout=120)


def is_planned(output: str) -> bool:
    """Return whether the output has a plan that includes the change to the deployed files."""
    change = r"changed in \S+/deployed/config: rabbitmq.conf of rmq1, rmq2, rmq3\. The affected scenarios"
    return bool(re.search(change, output) and re.search(r"\d+ tests, about \d+ minutes?", output))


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


def test_github_workflow_runs_job_by_job(checkout: Path, tmp_path: Path) -> None:
    workflow = yaml.safe_load((EXAMPLES / "github-actions.yml").read_text())
    summary = tmp_path / "summary.md"
    known = {
        "github.run_id": "7",
        "strategy.job-total": str(SHARDS),
        "hashFiles('deployed/config/**') && 'deployed/config'": "deployed/config",
        "hashFiles('deployed/config/**') && '1'": "1",
    }

    def run(job: str, **more: str) -> list[subprocess.CompletedProcess[str]]:
        def filled(text: object) -> str:
            return re.sub(r"\$\{\{ (.*?) \}\}", lambda match: {**known, **more}[match[1]], str(text))

        results = []
        for step in workflow["jobs"][job]["steps"]:
            if "run" in step:
                given = {name: filled(value) for name, value in {**workflow["env"], **step.get("env", {})}.items()}
                results.append(bash(filled(step["run"]), checkout, GITHUB_STEP_SUMMARY=str(summary), **given))
        return results

    assert run("images")[-1].stdout == "docker save --output images.tar rmqha/broker:1\n"
    assert run("verdict")[-2].returncode != 0, "the required check must fail without shards"
    assert workflow["jobs"]["verify"]["strategy"]["matrix"]["shard"] == [*range(1, SHARDS + 1)]
    subprocess.run(["git", "clone", "-q", "../origin", "deployed"], cwd=checkout, check=True)
    for number in range(1, SHARDS + 1):
        results = run("verify", **{"matrix.shard": str(number)})
        assert [result.returncode for result in results] == [0] * len(results), results
        assert number > 1 or is_planned(results[-1].stdout), results
        (checkout / "shards").mkdir(exist_ok=True)
        (checkout / "reports").rename(checkout / "shards" / f"shard-{number}")

    *_, merged, shown = run("verdict")

    assert (merged.returncode, shown.returncode) == (1, 0), merged.stderr + shown.stderr
    assert shown.stdout.startswith("::error file=config/rabbitmq.conf,line=2,title=G2 failed::")
    assert "RabbitMQ: NOT SAFE" in summary.read_text()


@pytest.mark.parametrize(("file", "changed"), [("README.md", "false"), ("config/haproxy.cfg", "true")])
def test_github_reports_a_check_for_every_pull_request(checkout: Path, file: str, changed: str) -> None:
    workflow = yaml.load((EXAMPLES / "github-actions.yml").read_text(), yaml.BaseLoader)
    assert not workflow["on"]["pull_request"]
    assert "always()" in workflow["jobs"]["verdict"]["if"]
    commit = f"echo >> {file}; git add {file}; git -c user.name=a -c user.email=a@example.org commit -qm two"
    bash(commit, checkout).check_returncode()
    script = workflow["jobs"]["changes"]["steps"][-1]["run"]

    bash(script, checkout, RMQ_DEPLOYMENT="config", GITHUB_OUTPUT="output").check_returncode()

    assert (checkout / "output").read_text() == f"changed={changed}\n"
    assert bash(script, checkout, RMQ_DEPLOYMENT="misspelt", GITHUB_OUTPUT="output").returncode == 1


def test_github_restores_the_cache_of_the_default_branch() -> None:
    workflow = yaml.load((EXAMPLES / "github-actions.yml").read_text(), yaml.BaseLoader)
    saved, restored = (
        next(step["with"] for step in workflow["jobs"][job]["steps"] if step.get("uses", "").startswith(action))
        for job, action in (("images", "actions/cache@"), ("verify", "actions/cache/restore@"))
    )
    assert saved == restored
    assert {"push", "schedule"} <= workflow["on"].keys()


def test_gitlab_pipeline_runs_job_by_job(checkout: Path) -> None:
    pipeline: dict[str, Any] = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())
    given = {**pipeline["variables"], "RMQ_SEED": "7", "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": "main"}
    scripts = {
        job: "\n".join(pipeline["default"]["before_script"] + pipeline[job]["script"]) for job in ("verify", "verdict")
    }
    assert pipeline["verify"]["parallel"] == SHARDS
    for number in range(1, SHARDS + 1):
        part = {"CI_NODE_INDEX": str(number), "CI_NODE_TOTAL": str(SHARDS)}
        result = bash(scripts["verify"], checkout, **given, **part)
        assert result.returncode == 0, result.stderr
        assert number > 1 or is_planned(result.stdout), result
        bash("rm -r deployed", checkout)  # the runner cleans the checkout before each job

    result = bash(scripts["verdict"], checkout, **given)

    assert result.returncode == 1, result.stderr
    assert "RabbitMQ: NOT SAFE" in result.stdout
    issue, notice = json.loads((checkout / "codequality.json").read_text())
    assert notice["description"].startswith("not tested: ")
    assert issue["location"] == {"path": "config/rabbitmq.conf", "lines": {"begin": 2}}
    artifacts = pipeline["verdict"]["artifacts"]
    assert all((checkout / path).exists() for path in (*artifacts["paths"], *artifacts["reports"].values()))


@pytest.mark.parametrize("name", ["github-actions.yml", "gitlab-ci.yml"])
def test_pipeline_installs_pinned_versions(name: str) -> None:
    text = (EXAMPLES / name).read_text()
    assert re.search(r"RMQHA: git\+\S+@COMMIT\n", text)
    assert {"--constraint rmqha.lock" in line for line in re.findall("pip install.*", text)} == {True}
    assert not re.findall(r"uses: \S+@(?![0-9a-f]{40} # v).*", text)
