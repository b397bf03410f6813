"""A failure that points to a queue's limit leads ``rmqha fix`` to the edit for that limit."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.definitions.queue_settings import locate_settings

ENTRY = {"vhost": "/", "name": "jobs", "durable": True, "arguments": {"x-message-ttl": 3000}}


@pytest.mark.parametrize(("key", "has_edit"), [("message-ttl", True), ("name", False)])
def test_only_the_line_of_a_limit_names_a_rule_with_an_edit(key, has_edit):
    content = json.dumps({"queues": [ENTRY]}, indent=2).encode()
    file = ConfigFile("definitions.json", Path("definitions.json"), "/etc/rabbitmq/definitions.json", content, 0o644)

    [location] = locate_settings([file], Queue.from_api({**ENTRY, "type": "classic"}), [key], why="", fix="Raise it.")

    assert (location.rule in [rule.id for rule in ALL_RULES if rule.edit]) == has_edit
