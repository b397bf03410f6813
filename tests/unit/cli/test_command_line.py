"""A command line is parsed once, reaches pytest unchanged, and is spelt as its command takes it."""

import shlex

import pytest

from pytest_rmqha.cli.command_line import parse_command_line, unwrap_arguments, wrap_arguments
from pytest_rmqha.cli.output.spelling import ACCEPT, UPGRADE, VERIFY, spell_options
from pytest_rmqha.settings.options import OPTIONS


@pytest.mark.parametrize("option", OPTIONS, ids=lambda option: option.name)
def test_both_spellings_of_an_option_are_the_same(option):
    value = [] if option.is_flag else ["x"]

    short = parse_command_line(VERIFY, [option.short, *value])

    assert short == parse_command_line(VERIFY, [option.option, *value])
    assert short.list_values(option.name) == (value or ["1"])
    assert spell_options(f"add {option.option}=x.") == f"add {option.short}=x."


@pytest.mark.parametrize(
    ("command", "words", "repeated"),
    [
        (VERIFY, "--rmq-seed 1 -k one --plan", "--seed=1 -k one --plan"),
        (VERIFY, "--reports=old--rmq-plan -- --rmq-keep", "--reports=old--rmq-plan -- --rmq-keep"),
        (VERIFY, "--servers stack", "--servers=stack"),
        (ACCEPT, "--servers stack --confirm orders", "stack --confirm=orders"),
        (UPGRADE, "--upgrade-first --to 4.3 --via 4.1 --via=4.2", "--to=4.3 --via=4.1 --via=4.2"),
    ],
)
def test_plugin_repeats_the_command_that_it_was_handed(command, words, repeated):
    line = parse_command_line(command, shlex.split(words))

    handed = unwrap_arguments(wrap_arguments(line, ["suites", "-p", "rmqha"]))

    assert handed == line
    assert " ".join(handed.list_typed_words()) == repeated


@pytest.mark.parametrize(
    ("command", "text", "spelt"),
    [
        (UPGRADE, "--rmq-upgrade-to: omit --rmq-upgrade-via", "--to: omit --via"),
        (VERIFY, "--rmq-upgrade-to: omit --rmq-upgrade-via", "--upgrade-to: omit --upgrade-via"),
        (ACCEPT, "--rmq-servers: got --rmq-keep as well", "DIR: got --keep as well"),
        (VERIFY, "got --rmq-plans, and /srv/--rmq-plan", "got --rmq-plans, and /srv/--rmq-plan"),
    ],
)
def test_only_whole_options_are_spelt(command, text, spelt):
    assert spell_options(text, command) == spelt
