"""A test's virtual host gets the policies and the default queue type of one of the stack's, and nothing else."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.startup.definitions import copy_policies
from pytest_rmqha.errors import UserInputError


@pytest.fixture
def api():
    api = Mock()
    api.get.return_value = [{"name": "/"}, {"name": "shop", "default_queue_type": "quorum"}, {"name": "own"}]
    api.definitions.return_value = {
        "policies": [{"vhost": "shop", "name": "ha"}, {"vhost": "/", "name": "other"}],
        "parameters": [
            {"vhost": "shop", "component": "operator_policy", "name": "cap"},
            {"vhost": "shop", "component": "shovel", "name": "to-production"},
        ],
        "queues": [{"vhost": "shop", "name": "orders"}],
    }
    return api


def test_policies_and_queue_type_are_copied(api):
    copy_policies(api, "shop", "own")

    copies = {
        "policies": [{"vhost": "own", "name": "ha"}],
        "parameters": [{"vhost": "own", "component": "operator_policy", "name": "cap"}],
    }
    assert [call.args for call in api.ask.call_args_list] == [
        ("PUT", "vhosts/own", {"default_queue_type": "quorum"}),
        ("POST", "definitions", copies),
    ]


def test_unknown_virtual_host_is_refused_with_the_known_ones(api):
    with pytest.raises(UserInputError, match=r"rmq_vhost_like: got shpo; expected a vhost of the stack \(/, shop\)"):
        copy_policies(api, "shpo", "own")
