"""The baseline checks that need no stack: user queues, missing resources and open endpoints."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.probes.balancers.spread import parse_slowstart
from pytest_rmqha.probes.definitions.declared_resources import expected_entries, find_missing
from pytest_rmqha.probes.ports import open_endpoints
from pytest_rmqha.scenarios.user_queues.declared_queues import with_policies
from tests.support.doubles.fakes import World
from tests.support.inputs.definitions import bind, export, policy, queue

A, B, C = "rabbit@host1", "rabbit@host2", "rabbit@host3"


def test_queue_is_read_once_the_broker_reports_its_policies() -> None:
    fresh = {"vhost": "orders", "name": "ha.q", "durable": True, "node": A}
    nobodys = {"vhost": "rmqha.x", "name": "q", "durable": True, "node": A}
    reported = {**fresh, "policy": "ha", "effective_policy_definition": {"ha-mode": "all"}}
    answers = [[fresh, nobodys], [reported, nobodys], [reported, nobodys]]
    api = SimpleNamespace(queues=lambda: answers.pop(0))

    cluster = SimpleNamespace(any_answering=lambda: SimpleNamespace(api=api, evaluate=lambda _: "{error,undef}"))

    (queue,) = with_policies(cluster, lambda queue: queue["vhost"] == "orders")

    assert queue == reported
    assert len(answers) == 1, "only theirs are waited for"


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("server rmq1 198.18.40.40:5672 check slowstart 30s", 30.0),
        ("default-server slowstart 1m inter 2s", 60.0),
        ("server rmq1 198.18.40.40:5672 slowstart 500", 0.5),
        ("# slowstart 30s", 0.0),
        ("server rmq1 198.18.40.40:5672 check", 0.0),
    ],
)
def test_distribution_is_measured_once_a_server_has_its_full_weight(text: str, seconds: float) -> None:
    assert parse_slowstart(["frontend amqp", text]) == seconds


def test_missing_declared_resources_are_named() -> None:
    world = World()
    world.apis[0].put_vhost("orders")
    world.has_queue("ha.orders", vhost="orders", durable=True)
    body = {
        "vhosts": [{"name": "orders"}],
        "users": [{"name": "app", "password_hash": "x"}],
        "queues": [{"name": "ha.orders", "vhost": "orders", "durable": False}],
    }

    text = json.dumps(body, indent=1)
    place = {name: text.splitlines().index(f'   "name": "{name}",') + 1 for name in ("app", "ha.orders")}
    file = ConfigFile("definitions.json", Path("/mine/definitions.json"), "", text.encode(), 0o644)

    missing = list(
        find_missing(
            world.nodes[0],
            expected_entries([file], ()),
        )
    )

    assert missing == [
        ("users: name app", f"/mine/definitions.json:{place['app']}"),
        ("queues: name ha.orders, vhost orders, durable False", f"/mine/definitions.json:{place['ha.orders']}"),
    ]


def test_queues_that_delete_themselves_and_their_bindings_need_not_exist() -> None:
    queues = queue("kept"), queue("a", auto_delete=True), queue("b", expires=600_000), queue("c"), queue("metrics")
    body = export(*queues, policy("p", "^c$", expires=1), bind("x", "kept"), bind("x", "b"))
    file = ConfigFile("d.json", Path("d.json"), "", json.dumps(body).encode(), 0o644)

    expected = expected_entries([file], [LossyQueues("^metrics", "by design")])

    assert [entry.get("name") or entry["destination"] for _, _, entry in expected] == ["shop", "kept", "kept", "p"]


@pytest.mark.parametrize(
    ("url", "user", "code", "statistics", "output"),
    [
        ("http://v:8888/haproxy-stats", "", 200, True, "requires no login"),
        ("http://v:8888/haproxy-stats", "", 401, False, ""),
        ("http://v:15672/api/whoami", "guest:guest", 200, False, "guest can log in"),
        ("http://v:15672/api/whoami", "guest:guest", 401, False, ""),
        ("http://v:15672/api/overview", "", 200, False, "requires no login"),
        ("http://v:15672/", "", 200, False, ""),
        ("http://v:8080/", "", 200, False, ""),
    ],
)
def test_endpoint_is_open_if_it_admits_an_unauthorised_client(
    url: str, user: str, code: int, statistics: bool, output: str
) -> None:
    sentence = open_endpoints._describe_open_endpoint(url, user, code, statistics)

    assert output in sentence if output else sentence == ""
