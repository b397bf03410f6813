"""Invalid settings are refused, whether they come from an option, the environment or the ini file."""

from __future__ import annotations

import pytest

from tests.plugin.bad_input.conftest import World

SHARD = "; expected I/N with I from 1 to N, and N up to 99. To do: write e.g. 1/3 for the first of three shards."
TOPOLOGY = "; expected 1node, 2disc1ram, 3node*, or the path of a Compose file. To do: "
CASES = {
    "shard zero of zero": ("--rmq-shard=0/0", f"--rmq-shard: got 0/0{SHARD}"),
    "shard zero": ("--rmq-shard=0/3", f"--rmq-shard: got 0/3{SHARD}"),
    "a shard beyond the last": ("--rmq-shard=4/3", f"--rmq-shard: got 4/3{SHARD}"),
    "too many shards": ("--rmq-shard=1/100", f"--rmq-shard: got 1/100{SHARD}"),
    "a shard in words": ("--rmq-shard=first", f"--rmq-shard: got first{SHARD}"),
    "a negative shard": ("--rmq-shard=-1/3", f"--rmq-shard: got -1/3{SHARD}"),
    "more shards than experiments": (
        "--rmq-shard=1/2",
        "--rmq-shard: got 1/2; expected at most 1 shard, *. To do: use fewer shards.",
    ),
    "an unknown topology": ("--rmq-topology=4nodes", f"--rmq-topology: got 4nodes{TOPOLOGY}write *node."),
    "a topology without a close match": (
        "--rmq-topology=prod",
        f"--rmq-topology: got prod{TOPOLOGY}name one of these, or write a path as ./prod.yaml.",
    ),
    "a folder as topology": (
        "--rmq-topology=./docker",
        f"--rmq-topology: got ./docker{TOPOLOGY}there is no file */docker.",
    ),
    "no topology": ("--rmq-topology=", f"--rmq-topology: got *{TOPOLOGY}*"),
    "an infinite budget": (
        "--rmq-budget-scale=inf",
        "--rmq-budget-scale: got inf; expected a number above 0, up to 100. To do: use 1 *",
    ),
    "NaN as budget": (
        "--rmq-budget-scale=nan",
        "--rmq-budget-scale: got nan; expected a number above 0, up to 100. To do: *",
    ),
    "a negative seed": ("--rmq-seed=-1", "--rmq-seed: got -1; expected a non-negative integer. To do: copy *"),
    "an unknown run to resume": (
        "--rmq-resume=20260101-000000-abcd",
        "--rmq-resume: got 20260101-000000-abcd; expected the name of a run *. To do: *",
    ),
    "a run to resume with spaces": (
        "--rmq-resume=last run",
        "--rmq-resume: got last run; expected the name of a run *. To do: copy the name from the reports folder.",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(("argument", "message"), CASES.values(), ids=CASES.keys())
def test_invalid_value_is_refused(world: World, argument: str, message: str) -> None:
    world.refuses(world.pytest(argument), f"ERROR: {message}")


@pytest.mark.parametrize("name", ["SHARD", "PROFILE", "VERSION", "TOPOLOGY", "KEEP"])
def test_the_environment_variable_is_named(world: World, name: str) -> None:
    world.environment[f"RMQ_{name}"] = "nonsense"
    world.refuses(world.pytest(), f"ERROR: environment RMQ_{name}: got nonsense; expected *. To do: *")


def test_the_ini_setting_is_named(world: World) -> None:
    world.write("pytest.ini", "[pytest]\nrmq_version = 3.7\n")
    world.refuses(
        world.pytest(), "ERROR: ini rmq_version: got 3.7; expected one of 3.8, 3.9, *, 4.2, 4.3*. To do: write 3.*."
    )


def test_retry_plugin_is_refused_under_any_name(world: World) -> None:
    world.write(
        "conftest.py",
        "def pytest_addoption(parser): parser.addoption('--force-flaky', dest='force_flaky', action='store_true')",
    )
    world.refuses(
        world.pytest("--force-flaky"),
        "ERROR: --force-flaky: got True; expected 0, because a verdict is never retried: a stack that loses "
        "messages occasionally is not safe. To do: remove --force-flaky (also from the ini file).",
    )
