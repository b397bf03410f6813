"""``rmqha fix`` corrects a private copy of the user's files, tests it, and writes the difference as a patch."""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.text_layout import get_width
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.cli.parser import add_unparsed_command, asks_for_help, refuse_undeclared_options
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.fix.command.agreement_drafts import draft_agreement
from pytest_rmqha.fix.command.delivery import deliver, shorten
from pytest_rmqha.fix.command.ending import Ending, describe_plan
from pytest_rmqha.fix.command.request import (
    Request,
    build_parser,
    list_predicting_rules,
    list_run_arguments,
    make_copy,
    read_earlier_run,
    read_request,
    read_stated_connections,
    say,
)
from pytest_rmqha.fix.command.runs import NoResult, Runner
from pytest_rmqha.fix.output import fix as summary
from pytest_rmqha.fix.patch import patch
from pytest_rmqha.fix.search import Search
from pytest_rmqha.model.queues.limit import describe_excess
from pytest_rmqha.results.runs.folder import refuse_unwritable
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, SAFE, WRONG_USE


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    add_unparsed_command(subparsers, "fix", run)


def build_help_parser() -> argparse.ArgumentParser:
    return build_parser()


def run(arguments: argparse.Namespace) -> int:
    if asks_for_help(arguments.words):
        build_parser().show_help(arguments.words)
    if verify.JSON not in arguments.words:
        return _run(arguments.words).exit_code

    with contextlib.redirect_stdout(sys.stderr):
        ending = _run(arguments.words)
    print(ending.format_json())
    return ending.exit_code


def _run(words: Sequence[str]) -> Ending:
    # Like Ctrl-C, these signals must stop the running test and remove the copy, which holds secrets.
    previous_handlers = {
        number: signal.signal(number, signal.default_int_handler) for number in (signal.SIGTERM, signal.SIGHUP)
    }
    try:
        parser = build_parser()
        refuse_undeclared_options(parser, words)
        parsed = parser.parse_args(words)
        with tempfile.TemporaryDirectory(prefix="rmqha-fix-") as scratch:
            return _fix(read_request(parsed), Path(scratch))
    except UserInputError as error:
        say(str(error))
        return Ending(WRONG_USE)
    except HarnessError as error:
        say(str(error))
        is_refused = isinstance(error, NoResult) and error.exit_code == WRONG_USE
        return Ending(WRONG_USE if is_refused else NO_VERDICT)
    except KeyboardInterrupt:
        say("interrupted. The finished runs are in the reports folder")
        return Ending(INTERRUPTED)
    except Exception:  # Python would exit with 1, which means NOT SAFE
        print(clean(traceback.format_exc()), file=sys.stderr)
        return Ending(NO_VERDICT)
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


def _fix(request: Request, scratch: Path) -> Ending:
    if not request.settings.plan:
        patch.refuse_unusable_path(request.patch_file)
        patch.refuse_unusable_path(request.decisions_file)
        refuse_unwritable(request.settings.reports)
    earlier = read_earlier_run(request)
    workspace, copy_settings = make_copy(request, scratch)

    name = f"fix-{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-{os.getpid()}"
    runner = Runner(list_run_arguments(request, copy_settings), shorten(request.settings.reports / name), say)
    connections = read_stated_connections(request)
    search = Search(workspace, request.settings.series, runner, list_predicting_rules(request), connections=connections)
    if request.settings.plan:
        plan = search.plan()
        lines = summary.format_plan(plan, workspace.originals, get_width())
        drafts = draft_agreement(request, workspace.files, plan.decisions)
        if decisions := drafts.format(get_width()):
            lines += ["", *decisions]
        print("\n".join([*lines, *describe_excess(request.files.queue_count)]))
        return Ending(SAFE, describe_plan(plan) | drafts.describe())

    outcome = search.run(earlier, request.arguments.rounds)
    return deliver(request, workspace, outcome, runner)
