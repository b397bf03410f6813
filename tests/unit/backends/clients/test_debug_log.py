"""The debug log shows what the harness sends, without secrets, bodies or standard input."""

import contextlib
import logging
import shlex
import socket
from unittest.mock import Mock
from urllib.parse import quote, quote_plus

import pytest
import requests

from pytest_rmqha.backends.clients import debug_log, http
from pytest_rmqha.backends.clients.debug_log import log_command, log_request
from pytest_rmqha.backends.clients.load_client import Wire
from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.containers.docker import endpoint, engine
from pytest_rmqha.backends.containers.docker.compose import ComposeProject
from pytest_rmqha.backends.containers.network.toxiproxy import Proxies
from pytest_rmqha.base.masking import known
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.errors import ToolFailed

SECRET = "zebra7's p@ss/quokka9"
UNKNOWN_SECRET = "walrus-4711"


@pytest.fixture(autouse=True)
def enable_log_and_plant_secret(caplog, monkeypatch):
    monkeypatch.setattr(known, "_known", Values([SECRET]))
    caplog.set_level(logging.DEBUG, logger="pytest_rmqha")


@pytest.fixture
def no_network(monkeypatch):
    monkeypatch.setattr(http, "locate", Mock(side_effect=requests.ConnectionError))


SPELLINGS = {
    "plain": SECRET,
    "after-keyword": f"password={SECRET}",
    "shell-quoted": shlex.quote(SECRET),
    "inside-quoted-word": shlex.quote(f"bob:{SECRET}"),
    "shell-quoted-twice": shlex.quote(f"echo {shlex.quote(SECRET)}"),
    "url-encoded": quote(SECRET, safe=""),
    "form-encoded": quote_plus(SECRET),
}


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_no_part_of_a_known_secret_reaches_a_record(caplog, spelling):
    log_command("mq1", ["sh", "-c", f"login {SPELLINGS[spelling]}"])

    [record] = caplog.records
    assert (record.name, record.levelno) == ("pytest_rmqha", logging.DEBUG)
    assert record.message.startswith("command on mq1: sh -c 'login ")
    assert "zebra7" not in repr(vars(record))
    assert "quokka9" not in repr(vars(record))


def test_unknown_secret_is_masked_by_its_context(caplog):
    log_command("mq1", ["rabbitmqctl", "add_user", "bob", UNKNOWN_SECRET])
    log_request("GET", f"http://bob:{UNKNOWN_SECRET}@mq1.test/")

    assert caplog.messages == [
        "command on mq1: rabbitmqctl add_user bob ***",
        "request to http://bob:***@mq1.test/: GET",
    ]


def test_command_without_a_secret_is_logged_exactly(caplog):
    command = ["sh", "-c", shlex.join(["echo", "it's"])]

    log_command("mq1", command)

    assert caplog.messages == [f"command on mq1: {shlex.join(command)}"]


def test_nothing_is_masked_or_logged_by_default(caplog, monkeypatch):
    caplog.set_level(logging.WARNING)
    caplog.set_level(logging.NOTSET, logger="pytest_rmqha")
    monkeypatch.setattr(debug_log, "_mask", Mock(side_effect=AssertionError))

    log_command("mq1", ["true"])
    log_request("GET", "http://mq1.test/")

    assert not caplog.records
    assert not debug_log.LOGGER.handlers


def test_management_request_is_logged_without_login_or_body(caplog, no_network):
    with pytest.raises(ToolFailed):
        Management("mq1.test", "bob", UNKNOWN_SECRET).put_user(SECRET, UNKNOWN_SECRET)

    assert caplog.messages == ["request to http://mq1.test:15672/api/users/***: PUT"]


def test_toxiproxy_request_is_logged_without_its_body(caplog, no_network):
    with pytest.raises(ToolFailed):
        Proxies("switch.test").populate([{"name": UNKNOWN_SECRET}])

    assert caplog.messages == ["request to http://switch.test:8474/populate: POST"]


def test_load_client_request_is_logged_without_its_arguments(caplog):
    local_socket, peer_socket = socket.socketpair()
    with peer_socket, contextlib.closing(Wire(local_socket, print)) as wire, pytest.raises(ToolFailed):
        wire.ask("configure", within=0, login=UNKNOWN_SECRET)

    assert caplog.messages == ["request to the load client: configure"]


def test_container_command_is_logged_with_its_service(caplog, monkeypatch):
    monkeypatch.setattr(endpoint, "connect", Mock())
    monkeypatch.setattr(engine.Engine, "container", Mock())
    monkeypatch.setattr(engine, "run_in_container", Mock())

    engine.Engine("run").exec("mq1", "echo", SECRET)

    assert caplog.messages == ["command on mq1: echo '***'"]


def test_compose_command_is_logged_without_the_project(caplog, monkeypatch, tmp_path):
    fake_docker = tmp_path / "docker"
    fake_docker.write_text("#!/bin/sh\n")
    fake_docker.chmod(0o755)
    monkeypatch.setattr(endpoint, "cli_environment", lambda: {"PATH": str(tmp_path)})

    ComposeProject("rmqha-run", tmp_path, lambda: {"name": UNKNOWN_SECRET}).build()

    assert caplog.messages == ["command on rmqha-run: docker compose -f - build"]


@pytest.mark.parametrize("options", [["--erlang-cookie", UNKNOWN_SECRET], [f"--erlang-cookie={UNKNOWN_SECRET}"]])
def test_cookie_on_the_command_line_is_masked(caplog, options):
    log_command("mq1", ["rabbitmqctl", *options, "status"])

    assert "***" in caplog.text
    assert UNKNOWN_SECRET not in caplog.text
