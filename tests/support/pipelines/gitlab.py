"""Runs the scripts of a merge request's pipeline, and imitates the stages, rules and artifacts of the example."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path
from string import Template
from typing import Any

from tests.support.pipelines.runner import Runner, git

PIPELINE = ".gitlab-ci.yml"
STAGES = ("build", "test", "deploy")
IS_MERGE_REQUEST = '$CI_PIPELINE_SOURCE == "merge_request_event"'


class GitLabRun:
    def __init__(self, runner: Runner) -> None:
        self.artifacts = runner.make_folder("artifacts")
        self.published = self.artifacts / "verdict"
        self._runner = runner
        self._pipeline = runner.read_pipeline(PIPELINE, "gitlab-ci.yml")

    def run(self) -> bool:
        """Return whether no job has failed."""
        if not self._is_triggered():
            return True
        for stage in STAGES:
            self._run_stage(stage)
        return not any(self._runner.exit_codes.values())

    def _is_triggered(self) -> bool:
        [rule] = [rule for rule in self._pipeline["workflow"]["rules"] if rule["if"] == IS_MERGE_REQUEST]
        patterns = [f":(glob){pattern}" for pattern in rule["changes"]]
        commits = f"{self._runner.base}...{self._runner.branch}"
        return bool(git(self._runner.repository, "diff", "--name-only", commits, "--", *patterns))

    def _run_stage(self, stage: str) -> None:
        after_success = not any(self._runner.exit_codes.values())
        uploads = self._runner.make_folder(f"uploads-{stage}")
        for name, definition in self._pipeline.items():
            is_due = after_success or definition.get("when") == "always"
            if definition.get("stage") == stage and is_due and {"if": IS_MERGE_REQUEST} in definition["rules"]:
                for instance, variables in self._list_instances(name, definition).items():
                    self._run_job(instance, definition, variables, uploads)
        shutil.copytree(uploads, self.artifacts, dirs_exist_ok=True)

    def _list_instances(self, name: str, definition: Mapping[str, Any]) -> dict[str, dict[str, str]]:
        if "parallel" not in definition:
            return {name: {}}
        total = self._runner.shards or definition["parallel"]
        indexes = range(1, total + 1)
        return {f"{name}-{index}": {"CI_NODE_INDEX": str(index), "CI_NODE_TOTAL": str(total)} for index in indexes}

    def _run_job(self, name: str, definition: Mapping[str, Any], node: Mapping[str, str], uploads: Path) -> None:
        job = self._runner.start_job(name)
        self._runner.check_out(self._runner.branch, job.workspace)
        shutil.copytree(self.artifacts, job.workspace, dirs_exist_ok=True)

        variables = {"CI_PIPELINE_ID": "2100000007", "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": self._runner.base, **node}
        for variable, value in self._pipeline["variables"].items():
            variables[variable] = Template(str(value)).substitute(variables)
        script = "\n".join(self._pipeline["default"]["before_script"] + definition["script"])
        job.exit_code = self._runner.run_script(job, script, variables)

        artifacts = definition["artifacts"]
        if job.exit_code == 0 or artifacts.get("when") == "always":
            for path in artifacts.get("paths", []):
                if (job.workspace / path).is_dir():
                    shutil.copytree(job.workspace / path, uploads / path, dirs_exist_ok=True)
                elif (job.workspace / path).exists():
                    uploads.mkdir(parents=True, exist_ok=True)
                    shutil.copy(job.workspace / path, uploads / path)
