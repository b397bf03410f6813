"""What the script imports, removes and replaces, and which queue gets the messages of a replaced one."""

import pytest

from pytest_rmqha.upgrade.corrections import Corrections, plan_corrections
from tests.support.upgrade_sources import make_sources
from tests.support.upgrades import ORDERS, define_exchange, define_policy, define_queue

QUORUM = {"x-queue-type": "quorum"}


@pytest.fixture
def compare(tmp_path):
    def compare(old, new, queue_type="classic"):
        old_sources = make_sources(tmp_path / "old", **old)
        new_sources = make_sources(tmp_path / "new", **new)
        return plan_corrections(old_sources, new_sources, {ORDERS: queue_type})

    return compare


def define_routes(routing_keys, **properties):
    """Return the definitions of these queues. One whose key is None has no binding."""
    binding = {"vhost": "shop", "source": "events", "destination_type": "queue"}
    return {
        "exchanges": [define_exchange()],
        "queues": [define_queue(name, **properties) for name in routing_keys],
        "bindings": [{**binding, "destination": name, "routing_key": key} for name, key in routing_keys.items() if key],
    }


def test_equal_definitions_need_no_correction(compare):
    definitions = define_routes({"orders": "a"})

    assert compare(definitions, definitions) == Corrections()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "successors"),
    [
        pytest.param({"orders": "a"}, {"orders": "b", "sales": "a"}, ["orders"], id="same name"),
        pytest.param({"orders": "a"}, {"sales": "a"}, ["sales"], id="same bindings"),
        pytest.param({"orders": "a"}, {"orders.new": "b"}, [None], id="other bindings"),
        pytest.param({"orders": "a"}, {"audit": "a", "orders.new": "a"}, ["orders.new"], id="name decides"),
        pytest.param({"orders": "a"}, {"audit": "a", "sales": "a"}, [None], id="two candidates"),
        pytest.param({"orders": "a", "mail": "a"}, {"sales": "a"}, [None, None], id="two claims"),
        pytest.param({"orders": None}, {"orders.new": None}, ["orders.new"], id="unbound with a derived name"),
        pytest.param({"orders": None}, {"sales": None}, [None], id="unbound with another name"),
    ],
)
def test_queue_has_a_successor_only_if_one_is_possible(compare, old, new, successors):
    replacements = compare(define_routes(old), define_routes(new, arguments=QUORUM)).replacements

    assert [replacement.successor and replacement.successor["name"] for replacement in replacements] == successors


def test_dead_letter_queue_is_no_successor(compare):
    policy = define_policy({"dead-letter-exchange": "", "dead-letter-routing-key": "orders.dead"})

    (replacement,) = compare({}, {"queues": [define_queue("orders.dead")], "policies": [policy]}).replacements

    assert replacement.successor is None


def test_replaced_queue_is_imported_with_its_unchanged_bindings(compare):
    old = define_routes({"orders": "a"}) | {"policies": [define_policy({"ha-mode": "all"})]}
    new = define_routes({"orders": "a"}, arguments=QUORUM)

    corrections = compare(old, new)

    assert corrections.imports == {"queues": new["queues"], "bindings": new["bindings"]}
    assert corrections.removed_parameters == [("policy", "shop", "rules")]


def test_streams_and_exchanges_are_never_deleted(compare):
    new = {"queues": [], "exchanges": [define_exchange(type="fanout")]}

    corrections = compare({"exchanges": [define_exchange()]}, new, queue_type="stream")

    assert sorted(corrections.not_made) == ["exchange events in vhost shop", ORDERS]
    assert not corrections.replacements
    assert not corrections.imports


def test_name_within_another_word_is_no_successor(tmp_path):
    old = make_sources(tmp_path / "old", queues=[define_queue("log")])
    new = make_sources(tmp_path / "new", queues=[define_queue("catalog")])

    assert plan_corrections(old, new, {}).replacements[0].successor is None
