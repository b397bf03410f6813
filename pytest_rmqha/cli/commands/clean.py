"""``rmqha clean`` removes the leftovers of dead runs, and with ``--run`` or ``--all`` also live or kept runs."""

from __future__ import annotations

import argparse
import sys

from pytest_rmqha.backends.containers.docker import endpoint, engine_check, leftovers
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import format_count

HELP = "Remove what dead runs have left on the engine. This needs Docker."


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("clean", description=HELP)
    add_scope(parser)
    parser.set_defaults(run=run)


def add_scope(parser: argparse.ArgumentParser) -> argparse._MutuallyExclusiveGroup:
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("--run", dest="name", metavar="RUN", help="remove this run, even if it is running or was kept")
    scope.add_argument("--all", action="store_true", help="remove all rmqha runs, including running and kept ones")
    return scope


def run(arguments: argparse.Namespace) -> int:
    """Return 1 if anything could not be removed."""
    return 0 if clean_engine(arguments.name, remove_all=arguments.all) else 1


def clean_engine(name: str | None, *, remove_all: bool) -> bool:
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
