"""Provides the ``rmqha`` command. Each subcommand is a module in ``commands``."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from importlib import import_module

from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.masking.known import learn_environment

COMMANDS = ("verify", "shrink", "init", "doctor", "images", "config", "run", "up", "report", "clean")


def main(arguments: Sequence[str] | None = None) -> int:
    argv = sys.argv[1:] if arguments is None else arguments
    learn_environment(os.environ, argv)
    parser = argparse.ArgumentParser(prog="rmqha", description="Verify a RabbitMQ high-availability stack.")
    subparsers = parser.add_subparsers(required=True, metavar="COMMAND")
    selected = [name for name in COMMANDS if name in argv[:1]]  # importing all is slower than most commands
    for name in selected or COMMANDS:
        import_module(f"pytest_rmqha.commands.{name}").add(subparsers)
    parsed = parser.parse_args(argv)
    try:
        return int(parsed.run(parsed))
    except (UserInputError, HarnessError) as error:
        print(f"rmqha: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt as stop:
        print(f"rmqha: stopped by {stop or 'an interrupt'}", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main())
