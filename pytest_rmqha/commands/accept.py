"""``rmqha accept`` tests the delivered servers themselves. It is ``rmqha verify`` with ``--servers``."""

from __future__ import annotations

import argparse

from pytest_rmqha.commands import verify
from pytest_rmqha.runs.options import OPTIONS, TASKS

HELP = """\
Inject faults into the servers that DIR was collected from, reboot each of them, and write the sign-off document.
Without --confirm, it only reads, and prints each command that it would run. The exit codes are those of rmqha verify."""
SHOWN = (*TASKS["test the servers themselves"][1:], "agreement", "scenario", "plan", "reports", "lang")


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("accept", prefix_chars="\0", add_help=False)
    parser.add_argument("words", nargs=argparse.REMAINDER)
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser("rmqha accept", description=HELP, formatter_class=formatter, allow_abbrev=False)
    parser.add_argument("folder", metavar="DIR", help="a folder that rmqha collect has written")
    options = [option for option in OPTIONS if option.name in SHOWN]
    for option in options:
        kind = {"action": "store_const", "const": ""} if option.is_flag else {"metavar": option.metavar}
        parser.add_argument(option.short, option.option, help=option.help.replace("--rmq-", "--"), **kind)  # type: ignore[arg-type]
    known, others = parser.parse_known_args(arguments.words)
    values = ((option, getattr(known, option.name)) for option in options)
    given = [option.option + f"={value}" * (not option.is_flag) for option, value in values if value is not None]
    return verify.run(argparse.Namespace(words=[f"--rmq-servers={known.folder}", *given, *others]))
