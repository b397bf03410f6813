"""``rmqha clean`` removes the leftovers of dead runs, and with ``--run`` or ``--all`` also live or kept runs."""

from __future__ import annotations

import argparse
import shutil
import sys
from pathlib import Path

from pytest_rmqha.backends.containers.docker import endpoint, engine_check, leftovers
from pytest_rmqha.backends.servers import cleaning
from pytest_rmqha.cli.commands.collect import parse_ssh_config
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import format_count

HELP = "Remove what dead runs have left, on the engine and on servers. This needs Docker, except for servers."


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("clean", description=HELP)
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("--run", dest="name", metavar="RUN", help="remove this run, even if it is running or was kept")
    scope.add_argument("--all", action="store_true", help="remove all rmqha runs, including running and kept ones")
    scope.add_argument("--servers", type=Path, metavar="DIR", help="clean only the servers of this collected folder")
    parser.add_argument("--ssh-config", metavar="FILE", help="instead of the ssh_config in servers.yaml")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Clean the servers and then the engine. Return 1 if anything could not be removed."""
    ssh_config = parse_ssh_config(arguments.ssh_config)
    folders = [arguments.servers.resolve()] if arguments.servers else list(cleaning.list_marked(alive=False))
    successes = []
    if arguments.name is None:
        for folder in folders:
            successes.append(cleaning.clean(folder, print, ssh_config=ssh_config))

    # The machine of an operator who tests only servers needs no engine.
    is_only_for_servers = arguments.servers or (folders and not shutil.which("docker"))
    if not is_only_for_servers:
        successes.append(_clean_engine(arguments.name, remove_all=arguments.all))
    return 0 if all(successes) else 1


def _clean_engine(name: str | None, *, remove_all: bool) -> bool:
    """Remove all runs, the named run or else the dead ones. Return whether that has succeeded."""
    engine_check.client(engine_check.CHECK_TIMEOUT)
    print(endpoint.describe(), file=sys.stderr)
    runs = leftovers.find_runs()
    names = [leftover.name for leftover in runs]
    if name is not None and name not in names:
        expected = ", ".join(names) or "a run on this engine, but there is none"
        raise UserInputError("--run", name, expected, "name an existing run, or omit --run to remove all dead runs")

    removals = []
    for leftover in runs:
        is_dead = not leftover.alive and not leftover.kept
        is_selected = is_dead if name is None else leftover.name == name
        if remove_all or is_selected:
            removals.append(leftovers.remove(leftover, print))
        else:
            resources = format_count(len(leftover.resources), "resource")
            print(f"skipped run {leftover.name} ({resources}, {_explain_skip(leftover)})")
    print(f"removed {format_count(len(removals), 'run')}")
    return all(removals)


def _explain_skip(leftover: leftovers.LeftoverRun) -> str:
    if leftover.kept:
        return "kept"
    if leftover.alive:
        return "still running"
    return "not selected"
