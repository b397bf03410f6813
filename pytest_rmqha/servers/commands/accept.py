"""``rmqha accept`` tests the delivered servers themselves. It is ``rmqha verify`` with ``--servers``."""

from __future__ import annotations

import argparse

from pytest_rmqha.cli.command_line import CommandLine
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.cli.examples import add_examples
from pytest_rmqha.cli.output.spelling import ACCEPT, spell_options
from pytest_rmqha.cli.parser import RunParser, add_unparsed_command, asks_for_help
from pytest_rmqha.settings.options import OPTIONS, TASKS

HELP = """\
Reboot every server that 'rmqha collect' has read into DIR, inject faults into
them, and write the sign-off document. This needs SSH, but no Docker.
--no-reboot leaves the reboots out, and the run is then INCOMPLETE.
Without --confirm, it only reads, and prints what it would do."""
SERVER_OPTIONS = [name for name in TASKS["test the servers themselves"] if name != "servers"]  # DIR replaces that one
SHOWN = (*SERVER_OPTIONS, "agreement", "scenario", "plan", "reports", "lang")
"""The options that the full help lists. Any other is passed on to ``rmqha verify`` as it is."""
SHOWN_OPTIONS = [option for option in OPTIONS if option.name in SHOWN]
COMMON_OPTIONS = ("confirm", "allow_clients", "no_reboot", "agreement", "plan")


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    add_unparsed_command(subparsers, "accept", run)


def run(arguments: argparse.Namespace) -> int:
    if asks_for_help(arguments.words):
        build_help_parser().show_help(arguments.words)
    return verify.start(ACCEPT, arguments.words, _name_servers)


def _name_servers(line: CommandLine) -> CommandLine:
    """Replace the first operand with ``--servers``."""
    words = line.list_pytest_arguments()
    positions = [position for position, word in enumerate(words) if not word.startswith("-")]
    if not positions:
        build_help_parser().error("the following arguments are required: DIR")
    return line.remove(positions[0]).prepend({"servers": words[positions[0]]})


def build_help_parser() -> RunParser:
    parser = RunParser(ACCEPT, "DIR", add_examples(HELP, "accept"))
    parser.epilog = "The exit codes are those of rmqha verify."
    further = parser.add_argument_group("further options")
    parser.add_argument("folder", metavar="DIR", help="a folder that rmqha collect has written")
    for option in SHOWN_OPTIONS:
        group = parser.common if option.name in COMMON_OPTIONS else further
        text = spell_options(option.help.removeprefix("with --rmq-servers, "))
        if option.is_flag:
            group.add_argument(option.short, action="store_true", help=text)
        else:
            group.add_argument(option.short, metavar=option.metavar, help=text)
    verify.add_output_options_to_help(parser)
    return parser
