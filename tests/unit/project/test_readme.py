"""Runs the commands of the README's section *Test your own stack* as plans."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]


def read_commands():
    block = re.search(r"## Test your own stack\n.*?```console\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    assert block and block[1].strip(), "the README has no such commands"
    return [line.partition("#")[0].strip() for line in block[1].splitlines()]


@pytest.mark.parametrize("command", read_commands())
def test_command_accepts_the_example_that_it_names(command, tmp_path):
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    program, *arguments = shlex.split(command)

    result = subprocess.run(
        [Path(sys.executable).with_name(program), *arguments, "--plan"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=180,
    )

    assert result.returncode == 0, result.stdout + result.stderr
