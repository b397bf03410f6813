"""``rmqha fix`` corrects a private copy of the user's files, tests it, and writes the difference as a patch."""

from __future__ import annotations

import argparse
import os
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text_layout import get_width
from pytest_rmqha.commands.fix.delivery import deliver, shorten
from pytest_rmqha.commands.fix.request import (
    COMMAND,
    Request,
    build_parser,
    list_run_arguments,
    make_copy,
    read_earlier_run,
    read_request,
)
from pytest_rmqha.commands.fix.runs import NoResult, Runner
from pytest_rmqha.commands.output.spelling import shorten_options
from pytest_rmqha.commands.words import asks_for_help
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.procedures.fix import patch
from pytest_rmqha.procedures.fix.search import Search
from pytest_rmqha.report.terminal import fix as summary
from pytest_rmqha.results.exit_code import INTERRUPTED, NO_VERDICT, SAFE, WRONG_USE
from pytest_rmqha.results.runs.folder import refuse_unwritable


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    # No word begins with this prefix, so every argument reaches run(), including options.
    parser = subparsers.add_parser("fix", prefix_chars="\0", add_help=False)
    parser.add_argument("words", nargs=argparse.REMAINDER)
    parser.set_defaults(run=run)


def build_help_parser() -> argparse.ArgumentParser:
    return build_parser()


def run(arguments: argparse.Namespace) -> int:
    parser = build_parser()
    if asks_for_help(arguments.words):
        parser.print_help()
        raise SystemExit(0)
    parsed = parser.parse_args(arguments.words)

    # Like Ctrl-C, these signals must stop the running test and remove the copy, which holds secrets.
    previous_handlers = {
        number: signal.signal(number, signal.default_int_handler) for number in (signal.SIGTERM, signal.SIGHUP)
    }
    try:
        with tempfile.TemporaryDirectory(prefix="rmqha-fix-") as scratch:
            return _fix(read_request(parsed), Path(scratch))
    except UserInputError as error:
        _say(str(error))
        return WRONG_USE
    except HarnessError as error:
        _say(str(error))
        return WRONG_USE if isinstance(error, NoResult) and error.exit_code == WRONG_USE else NO_VERDICT
    except KeyboardInterrupt:
        _say("interrupted. The finished runs are in the reports folder")
        return INTERRUPTED
    except Exception:  # Python would exit with 1, which means NOT SAFE
        print(clean(traceback.format_exc()), file=sys.stderr)
        return NO_VERDICT
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


def _say(text: str) -> None:
    print(f"{COMMAND}: {shorten_options(text)}", file=sys.stderr, flush=True)


def _fix(request: Request, scratch: Path) -> int:
    if not request.settings.plan:
        patch.refuse_unusable_path(request.patch_file)
        patch.refuse_unusable_path(request.decisions_file)
        refuse_unwritable(request.settings.reports)
    earlier = read_earlier_run(request)
    workspace, copy_settings = make_copy(request, scratch)

    name = f"fix-{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-{os.getpid()}"
    runner = Runner(list_run_arguments(request, copy_settings), shorten(request.settings.reports / name), _say)
    search = Search(workspace, request.settings.series, runner)
    if request.settings.plan:
        search.repair_from_files()
        print("\n".join(summary.format_plan(search.repairs, get_width())))
        return SAFE

    outcome = search.run(earlier, request.arguments.rounds)
    return deliver(request, workspace, outcome, runner)
