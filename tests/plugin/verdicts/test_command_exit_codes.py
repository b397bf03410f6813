"""``verify``, ``upgrade`` and ``accept`` exit with 0 only for a written result, or for a plan, a list or help."""

from __future__ import annotations

import json
import random
import shlex
from pathlib import Path

import pytest

from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, NOTHING_RAN, SAFE, UNSAFE, WRONG_USE
from tests.support.features import has_command, of_commands

SEED = 20_611
COMMANDS = (
    "verify shop",
    "verify -x shop",
    "verify shop --version 3.13",
    "upgrade shop --to 4.3",
    "accept shop --confirm live",
)
OPTIONS_WITH_VALUES = ("--version", "--reports", "--junitxml", "--seed", "--scenario", "-k", "-p", "-o", "--ignore")
STRAY_WORDS = (
    *("", " ", "-", "--", "-V", "-VV", "-xV", "-xh", "-host", "--vers", "--hel", "--help=", "--pla", "--plan="),
    *("--setup-plan", "--setup-only", "--fixture", "--marker", "--cache-show", "--collect", "@arguments", "--lf"),
    *("-pno:rmqha", "-pno:python", "-pno:runner", "-pno:main", "-pno:pytest_rmqha.cli.verification"),
)
HARMLESS_WORDS = ("-q", "-v", "-x", "-s", "-rA", "--tb=no")
"""With these, only a variable can keep the scenario from running."""
ENVIRONMENTS = (
    *[{}] * 6,
    {"PYTEST_ADDOPTS": "--co"},
    {"PYTEST_ADDOPTS": "--help"},
    {"PYTEST_ADDOPTS": "--version"},
    {"PYTEST_ADDOPTS": "--rmq-plan"},
)


def has_tested_shop(folder: Path) -> bool:
    """Return whether the scenario was called, and a finished manifest says that it passed on the deployment."""
    for file in folder.rglob("manifest.json"):
        manifest = json.loads(file.read_text())
        outcomes = [scenario["outcome"] for scenario in manifest["scenarios"]]
        is_of_shop = manifest["settings"]["deployment"]["value"] == str(folder / "shop")
        if outcomes == ["passed"] and is_of_shop and manifest["exit_status"] == 0:
            return (folder / "called").exists()
    return False


def draw_command(draw: random.Random, mistake: str) -> list[str]:
    """Return a command with the mistake at any place after its name. An option gets an empty value, or none."""
    words = draw.choice(list(filter(has_command, COMMANDS))).split()
    inserted = [mistake]
    if mistake in OPTIONS_WITH_VALUES:
        inserted = draw.choice([[mistake], [mistake, ""], [f"{mistake}="]])
    position = draw.randint(1, len(words))
    return [*words[:position], *inserted, *words[position:]]


@pytest.mark.slow
@pytest.mark.parametrize("mistake", [*STRAY_WORDS, *OPTIONS_WITH_VALUES, *HARMLESS_WORDS])
def test_mistaken_command_exits_with_0_only_if_it_tested_the_deployment(rmqha, tmp_path, mistake):
    draw = random.Random(f"{SEED} {mistake}")
    words = draw_command(draw, mistake)
    variables = draw.choice(ENVIRONMENTS)

    result = rmqha(words, **variables)

    description = f"{variables} rmqha {shlex.join(words)}\n{result.text}"
    assert result.code != SAFE or has_tested_shop(tmp_path), description
    assert result.code != UNSAFE, description


@pytest.mark.slow
@pytest.mark.parametrize("command", of_commands(["verify shop --version v3.13", "upgrade shop --to 4.3.x"]))
def test_passed_run_exits_with_0(rmqha, tmp_path, command):
    result = rmqha(command.split())

    assert result.code == SAFE, result.text
    assert has_tested_shop(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "variables", "code"),
    of_commands(
        [
            ("verify shop --co", {}, SAFE),
            ("verify shop", {"RMQ_PLAN": "1"}, SAFE),
            ("accept --help", {}, SAFE),
            ("verify --fixtures", {}, SAFE),
            ("verify shop --fixtures-per-test", {}, SAFE),
            ("verify --markers", {}, SAFE),
            ("verify shop", {"PYTEST_ADDOPTS": "--fixtures"}, NOTHING_RAN),
            ("verify shop", {"PYTEST_ADDOPTS": "--markers"}, NOTHING_RAN),
            ("verify shop --plan -V", {}, NOTHING_RAN),
            ("verify shop", {"PYTEST_ADDOPTS": "--co"}, NOTHING_RAN),
            ("verify shop --setup-only", {}, NO_VERDICT),
            ("verify shop --version", {}, WRONG_USE),
            ("verify --reports shop", {}, WRONG_USE),
            ("verify", {"RMQ_DEPLOYMENT": ""}, WRONG_USE),
            ("--version 4.3 verify shop", {}, 2),
            ("verify shop", {"PLANTED": "broken()"}, UNSAFE),
            ("verify shop", {"PLANTED": "os.kill(os.getpid(), signal.SIGTERM)"}, INTERRUPTED),
            ("verify shop", {"PLANTED": "pytest.exit('enough', returncode=0)"}, NO_VERDICT),
            ("verify shop", {"PLANTED": "shutil.rmtree('reports'); pathlib.Path('reports').touch()"}, NO_VERDICT),
        ]
    ),
)
def test_exit_code_reflects_the_result(rmqha, command, variables, code):
    result = rmqha(command.split(), **variables)

    assert result.code == code, result.text


def test_plugin_that_exits_with_0_gives_no_verdict(rmqha, tmp_path):
    (tmp_path / "suites/conftest.py").write_text("def pytest_configure(): raise SystemExit(0)")

    assert rmqha(["verify", "shop"]).code == NO_VERDICT


@pytest.mark.slow
def test_parallel_run_exits_with_the_code_of_the_merged_result(rmqha):
    assert rmqha(["verify", "shop", "-n", "2"], PLANTED="broken()").code == UNSAFE


@pytest.mark.slow
def test_resumed_failure_stays_unsafe_although_nothing_is_left_to_run(rmqha, tmp_path):
    rmqha(["verify", "shop"], PLANTED="broken()")
    [manifest] = tmp_path.glob("reports/*/manifest.json")

    result = rmqha(["verify", "shop", f"--resume={manifest.parent.name}"])

    assert result.code == UNSAFE, result.text
