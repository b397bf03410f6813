"""The reader of shell scripts finds the commands and words that a shell does."""

import subprocess

import pytest

from pytest_rmqha.formats.shell.shell_syntax import UNCLOSED_QUOTE, ShellCall, read_commands, read_shell_call


@pytest.mark.parametrize(
    ("command", "call"),
    [
        ("bash /scripts/init.sh FILE", ShellCall(file="/scripts/init.sh")),
        ("bash --norc init.sh -c FILE", ShellCall(file="init.sh")),
        ("bash -e -c ./start.sh", ShellCall(script="./start.sh")),
        ("/bin/bash -c -euo pipefail -- ls name", ShellCall(script="ls")),
        ("sh -c", ShellCall()),
        ("haproxy -c FILE", ShellCall()),
    ],
)
def test_options_of_a_shell_end_at_its_first_operand(command, call):
    assert read_shell_call(command.split()) == call


@pytest.mark.parametrize(
    "arguments",
    ['"a b"\\ c', "'$a `b`' \\$c \"\\$d \\e\"", "a\\\nb \\\n 'c\\\nd' \"e\\\nf\"", "a 2>&1 '>' b#c '' # d"],
)
def test_words_are_those_that_a_shell_passes(arguments):
    script = f"printf %s, {arguments}"
    printed = subprocess.check_output(["sh", "-c", script], text=True)

    (command,) = read_commands(script)

    assert command.words[2:] == printed.split(",")[:-1]


def test_here_document_is_text_of_its_command():
    commands = read_commands("cat>a <<-'END' &&\n\tdon't; stop\n\tEND\nls")

    assert [(command.line, command.operator_before, command.tokens) for command in commands] == [
        (1, "\n", ["cat", ">", "a", "<<-", "\tdon't; stop\n"]),
        (4, "&&", ["ls"]),
    ]


def test_unclosed_quote_makes_its_command_unknown_without_backtracking():
    (command,) = read_commands('echo "' + "${a} " * 100)

    assert command.words[0] == UNCLOSED_QUOTE


def test_quoted_parenthesis_does_not_end_a_substitution():
    commands = read_commands("a=$(cut -d ')' -f 1); ls")

    assert [command.words for command in commands] == [["a=$(cut -d ')' -f 1)"], ["ls"]]
