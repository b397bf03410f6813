"""A policy that the API does not report yet is read from the broker, never guessed."""

import base64
import importlib
import json
from types import SimpleNamespace

import pytest

FRESH = {"vhost": "v", "name": "qü", "online": ["rabbit@a"]}
ROWS = [["v", "qü", "short", {"message-ttl": 5}], ["w", "qü", None, {}]]
OUTPUT = f'<<"{base64.b64encode(json.dumps(ROWS).encode()).decode()}">>\n'


@pytest.mark.parametrize(
    ("queue", "output", "added"),
    [
        (FRESH, OUTPUT, {"policy": "short", "effective_policy_definition": {"message-ttl": 5}}),
        (FRESH, "{error,undef}", {}),
        ({**FRESH, "name": "unknown"}, OUTPUT, {}),
        ({**FRESH, "effective_policy_definition": {}}, OUTPUT, {}),
        ({"vhost": "v", "name": "qü"}, OUTPUT, {}),
    ],
    ids=["fresh", "no answer", "not known there", "already reported", "its replicas lag, too"],
)
def test_only_a_lagging_policy_is_added(queue, output, added):
    completed = importlib.import_module("pytest_rmqha.scenarios.user_queues.declared_queues").fill_in_policies

    assert list(completed([queue], SimpleNamespace(evaluate=lambda _: output))) == [{**queue, **added}]
