"""A run does not begin while a program may be running with other files than those on its disk."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.servers import backend, collect
from pytest_rmqha.errors import UserInputError
from tests.support.fake_servers import make_broker
from tests.unit.servers.test_collect import CONF, read


def run_preflight(monkeypatch, folder, reading):
    collect.write_folder(reading, folder)
    monkeypatch.setattr(collect, "read_servers", lambda *_: reading)
    return backend.run_preflight(SimpleNamespace(hosts=[]), SimpleNamespace(servers=folder))


def test_files_older_than_their_program_pass(monkeypatch, tmp_path):
    assert run_preflight(monkeypatch, tmp_path, read(changed=900)) == []


def test_newer_files_are_refused_and_named(monkeypatch, tmp_path):
    with pytest.raises(UserInputError, match=rf"(?s)mq1{CONF} was changed.*mq3{CONF}.*restart the broker"):
        run_preflight(monkeypatch, tmp_path, read(changed=1100))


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
