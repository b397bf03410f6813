"""Runs a workflow's shell steps, and imitates the actions and expressions of the example. Any other is an error."""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import shutil
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from tests.support.pipelines.runner import Job, Runner

WORKFLOW = ".github/workflows/rabbitmq.yml"
EXPRESSION = re.compile(r"\$\{\{ (.*?) \}\}")  # ${{ matrix.shard }}
COMPARISON = re.compile(r"(\S+) (==|!=) '(.*)'")  # needs.plan.result != 'success'
HASH_FILES = re.compile(r"hashFiles\('(.*)'\)")  # hashFiles('images.txt')
ALSO_AFTER_FAILURE = ("always()", "!cancelled()")


class Expressions:
    """Evaluates expressions to text. An empty text is false."""

    def __init__(self, values: Mapping[str, str], workspace: Path) -> None:
        self.values = dict(values)
        self._workspace = workspace

    def expand(self, text: object) -> str:
        return EXPRESSION.sub(lambda match: self._evaluate(match[1]), str(text))

    def expand_all(self, texts: Mapping[str, object]) -> dict[str, str]:
        return {name: self.expand(text) for name, text in texts.items()}

    def permits(self, job_or_step: Mapping[str, Any], *, after_success: bool) -> bool:
        condition = job_or_step.get("if", "true")
        if not after_success and not any(function in condition for function in ALSO_AFTER_FAILURE):
            return False
        return bool(self.expand(condition))

    def _evaluate(self, expression: str) -> str:
        first, _, rest = expression.partition(" && ")
        if rest:
            return self._evaluate(first) and self._evaluate(rest)
        if expression in ALSO_AFTER_FAILURE:
            return "true"
        if comparison := COMPARISON.fullmatch(expression):
            name, operator, literal = comparison.groups()
            is_equal = self._evaluate(name) == literal
            return "true" if is_equal == (operator == "==") else ""
        if call := HASH_FILES.fullmatch(expression):
            return self._hash_files(call[1])
        if expression.startswith("'"):
            return expression.strip("'")
        if ".outputs." in expression:  # a step that has failed or was skipped sets none
            return self.values.get(expression, "")
        return self.values[expression]

    def _hash_files(self, pattern: str) -> str:
        paths = sorted(self._workspace.glob(pattern.replace("**", "**/*")))
        contents = [path.read_bytes() for path in paths if path.is_file()]
        return hashlib.sha256(b"".join(contents)).hexdigest() if contents else ""


class GitHubRun:
    """One run of the workflow. Runs with the same work folder share the cache and the installed packages."""

    def __init__(self, runner: Runner, event: str = "pull_request") -> None:
        self.artifacts = runner.make_folder("artifacts")
        self._runner = runner
        self._event = event
        self._workflow = runner.read_pipeline(WORKFLOW, "github-actions.yml")
        self._merged = runner.merge() if event == "pull_request" else None
        self._attempt = 0
        self._results: dict[str, dict[str, str]] = {}

    @property
    def published(self) -> Path:
        return self.artifacts / f"verdict-attempt-{self._attempt}"

    def run(self, only: Collection[str] = ()) -> bool:
        """Make an attempt, or rerun ``only`` these jobs. Return whether the required check is satisfied."""
        self._attempt += 1
        if not only:  # "Re-run all jobs" deletes the artifacts
            shutil.rmtree(self.artifacts)
            self.artifacts.mkdir()
        for name, definition in self._workflow["jobs"].items():
            self._run_matrix(name, definition, only)
        deciding_job = "verdict" if self._event == "pull_request" else "images"
        return self._results[deciding_job]["result"] != "failure"

    def _run_matrix(self, name: str, definition: Mapping[str, Any], only: Collection[str]) -> None:
        needs = definition.get("needs", [])
        needs = [needs] if isinstance(needs, str) else needs
        values = self._build_values(needs)
        after_success = all(self._results[needed]["result"] == "success" for needed in needs)
        if not Expressions(values, self._runner.work).permits(definition, after_success=after_success):
            self._results[name] = {"result": "skipped"}
            return

        results = self._results.setdefault(name, {})
        instances = self._list_instances(name, definition)
        for instance, matrix_values in instances.items():
            if not only or instance in only:
                results |= self._run_job(self._runner.start_job(instance), definition, values | matrix_values)
        has_failed = any(self._runner.exit_codes.get(instance) for instance in instances)
        results["result"] = "failure" if has_failed else "success"

    def _build_values(self, needs: Collection[str]) -> dict[str, str]:
        values = {
            "github.event_name": self._event,
            "github.base_ref": self._runner.base,
            "github.run_id": "21000000007",
            "github.run_attempt": str(self._attempt),
        }
        for needed in needs:
            values |= {f"needs.{needed}.{key}": value for key, value in self._results[needed].items()}
        return values

    def _list_instances(self, name: str, definition: Mapping[str, Any]) -> dict[str, dict[str, str]]:
        if "strategy" not in definition:
            return {name: {}}
        shards = definition["strategy"]["matrix"]["shard"]
        if self._runner.shards:
            shards = range(1, self._runner.shards + 1)
        total = str(len(shards))
        return {f"{name}-{shard}": {"matrix.shard": str(shard), "strategy.job-total": total} for shard in shards}

    def _run_job(self, job: Job, definition: Mapping[str, Any], values: Mapping[str, str]) -> dict[str, str]:
        """Run the steps, and return the job's outputs."""
        expressions = Expressions(values, job.workspace)
        actions = Actions(self._runner, job, self.artifacts, self._merged)
        for step in definition["steps"]:
            if not expressions.permits(step, after_success=job.exit_code == 0):
                continue
            if "uses" in step:
                actions.run(step["uses"], expressions.expand_all(step.get("with", {})))
            else:
                self._run_step(job, step, expressions, actions.path)
        if job.exit_code == 0:
            actions.save_caches()
        outputs = expressions.expand_all(definition.get("outputs", {}))
        return {f"outputs.{name}": value for name, value in outputs.items()}

    def _run_step(self, job: Job, step: Mapping[str, Any], expressions: Expressions, path: str) -> None:
        output = job.workspace.with_name("output")
        output.write_text("")
        variables = expressions.expand_all(self._workflow["env"] | step.get("env", {}))
        variables["PATH"] = path
        variables["GITHUB_OUTPUT"] = str(output)
        variables["GITHUB_STEP_SUMMARY"] = str(job.workspace.with_name("summary.md"))
        exit_code = self._runner.run_script(job, expressions.expand(step["run"]), variables)
        if not step.get("continue-on-error"):
            job.exit_code = job.exit_code or exit_code
        for line in output.read_text().splitlines():
            name, _, value = line.partition("=")
            expressions.values[f"steps.{step['id']}.outputs.{name}"] = value


class Actions:
    """Imitates GitHub's actions for one job, with folders."""

    def __init__(self, runner: Runner, job: Job, artifacts: Path, merged: Path | None) -> None:
        self.path = os.environ["PATH"]
        self._runner = runner
        self._job = job
        self._artifacts = artifacts
        self._merged = merged
        self._files_to_cache: dict[Path, Path] = {}

    def run(self, uses: str, inputs: Mapping[str, str]) -> None:
        path = self._job.workspace / inputs.get("path", "")
        match uses.partition("@")[0]:
            case "actions/checkout":
                self._check_out(inputs.get("ref"), path, int(inputs.get("fetch-depth", 1)))
            case "actions/setup-python":
                self._set_up_python()
            case "actions/cache":
                self._restore(inputs["key"], path)
                self._files_to_cache[self._runner.work / inputs["key"]] = path
            case "actions/cache/restore":
                self._restore(inputs["key"], path)
            case "actions/upload-artifact":
                if path.exists():
                    shutil.copytree(path, self._artifacts / inputs["name"])
            case "actions/download-artifact" if inputs.get("merge-multiple") == "True":
                for artifact in self._artifacts.glob(inputs["pattern"]):
                    shutil.copytree(artifact, path, dirs_exist_ok=True)
            case _:
                raise NotImplementedError(f"{uses} with {inputs} is not imitated")

    def save_caches(self) -> None:
        for entry, file in self._files_to_cache.items():
            if not entry.exists():
                entry.hardlink_to(file)

    def _restore(self, key: str, file: Path) -> None:
        entry = self._runner.work / key
        if entry.exists():
            file.hardlink_to(entry)

    def _check_out(self, ref: str | None, folder: Path, depth: int) -> None:
        if ref or self._merged is None:
            self._runner.check_out(ref or self._runner.branch, folder, depth=depth)
        else:
            self._runner.check_out_merge(self._merged, folder, depth=depth)

    def _set_up_python(self) -> None:
        """Provide this machine's Python, whatever version was asked for."""
        environment = self._runner.work / "python"
        if not self._runner.rmqha and not environment.exists():
            script = f"python3 -m venv {shlex.quote(str(environment))}"
            self._job.exit_code = self._runner.run_script(self._job, script, {})
        self.path = f"{environment / 'bin'}{os.pathsep}{self.path}"
