"""A run does not begin while a program may be running with other files than those on its disk."""

import pytest

from pytest_rmqha.backends.servers import backend, collect
from pytest_rmqha.errors import UserInputError
from tests.support.fake_servers import make_broker
from tests.unit.servers.test_collect import CONF, read


def require_same_files(monkeypatch, folder, reading):
    collect.write_folder(reading, folder)
    monkeypatch.setattr(collect, "read_servers", lambda *_: reading)
    backend._require_same_files([], folder)


def test_only_files_newer_than_their_program_are_refused(monkeypatch, tmp_path):
    older, newer = read(changed=900), read(changed=1100)
    require_same_files(monkeypatch, tmp_path / "older", older)

    with pytest.raises(UserInputError, match=rf"(?s)mq1{CONF} was changed.*mq3{CONF}.*restart the broker"):
        require_same_files(monkeypatch, tmp_path / "newer", newer)


@pytest.mark.parametrize(
    ("name", "content", "is_unloaded"),
    [
        ("mq1/etc/rabbitmq/rabbitmq.conf", b"heartbeat = 5", True),
        ("mq2/etc/rabbitmq/rabbitmq.conf", b"heartbeat = 5", False),
        ("mq1/etc/rabbitmq/check.sh", b"#!/bin/sh", False),
        ("mq1/etc/rabbitmq/enabled_plugins", b"[].", False),
        ("mq1/etc/hosts", b"", False),
    ],
)
def test_only_files_that_the_program_reads_at_its_start_count(name, content, is_unloaded):
    files = {name: collect.RemoteFile(content, is_executable=True, changed=1100)}

    assert any(collect._list_unloaded(make_broker("mq1").survey, files)) == is_unloaded
