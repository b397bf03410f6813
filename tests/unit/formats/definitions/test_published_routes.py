"""The messages that stand for all routes of some definitions."""

import itertools
import json
import re
from pathlib import Path

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Definitions
from pytest_rmqha.formats.definitions.published_routes import list_published_routes
from pytest_rmqha.model.queues.topics import TopicTree


def exchange(name, kind, **fields):
    return {"vhost": "/", "name": name, "type": kind, **fields}


def binding(source, destination, key="", to="queue", arguments=None):
    ends = {"source": source, "destination": destination, "destination_type": to}
    return {"vhost": "/", **ends, "routing_key": key, "arguments": arguments or {}}


def list_routes(**sections):
    content = json.dumps({"queues": [{"vhost": "/", "name": "q"}], **sections}).encode()
    definitions = Definitions((ConfigFile("d.json", Path("d.json"), "", content, 0o644),), None)
    return [witness.route for witness in list_published_routes(definitions)]


def test_wildcard_gets_keys_of_several_lengths():
    routes = list_routes(exchanges=[exchange("e", "topic")], bindings=[binding("e", "q", "order.#")])

    assert [route.key for route in routes][:3] == ["order", "order.rmqha", "order.rmqha.rmqha"]


def test_key_suits_the_bindings_of_two_exchanges_and_none_is_published_to_an_internal_one():
    routes = list_routes(
        exchanges=[exchange("outer", "topic"), exchange("inner", "topic", internal=True)],
        bindings=[binding("outer", "inner", "order.*", to="exchange"), binding("inner", "q", "*.eu")],
    )

    assert [(route.exchange, route.key) for route in routes] == [("outer", "order.eu")]


def test_each_alternative_header_gets_a_message():
    arguments = {"x-match": "any", "a": 1, "b": "two"}

    routes = list_routes(exchanges=[exchange("e", "headers")], bindings=[binding("e", "q", arguments=arguments)])

    assert [route.headers for route in routes] == [(("a", 1),), (("b", "two"),)]


def test_alternate_exchange_of_a_policy_is_followed():
    routes = list_routes(
        exchanges=[exchange("e", "direct"), exchange("rest", "fanout", internal=True)],
        bindings=[binding("rest", "q")],
        policies=[{"vhost": "/", "name": "p", "pattern": "^e$", "definition": {"alternate-exchange": "rest"}}],
    )

    assert [route.exchange for route in routes] == ["e"]


def test_topic_tree_agrees_with_regular_expressions():
    patterns = [words for length in range(4) for words in itertools.product("a*#", repeat=length)]
    tree = TopicTree()
    for words in patterns:
        tree.add(".".join(words), words)

    for length in range(5):
        for key in itertools.product("ab", repeat=length):
            expressions = {words: "".join(words).replace("*", ".").replace("#", ".*") for words in patterns}
            expected = [words for words in patterns if re.fullmatch(expressions[words], "".join(key))]
            assert sorted(tree.find(".".join(key))) == sorted(expected)
