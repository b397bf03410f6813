"""Every command refuses a misspelt option with a suggestion, and an empty value with a plain sentence."""

import argparse
import json
import shlex
from unittest.mock import Mock

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli import index
from pytest_rmqha.cli.commands import run, verify
from pytest_rmqha.settings.options import OPTIONS
from tests.support.features import of_commands

RUN_COMMANDS = ("verify", "fix", "upgrade", "accept")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """Work in a folder with a deployment, and fail if a command gets as far as an engine or pytest."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop").mkdir()
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.setattr(verify, "_prepare_machine", Mock(side_effect=AssertionError("the command was accepted")))
    monkeypatch.setattr(run.os, "execv", Mock(side_effect=AssertionError("the command was accepted")))
    return tmp_path


def list_empty_options(words, parser):
    """Yield a command line for each option of this parser and of its subcommands, with an empty value."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subparser in action.choices.items():
                yield from list_empty_options([*words, name], subparser)
        elif action.option_strings and action.nargs != 0:
            yield shlex.join([*words, action.option_strings[0], ""])


def list_commands_with_an_empty_option():
    operands = {"upgrade": ["--to=4.3"], "accept": ["shop"]}
    for command in index.SUMMARIES:
        yield from list_empty_options([command, *operands.get(command, [])], index.build_help_parser(command))
    for option in OPTIONS:
        yield f"run {option.option}="


def assert_refused(command_line, capsys):
    """Return the refusal, which must be one line."""
    words = shlex.split(command_line)

    exit_code = cli.main(words)

    [refusal] = capsys.readouterr().err.splitlines()
    assert exit_code == (4 if refusal.startswith(tuple(f"rmqha {name}:" for name in RUN_COMMANDS)) else 2)
    return refusal


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command_line", "suggestion"),
    of_commands(
        [
            ("verify shop --scenaro G4", "--scenario"),
            ("verify --scenaro=G4 shop --plan", "--scenario"),
            ("verify --rmq-scenaro G4 --co", "--scenario"),
            ("verify shop --jsn", "--json"),
            ("verify shop --maxfial=1", "--maxfail"),
            ("verify shop -plan", "--plan"),
            ("upgrade shop --too 4.3", "--to"),
            ("upgrade shop --to 4.3 --vai 4.2", "--via"),
            ("accept --confrim live shop", "--confirm"),
            ("fix shop --wirte", "--write"),
            ("shrink --profil=gate schedule.yaml", "--profile"),
            ("shrink schedule.yaml --profil=gate", "--profile"),
            ("run --scenaro G4", "--scenario"),
            ("run shop --scenaro G4", "--scenario"),
            ("collect mq1 --intoo site", "--into"),
            ("report merge first --inot all", "--into"),
            ("config check shop --verison 4.3", "--version"),
            ("up --Store khepri", "--store"),
            ("clean -all", "--all"),
            ("--verison", "--version"),
        ]
    ),
)
def test_misspelt_option_gets_a_suggestion(command_line, suggestion, capsys):
    assert assert_refused(command_line, capsys).endswith(f"To do: write {suggestion}.")


@pytest.mark.parametrize(
    ("command_line", "advice"),
    of_commands(
        [
            ("doctor --xyzzy", "see 'rmqha doctor --help'"),
            ("shrink --version=4.3 schedule.yaml", "write the options after it"),
            ("init my stack", "put a path with spaces in quotes"),
        ]
    ),
)
def test_other_stray_word_gets_advice(command_line, advice, capsys):
    assert advice in assert_refused(command_line, capsys)


def test_value_of_a_misspelt_option_is_not_printed(capsys):
    assert "hunter2" not in assert_refused("images list --pasword=hunter2", capsys)


def test_abbreviated_option_is_still_accepted(folder):
    assert cli.main(["config", "export", "new", "--vers", "4.3"]) == 0


@pytest.mark.parametrize(
    "command_line",
    of_commands(
        [
            *(f"{command} ''" for command in ("verify", "fix", "accept", "shrink", "init", "up", "down", "images")),
            *(f"report {action} ''" for action in ("verdict", "matrix", "summary", "annotations", "allure")),
            "upgrade '' --to 4.3",
            "init ' '",
            "config export ''",
            "config check ''",
            "collect '' --into site",
            "report compare first ''",
            "report merge first '' --into all",
            *list_commands_with_an_empty_option(),
        ]
    ),
)
def test_empty_value_is_refused_and_nothing_is_written(command_line, folder, capsys):
    assert ": got an empty value; expected a value." in assert_refused(command_line, capsys)
    assert [path.name for path in folder.rglob("*")] == ["shop"]


@pytest.mark.parametrize(
    "command_line", of_commands(["fix shop --wirte", "upgrade shop --to ''", "accept ''", "verify -plan"])
)
def test_refused_command_prints_only_its_exit_code_and_the_reason_as_json(command_line, capsys):
    assert cli.main([*shlex.split(command_line), "--json"]) == 4
    document = json.loads(capsys.readouterr().out)
    assert document["exit_code"] == 4
    assert document.keys() <= {"exit_code", "obstacles"}
