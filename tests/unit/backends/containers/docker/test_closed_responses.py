"""No stream leaves its HTTP response to the garbage collector, where it causes a traceback from Python 3.13."""

from __future__ import annotations

import docker
import pytest

from pytest_rmqha.backends.clients.load_client import Wire
from pytest_rmqha.backends.clients.tunnel import Tunnel
from pytest_rmqha.backends.containers.docker.bounded import run_in_container
from pytest_rmqha.backends.containers.docker.persistent_shell import PersistentShell
from pytest_rmqha.backends.containers.docker.streams import AttachedSocket
from pytest_rmqha.errors import ToolFailed
from tests.support.doubles.scripted_engine import run_engine


def run_command(api):
    assert run_in_container(api, "mq1", ["true"], user="", within=60).code == 0


def exceed_time_limit(api):
    with pytest.raises(ToolFailed, match="did not finish"):
        run_in_container(api, "mq1", ["sleep"], user="", within=0.1)


def drop_shell(api):
    PersistentShell(api, "mq1", ["true"]).ask()


def close_tunnel(api):
    Tunnel(AttachedSocket(api.exec_start("waiting", socket=True))).close()


def close_wire(api):
    Wire(AttachedSocket(api.exec_start("waiting", socket=True)), print).close()


USES = (run_command, exceed_time_limit, drop_shell, close_tunnel, close_wire)


@pytest.mark.parametrize("use", USES)
def test_response_is_closed_with_its_stream(use):
    responses = []
    with run_engine() as engine, docker.APIClient(engine.host, version="1.41") as api:
        api.hooks["response"].append(lambda response, **_: responses.append(response))

        use(api)

        assert {response.raw.closed for response in responses if response.status_code == 101} == {True}
