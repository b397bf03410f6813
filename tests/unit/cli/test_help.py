"""The help of ``rmqha``, its examples, its suggestions and its completion scripts."""

import shlex

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli import index
from pytest_rmqha.cli.command_line import parse_command_line
from pytest_rmqha.cli.examples import EXAMPLES
from tests.support.features import of_commands, of_feature

ALL_EXAMPLES = [example for examples in EXAMPLES.values() for example in examples]


def run_until_exit(capsys, *words):
    with pytest.raises(SystemExit) as end:
        cli.main(words)
    captured = capsys.readouterr()
    return end.value.code, captured.out + captured.err


@pytest.mark.parametrize("command", index.SUMMARIES)
def test_help_shows_examples_before_the_options(command, capsys):
    code, text = run_until_exit(capsys, command, "--help")

    assert code == 0
    assert text.index(f"examples:\n  rmqha {command}") < text.index("options:")
    assert "has no effect" not in text


@pytest.mark.parametrize("example", of_commands(example.removeprefix("rmqha ") for example in ALL_EXAMPLES))
def test_example_is_accepted_by_its_command(example):
    command, *words = shlex.split(example)
    if command == "run":
        words = parse_command_line("rmqha run", words).other_words

    _, unknown = index.build_help_parser(command).parse_known_args(words)

    assert unknown == []


def test_common_options_come_first(capsys):
    _, text = run_until_exit(capsys, "verify", "--help-all")

    assert text.index("common options:") < text.index("  --json") < text.index("  --topology")


@pytest.mark.parametrize(
    ("word", "advice"),
    [
        ("verfy", "Did you mean 'rmqha verify'?"),
        of_feature("fix", "FIX", "Did you mean 'rmqha fix'?"),
        ("my shop", "To test that deployment, run: rmqha verify 'my shop'"),
        ("xyzzy", "'rmqha --help' lists the commands."),
    ],
)
def test_unknown_command_gets_a_suggestion(word, advice, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "my shop").mkdir()

    assert run_until_exit(capsys, word) == (2, f"rmqha: there is no command {word!r}. {advice}\n")
