"""Which shovels are followed, on which route, and why the others are not."""

import pytest

from pytest_rmqha.model.queues.passages import ShovelRouter
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.model.queues.sample import find_surplus
from pytest_rmqha.model.queues.shovel import read_shovels
from tests.support.inputs.definitions import bind, exchange, in_vhost, inventory, queue, shovel

BASE = (queue("a"), queue("b"), exchange("in", "topic"), exchange("out"), bind("out", "b", "good"))
TO_QUEUE = shovel("s", src_queue="a", dest_queue="b")
TO_EXCHANGE = shovel("s", src_queue="a", dest_exchange="out")
TO_C = shovel("s", src_queue="a", dest_queue="c")


def build_router(*entries):
    contents = inventory(*BASE, *entries)
    return ShovelRouter(contents, read_shovels(contents.parameters, ["rmq1", "198.18.0.1"]))


@pytest.mark.parametrize(
    ("uri", "vhost"),
    [
        ("amqp://", "/"),
        ("amqp:///shop", "shop"),
        ("amqp://u:secret@/%2F", "/"),
        ("amqps://u:secret@localhost:5671/shop?heartbeat=5", "shop"),
        (["amqp://u:secret@RMQ1/shop", "amqp://198.18.0.1/shop"], "shop"),
        (["amqp://rmq1/shop", "amqp://198.18.0.9/shop"], None),
        (["amqp:///shop", "amqp:///other"], None),
        ("amqp://u:secret/@rmq1", None),
    ],
)
def test_uri_gives_the_vhost_and_is_not_kept(uri, vhost):
    (parsed,) = build_router(shovel("s", src_queue="a", dest_uri=uri)).shovels

    assert parsed.destination_vhost == vhost
    assert "secret" not in repr(parsed)


@pytest.mark.parametrize(
    ("entries", "key", "end", "notes"),
    [
        ([TO_QUEUE], "a", "b", []),
        ([TO_QUEUE, bind("in", "a", "k"), bind("in", "b", "k")], "a", "b", []),
        ([TO_C, queue("c"), shovel("t", src_queue="c", dest_queue="b")], "a", "b", []),
        ([TO_EXCHANGE, bind("in", "a", "good")], "good", "b", []),
        ([TO_EXCHANGE, bind("in", "a", "bad")], "bad", None, []),
        ([TO_EXCHANGE, bind("in", "a", "#")], "good", "b", ["assumption"]),
        ([TO_EXCHANGE, bind("in", "a", "bad"), bind("in", "a", "good")], "good", "b", []),
        ([shovel("s", src_queue="a", dest_exchange="out", dest_exchange_key="bad")], "a", None, []),
        ([shovel("s", src_exchange="in", src_exchange_key="k", dest_queue="b")], "k", "b", []),
    ],
)
def test_passage_has_a_routing_key_and_a_destination(entries, key, end, notes):
    plan = build_router(*entries).plan()

    assert plan.passages[0].route.key == key
    assert getattr(plan.passages[0].trail.end, "name", None) == end
    assert [note.kind for note in plan.notes] == notes


@pytest.mark.parametrize(
    ("entries", "reason"),
    [
        ([TO_QUEUE, shovel("t", src_queue="b", dest_queue="a")], "cycle"),
        ([TO_QUEUE, shovel("t", src_queue="a", dest_queue="b")], "share"),
        ([TO_EXCHANGE], "publishers choose"),
        ([TO_EXCHANGE, bind("in", "a", "x.*")], "publishers choose"),
        ([TO_EXCHANGE, bind("in", "a", "good"), bind("in", "b", "good")], "copies"),
        ([shovel("s", src_queue="a", dest_exchange="in", dest_exchange_key="k")], "no binding"),
        ([shovel("s", src_queue="a", dest_queue="b", src_delete_after=5)], "deletes itself"),
        ([shovel("s", src_queue="a", dest_protocol="amqp10")], "amqp10"),
        ([TO_C, queue("c", message_ttl=10)], "message-ttl"),
        ([TO_C, queue("c", "stream")], "classic or quorum"),
        ([shovel("s", src_queue="a", dest_queue="lossy"), queue("lossy")], "lossy_queues"),
    ],
)
def test_shovel_that_cannot_be_judged_is_listed_with_its_reason(entries, reason):
    plan = build_router(*entries).plan([LossyQueues("lossy", "samples")])

    assert plan.passages == []
    assert reason in plan.notes[0].text


@pytest.mark.parametrize(
    ("entries", "keys"),
    [
        ([TO_QUEUE], []),
        ([shovel("s", src_queue="a", dest_queue="b", reconnect_delay=0)], []),
        ([shovel("s", src_queue="a", dest_queue="b", ack_mode="on-publish")], ["ack-mode"]),
        ([shovel("s", src_exchange="in", src_exchange_key="k", dest_queue="b")], ["src-exchange"]),
        ([TO_EXCHANGE, bind("in", "a", "bad"), bind("in", "a", "good")], ["dest-exchange"]),
    ],
)
def test_setting_that_loses_messages_is_found_unless_the_destination_is_lossy(entries, keys):
    router = build_router(*entries)

    assert [setting.key for _, setting in router.plan().lossy_settings] == keys
    assert router.plan([LossyQueues("^b$", "samples")]).lossy_settings == []


@pytest.mark.parametrize("setting", [{}, {"ack_mode": "no-ack"}, {"reconnect_delay": 0}, {"reconnect_delay": 300}])
def test_risk_later_in_a_chain_rules_out_the_failover(setting):
    plan = build_router(TO_C, queue("c"), shovel("t", src_queue="c", dest_queue="b", **setting)).plan()

    assert bool(plan.passages[0].failover_obstacle) == bool(setting)


def test_queue_load_avoids_a_route_that_is_copied_to_a_queue_of_the_same_name():
    copying_shovel = shovel("s", src_exchange="out", src_exchange_key="good", dest_uri="amqp:///other", dest_queue="b")
    plan = build_router(copying_shovel, *in_vhost("other", queue("b"))).reroute(make_plan(inventory(*BASE)))

    assert plan.targets[1].route == Route("", "b")


def test_sample_keeps_the_destination_of_a_shovel():
    surplus = find_surplus(make_plan(inventory(*BASE, queue("c"))), 1, build_router(TO_QUEUE).list_needed_queues())

    assert [spare.name for spare in surplus] == ["c"]
