"""Runs the commands of the tutorial, and compares their output with the excerpts that follow them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.support.live_runs import ROOT

BLOCK = re.compile(r"^```(console|text)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
OMISSION = "..."
EXIT_COMMENT = "# exits with "


def run_command(command, folder):
    """Run one line of the page, require the exit code that it states, and return its output."""
    expected_code = int(command.partition(EXIT_COMMENT)[2] or 0)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("RMQ_")}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"

    result = subprocess.run(
        command, shell=True, cwd=folder, env=environment, capture_output=True, text=True, timeout=900
    )

    output = result.stdout + result.stderr
    with (folder / "output.txt").open("a") as log:
        log.write(f"$ {command}\n{output}")
    assert result.returncode == expected_code, f"{command}\n{output}"
    return output


def unwrap(text):
    return " ".join(text.split())


def test_commands_of_the_tutorial_print_what_it_shows(tmp_path):
    page = (ROOT / "docs/index.md").read_text(encoding="utf-8").partition("\n## Tutorial\n")[2]
    output = ""

    for language, block in BLOCK.findall(page):
        for line in block.splitlines():
            if language == "console":
                output = run_command(line, tmp_path)
            else:
                for excerpt in line.split(OMISSION):
                    assert unwrap(excerpt) in unwrap(output)

    assert len(list(tmp_path.glob("reports/**/verdict.html"))) == 3
