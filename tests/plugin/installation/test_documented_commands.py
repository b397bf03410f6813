"""Runs the ``rmqha`` commands in the code blocks of the README and the manual, from the installed wheel.

The commands of a page run in order, in one folder. Those that would contact an engine or a server are only planned.
"""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.runs import manifest
from pytest_rmqha.servers.collect.collect import write_folder
from tests.support.doc_blocks import BLOCK, NAMED
from tests.support.doc_commands import ROOT, Command, find_contradicted_line, list_pages, read_commands
from tests.support.inputs.collected_servers import read_fake_servers
from tests.support.installed import find_foreign_lines
from tests.support.run_folders import old_manifest, write_run
from tests.support.summaries import make_failed_record
from tests.support.warm_command import WarmCommand

pytestmark = pytest.mark.xdist_group("wheel")

CONTACT_NOTHING = (
    "--help", "--version", "help", "completion", "init", "config export", "report annotations", "report compare",
    "report matrix", "report merge", "report schema", "report summary", "report verdict",
)  # fmt: skip
HAVE_A_PLAN = ("accept", "fix", "upgrade", "verify")
NOT_RUN = {
    "clean": "Docker and SSH",
    "collect": "SSH",
    "config check": "Docker",
    "doctor": "Docker",
    "down": "Docker",
    "images": "Docker",
    "report allure": "the npm registry",
    "run": "Docker",
    "shrink": "Docker",
    "up": "Docker",
}
"""The commands that have no plan, with what they contact."""
PREPARING_PROGRAMS = ("cp", "mkdir", "sed")
"""The other programs of a page that are run, because they prepare the files of a later command."""

SAMPLE_RUNS = ("RUN", "SECOND_RUN")
STAND_INS = {
    "my-stack": "examples/five-hosts",
    "my-old-stack": "examples/upgrade/mirrored",
    "../deployed/my-stack": "examples/five-hosts",
    "rmqha-rendered": "examples/kubernetes/statefulset",
    "reports/RUN/schedules/episode-7.yaml": "examples/schedules/second-cut.yaml",
    "/tmp/killall": "examples/howto-2016/mended",
}
"""The example that replaces each path which the reader supplies, or which a program that is not run would write."""
OPTIONAL_WORDS = re.compile(r" \[.*?\]")  # " [RUN ...]"
EARLIER_RESULTS = re.compile(r" --(resume|from)[ =]\S+")  # " --resume=RUN", which needs a real run of the same files
USUAL_PLAN = ["rmqha", "verify", "examples/five-hosts", "--plan"]
"""Many commands come down to this one. A plan takes seconds, so it is only run where a page quotes its output."""


@pytest.mark.slow
@pytest.mark.parametrize("page", list_pages())
def test_commands_of_the_page_do_what_it_says(page, installed_command, tmp_path):
    prepare_folder(page, tmp_path)

    problems = []
    for command in read_commands(page):
        if command.is_rmqha:
            problems += check_command(command, installed_command, tmp_path)
        elif command.text.partition(" ")[0] in PREPARING_PROGRAMS:
            subprocess.run(command.text, shell=True, cwd=tmp_path, check=True)

    if problems:
        pytest.fail("\n\n".join(problems), pytrace=False)


def test_a_page_quotes_the_usual_plan():
    commands = [command for page in list_pages() for command in read_commands(page)]

    assert USUAL_PLAN in [command.text.split() for command in commands if command.quotation]


def prepare_folder(page: str, folder: Path) -> None:
    """Write what the page expects its reader to have: the examples, the files that it shows, and earlier results."""
    shutil.copytree(ROOT / "examples", folder / "examples")
    for _, code in BLOCK.findall((ROOT / page).read_text(encoding="utf-8")):
        if name := NAMED.match(code):
            (folder / name[1]).parent.mkdir(parents=True, exist_ok=True)
            (folder / name[1]).write_text(code, encoding="utf-8")
    for run in SAMPLE_RUNS:
        write_run(folder / "reports", old_manifest(run))

    if page == "docs/writing-a-scenario.md":
        shutil.copytree(ROOT / "suites", folder / "suites")
    if page == "docs/servers.md":
        write_folder(read_fake_servers(), folder / "my-stack")
    if page == "docs/ci.md":
        write_tutorials_run(folder / "reports" / "RUN")
        (folder / "agreement.yaml").write_text("known_failures: []\n")
        assert cli.main(["config", "export", str(folder / "my-config"), "--version=4.3"]) == 0
        shutil.copytree(folder / "my-config", folder / "deployed")
        for file in folder.glob("deployed/*/keepalived.conf"):
            file.write_text(file.read_text().replace("nopreempt", ""))


def write_tutorials_run(folder: Path) -> None:
    """Replace the sample with a run that has the failure of the tutorial."""
    text = "nopreempt or preempt_delay is not set"
    lines = [Location(f"{host}/keepalived.conf", text=text, rule="keepalived.preemption") for host in ("lb1", "lb2")]
    message = "the return of lb1 caused 1 interruption in 12 s (limit 0)"
    check = Check("the_return_interrupts_nobody", "failed", message, locations=tuple(lines))
    result = Manifest(run="RUN", settings={}, scenarios=[make_failed_record("G8", check)], left_out=[])
    manifest.write(folder, result.as_dict())


def check_command(command: Command, installed_command: WarmCommand, folder: Path) -> list[str]:
    """Run the command or its plan, and return the ways in which it contradicts its page."""
    if is_one_of(command, NOT_RUN):
        return []
    if not is_one_of(command, CONTACT_NOTHING + HAVE_A_PLAN):
        return [f"{command.line}\nThis command is unknown. Add it to CONTACT_NOTHING, HAVE_A_PLAN or NOT_RUN."]

    text = EARLIER_RESULTS.sub("", OPTIONAL_WORDS.sub("", command.text))
    words = [replace_path(word, folder) for word in shlex.split(text)]
    if is_one_of(command, HAVE_A_PLAN) and "--plan" not in words:
        words.append("--plan")
        command = Command(command.line)  # the page describes the run, not its plan
    elif not set(SAMPLE_RUNS).isdisjoint(words) and not is_one_of(command, ["report summary"]):
        command = Command(command.line)  # the page describes a real run, not the sample
    if words == USUAL_PLAN and command == Command(command.line):
        return []
    result = installed_command.run(words, folder)

    problems = [f"{command.line}\n  prints: {line}" for line in find_foreign_lines(result.stdout)]
    if result.returncode != command.exit_code:
        problems.append(f"{command.line}\n  exits with {result.returncode}; expected {command.exit_code}")
    if line := find_contradicted_line(command.quotation, result.stdout):
        problems.append(f"{line}\n  is quoted, but the output does not have it at this point")
    if problems:
        problems.append(f"The output of `{shlex.join(words)}` was:\n{result.stdout}")
    return problems


def is_one_of(command: Command, names) -> bool:
    return any(f"{command.text} ".startswith(f"rmqha {name} ") for name in names)


def replace_path(word: str, folder: Path) -> str:
    """Return the stand-in for a path, unless the page's folder has files there."""
    is_in_folder = not Path(word).is_absolute() and any((folder / word).glob("*"))
    return word if is_in_folder else STAND_INS.get(word, word)
