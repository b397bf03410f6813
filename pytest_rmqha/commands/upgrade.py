"""``rmqha upgrade`` rehearses an upgrade on a copy. It is ``rmqha verify`` with ``--upgrade-first``."""

from __future__ import annotations

import argparse

from pytest_rmqha.commands import verify
from pytest_rmqha.commands.examples import add_examples
from pytest_rmqha.commands.output.spelling import UPGRADE
from pytest_rmqha.commands.words import asks_for_help
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.options import OPTIONS

HELP = """\
Upgrade a copy of DEPLOYMENT step by step under load, report what will break, and save the script that did it.
Then run the gate on the upgraded cluster; --scenario R9 omits that. No server is touched.
Every other option and the exit codes are those of rmqha verify."""
SHOWN = ("new_config", "alerts", "app", "plan", "version", "image", "store", "agreement", "reports", "lang")
"""The options of ``rmqha verify`` that the help lists."""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    # No word begins with this prefix, so every argument reaches run(), including options.
    parser = subparsers.add_parser("upgrade", prefix_chars="\0", add_help=False)
    parser.add_argument("words", nargs=argparse.REMAINDER)
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Translate the arguments into those of ``rmqha verify``, and run that."""
    if asks_for_help(arguments.words):
        build_help_parser().print_help()
        raise SystemExit(0)

    _refuse_repeated_alerts(arguments.words)
    known, others = _build_parser().parse_known_args(arguments.words)
    words = [*others, verify.UPGRADE_FIRST, f"--rmq-upgrade-to={known.to}"]
    if known.via:
        words.append(f"--rmq-upgrade-via={','.join(known.via)}")
    return verify.run(argparse.Namespace(words=words), command=UPGRADE)


def _refuse_repeated_alerts(words: list[str]) -> None:
    """Only the last file would count, and the rules of the others would seem to have passed."""
    options = [word for word in words if word.partition("=")[0] in ("--alerts", "--rmq-alerts")]
    if len(options) > 1:
        remedy = "join the files, with a line of --- between them"
        error = UserInputError("--alerts", f"{len(options)} files", "one file", remedy)
        _build_parser().error(str(error))


def _build_parser() -> argparse.ArgumentParser:
    usage = f"{UPGRADE} [DEPLOYMENT] --to SERIES|IMAGE [OPTIONS]"
    parser = verify.UsageParser(UPGRADE, add_examples(HELP, "upgrade"), usage)
    parser.add_argument("--to", required=True, metavar="SERIES|IMAGE", help="the version to upgrade to")
    parser.add_argument("--via", action="append", metavar="SERIES|IMAGE", help="a version on the way; may be repeated")
    return parser


def build_help_parser() -> argparse.ArgumentParser:
    parser = _build_parser()
    verify.add_deployment_to_help(parser)
    group = parser.add_argument_group("further options")
    for option in OPTIONS:
        if option.name in SHOWN:
            verify.add_to_help(group, option)
    verify.add_output_options_to_help(group)
    return parser
