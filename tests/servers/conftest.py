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

    def run(*words):
        command = [sys.executable, *map(str, words)]
        options = {"cwd": servers.folder, "env": {**environment, "COLUMNS": "400"}, "timeout": 2400}
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
        print(done.stdout)  # noqa: T201
        return done

    return run


@pytest.fixture(scope="module")
def rmqha(python):
    return lambda *words: python("-m", "pytest_rmqha.cli", *words)


@pytest.fixture(scope="module")
def collect(servers, rmqha):
    def run(name):
        assert rmqha("collect", *HOSTS, "--ssh-config", servers.config, "--into", name).returncode == 0
        return servers.folder / name

    return run


@pytest.fixture(scope="module")
def folder(collect):
    return collect("collected")


@pytest.fixture(scope="module")
def accept(servers, rmqha, folder):
    def run(*words, at=folder):
        return rmqha("accept", at, "--client-host", JUMP, "--confirm", servers.site.cluster, *words)

    return run
