"""``rmqha clean`` removes the leftovers of dead runs, and with ``--run`` or ``--all`` also live or kept runs."""

from __future__ import annotations

import argparse
import shutil
import sys
from pathlib import Path

from pytest_rmqha.backends.containers.adapters import endpoint, engine_check, leftovers
from pytest_rmqha.backends.servers import cleaning
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.commands.collect import parse_ssh_config
from pytest_rmqha.errors import UserInputError


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("clean")
    parser.add_argument("--run", dest="name", help="remove this run, even if it is still running or was kept")
    parser.add_argument("--all", action="store_true", help="remove all rmqha runs, including running and kept ones")
    parser.add_argument("--servers", type=Path, metavar="DIR", help="clean only the servers of this collected folder")
    parser.add_argument("--ssh-config", metavar="FILE", help="instead of the ssh_config in servers.yaml")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Return 1 if anything could not be removed."""
    ssh_config = parse_ssh_config(arguments.ssh_config)
    folders = [arguments.servers.resolve()] if arguments.servers else [*cleaning.list_marked(alive=False)]
    succeeded = True
    if arguments.name is None:
        for folder in folders:
            if not cleaning.clean(folder, print, ssh_config=ssh_config):
                succeeded = False
    if arguments.servers or (folders and not shutil.which("docker")):  # an operator's machine needs no engine
        return 0 if succeeded else 1
    engine_check.client(engine_check.CHECK_TIMEOUT)
    print(endpoint.describe(), file=sys.stderr)
    runs = leftovers.find_runs()
    if arguments.name is not None and arguments.name not in [left.name for left in runs]:
        raise UserInputError(
            "--run",
            arguments.name,
            ", ".join(left.name for left in runs) or "a run on this engine, but there is none",
            "name an existing run, or omit --run to remove all dead runs",
        )
    removed = 0
    for left in runs:
        is_dead = not left.alive and not left.kept
        if arguments.all or left.name == arguments.name or (arguments.name is None and is_dead):
            succeeded = leftovers.remove(left, print) and succeeded
            removed += 1
        else:
            reason = "kept" if left.kept else "still running" if left.alive else "not selected"
            print(f"skipped run {left.name} ({format_count(len(left.resources), 'resource')}, {reason})")
    print(f"removed {format_count(removed, 'run')}")
    return 0 if succeeded else 1
