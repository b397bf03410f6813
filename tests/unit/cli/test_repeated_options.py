"""No command drops one of two values of an option."""

import argparse
import os

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli import index
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.options import OPTIONS
from tests.support.features import of_commands, of_feature

LISTS = {"--via", *(option.short for option in OPTIONS if option.is_repeatable)}


@pytest.fixture(autouse=True)
def started(tmp_path, monkeypatch):
    """Provide the arguments with which a command would have started pytest."""
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_ADDOPTS"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.chdir(tmp_path)
    arguments = []
    monkeypatch.setattr(verify, "_become_pytest", lambda words: arguments.extend(words) or 0)
    return arguments


def list_options_with_value(parser, words):
    """Yield the words of each subcommand, with each of its options that takes one value."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subparser in action.choices.items():
                yield from list_options_with_value(subparser, [*words, name])
        elif action.option_strings and action.nargs != 0 and action.option_strings[0] not in LISTS:
            yield words, action


@pytest.mark.slow
@pytest.mark.parametrize("command", index.SUMMARIES)
def test_every_option_refuses_a_second_value(command, capsys):
    operands = {"accept": ["stack"], "upgrade": ["--to=4.3"]}.get(command, [])
    for words, action in list_options_with_value(index.build_help_parser(command), [command]):
        name = action.option_strings[0]
        first, second = list(action.choices or "12")[:2]
        required = [] if name == "--to" else operands

        exit_code = cli.main([*words, name, first, f"{name}={second}", *required])

        assert f"{name}: got '{first}' and '{second}'; expected one value" in capsys.readouterr().err
        assert exit_code == (4 if command in ("verify", "accept", "upgrade", "fix") else 2)


@pytest.mark.parametrize(
    "words",
    of_commands(
        [
            "verify --version 4.2 --rmq-version=4.3",
            "upgrade --upgrade-to 4.2 --to 4.3",
            "accept 4.2 --servers 4.3",
            "shrink 4.2 --replay 4.3",
        ]
    ),
)
def test_two_spellings_of_an_option_count_as_one(words, capsys):
    assert cli.main([*words.split(), "--plan"]) == 4
    assert "got '4.2' and '4.3'; expected one value" in capsys.readouterr().err


def test_same_value_may_be_repeated():
    assert verify.parse_settings(["--rmq-seed=1", "--rmq-seed", "1", "--rmq-plan", "--rmq-plan"]).seed == 1


def test_lists_add_up():
    words = "--rmq-scenario=G4 --rmq-scenario V1 --rmq-upgrade-to=4.3 --rmq-upgrade-via=3.11 --rmq-upgrade-via=3.12"

    settings = verify.parse_settings(words.split())

    assert (settings.scenario, settings.upgrade_via) == ("G4,V1", "3.11,3.12")


def test_added_options_are_defaults_for_the_typed_ones(monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "--rmq-seed=1")
    assert verify.parse_settings(["--rmq-seed=2"]).seed == 2

    monkeypatch.setenv("PYTEST_ADDOPTS", "--rmq-seed=1 --rmq-seed=3")
    with pytest.raises(UserInputError, match="got '1' and '3'"):
        verify.parse_settings([])


@pytest.mark.parametrize(
    "words",
    [
        "--run old --all",
        of_feature("servers", "--servers stack --run old"),
        of_feature("servers", "--servers stack --all"),
    ],
)
def test_clean_takes_one_scope(words, capsys):
    with pytest.raises(SystemExit, match="2"):
        cli.main(["clean", *words.split()])
    assert "not allowed with" in capsys.readouterr().err


def test_images_of_all_series_exclude_a_version(capsys):
    assert cli.main(["images", "list", "--all-lines", "--version=4.3"]) == 2
    assert "--version: got --all-lines as well" in capsys.readouterr().err
