"""An instance of the application replaces the earlier one, and the lease removes it."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_rmqha import testing
from pytest_rmqha.application import containers
from pytest_rmqha.application.starting import create_application
from pytest_rmqha.errors import HarnessError
from tests.support.stages import make_stage

FILE = Path("app.yaml")


@pytest.fixture
def stage(monkeypatch):
    monkeypatch.setattr(containers, "RunningContainers", lambda *_: Mock())
    stage = make_stage()
    stage.stack = Mock()
    return stage


def list_calls(application):
    return [name for name, _, _ in application.containers.method_calls]


def test_lease_removes_the_containers_before_their_users(stage):
    application = create_application(stage, FILE)
    stage.clean_up.close()

    assert isinstance(application, testing.Application)
    assert list_calls(application) == ["copy_definitions", "create", "remove", "delete_users"]
    stage.stack.disposable.use_default_queue_type.assert_called_once_with(stage.cluster.vhost)


def test_restart_replaces_the_instance_and_keeps_its_definitions(stage):
    first = create_application(stage, FILE)
    second = create_application(stage, FILE, is_restart=True)

    assert list_calls(first)[-1] == "remove"
    assert list_calls(second) == ["create"]
    assert stage.applications == [first, second]


def test_application_needs_a_file(stage):
    with pytest.raises(HarnessError, match="--rmq-app"):
        create_application(stage)
