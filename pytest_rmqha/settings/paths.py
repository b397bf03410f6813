"""Tells a folder of tests from a deployment, for the paths on a command line."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

TEST_FILE = re.compile(r"(test_.*|.*_test|conftest)\.py")
"""Matches ``test_orders.py``, ``orders_test.py`` or ``conftest.py``."""
PROJECT_FILE = re.compile(r"rmqha\.yaml|.*compose.*\.ya?ml")
"""Matches ``rmqha.yaml`` or ``docker-compose.yml``."""
PROGRAM_FILE = re.compile(r"(rabbitmq|haproxy|keepalived).*\.(conf|config|cfg)(\.(j2|erb|epp|te?mpl|tpl))?")
"""Matches ``rabbitmq.conf``, or a template such as ``haproxy.cfg.j2``."""
BROKER_YAML = re.compile(rb"image:.*rabbit|kind: *RabbitmqCluster")
"""Matches ``image: rabbitmq:4.1``, or a resource of the Kubernetes operator."""
PLUGIN_NAME = re.compile(
    rb"pytest_rmqha|\brmq_(scenario|amqp_url|app|balancers|budget|chaos|cluster|links|observe|stack|stage|topology|vip"
    rb"|workload)\b"
)
"""Matches a use of this plugin, such as the fixture ``rmq_stack``."""
MANIFEST = "manifest.json"  # importing runs.manifest would slow down every command
VENDORED_FOLDERS = frozenset({"vendor", "third_party", "site-packages"})


def has_tests(folder: Path) -> bool:
    return any(TEST_FILE.fullmatch(file.name) for file in _list_files(folder))


def has_plugin_tests(folder: Path) -> bool:
    """Return whether the folder has tests of its own that use this plugin, unlike those of an application."""
    for file in _list_files(folder):
        is_vendored = not VENDORED_FOLDERS.isdisjoint(file.relative_to(folder).parts)
        if TEST_FILE.fullmatch(file.name) and not is_vendored and PLUGIN_NAME.search(_read(file)):
            return True
    return False


def has_deployment(folder: Path) -> bool:
    """Return whether a file looks like part of a deployment. Only the importer can tell whether it is one."""
    return any(map(_is_deployment_file, _list_files(folder)))


def has_project_file(folder: Path) -> bool:
    """Return whether the folder has a file that only a deployment can have, such as a Compose file."""
    return any(map(_is_project_file, _list_files(folder)))


def is_deployment(path: Path) -> bool:
    """Return whether a path looks like a deployment itself, unlike a folder of reports with copies of its files."""
    try:
        files = _list_files(path) if path.is_dir() else filter(Path.is_file, [path])
        return any(_is_deployment_file(file) and not _is_in_run_folder(file) for file in files)
    except OSError:  # a long expression of -k, for example, is no valid name
        return False


def _is_in_run_folder(file: Path) -> bool:
    return any((folder / MANIFEST).exists() for folder in file.parents)


def _is_deployment_file(file: Path) -> bool:
    return PROGRAM_FILE.fullmatch(file.name) is not None or _is_project_file(file)


def _is_project_file(file: Path) -> bool:
    return PROJECT_FILE.fullmatch(file.name) is not None or _is_broker_yaml(file)


def _is_broker_yaml(file: Path) -> bool:
    return file.suffix in (".yaml", ".yml") and BROKER_YAML.search(_read(file)) is not None


def _read(file: Path) -> bytes:
    return file.read_bytes() if file.is_file() and os.access(file, os.R_OK) else b""


def _list_files(folder: Path) -> Iterator[Path]:
    """Yield the files below a folder, without descending into Git's data or installed packages."""
    for root, subfolders, names in os.walk(folder):
        is_virtual_environment = "pyvenv.cfg" in names
        if is_virtual_environment:
            subfolders.clear()
        else:
            subfolders[:] = [name for name in subfolders if name not in (".git", "node_modules")]
        for name in names:
            yield Path(root, name)
