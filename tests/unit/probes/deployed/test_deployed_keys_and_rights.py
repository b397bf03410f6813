"""G27 and G28: what is tried for the deployed files' clients, and which losses are only the broker's."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Definitions
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.deployed import keys
from pytest_rmqha.probes.deployed.keys import publish_deployed_keys
from pytest_rmqha.probes.deployed.rights import STAND_IN, try_deployed_rights
from tests.support.inputs.definitions import bind, exchange, export, queue
from tests.support.stages import make_stage

OBJECTS = (exchange("events", "topic"), queue("orders"))
PAID = bind("events", "orders", "order.paid")
WIDENED = bind("events", "orders", "order.*")
USER = ("users", {"name": "app"})


def permit(configure="", write="^events$", read="^orders$"):
    return "permissions", {"user": "app", "configure": configure, "write": write, "read": read}


class Broker:
    """Has the given definitions. It routes each message to ``reached``, and refuses the rights in ``refused``."""

    def __init__(self, entries, *, reached=(), refused=(), error=None):
        self.api = self
        self.definitions = export(*entries)
        self.reached, self.refused, self.error = reached, refused, error
        self.tried, self.requests, self.evaluated = [], [], []
        self.stand_ins = []

    def answers(self):
        return True

    def evaluate(self, expression):
        self.evaluated.append(expression)

    def get(self, path, _timeout):
        return self.definitions.get(path.partition("?")[0].replace("-", "_"), [])

    def put_user(self, user, _password):
        self.requests.append(("PUT", f"users/{user}", None))

    def ask(self, method, path, body=None, timeout=None):
        self.requests.append((method, path, body))

    def trace_routes(self, _vhost, routes):
        if self.error:
            raise self.error
        return {} if self.reached is None else dict.fromkeys(routes, frozenset(self.reached))

    def try_rights(self, user, _password, _vhost, rights):
        if self.error:
            raise self.error
        self.stand_ins.append(user)
        self.tried += map(str, rights)
        return {right for right in rights if str(right) in self.refused}


def read(entries, series="4.2"):
    text = json.dumps(export(*entries), indent=1)
    file = ConfigFile("definitions.json", Path("definitions.json"), "", text.encode(), 0o644)
    return SimpleNamespace(series=Series(series), stack=SimpleNamespace(definitions=Definitions((file,), None)))


def run(experiment, broker, old, new, new_series="4.2"):
    stage = make_stage(nodes=[broker])
    stage.stack.configuration = SimpleNamespace(definitions=[])
    return experiment(stage, read(old), read(new, new_series))


def publish(old, new, **behaviour):
    return run(publish_deployed_keys, Broker(new, **behaviour), old, new)


def count(tally):
    return tally.kept, tally.lost_as_planned, tally.lost_on_broker


def test_key_that_arrives_is_kept():
    tally = publish([*OBJECTS, PAID], [*OBJECTS, WIDENED], reached=["orders"])

    assert count(tally) == (1, 0, 0)
    assert not tally.losses


def test_route_that_the_files_lose_is_left_to_the_plan():
    tally = publish([*OBJECTS, PAID], [*OBJECTS, bind("events", "orders", "order.piad")])

    assert count(tally) == (0, 1, 0)
    assert not tally.losses


def test_route_that_only_the_broker_loses_is_a_loss_with_both_lines():
    (loss,) = publish([*OBJECTS, PAID], [*OBJECTS, WIDENED]).losses

    assert loss.subject == (
        'on the broker: route from exchange events in vhost shop to queue orders in vhost shop: key "order.paid"'
    )
    assert (loss.before.text, loss.after.text) == ('"routing_key": "order.paid"', '"routing_key": "order.*"')


def test_unchanged_route_is_lost_only_by_another_series():
    entries = [*OBJECTS, PAID]

    same = run(publish_deployed_keys, Broker(entries), entries, entries)
    upgraded = run(publish_deployed_keys, Broker(entries), entries, entries, new_series="4.3")

    assert count(same) == (0, 0, 0)
    assert "no effect of the change" in same.notes[0].text
    assert count(upgraded) == (0, 0, 1)


@pytest.mark.parametrize(("arguments", "is_lost"), [({}, False), ({"alternate-exchange": "rest"}, True)])
def test_new_binding_can_take_a_route_only_from_an_alternate(arguments, is_lost):
    events = ("exchanges", {"name": "events", "type": "topic", "arguments": arguments})
    old = [events, queue("orders"), PAID]

    tally = publish(old, [*old, queue("new"), bind("events", "new", "order.sent")])

    assert bool(tally.losses) is is_lost


def commands(kind):
    bindings = (bind("commands", "orders", "pay"), bind("commands", "refunds", "refund"))
    return [exchange("commands", kind), queue("orders"), queue("refunds"), *bindings]


def test_further_queues_that_the_files_show_are_counted_and_left_to_the_plan():
    tally = publish(commands("direct"), commands("fanout"), reached=["orders", "refunds"])

    assert (tally.further_as_planned, tally.further_on_broker) == (2, 0)
    assert "2 new" in tally.summarise("routes", "route").reason
    assert not tally.losses


def test_further_queue_that_only_the_broker_shows_is_a_loss_at_the_new_type():
    tally = publish(commands("direct"), commands("topic"), reached=["orders", "refunds"])

    assert len(tally.losses) == 2
    assert (tally.losses[0].before.text, tally.losses[0].after.text) == ('"type": "direct"', '"type": "topic"')


def test_further_queue_is_no_loss_without_a_new_type_or_if_it_is_new():
    old = commands("direct")
    subscribed = [*old, bind("commands", "refunds", "pay")]

    assert not publish(old, subscribed, reached=["orders", "refunds"]).losses
    assert not publish([*OBJECTS, PAID], [*OBJECTS, PAID, queue("new")], reached=["orders", "new"]).losses


def test_pass_names_what_it_has_left_out():
    entries = [*OBJECTS, PAID, queue("absent"), bind("events", "absent", "order.sent")]

    tally = run(publish_deployed_keys, Broker([*OBJECTS, PAID], reached=["orders"]), entries, entries)

    assert "queue absent" in tally.summarise("routes", "route").reason


def test_keys_of_a_changed_exchange_are_published_first(monkeypatch):
    monkeypatch.setattr(keys, "MAX_MESSAGES", 1)
    unchanged = [exchange("audit"), bind("audit", "orders", "seen"), *OBJECTS]

    (loss,) = publish([*unchanged, PAID], [*unchanged, WIDENED]).losses

    assert "order.paid" in loss.subject


def test_tracer_that_reports_nothing_leaves_the_routes_undecided():
    tally = publish([*OBJECTS, PAID], [*OBJECTS, WIDENED], reached=None)

    assert tally.summarise("routes", "route").outcome is Outcome.UNDECIDED


def test_retired_queue_is_not_tried():
    tally = publish([*OBJECTS, PAID], [exchange("events", "topic")])

    assert not tally.tried
    assert not tally.notes


@pytest.mark.parametrize(
    ("broker", "why"),
    [
        (Broker([exchange("events", "topic")]), "the copy lacks it"),
        (Broker([queue("orders")]), "the copy lacks an exchange"),
        (Broker(OBJECTS, reached=None), "did not trace"),
    ],
)
def test_route_that_cannot_be_tried_is_neither_kept_nor_lost(broker, why):
    tally = run(publish_deployed_keys, broker, [*OBJECTS, PAID], [*OBJECTS, WIDENED])

    assert not tally.tried
    assert why in tally.notes[0].text


def test_tracer_is_stopped_after_an_error():
    broker = Broker(OBJECTS, error=ToolFailed("no answer"))

    with pytest.raises(ToolFailed):
        run(publish_deployed_keys, broker, [*OBJECTS, PAID], [*OBJECTS, PAID])

    assert "rabbit_trace:stop" in broker.evaluated[-1]


def test_deployed_rights_are_tried_with_the_permissions_on_the_broker():
    topic = ("topic_permissions", {"user": "app", "exchange": "events", "write": "^{username}|paid", "read": ""})
    new = [*OBJECTS, PAID, USER, permit(write=".*"), topic]
    broker = Broker(new)

    tally = run(try_deployed_rights, broker, [*OBJECTS, PAID, USER, permit()], new)

    assert set(broker.tried) == {
        "log in to vhost shop",
        "read queue orders in vhost shop",
        "write exchange events in vhost shop",
        "write key order.paid of exchange events in vhost shop",
    }
    assert count(tally) == (4, 0, 0)
    _user, permission, topic_permission, *removals = broker.requests
    assert permission[2]["write"] == ".*|^rmqha-absent$"
    assert topic_permission[2]["write"] == "^app|paid"
    assert [path for _, path, _ in removals] == [f"users/{STAND_IN}-0"]


def test_no_stand_in_serves_two_users():
    other = [("users", {"name": "other"}), ("permissions", {**permit()[1], "user": "other"})]
    files = [*OBJECTS, USER, permit(), *other]
    broker = Broker(files)

    run(try_deployed_rights, broker, files, files)

    assert len(set(broker.stand_ins)) == 2


def test_right_that_the_files_lose_is_left_to_the_plan():
    new = [*OBJECTS, USER]

    tally = run(try_deployed_rights, Broker(new), [*new, permit()], new)

    assert count(tally) == (0, 3, 0)
    assert not tally.losses


def test_refusal_is_a_loss_only_under_a_changed_pattern():
    new = [*OBJECTS, USER, permit(read="^order")]
    broker = Broker(new, refused=["read queue orders in vhost shop", "write exchange events in vhost shop"])

    tally = run(try_deployed_rights, broker, [*OBJECTS, USER, permit()], new)

    (loss,) = tally.losses
    assert loss.subject == "on the broker: rights of user app: read queue orders in vhost shop"
    assert (loss.before.text, loss.after.text) == ('"read": "^orders$"', '"read": "^order"')
    assert "unchanged patterns" in tally.notes[0].text


def test_permission_that_did_not_reach_the_broker_loses_the_login():
    files = [*OBJECTS, USER, permit()]

    (loss,) = run(try_deployed_rights, Broker(OBJECTS), files, files).losses

    assert loss.subject == "on the broker: rights of user app: log in to vhost shop"


def test_stand_in_is_deleted_after_an_error():
    files = [*OBJECTS, USER, permit()]
    broker = Broker(files, error=ToolFailed("no answer"))

    with pytest.raises(ToolFailed):
        run(try_deployed_rights, broker, files, files)

    assert broker.requests[-1] == ("DELETE", f"users/{STAND_IN}-0", None)
