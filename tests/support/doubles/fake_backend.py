"""A pytest plugin that starts a fake stack for a session. Load it with ``-p``, after calling ``set_balancer``.

It stands in for the container engine at the ``Backend`` protocol, so the session's own code runs unchanged.
"""

import json
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers import backend
from tests.support.doubles.fakes import FakeStack, World

DESCRIPTION = Path("fake-stack.json")


def set_balancer(*, image_id, haproxy):
    """Set what the balancer runs in later sessions in the current folder. The tag of its image stays the same."""
    facts = {"image_tags": {"lb1": "mine:latest"}, "images": {"lb1": image_id}, "stack": {"haproxy": haproxy}}
    DESCRIPTION.write_text(json.dumps(facts))


class FakeManagedStack(FakeStack):
    """Adds the methods with which a session starts, describes and removes its stack."""

    def follow_load(self, _listener):
        pass

    def describe_files(self):
        return {}

    def run_preflight(self, _settings):
        return []

    def start(self, _settings):
        pass

    def describe_stack(self, _application):
        return json.loads(DESCRIPTION.read_text())

    def down(self):
        pass


def pytest_configure(config):
    patch = pytest.MonkeyPatch()
    patch.setattr(backend, "validate_machine", lambda *_: None)
    patch.setattr(backend, "make_stack", lambda *_: FakeManagedStack(World()))
    config.add_cleanup(patch.undo)


@pytest.fixture(autouse=True)
def started_stack(rmq_stack):
    return rmq_stack
