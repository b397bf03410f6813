"""Tells a folder of tests from a deployment, for the paths on a command line."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

TEST_FILE = re.compile(r"(test_.*|.*_test|conftest)\.py")
DEPLOYMENT_FILE = re.compile(r"rmqha\.yaml|.*compose.*\.ya?ml|(rabbitmq|haproxy|keepalived).*\.(conf|config|cfg)")


def has_tests(folder: Path) -> bool:
    return any(TEST_FILE.fullmatch(file.name) for file in _list_files(folder))


def has_deployment(folder: Path) -> bool:
    """Return whether a file looks like part of a deployment. Only the importer can tell whether it is one."""
    return any(DEPLOYMENT_FILE.fullmatch(file.name) or _is_broker_yaml(file) for file in _list_files(folder))


def _is_broker_yaml(file: Path) -> bool:
    is_yaml = file.suffix in (".yaml", ".yml") and file.is_file() and os.access(file, os.R_OK)
    return is_yaml and re.search(rb"image:.*rabbit", file.read_bytes()) is not None


def _list_files(folder: Path) -> Iterator[Path]:
    for root, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if name not in (".git", "node_modules") and "pyvenv.cfg" not in names]
        yield from (Path(root, name) for name in names)
