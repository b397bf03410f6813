"""Follows the steps of ``docs/ci.md`` that adopt the gate and count its false alarms, on a stack that varies."""

import re
import shlex
import shutil
import subprocess

import pytest
import yaml

from pytest_rmqha.results.verdict.exit_code import SAFE, UNSAFE
from tests.support.doc_blocks import DOCS

STEP_COMMAND = re.compile(r"^ {7}(\S.*)$", re.MULTILINE)  # a command that is indented beneath a numbered step


def read_steps(heading):
    page = (DOCS / "ci.md").read_text(encoding="utf-8")
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return STEP_COMMAND.findall(section)


def fail(check):
    return f"judge(Verdict(Outcome.BROKEN, {check!r}, 'it broke'))\n"


def exceed_limit(seconds):
    return f"judge(Verdict(Outcome.BROKEN, 'recovery', 'too slow', measured={seconds}, budget=10, unit='s'))\n"


USUAL = fail("usual")
RUNS = [
    USUAL + exceed_limit(20),
    USUAL,
    USUAL + exceed_limit(60),
    USUAL + exceed_limit(40) + fail("rare"),
]
"""What each repetition shows. Neither the first nor the last has the longest time."""


@pytest.fixture
def follow(rmqha, request, tmp_path):
    """Return a function that runs a command of the page, and returns its exit code."""
    shutil.copytree(request.config.rootpath / "examples/typical-pair", tmp_path / "config")

    def run(command, failures=""):
        program, *words = shlex.split(command)
        if program != "rmqha":
            return subprocess.run(command, shell=True, cwd=tmp_path, check=True).returncode
        arguments = []
        for word in words:
            arguments += sorted(map(str, tmp_path.glob(word))) if "*" in word else [word]
        return rmqha(arguments, PLANTED=failures).code

    return run


def fill_in(agreement):
    agreement.write_text(agreement.read_text().replace("TODO", "ops"))


def list_effects(draft):
    return [effect for entry in yaml.safe_load(draft.read_text()) for effect in entry.get("effects", ())]


@pytest.mark.slow
def test_merged_draft_ends_the_false_alarms_of_all_runs(follow, tmp_path):
    first_run, append_first_draft, plan = read_steps("Adopting the gate")
    repeat, merge, append_merged_draft = read_steps("Counting false alarms")
    assert follow(first_run, USUAL) == UNSAFE
    (manifest,) = tmp_path.glob("reports/*/manifest.json")
    follow(append_first_draft.replace("RUN", manifest.parent.name))
    fill_in(tmp_path / "agreement.yaml")
    assert follow(plan) == SAFE

    exit_codes = [follow(repeat, failures) for failures in RUNS]
    follow(merge)
    follow(append_merged_draft)
    fill_in(tmp_path / "agreement.yaml")

    assert exit_codes == [UNSAFE, SAFE, UNSAFE, UNSAFE]
    drafts = tmp_path.glob("repeated/*/known-failures.yaml")
    widest = max(effect.get("seconds", 0) for draft in drafts for effect in list_effects(draft))
    merged = list_effects(tmp_path / "merged/known-failures.yaml")
    assert {effect["check"]: effect.get("seconds") for effect in merged} == {"recovery": widest, "rare": None}
    assert follow(repeat, USUAL + exceed_limit(widest) + fail("rare")) == SAFE
    assert follow(repeat, USUAL + exceed_limit(widest + 1)) == UNSAFE
