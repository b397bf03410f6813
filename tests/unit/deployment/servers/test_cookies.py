"""The copy generates its Erlang cookie, and says so where that hides a difference between the brokers' files."""

import pytest

from pytest_rmqha.config.source.deployment import UntestedPart
from tests.support.inputs.server_folders import write_and_load


def list_notes(folder, *cookies):
    files = {}
    for number, cookie in enumerate(cookies, 1):
        files[f"mq{number}/etc/rabbitmq/rabbitmq.conf"] = ""
        if cookie:
            files[f"mq{number}/var/lib/rabbitmq/.erlang.cookie"] = cookie
    return [text for text in write_and_load(folder, files).assumptions if "Erlang cookie" in text]


def test_different_cookies_are_listed_as_not_tested_without_their_values(tmp_path):
    [note] = list_notes(tmp_path, "EXAMPLEONE", "EXAMPLETWO", "EXAMPLEONE")

    assert isinstance(note, UntestedPart)
    assert "(mq1, mq3; mq2)" in note
    assert "EXAMPLE" not in note


@pytest.mark.parametrize("last", ["EXAMPLEONE\n", ""], ids=["same", "absent"])
def test_cookies_that_agree_are_not_mentioned(last, tmp_path):
    assert list_notes(tmp_path, "EXAMPLEONE", "EXAMPLEONE", last) == []
