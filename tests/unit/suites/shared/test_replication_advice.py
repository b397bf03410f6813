"""A queue without enough replicas gets the change for its type and release series."""

import importlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.releases.series import Series

PRIORITY = {"arguments": {"x-max-priority": 5}}
MIRRORS = {"slave_nodes": ["b"], "synchronised_slave_nodes": ["b"]}


@pytest.fixture
def prepare():
    """Return a function that gives the checks of a stack with one queue, and that queue."""

    def make(series, fields, *, is_defined=True):
        entry = {"vhost": "agents", "name": "tasks", "durable": True, "node": "a", **fields}
        content = json.dumps({"queues": [entry] if is_defined else []}, indent=1).encode()
        file = ConfigFile("definitions.json", Path("mine/definitions.json"), "", content, 0)
        files = SimpleNamespace(definitions=[file])
        stack = SimpleNamespace(suspects=lambda _: (), configuration=files, series=Series(series, may_mirror=False))
        return importlib.import_module("pytest_rmqha.probes.queues.queue_checks").QueueChecks(stack), Queue.from_api(
            entry
        )

    return make


@pytest.mark.parametrize(
    ("series", "fields", "advice"),
    [
        ("4.3", {}, 'does not replicate classic queues. Declare the queue with "x-queue-type": "quorum". An existing'),
        ("4.3", PRIORITY, "and without x-max-priority. A quorum queue always has the priorities 0 to 31"),
        ("4.2", PRIORITY, "and without x-max-priority. A quorum queue always has two priorities"),
        ("4.0", {"auto_delete": True, "arguments": {"x-queue-mode": "lazy"}}, "without x-queue-mode, auto_delete"),
        ("4.0", {"arguments": {"x-overflow": "reject-publish-dlx"}}, "Replace reject-publish-dlx"),
        ("3.13", {}, 'Or declare it with "x-queue-type": "quorum"'),
        ("3.13", PRIORITY, "copies its backlog. Quorum queues have no priorities"),
        ("3.10", {"policy": "limits"}, "in the policy limits"),
        ("3.10", MIRRORS | PRIORITY, "Upgrade to RabbitMQ 4.0"),
        ("3.10", MIRRORS, "A mirrored queue can lose messages"),
        ("4.3", {"type": "quorum", "members": ["a"]}, "rabbitmq-queues add_member"),
        ("4.3", {"type": "stream", "members": ["a"]}, "rabbitmq-streams add_replica"),
        ("4.3", {"type": "quorum", "members": ["a", "b", "c"]}, "has enough replicas"),
    ],
)
def test_declaration_comes_with_the_change_for_its_type_and_series(prepare, series, fields, advice):
    checks, queue = prepare(series, fields)

    (location,) = checks.diagnose_replication([queue]).locations

    assert location.position == "mine/definitions.json:5"
    assert advice in location.fix


def test_queue_that_no_file_declares_gets_the_change_too(prepare):
    checks, queue = prepare("4.3", {}, is_defined=False)

    assert '"x-queue-type": "quorum"' in checks.check_replicas([queue], 3).fix


def test_auto_delete_is_not_advised_on_as_a_limit(prepare):
    checks, queue = prepare("3.13", {"auto_delete": True})
    loss = importlib.import_module("pytest_rmqha.probes.queues.queue_checks").QueueLoss(checks.stack)

    (location,) = loss.locate_drops(queue, ["auto_delete"])

    assert location.fix.startswith('Declare the queue with "auto_delete": false')
    assert "let its consumers empty it, and only then delete it" in location.fix
