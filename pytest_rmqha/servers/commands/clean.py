"""Extends ``rmqha clean`` to what dead runs have left on servers."""

from __future__ import annotations

import argparse
import shutil
from pathlib import Path

from pytest_rmqha.cli.commands.clean import add_scope, clean_engine
from pytest_rmqha.servers import cleaning
from pytest_rmqha.servers.commands.collect import parse_ssh_config

HELP = "Remove what dead runs have left, on the engine and on servers. This needs Docker, except for servers."


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("clean", description=HELP)
    scope = add_scope(parser)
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
        successes.append(clean_engine(arguments.name, remove_all=arguments.all))
    return 0 if all(successes) else 1
