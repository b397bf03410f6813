"""``rmqha up`` starts a stack and leaves it running for inspection; ``rmqha down RUN`` removes it."""

from __future__ import annotations

import argparse
import os
import secrets
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

from pytest_rmqha.adapters import endpoint, engine_check, leftovers
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.runs.settings import OPTIONS, Option, resolve
from pytest_rmqha.session.clean_stop import CleanStop
from pytest_rmqha.stack import from_settings, kept
from pytest_rmqha.stack.from_settings import make_stack, run_preflight
from pytest_rmqha.stack.versions import check_running_version

IMAGES = ("image", "balancer_image", "client_image", "toxiproxy_image")
STACK_OPTIONS = ("deployment", "topology", "version", "store", *IMAGES, "config", "reports")


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    up = subparsers.add_parser("up")
    for setting in OPTIONS:
        if setting.name in STACK_OPTIONS:
            up.add_argument(setting.short, setting.option, metavar=setting.metavar, help=setting.help)
    up.set_defaults(run=run_up)
    down = subparsers.add_parser("down")
    down.add_argument("name", metavar="RUN", help="the name printed by 'rmqha up' or by the run that kept the stack")
    down.set_defaults(run=run_down)


def run_up(arguments: argparse.Namespace) -> int:
    """Check the configuration, start the stack and keep it. On an error, SIGINT or SIGTERM, remove everything."""

    def option(setting: Option) -> str | None:
        value = getattr(arguments, setting.name, None)
        return None if value is None else str(value)

    settings = resolve(option, os.environ, lambda _: None, here=Path.cwd(), beside_ini=Path.cwd())
    topology = from_settings.declared_topology(settings, with_docker=True)
    settings = from_settings.resolve_series(settings, topology)
    files = from_settings.configuration(settings, topology)
    from_settings.validate_files(files)
    from_settings.validate_machine(settings, topology)
    print(endpoint.describe(), file=sys.stderr)
    name = f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
    stack = make_stack(settings, files, name, settings.reports / name, print)
    began = time.monotonic()
    print(f"bringing up {settings.topology_name} with RabbitMQ {settings.line} as run {name}", flush=True)
    stop = CleanStop()
    stop.install()
    stop.defers = True
    try:
        for finding in run_preflight(stack, settings):
            print(f"preflight: {finding}", flush=True)
        stack.up()
        check_running_version(stack, settings)
        stop.check()
        lines = kept.keep(stack)
    except BaseException:
        stack.down()
        raise
    finally:
        stop.restore()
    print(f"healthy after {time.monotonic() - began:.0f} s", *lines, sep="\n")
    return 0


def run_down(arguments: argparse.Namespace) -> int:
    engine_check.client(engine_check.CHECK_TIMEOUT)
    print(endpoint.describe(), file=sys.stderr)
    runs = {run.name: run for run in leftovers.find_runs()}
    if arguments.name not in runs:
        existing = ", ".join(runs) or "a run on this engine, but there is none"
        raise UserInputError("run", arguments.name, existing, "name an existing run")
    return 0 if leftovers.remove(runs[arguments.name], print) else 1
