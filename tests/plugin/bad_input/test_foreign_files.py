"""A command touches only what it wrote: each one runs in a folder of foreign files, which is compared afterwards."""

import argparse
import os
import shutil
from functools import partial
from pathlib import Path

import pytest

from pytest_rmqha.cli.index import SUMMARIES, build_help_parser
from pytest_rmqha.servers.collect.collect import write_folder
from pytest_rmqha.servers.commands import collect
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD, REQUIRE_NO_PROMISES
from tests.support.allure_results import read_test_results
from tests.support.inputs.collected_servers import read_fake_servers
from tests.support.run_folders import old_manifest, write_run

EXAMPLE = Path(__file__).parents[3] / "examples/five-hosts"
KEY = "-----BEGIN PRIVATE KEY-----\nbm90IGEga2V5\n-----END PRIVATE KEY-----\n"
JUNIT = '<?xml version="1.0"?><testsuites><testsuite name="pytest" tests="1"><testcase classname="test_shop"/>'
FOREIGN_FILES = {
    "tls/key.pem": KEY,
    "notes.txt": "mine",
    "public/index.html": "<!DOCTYPE html><a href=allure>Our allure report</a>",
    "public/RUN.html": "<!DOCTYPE html>mine",
    "theirs/junit.xml": JUNIT,
    "theirs/matrix.html": "<!DOCTYPE html>mine",
    "reports/RUN/key.pem": KEY,
    "reports/allure-report/notes.txt": "mine",
    "reports/allure-results/1-result.json": '{"uuid": "1", "attachments": [{"source": "2-attachment.txt"}]}',
    "reports/allure-results/2-attachment.txt": KEY,
    "reports/allure-results/3-container.json": '{"children": ["1"]}',
    "reports/allure-results/categories.json": "[]",
    "reports/allure-results/environment.properties": "browser=firefox\n",
    "reports/allure-results/history/history.json": "{}",
}
LINKS = {"link": "notes.txt", "linked": "tls", "dangling": "nowhere", "reports/allure-results/tls": "../../tls"}
ALLURE_PAGE = '<meta name="allure-report-uuid" content="1"><title>RabbitMQ high availability</title>'
PROGRAMS = {"npx": f"""/bin/mkdir "$RMQHA_OUT"; echo '{ALLURE_PAGE}' > "$RMQHA_OUT/index.html\"""", "ssh": "exit 255"}
SUITE = f"""{HEAD}
{REQUIRE_NO_PROMISES}
import allure

@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_on_servers
def test_one():
    allure.attach("evidence")
    holds()

def test_plain(): pass
"""

CASES = {
    "verify stack": 0,
    "verify stack --alluredir=. --clean-alluredir": 0,
    "verify stack --reports=theirs": 4,
    "verify stack --reports=notes.txt/x": 4,
    "verify stack --junitxml=link": 4,
    "verify stack --junitxml=tls": 4,
    "verify stack --junitxml=notes.txt/x": 4,
    "verify stack --junitxml=notes.txt --plan": 4,
    "verify stack --alluredir=notes.txt": 4,
    "upgrade stack --to=4.3 --junitxml=notes.txt": 4,
    "shrink schedule.yaml --junitxml=notes.txt": 4,
    "accept servers --confirm=orders": 3,  # the scenario uses no stack, so there is no audit
    "fix stack --patch=notes.txt": 4,
    "fix stack --patch=link": 4,
    "fix stack --patch=notes.txt/x": 4,
    "collect mq1 --into=new": 0,
    "collect mq1 --into=.": 2,
    "collect mq1 --into=notes.txt/x": 2,
    "init stack": 2,
    "config export new/config": 0,
    "config export linked": 2,
    "config export dangling": 2,
    "report merge RUN --into=new --alluredir=reports/allure-results": 0,
    "report merge RUN --into=.": 2,
    "report merge RUN --into=linked": 2,
    "report merge RUN --into=notes.txt/x": 2,
    "report verdict RUN": 0,
    "report verdict RUN --into=tls": 0,
    "report verdict RUN --into=public": 2,
    "report matrix RUN": 0,
    "report matrix RUN --into=theirs/matrix.html": 2,
    "report matrix RUN --into=link": 2,
    "report matrix RUN --into=tls": 2,
    "report allure --into=new": 0,
    "report allure": 2,
    "report allure --into=public": 2,
    "report allure --into=notes.txt/x": 2,
    "report compare RUN OTHER": 0,
    "report annotations RUN": 0,
    "report summary RUN": 0,
    "report schema": 0,
    "completion bash": 0,
    "run -- --version": 0,
    # These write only on an engine, and find none.
    "config check stack": 2,
    "images list": 2,
    "doctor": 1,
    "up": 2,
    "down": 2,
    "clean": 2,
}
"""The exit code of each command line."""


@pytest.fixture
def folder(tmp_path):
    folder = tmp_path / "here"
    for run in ("RUN", "OTHER"):
        write_run(folder / "reports", old_manifest(run))
    shutil.copytree(EXAMPLE, folder / "stack")
    shutil.copy(EXAMPLE.parent / "schedules/second-cut.yaml", folder / "schedule.yaml")
    write_folder(read_fake_servers(), folder / "servers")
    for name, text in FOREIGN_FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    for name, target in LINKS.items():
        (folder / name).symlink_to(target)
    return folder


@pytest.fixture
def rmqha(tmp_path, folder):
    """Return a function that runs a command line in the folder, on a machine without an engine or servers."""
    (tmp_path / "suites").mkdir()
    (tmp_path / "suites/test_one.py").write_text(SUITE)
    (tmp_path / "bin").mkdir()
    for name, script in PROGRAMS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    environment = os.environ | {
        "PATH": str(tmp_path / "bin"),
        "DOCKER_HOST": f"unix://{tmp_path}/no-engine.sock",
        "XDG_STATE_HOME": str(tmp_path / "state"),
    }
    without_engine = partial(machine.use_suite_without_engine, tmp_path / "suites")

    def run(line, *changes):
        return machine.run("rmqha", line.split(), folder, environment, without_engine, use_fake_servers, *changes)

    return run


def use_fake_servers():
    collect._read = lambda *_, **__: read_fake_servers()


def close_the_pipe():
    reader, writer = os.pipe()
    os.close(reader)
    os.dup2(writer, 1)


def read_tree(folder):
    tree = {}
    for path in folder.rglob("*"):
        content = path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes()
        tree[path] = (path.lstat().st_mode, content)
    return tree


def list_changed(before, folder):
    after = read_tree(folder)
    return [path for path, state in before.items() if after.get(path) != state]


def list_commands():
    for command in SUMMARIES:
        groups = [each for each in build_help_parser(command)._actions if isinstance(each, argparse._SubParsersAction)]
        if groups:
            yield from (f"{command} {name}" for name in groups[0].choices)
        else:
            yield command


def test_every_command_has_a_case():
    assert [name for name in list_commands() if not any(f"{line} ".startswith(f"{name} ") for line in CASES)] == []


@pytest.mark.slow
@pytest.mark.parametrize("line", CASES)
def test_command_leaves_foreign_files_as_they_are(rmqha, folder, line):
    before = read_tree(folder)

    result = rmqha(line)

    assert list_changed(before, folder) == []
    assert result.code == CASES[line], result.text
    assert "Traceback" not in result.text
    assert not list(folder.rglob("*.part"))


@pytest.mark.slow
def test_second_run_replaces_only_the_outputs_of_the_first(rmqha, folder):
    lines = ["verify stack --reports=new", "report allure --reports=new", "report matrix RUN", "report verdict RUN"]
    assert [rmqha(line).code for line in lines] == [0, 0, 0, 0]
    results = folder / "new/allure-results"
    first_results = {*results.glob("*-container.json"), *results.glob("*-attachment.attach")}
    ours = set(read_tree(folder))
    for place in (results, folder / "new/allure-report"):
        (place / "key.pem").write_text(KEY)
        (place / "tls").symlink_to(folder / "tls")
    added = {path: state for path, state in read_tree(folder).items() if path not in ours}

    assert [rmqha(line).code for line in lines] == [0, 0, 0, 0]

    assert list_changed(added, folder) == []
    assert len(read_test_results(results)) == 2
    assert first_results and not any(file.exists() for file in first_results)


def test_closed_pipe_ends_quietly(rmqha):
    result = rmqha("report schema", close_the_pipe)

    assert (result.code, result.err) == (141, "")
