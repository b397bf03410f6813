"""The debug log of the commands on a server."""

import contextlib
import logging

from pytest_rmqha.base.masking import known
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.servers.ssh.ssh import SshConnection

SECRET = "zebra7's p@ss/quokka9"
UNKNOWN_SECRET = "walrus-4711"


def test_server_command_is_logged_without_its_input(caplog, monkeypatch):
    monkeypatch.setattr(known, "_known", Values([SECRET]))
    caplog.set_level(logging.DEBUG, logger="pytest_rmqha")

    with contextlib.closing(SshConnection(None, as_root=False)) as connection:
        result = connection.run("sh", "-c", "cat", SECRET, stdin=UNKNOWN_SECRET.encode())

    assert result.out == UNKNOWN_SECRET
    assert caplog.messages == ["command on this machine: sh -c cat '***'"]
