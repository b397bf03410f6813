"""What the words of an ``rmqha`` command become: short options, paths and empty values."""

import os
import shlex
import subprocess
import sys
from importlib import metadata

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli.commands import run, verify
from pytest_rmqha.model import releases
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.settings import options
from pytest_rmqha.settings.settings import NEVER_EMPTY

FILES = "stack/compose.yaml other/rabbitmq.conf tests/test_a.py both/compose.yaml both/tests/test_a.py"


@pytest.fixture
def started(tmp_path, monkeypatch):
    """Return a function that runs ``rmqha verify --plan`` and gives the user's part of pytest's arguments."""
    for name in FILES.split():
        (tmp_path / name).parent.mkdir(exist_ok=True, parents=True)
        (tmp_path / name).write_text("def test_a(rmq_stack): ..." if name == "both/tests/test_a.py" else "")
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_ADDOPTS"))]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)

    def start(words):
        calls = []
        monkeypatch.setattr(verify, "_become_pytest", lambda arguments: calls.extend(arguments) or 0)
        code = cli.main(["verify", *shlex.split(words), "--plan"])
        return code or " ".join(calls[calls.index(verify.PLUGIN) + 1 : -1])

    return start


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("stack", "--rmq-deployment=stack"),
        ("stack/compose.yaml -n 2", "--rmq-deployment=stack/compose.yaml -n 2"),
        ("-v stack -k stack", "--rmq-deployment=stack -v -k stack"),
        ("-xk tests --junitxml x --alluredir=other", "-xk tests --junitxml x --alluredir=other"),
        ("tests stack tests/test_a.py::test", "--rmq-deployment=stack tests tests/test_a.py::test"),
        ("--deployment stack both", "--rmq-deployment=stack both"),
        ("--dist loadfile --tb short", "--dist loadfile --tb short"),
        ("--version 4.3 --scenario=G4 --rmq-seed 1", "--rmq-version=4.3 --rmq-scenario=G4 --rmq-seed=1"),
        ("--version v4.3", "--rmq-version=v4.3"),
        ("--co --keep-duplicates", "--co --keep-duplicates"),
    ],
)
def test_words_become_pytest_arguments(started, words, expected):
    assert started(words) == expected


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("stak", "'stak', which does not exist"),
        ("''", "DEPLOYMENT: got an empty value"),
        ("stack other", "expected one deployment"),
        ("stack --rmq-deployment other", "expected one deployment"),
        ("both", "write --deployment=both"),
        ("--deployment ''", "an empty value"),
        ("stack --version", "--version: got no value"),
        ("--version stack", "--version: got stack"),
        ("--fail-on-new", "--fail-on-new: got no deployment"),
        ("--config-base=other", "--config-base: got no deployment"),
        ("--reports stack", "--reports: got the deployment stack as its value"),
        ("--junitxml stack/compose.yaml", "write --junitxml=stack/compose.yaml"),
        *((f"--rmq-{name.replace('_', '-')}=", "an empty value") for name in NEVER_EMPTY),
    ],
)
def test_unclear_subject_is_a_usage_error(started, capsys, words, message):
    assert started(words) == 4
    assert message in capsys.readouterr().err


def test_empty_variable_counts_as_unset_unless_the_reference_would_be_planned(started, monkeypatch, capsys):
    monkeypatch.setenv("RMQ_DEPLOYMENT", "")

    assert started("--topology=3node") == "--rmq-topology=3node"
    assert cli.main(["verify", "--plan"]) == verify.WRONG_USE
    assert "environment RMQ_DEPLOYMENT" in capsys.readouterr().err


@pytest.mark.parametrize("words", ["up --deployment=", "images list --deployment=", "config check --deployment="])
def test_other_commands_refuse_an_empty_deployment(capsys, words):
    assert cli.main(words.split()) == 2
    assert "an empty value" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--deployment x suites --co --plan", "--rmq-deployment=x suites --co --rmq-plan"),
        ("--plan -- tests --app mine", "--rmq-plan tests --app mine"),
    ],
)
def test_run_expands_short_options_before_the_separator(monkeypatch, words, expected):
    def stop(_program, arguments):
        raise SystemExit(" ".join(arguments[3:]))

    monkeypatch.setattr(run.os, "execv", stop)

    with pytest.raises(SystemExit) as ended:
        cli.main(["run", *words.split()])
    assert ended.value.code == expected


def test_no_short_option_hides_one_of_pytest(pytestconfig):
    known = {name for group in pytestconfig._parser._groups for option in group.options for name in option.names()}

    assert known & {option.short for option in options.OPTIONS} == {"--version"}


def test_help_of_verify_has_every_option(capsys):
    with pytest.raises(SystemExit):
        cli.main(["verify", "--help-all"])

    listed = {text.split()[0] for text in capsys.readouterr().out.splitlines() if text.startswith("  --")}
    assert listed == {"--install-engine", "--json", "--help-all", *(option.short for option in options.OPTIONS)}


@pytest.mark.parametrize("word", ["--help", "--version"])
def test_help_and_version_import_no_command(word):
    command = [sys.executable, "-X", "importtime", "-m", "pytest_rmqha.cli", word]
    result = subprocess.run(command, capture_output=True, text=True, check=True)

    assert ("verify" if word == "--help" else f"rmqha {metadata.version('pytest-rmqha')}") in result.stdout
    assert [name for name in ("docker", "pydantic", "yaml", "_pytest") if f" {name}\n" in result.stderr] == []


def test_copied_constants_are_equal():
    assert options.PROFILES == catalogue.PROFILES
    assert (options.SERIES, options.REFERENCE, options.STORES) == (releases.SERIES, releases.REFERENCE, releases.STORES)


@pytest.mark.parametrize(
    "files",
    [
        {"compose.yaml": "", "app/tests/test_cart.py": "def test_total(rmq_url): ..."},
        {"compose.yaml": "", "vendor/plugin/test_own.py": "import pytest_rmqha"},
        {"templates/rabbitmq.conf.j2": "", "molecule/test_role.py": ""},
        {"bus.yaml": "kind: RabbitmqCluster", "conftest.py": ""},
    ],
)
def test_unrelated_tests_do_not_hide_a_deployment(started, tmp_path, files):
    for name, text in files.items():
        (tmp_path / "shop" / name).parent.mkdir(exist_ok=True, parents=True)
        (tmp_path / "shop" / name).write_text(text)

    assert started("shop") == "--rmq-deployment=shop"
