"""Runs the scripts of a merge request's pipeline, and imitates the stages, rules and artifacts of the example."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Mapping
from itertools import count
from string import Template
from typing import Any

from tests.support.pipelines.package_registry import PackageRegistry
from tests.support.pipelines.runner import Runner, git

PIPELINE = ".gitlab-ci.yml"
STAGES = ("build", "test", "deploy")
IS_MERGE_REQUEST = '$CI_PIPELINE_SOURCE == "merge_request_event"'


class GitLabRun:
    def __init__(self, runner: Runner, *, merges_results: bool = False) -> None:
        self.artifacts = runner.make_folder("artifacts")
        """It has a folder for each stage, and in that one for each job. A retry replaces the job's folder."""
        self.published = self.artifacts / "deploy" / "verdict" / "verdict"
        self.registry = PackageRegistry()
        self._runner = runner
        self._pipeline = runner.read_pipeline(PIPELINE, "gitlab-ci.yml")
        self._merged = runner.merge() if merges_results else None
        self._target = git(self._merged, "rev-parse", "HEAD^").strip() if self._merged else ""
        self._merge_base = git(runner.repository, "merge-base", runner.base, runner.branch).strip()
        self._job_ids = count(9_000_000_001)

    def run(self, only: Collection[str] = ()) -> bool:
        """Run the pipeline, or retry ``only`` these jobs. Return whether no job has failed."""
        if not self._is_triggered():
            return True
        with self.registry.serving():
            for stage in STAGES:
                self._run_stage(stage, only)
        return not any(self._runner.exit_codes.values())

    def _is_triggered(self) -> bool:
        [rule] = [rule for rule in self._pipeline["workflow"]["rules"] if rule["if"] == IS_MERGE_REQUEST]
        patterns = [f":(glob){pattern}" for pattern in rule["changes"]]
        commits = f"{self._runner.base}...{self._runner.branch}"
        return bool(git(self._runner.repository, "diff", "--name-only", commits, "--", *patterns))

    def _run_stage(self, stage: str, only: Collection[str]) -> None:
        after_success = not any(self._runner.exit_codes.values())
        for name, definition in self._pipeline.items():
            if definition.get("stage") != stage or {"if": IS_MERGE_REQUEST} not in definition["rules"]:
                continue
            is_due = after_success or definition.get("when") == "always"
            for instance, variables in self._list_instances(name, definition).items():
                if instance in only or (is_due and not only):
                    self._run_job(instance, definition, variables)

    def _list_instances(self, name: str, definition: Mapping[str, Any]) -> dict[str, dict[str, str]]:
        if "parallel" not in definition:
            return {name: {}}
        total = self._runner.shards or definition["parallel"]
        indexes = range(1, total + 1)
        return {f"{name}-{index}": {"CI_NODE_INDEX": str(index), "CI_NODE_TOTAL": str(total)} for index in indexes}

    def _run_job(self, name: str, definition: Mapping[str, Any], node: Mapping[str, str]) -> None:
        job = self._runner.start_job(name)
        if self._merged:
            self._runner.check_out_merge(self._merged, job.workspace, depth=1)
        else:
            self._runner.check_out(self._runner.branch, job.workspace)
        stage = definition["stage"]
        for earlier_stage in STAGES[: STAGES.index(stage)]:
            for folder in self.artifacts.glob(f"{earlier_stage}/*"):
                shutil.copytree(folder, job.workspace, dirs_exist_ok=True)

        variables = {
            "CI_API_V4_URL": self.registry.url,
            "CI_JOB_ID": str(next(self._job_ids)),
            "CI_JOB_TOKEN": self.registry.token,
            "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": self._runner.base,
            "CI_MERGE_REQUEST_TARGET_BRANCH_SHA": self._target,
            "CI_MERGE_REQUEST_DIFF_BASE_SHA": self._merge_base,
            "CI_PIPELINE_ID": "2100000007",
            "CI_PROJECT_ID": "42",
            "no_proxy": "127.0.0.1",
            **node,
        }
        for variable, value in (self._pipeline["variables"] | definition.get("variables", {})).items():
            variables[variable] = Template(str(value)).substitute(variables)
        script = "\n".join(self._pipeline["default"]["before_script"] + definition["script"])
        job.exit_code = self._runner.run_script(job, script, variables)
        if "after_script" in definition:
            self._runner.run_script(job, "\n".join(definition["after_script"]), variables)

        uploads = self.artifacts / stage / name
        shutil.rmtree(uploads, ignore_errors=True)
        uploads.mkdir(parents=True)
        artifacts = definition["artifacts"]
        if job.exit_code == 0 or artifacts.get("when") == "always":
            for path in artifacts.get("paths", []):
                if (job.workspace / path).is_dir():
                    shutil.copytree(job.workspace / path, uploads / path, dirs_exist_ok=True)
                elif (job.workspace / path).exists():
                    shutil.copy(job.workspace / path, uploads / path)
