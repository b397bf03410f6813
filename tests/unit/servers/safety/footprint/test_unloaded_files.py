"""A run does not begin while a program may be running with other files than those on its disk."""

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.servers import backend
from pytest_rmqha.servers.collect import collect
from pytest_rmqha.servers.collect.programs import Program
from pytest_rmqha.servers.collect.substitutes import KEY_REMOVED
from pytest_rmqha.servers.safety.footprint import unloaded_files
from pytest_rmqha.servers.ssh.remote_files import RemoteFile
from tests.support.doubles.fake_servers import make_broker
from tests.support.inputs.collected_servers import CONF, read_fake_servers


def require_same_files(monkeypatch, folder, reading):
    collect.write_folder(reading, folder)
    monkeypatch.setattr(collect, "read_servers", lambda *_: reading)
    backend._require_same_files([], folder)


def test_only_files_newer_than_their_program_are_refused(monkeypatch, tmp_path):
    older, newer = read_fake_servers(changed=900), read_fake_servers(changed=1100)
    require_same_files(monkeypatch, tmp_path / "older", older)

    with pytest.raises(UserInputError, match=rf"(?s)mq1{CONF} was changed.*mq3{CONF}.*restart the broker"):
        require_same_files(monkeypatch, tmp_path / "newer", newer)


@pytest.mark.parametrize(
    ("name", "content", "is_unloaded"),
    [
        ("mq1/etc/rabbitmq/rabbitmq.conf", b"heartbeat = 5", True),
        ("mq1/etc/keepalived/keepalived.conf", b"", True),
        ("mq1/etc/default/haproxy", b"", True),
        ("mq1/etc/ssl/private/edge.pem", KEY_REMOVED, True),
        ("mq1/etc/ssl/private/other.pem", KEY_REMOVED, False),
        ("mq2/etc/rabbitmq/rabbitmq.conf", b"heartbeat = 5", False),
        ("mq1/etc/rabbitmq/key.pem", KEY_REMOVED, False),
        ("mq1/etc/rabbitmq/enabled_plugins", b"[].", False),
        ("mq1/etc/haproxy/check.sh", b"#!/bin/sh", False),
        ("mq1/etc/keepalived/maintenance", b"0", False),
        ("mq1/etc/hosts", b"", False),
    ],
)
def test_only_files_that_a_program_reads_once_count(name, content, is_unloaded):
    host = make_broker("mq1").survey
    host.programs |= dict.fromkeys(("haproxy", "keepalived"), Program("it.service", 1000, ()))
    settings = RemoteFile(b"# see /etc/hosts\nbind *:5671 ssl crt /etc/ssl/private/edge.pem")
    files = {"mq1/etc/haproxy/haproxy.cfg": settings, name: RemoteFile(content, changed=1100)}

    assert any(unloaded_files.describe_unloaded_files(host, files)) == is_unloaded
