"""Fixtures that start imitated servers, and run ``rmqha`` commands against them."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.servers.imitation import HOSTS, JUMP, start_servers


@pytest.fixture(scope="module")
def servers(request, tmp_path_factory):
    """Start the site that the module names in ``SITE``."""
    with start_servers(tmp_path_factory.mktemp("servers"), getattr(request.module, "SITE", "standard")) as running:
        yield running


@pytest.fixture(scope="module")
def python(servers):
    """Run Python with its reports and state in the servers' folder, and return the finished process."""
    environment = {**os.environ, "XDG_STATE_HOME": str(servers.folder), "PYTHONPATH": str(Path(__file__).parents[2])}

    def run(*arguments):
        command = [sys.executable, *map(str, arguments)]
        options = {"cwd": servers.folder, "env": {**environment, "COLUMNS": "400"}, "timeout": 2400}
        process = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
        print(process.stdout)  # noqa: T201
        return process

    return run


@pytest.fixture(scope="module")
def rmqha(python):
    """Provide a function that runs ``rmqha`` and returns the finished process."""
    return lambda *arguments: python("-m", "pytest_rmqha.cli", *arguments)


@pytest.fixture(scope="module")
def collect(servers, rmqha):
    """Provide a function that collects the servers' configuration into a named folder, and returns its path."""

    def run(name):
        assert rmqha("collect", *HOSTS, "--ssh-config", servers.config, "--into", name).returncode == 0
        return servers.folder / name

    return run


@pytest.fixture(scope="module")
def folder(collect):
    return collect("collected")


@pytest.fixture(scope="module")
def accept(servers, rmqha, folder):
    """Provide a function that runs ``rmqha accept``, by default on the collected folder."""

    def run(*arguments, at=folder):
        return rmqha("accept", at, "--client-host", JUMP, "--confirm", servers.site.cluster, *arguments)

    return run
