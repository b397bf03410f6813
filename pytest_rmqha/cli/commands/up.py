"""``rmqha up`` starts a stack and leaves it running for inspection; ``rmqha down RUN`` removes it."""

from __future__ import annotations

import argparse
import functools
import sys
import time
from dataclasses import replace

from pytest_rmqha.backends.containers.docker import endpoint, engine_check, leftovers
from pytest_rmqha.cli.operand import apply_operand
from pytest_rmqha.cli.output.spelling import print_remark, spell_options
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution.lifecycle import STACK_OPTIONS, load_files, open_stack, read_settings
from pytest_rmqha.model.releases.support import describe_asked_patch
from pytest_rmqha.plugin.lifecycle.clean_stop import CleanStop
from pytest_rmqha.settings.options import OPTIONS

UP_HELP = "Start a stack, print how to connect to it, and leave it running. This needs Docker."


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    up = subparsers.add_parser("up", usage="rmqha up [DEPLOYMENT] [OPTIONS]", description=UP_HELP)
    up.add_argument("path", metavar="DEPLOYMENT", nargs="?", help="as for rmqha verify (default: the reference stack)")
    for setting in OPTIONS:
        if setting.name in STACK_OPTIONS:
            up.add_argument(setting.short, setting.option, metavar=setting.metavar, help=spell_options(setting.help))
    up.set_defaults(run=run_up)

    down = subparsers.add_parser("down", description="Remove a stack that was left running. This needs Docker.")
    down.add_argument("name", metavar="RUN", help="the name printed by 'rmqha up' or by the run that kept the stack")
    down.set_defaults(run=run_down)


def run_up(arguments: argparse.Namespace) -> int:
    """Check the configuration, start the stack and keep it. On an error, SIGINT or SIGTERM, remove everything."""
    apply_operand(arguments, print_remark)
    given = read_settings(**{name: getattr(arguments, name, None) for name in STACK_OPTIONS})
    settings, files = load_files(replace(given, keep="always", reuse=None))
    print(endpoint.describe(), file=sys.stderr)
    if settings.asked_patch:
        print(f"rmqha: {describe_asked_patch(settings.asked_patch)}", file=sys.stderr)

    began = time.monotonic()
    stop = CleanStop()
    stop.install()
    stop.defers = True
    try:
        with open_stack(settings, files, functools.partial(print, flush=True)):
            stop.check()
            print(f"healthy after {time.monotonic() - began:.0f} s")
    finally:
        stop.restore()
    return 0


def run_down(arguments: argparse.Namespace) -> int:
    engine_check.client(engine_check.CHECK_TIMEOUT)
    print(endpoint.describe(), file=sys.stderr)
    runs = {run.name: run for run in leftovers.find_runs()}
    if arguments.name not in runs:
        existing = ", ".join(runs) or "a run on this engine, but there is none"
        raise UserInputError("run", arguments.name, existing, "name an existing run")
    return 0 if leftovers.remove(runs[arguments.name], print) else 1
