"""``rmqha doctor`` checks this machine's prerequisites and prints a remedy for each one that is missing."""

from __future__ import annotations

import argparse

from pytest_rmqha.backends.containers.docker.doctor import CHECKS
from pytest_rmqha.backends.containers.docker.doctor import run as run_check

LABELS = {True: "ok", False: "MISSING", None: "unknown"}


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("doctor")
    parser.set_defaults(run=run)


def run(_arguments: argparse.Namespace) -> int:
    """Return 1 if a prerequisite is missing. A check that could not be made does not count as a failure."""
    passed = True
    for check in CHECKS:
        is_met, detail = run_check(check)
        line = f"{LABELS[is_met]:<8}{check.name}: {detail}"
        if is_met is False:
            passed = False
            line += f". To do: {check.remedy}"
        print(line)
    return 0 if passed else 1
