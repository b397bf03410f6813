"""``rmqha upgrade`` rehearses an upgrade on a copy. It is ``rmqha verify`` with ``--upgrade-first``."""

from __future__ import annotations

import argparse

from pytest_rmqha.cli.command_line import BY_NAME, CommandLine
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.cli.examples import add_examples
from pytest_rmqha.cli.output.spelling import UPGRADE
from pytest_rmqha.cli.parser import RunParser, add_unparsed_command, asks_for_help

HELP = """\
Upgrade a copy of DEPLOYMENT step by step under load, report what will break,
and save the script that did it. Then run the gate on the upgraded cluster;
--scenario R9 omits that. This needs Docker, unless you add --plan.

DEPLOYMENT is a folder, a Compose file or a file of Kubernetes resources."""
EPILOGUE = "Every other option and the exit codes are those of rmqha verify."
COMMON_OPTIONS = ("plan", "new_config", "alerts", "app")
FURTHER_OPTIONS = ("version", "image", "store", "config", "scenario", "agreement", "reports", "lang")
"""The options of ``rmqha verify`` that the full help lists."""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    add_unparsed_command(subparsers, "upgrade", run)


def run(arguments: argparse.Namespace) -> int:
    if asks_for_help(arguments.words):
        build_help_parser().show_help(arguments.words)
    return verify.start(UPGRADE, arguments.words, _upgrade_first)


def _upgrade_first(line: CommandLine) -> CommandLine:
    if not line.list_values("upgrade_to"):
        verify.check_words(line)  # --to may be misspelt
        build_help_parser().error("the following arguments are required: --to")
    return line.prepend({"upgrade_first": None})


def build_help_parser() -> RunParser:
    parser = RunParser(UPGRADE, "[DEPLOYMENT] --to SERIES|IMAGE", add_examples(HELP, "upgrade"))
    parser.epilog = EPILOGUE
    parser.common.add_argument("--to", metavar="SERIES|IMAGE", help="the version to upgrade to")
    text = "a version on the way; may be repeated"
    parser.common.add_argument("--via", action="append", metavar="SERIES|IMAGE", help=text)
    verify.add_deployment(parser)
    further = parser.add_argument_group("further options")
    for name in COMMON_OPTIONS:
        verify.add_to_help(parser.common, BY_NAME[name])
    for name in FURTHER_OPTIONS:
        verify.add_to_help(further, BY_NAME[name])
    verify.add_output_options_to_help(parser)
    return parser
