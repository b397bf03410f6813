"""The short help fits one screen, the full help has each option once, and both say what a command needs."""

import math
import re

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli import index
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.settings.options import OPTIONS
from pytest_rmqha.settings.settings import CONSENT
from tests.support.features import of_commands

RUN_COMMANDS = ("verify", "fix", "upgrade", "accept")
SCREEN_COLUMNS = 80
SCREEN_ROWS = 36


def read_help(capsys, *words):
    with pytest.raises(SystemExit, match=r"^0$"):
        cli.main(words)
    return capsys.readouterr().out


def list_options(text):
    return re.findall(r"^  (-[\w-]+)", text, re.MULTILINE)


@pytest.mark.parametrize("command", of_commands(RUN_COMMANDS))
def test_help_fits_one_screen_and_leads_to_the_rest(command, capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", str(SCREEN_COLUMNS))

    text = read_help(capsys, "help", command)

    assert sum(math.ceil(len(line) / SCREEN_COLUMNS) or 1 for line in text.splitlines()) <= SCREEN_ROWS
    assert {"--plan", "--json", "--help-all"} <= set(list_options(text))


@pytest.mark.parametrize("command", of_commands(RUN_COMMANDS))
def test_full_help_lists_each_option_once(command, capsys):
    declared = index.build_help_parser(command)._actions

    text = read_help(capsys, command, "--help-all")

    assert sorted(list_options(text)) == sorted(
        action.option_strings[0] for action in declared if action.option_strings
    )


@pytest.mark.parametrize(
    "command", of_commands(["fix --help-all", "accept --help-all", "up -h", "images -h", "config check -h"])
)
def test_help_uses_only_the_short_spelling(command, capsys):
    assert "--rmq-" not in read_help(capsys, *command.split())


def test_help_names_the_options_that_no_variable_sets(capsys):
    text = read_help(capsys, "verify", "--help-all")
    with_variable = {option.short for option in OPTIONS if option.name not in CONSENT}

    named_in_notes = set(re.findall(r"-[\w-]+", verify.NOTES))

    assert verify.NOTES in text
    assert set(list_options(text)) - with_variable - named_in_notes == {"--help-all"}


@pytest.mark.parametrize(
    "command",
    of_commands(["verify", "fix", "upgrade", "shrink", "images", "config check", "run", "up", "down", "clean"]),
)
def test_help_says_that_the_command_needs_docker(command, capsys):
    text = read_help(capsys, *command.split(), "--help")

    assert re.search("needs? Docker", text)


def test_completion_offers_the_options_that_the_short_help_omits(capsys):
    assert cli.main(["completion", "bash"]) == 0

    script = capsys.readouterr().out
    for option in (*(option.short for option in OPTIONS), "--install-engine", "--help-all"):
        assert option in script
