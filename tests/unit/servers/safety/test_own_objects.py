"""A run changes only its own objects."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.errors import HarnessError, ToolFailed, UserInputError
from pytest_rmqha.servers.cleaning import is_same_cluster, list_namesakes, remove_own_objects
from pytest_rmqha.servers.safety import consent
from pytest_rmqha.servers.safety.own_objects import RUN_TAG, RestrictedManagement
from tests.support.doubles.fake_servers import NODES, make_broker, make_facts


@pytest.fixture
def api(monkeypatch):
    monkeypatch.setattr(Management, "ask", Mock(return_value={"state": "running", "messages_ready": 3}))
    api = RestrictedManagement("198.18.0.1", "user", "password")
    api.record = Mock()
    return api


@pytest.mark.parametrize(
    "path", ["users/rmqha-load", "vhosts/rmqha.g4", "queues/rmqha.g4/q/get", "parameters/shovel/rmqha.g4/s"]
)
def test_own_objects_may_be_changed(api, path):
    api.ask("PUT", path)
    assert Management.ask.call_count == 1
    assert api.record.called == path.startswith(("users", "vhosts"))


@pytest.mark.parametrize(
    "path",
    [
        *("users/guest", "users/rmqha-admins", "users/rmqha.x", "vhosts/rmqha", "definitions", "cluster-name"),
        *("queues/%2F/rmqha.q/contents", "permissions/%2F/rmqha-admin", "parameters/rmqha.x/shop/s"),
        "queues/rmqha.g4/../shop/q",
    ],
)
def test_foreign_objects_are_only_read(api, path):
    for method in ("PUT", "POST", "DELETE"):
        with pytest.raises(ToolFailed, match="was not sent"):
            api.ask(method, path)
    api.ask("GET", path)
    assert Management.ask.call_count == 1


def test_foreign_queue_is_counted_from_its_statistics(api):
    assert api.counts("shop", "jobs") == (3, 0)


def test_cleaning_deletes_only_own_objects_of_the_confirmed_cluster():
    tags = {"guest": [], "rmqha-fan": [RUN_TAG], "rmqha-load": [], "rmqha-admin": ["administrator", RUN_TAG]}
    vhosts = ["/", "rmqha", "rmqha.a b", "rmqha.x"]
    server = make_broker(vhosts=vhosts, users=list(tags), user_tags=tags, admin_vhosts=["/", "rmqha.a b"])
    with pytest.raises(HarnessError, match="nothing was deleted"):
        remove_own_objects([server], "other")
    remove_own_objects([server], "orders")
    assert server.ssh.changes == ["rabbitmqctl delete_vhost 'rmqha.a b'", "rabbitmqctl delete_user rmqha-admin"]
    assert list_namesakes([server.survey]) == ["the user rmqha-load", "the virtual host rmqha.x"]


def test_administrator_of_the_user_with_our_name_marks_nothing():
    tags = {"rmqha-admin": ["administrator"]}
    server = make_broker(vhosts=["rmqha.x"], users=list(tags), user_tags=tags, admin_vhosts=["rmqha.x"])

    remove_own_objects([server], "orders")

    assert server.ssh.changes == []
    with pytest.raises(UserInputError, match=r"the virtual host rmqha\.x, without the mark of a run"):
        consent._require_no_traces([server], Mock())


@pytest.mark.parametrize(("tags", "sent"), [("", "rmqha-run"), ("monitoring", "monitoring,rmqha-run")])
def test_user_of_a_run_is_tagged(api, tags, sent):
    api.put_user("rmqha-load", "password", tags)

    _method, _path, body, _timeout = Management.ask.call_args.args
    assert body["tags"] == sent


@pytest.mark.parametrize(
    ("reported", "name", "members", "is_same"),
    [
        ("rabbit@mq2.example.org", "rabbit@mq1.example.org", NODES, True),
        ("rabbit@mq2.example.org", "rabbit@mq1.example.org", [], True),  # collected before members were recorded
        ("rabbit@mq2", "rabbit@staging1", [], False),
        ("billing", "rabbit@mq1", [], False),
        ("orders", "orders", ["rabbit@staging1"], False),
    ],
)
def test_cluster_is_identified_by_its_members(reported, name, members, is_same):
    facts = make_facts(identity=["rabbit@mq2", reported, "3.10.8", "25"])
    assert is_same_cluster(facts, name, members) == is_same
