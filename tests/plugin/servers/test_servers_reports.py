"""What ``rmqha accept`` prints and writes. The servers' answer is planted, so no host is contacted."""

import os
import shutil
from functools import partial
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.deployment import shipped
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD
from tests.support.doubles.fake_servers import RECORD, install_program

SCENARIO = """
import allure

@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_on_servers
def test_one():
    allure.attach.file(__file__)
    holds()
"""
UMASK_AT_EXIT = """
import os

def exit_with_umask(_code, exit=os._exit):
    exit(os.umask(0))

os._exit = exit_with_umask
"""
REFUSAL = """
import pytest
from pytest_rmqha.errors import ConsentRequired, UserInputError

def refuse(*_):
    error = {}
    raise pytest.UsageError(str(error)) from error

from pytest_rmqha.plugin.collection import collecting
collecting.settle = refuse
"""
PREVIOUS_REPORTS = {
    "junit.xml": '<?xml version="1.0"?><testsuites><testsuite name="pytest"><testcase classname="suites.test_1_kill">',
    "allure-results/old-result.json": '{"labels": [{"name": "epic", "value": "Scenarios that the stack must pass"}]}',
}
PREVIEW = REFUSAL.format('ConsentRequired("A run would reboot 5 hosts.", "on mq1:")')
DRIFT = REFUSAL.format('UserInputError("--rmq-servers", "drift", "none", "add --rmq-no-reboot")')


@pytest.fixture
def accept(tmp_path, monkeypatch, request):
    """Return a function that runs ``rmqha accept stack`` in an empty folder, with one scenario and the umask 0."""
    for name in ("bin", "suites", "here"):
        (tmp_path / name).mkdir()
    install_program(monkeypatch, tmp_path / "bin", "ssh", "exit 255")
    shutil.copytree(request.config.rootpath / "examples/five-hosts", tmp_path / "stack")
    (tmp_path / "stack/servers.yaml").write_text(RECORD)
    monkeypatch.chdir(tmp_path / "here")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setattr(shipped, "suites_folder", lambda: tmp_path / "suites")

    def run(planted, *words):
        (tmp_path / "suites/test_one.py").write_text(HEAD + SCENARIO + planted)
        arguments = []
        monkeypatch.setattr(verify, "_become_pytest", lambda pytest_arguments: arguments.extend(pytest_arguments) or 0)
        assert cli.main(["accept", "../stack", *words]) == 0
        return machine.run("session", arguments, Path.cwd(), os.environ, partial(os.umask, 0))

    yield run
    assert not (tmp_path / "bin/calls").exists()


def write_previous_reports():
    Path("reports/allure-results").mkdir(parents=True)
    for name, text in PREVIOUS_REPORTS.items():
        Path("reports", name).write_text(text)
        Path("reports", name).chmod(0o644)


def read_tree():
    return {path: (path.stat().st_mode, path.is_file() and path.read_text()) for path in Path().rglob("*")}


def test_preview_prints_only_its_text_and_writes_nothing(accept):
    result = accept(PREVIEW, "--junitxml=mine.xml", "--alluredir=mine")

    assert (result.code, result.out.strip(), result.err) == (4, "A run would reboot 5 hosts.\n\non mq1:", "")
    assert read_tree() == {}


def test_scenarios_without_faults_write_nothing_without_consent(accept):
    result = accept("")

    assert result.code == 4
    assert result.err.startswith("rmqha accept: consent: got no --confirm")
    assert read_tree() == {}


@pytest.mark.parametrize("has_previous", [False, True])
def test_refused_run_keeps_the_reports_and_names_what_was_typed(accept, has_previous):
    if has_previous:
        write_previous_reports()
    before = read_tree()

    result = accept(DRIFT, "--confirm", "orders")

    assert (result.code, result.err) == (4, "rmqha accept: DIR: got drift; expected none. To do: add --no-reboot.\n")
    assert read_tree() == before


@pytest.mark.slow
@pytest.mark.parametrize("has_previous", [False, True])
def test_run_replaces_the_reports_with_private_ones(accept, has_previous):
    if has_previous:
        write_previous_reports()

    result = accept(UMASK_AT_EXIT, "--confirm", "orders")

    assert result.code == 0, "the session has not restored the umask"
    written = [*Path("reports").rglob("*"), *[Path("reports")] * (not has_previous)]
    assert {(path.is_dir(), path.stat().st_mode & 0o777) for path in written} == {(True, 0o700), (False, 0o600)}
    assert 'name="test_one"' in Path("reports/junit.xml").read_text()
    assert [*Path("reports").glob("*/verdict.html")]
    assert [*Path("reports/allure-results").glob("*-attachment*")]
    assert not Path("reports/allure-results/old-result.json").exists()
