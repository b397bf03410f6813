"""Lists the subcommands of ``rmqha``, and loads each only on demand: importing all takes longer than most run."""

from __future__ import annotations

import argparse
from importlib import import_module
from types import ModuleType

from pytest_rmqha import features
from pytest_rmqha.cli.examples import add_examples
from pytest_rmqha.cli.parser import CommandParser

SUMMARIES = {
    "verify": "test a deployment, or the reference stack",
    **{command.name: command.summary for command in features.list_commands() if command.summary},
    "init": "draft the rmqha.yaml of a deployment",
    "doctor": "check that this machine meets the requirements of a run",
    "images": "list, build or verify the images",
    "config": "export the reference configuration, or check a folder of your own",
    "run": "run pytest in the current project",
    "up": "start a stack, print how to connect to it, and leave it running",
    "down": "remove a stack that was left running",
    "report": "merge, render and compare finished runs",
    "clean": "remove what dead runs have left, on the engine and on servers",
    "completion": "print the completion script for a shell",
}


def get_module_name(command: str) -> str:
    """Return the module that provides a command. ``up`` also provides ``down``."""
    for added in features.list_commands():
        if added.name == command:
            return added.module
    name = "up" if command == "down" else command
    return f"pytest_rmqha.cli.commands.{name}"


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], command: str) -> None:
    """Add the parser of a command, and complete its help with a description and examples."""
    _import(command).add(subparsers)
    parser = subparsers.choices[command]
    summary = SUMMARIES[command]
    parser.description = add_examples(parser.description or f"{summary[0].upper()}{summary[1:]}.", command)


def build_help_parser(command: str) -> argparse.ArgumentParser:
    """Return a parser with the arguments of a command. One that hands its words on has a separate parser for this."""
    module = _import(command)
    if hasattr(module, "build_help_parser"):
        parser: argparse.ArgumentParser = module.build_help_parser()
        return parser
    subparsers = CommandParser().add_subparsers()
    module.add(subparsers)
    return subparsers.choices[command]


def _import(command: str) -> ModuleType:
    return import_module(get_module_name(command))
