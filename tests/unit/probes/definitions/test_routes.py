"""G15: the routes that are published on, and the verdicts on the brokers' answers."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.clients.management import NoAnswer
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.queues.plan import build_routers
from pytest_rmqha.probes.definitions.routes import (
    check_exchange_types,
    check_routes,
    count_routes,
    find_missing_types,
    publish_on_routes,
)
from tests.support.inputs.definitions import bind, exchange, inventory, queue
from tests.support.stages import make_stage

HASH = "x-consistent-hash"
SHARDS = (exchange("e", HASH), queue("q"), bind("e", "q", "1"))
DIRECT = (exchange("e"), queue("q"), bind("e", "q", "1"))
NOT_FOUND = ToolFailed(f"POST /api/exchanges/shop/e/publish: 400 exchange type {HASH} not found")
FULL = ToolFailed("POST /api/exchanges/shop/e/publish: 400 Unable to publish message. Check queue limits.")


class Broker:
    """Gives ``answer`` to a message for the exchange e, and routes all others."""

    def __init__(self, name, answer=True, types=("direct", HASH)):
        self.name, self.answer, self.types, self.api, self.purged = name, answer, types, self, []

    def __str__(self):
        return self.name

    def answers(self):
        return True

    def get(self, *_):
        return {"exchange_types": [{"name": name} for name in self.types]}

    def ask(self, method, path, *_, **__):
        if method == "DELETE":
            return self.purged.append(path)
        if "/e/" in path and isinstance(self.answer, Exception):
            raise self.answer
        return {"routed": "/e/" not in path or self.answer}


def publish(entries, *brokers):
    results, notes = publish_on_routes(make_stage(nodes=brokers), inventory(*entries))
    missing_types = find_missing_types(brokers, inventory(*entries))
    return SimpleNamespace(results=results, notes=notes, missing_types=missing_types)


def test_every_binding_and_alternate_exchange_has_a_route():
    entries = (
        *(exchange("hash", HASH), exchange("inner", internal=True), exchange("idle"), exchange("amq.topic", "topic")),
        exchange("front", "topic", arguments={"alternate-exchange": "idle"}),
        *(queue("q"), queue("log", "stream"), bind("hash", "q", "1"), bind("front", "log", "a.*")),
        *(bind("front", "inner", "b.#", to="exchange"), bind("inner", "q", "b.c")),
    )

    routes = {(route.exchange, route.key) for route in build_routers(inventory(*entries))["shop"].list_routes()}

    assert routes == {
        *(("front", key) for key in ("a.rmqha", "b.rmqha", "b.c", "rmqha-unbound")),
        *(("hash", "1"), ("idle", "rmqha-unbound"), ("", "log")),
    }


def test_missing_plugin_fails_naming_the_brokers_file():
    observation = publish(SHARDS, Broker("rmq1"), Broker("rmq3", NOT_FOUND, ["direct"]))
    file = ConfigFile("enabled_plugins", Path("mine/rmq3/enabled_plugins"), "", b"% own\n[rabbitmq_management].", 0)

    routes = check_routes(observation.results)
    types = check_exchange_types(observation.missing_types, SimpleNamespace(config_files={"rmq3": [file]}))

    assert (routes.outcome, types.outcome) == (Outcome.BROKEN, Outcome.BROKEN)
    assert f'exchange e in vhost shop with key "1" failed through rmq3: 400 exchange type {HASH}' in routes.reason
    assert [location.position for location in types.locations] == ["mine/rmq3/enabled_plugins:2"]


def test_missing_plugin_of_an_internal_exchange_is_found():
    observation = publish(
        (exchange("e", HASH, internal=True), queue("q")), Broker("rmq1"), Broker("rmq2", types=["direct"])
    )

    assert observation.missing_types == {"rmq2": [HASH]}


@pytest.mark.parametrize(
    ("entries", "answers", "outcome", "kind"),
    [
        (SHARDS, (True, True), Outcome.HELD, "tested"),
        (DIRECT, (True, FULL), Outcome.HELD, "tested"),
        (DIRECT, (True, False), Outcome.BROKEN, "not_tested"),
        (DIRECT, (False, False), Outcome.BROKEN, "not_tested"),
        (SHARDS, (True, False), Outcome.HELD, "not_tested"),
        (SHARDS, (False, False), Outcome.HELD, "not_tested"),
        (SHARDS, (NOT_FOUND, NOT_FOUND), Outcome.UNDECIDED, "not_tested"),
        ((exchange("e"), queue("q", expires=500), bind("e", "q")), (True, False), Outcome.HELD, "not_tested"),
        ((exchange("e"),), (False, False), Outcome.UNDECIDED, "not_tested"),
    ],
)
def test_brokers_are_judged_by_their_differences(entries, answers, outcome, kind):
    observation = publish(entries, *(Broker(f"rmq{n}", answer) for n, answer in enumerate(answers)))

    assert check_routes(observation.results).outcome is outcome
    assert {note.kind for note in observation.notes} == {kind}


def test_pass_counts_and_lists_the_routes_that_could_not_be_tried():
    entries = (exchange("e", "x-local-random"), queue("q"), bind("e", "q", "1"))
    observation = publish(entries, Broker("rmq1"), Broker("rmq2", False))

    verdict = check_routes(observation.results, count_routes(inventory(*entries)))

    assert verdict.reason == "1 route worked through every broker; 1 route could not be tried"
    note = observation.notes[-1]
    assert (note.kind, note.names) == ("not_tested", ('exchange e in vhost shop with key "1"',))
    assert note.text.startswith("1 of 2 routes")


def test_pass_counts_the_routes_beyond_the_limit():
    entries = (exchange("busy"), queue("q"), *(bind("busy", "q", str(key)) for key in range(400)))
    observation = publish(entries, Broker("rmq1"))

    verdict = check_routes(observation.results, count_routes(inventory(*entries)))

    assert verdict.reason == "300 routes worked through every broker; 101 routes could not be tried"


def test_unreachable_api_is_undecided_and_queues_are_still_purged():
    first = Broker("rmq1")

    with pytest.raises(NoAnswer):
        publish(SHARDS, first, Broker("rmq2", NoAnswer("timed out")))

    assert first.purged == ["queues/shop/q/contents"]


def test_each_exchange_is_tried_when_there_are_too_many_routes():
    many = (exchange("busy"), *(bind("busy", "q", str(key)) for key in range(400)))

    observation = publish((*many, *SHARDS), Broker("rmq1"), Broker("rmq2", NOT_FOUND))

    assert check_routes(observation.results).outcome is Outcome.BROKEN
    assert observation.notes[-1].text.startswith("102 of 402 routes")
