"""Which of the user's queues are loaded, by which route, and what the report says about the rest."""

from __future__ import annotations

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pytest_rmqha.model.findings.notes import merge_notes
from pytest_rmqha.model.queues.assumed import assumed_definitions, example_name
from pytest_rmqha.model.queues.plan import MAX_KINDS, make_plan
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.queues.routing import Route
from tests.support.inputs.definitions import bind, exchange, export, inventory, policy, queue


def target(*entries):
    return next(planned for planned in make_plan(inventory(*entries)).targets if planned.queue.name == "q")


def kinds(*entries):
    return sorted("".join(planned.queue.name for planned in kind) for kind in make_plan(inventory(*entries)).kinds)


def dead_letter_to(name):
    return {"dead_letter_exchange": "", "dead_letter_routing_key": name}


def test_unknown_argument_makes_a_separate_kind():
    assert kinds(queue("a"), queue("b"), queue("c", from_the_future=1)) == ["ab", "c"]


def test_queues_that_differ_only_in_unreached_limits_are_of_one_kind():
    assert kinds(queue("a", max_length=10**5), queue("b", max_length=10**6), queue("c", max_length=9)) == ["ab", "c"]


def test_policies_and_auto_delete_distinguish_kinds_of_queue():
    queues = (queue("a", "classic"), queue("b", "classic"), queue("c", "classic", auto_delete=True))

    assert kinds(policy("p", "^b", **{"max-length": 5}), *queues) == ["a", "b", "c"]


def test_dead_letter_routes_count_by_where_they_lead_and_not_by_name():
    sources = (
        queue("a", **dead_letter_to("x")),
        queue("b", **dead_letter_to("y")),
        queue("c", **dead_letter_to("missing")),
    )

    assert kinds(*sources, queue("x"), queue("y")) == ["ab", "c", "xy"]


def test_kinds_above_the_limit_are_named_and_those_that_drop_messages_come_first():
    harmless = (queue(f"q{n}", tag=n) for n in range(MAX_KINDS))

    plan = make_plan(inventory(*harmless, queue("last", delivery_limit=0)))

    assert plan.kinds[0][0].queue.name == "last"
    assert [note.names for note in plan.notes] == [(str(plan.excess[0].queue),)]


@pytest.mark.parametrize(
    ("entries", "route"),
    [
        ([], Route("", "q")),
        ([exchange("x"), bind("x", "q", "k")], Route("x", "k")),
        ([exchange("x", "topic"), bind("x", "q", "a.*.#")], Route("x", "a.rmqha.rmqha")),
        ([exchange("x", "headers"), bind("x", "q", **{"x-match": "any", "a": 1})], Route("x", "", (("a", 1),))),
        ([exchange("x", internal=True), bind("x", "q", "k")], Route("", "q")),
        ([exchange("x", "x-consistent-hash"), bind("x", "q", "1")], Route("", "q")),
        (
            [
                exchange("in", "fanout"),
                exchange("x", internal=True),
                bind("in", "x", to="exchange"),
                bind("x", "q", "k"),
            ],
            Route("in", "k"),
        ),
        ([exchange("x", "fanout"), queue("other"), bind("x", "q"), bind("x", "other")], Route("x", "")),
        ([exchange("x", "fanout"), queue("single", "classic"), bind("x", "q"), bind("x", "single")], Route("", "q")),
    ],
)
def test_the_route_is_derived_from_the_bindings(entries, route):
    assert target(queue("q"), *entries).route == route


@settings(derandomize=True, max_examples=150, deadline=None)
@given(
    st.lists(st.sampled_from("ab*#"), min_size=1, max_size=5), st.lists(st.sampled_from("ab"), min_size=1, max_size=5)
)
def test_topic_bindings_match_like_the_equivalent_regular_expression(pattern, words):
    planned = target(queue("q"), exchange("x", "topic"), bind("x", "q", ".".join(pattern)))
    expected = re.fullmatch("".join(pattern).replace("*", ".").replace("#", ".*"), "".join(words))

    assert planned.route.exchange == "x"
    assert bool(planned.router.reach(Route("x", ".".join(words))).queues) == bool(expected)


def test_binding_whose_dead_letters_are_dropped_is_preferred():
    bindings = bind("x", "q", "routed"), bind("x", "q", "forgotten"), bind("dlx", "dead", "routed")

    planned = target(queue("q", dead_letter_exchange="dlx"), queue("dead"), exchange("x"), exchange("dlx"), *bindings)

    assert (planned.route.key, planned.dead_letter_queues) == ("forgotten", ())


def test_a_retry_queue_behind_a_fanout_gets_a_key_that_leads_back_to_the_work_queue():
    retry = queue("q", message_ttl=1000, dead_letter_exchange="jobs")

    planned = target(
        retry,
        queue("work"),
        exchange("later", "fanout"),
        exchange("jobs"),
        bind("later", "q"),
        bind("jobs", "work", "job"),
    )

    assert (planned.route, planned.forwards) == (Route("later", "job"), True)
    assert planned.router.depends_on_chosen_key(planned.queue, planned.route)


@pytest.mark.parametrize(
    ("entries", "seconds"),
    [
        ([queue("q")], 125),
        ([queue("q", message_ttl=60_000), policy("p", "q", **{"message-ttl": 30_000})], 30),
        ([queue("q", message_ttl=60_000, **dead_letter_to("dead")), queue("dead")], 125),
        ([queue("q", message_ttl=60_000, **dead_letter_to("missing"))], 60),
        ([queue("q", message_ttl=60_000, **dead_letter_to("dead")), queue("dead", "classic", durable=False)], 60),
        ([queue("q", expires=30_000, message_ttl=60_000, **dead_letter_to("log")), queue("log", "stream")], 30),
        ([queue("q", expires=90_000, **dead_letter_to("dead")), queue("dead")], 90),
        ([queue("q", expires=90_000, message_ttl=30_000, **dead_letter_to("dead")), queue("dead")], 125),
        (
            [
                queue("q", message_ttl=30_000, **dead_letter_to("r")),
                queue("r", message_ttl=40_000, **dead_letter_to("q")),
            ],
            70,
        ),
        (
            [
                queue("q", message_ttl=1, dead_letter_exchange="x"),
                exchange("x", arguments={"alternate-exchange": "y"}),
                exchange("y", "fanout"),
                queue("rest"),
                bind("y", "rest"),
            ],
            125,
        ),
    ],
)
def test_retention_follows_dead_letter_routes(entries, seconds):
    assert target(*entries).retention(125) == seconds


def test_the_backlog_overflows_a_length_limit_that_an_outage_would_reach():
    assert target(queue("q", max_length=500)).backlog > 500
    assert target(queue("q", max_length_bytes=6400)).backlog > 100
    assert target(queue("q", max_length=1_000_000)).backlog == 100


def test_everything_that_holds_or_moves_messages_is_named():
    declared = inventory(
        *(queue("q"), queue("twin"), queue("log", "stream"), queue("tmp", "classic", durable=False), queue("metrics")),
        *(exchange("used"), exchange("unused"), exchange("amq.topic", "topic"), bind("used", "q")),
        policy("idle", "^nothing", expires=1),
        ("parameters", {"component": "shovel", "name": "out", "value": {"dest-uri": "amqp://u:secret@198.18.0.9"}}),
    )
    plan = make_plan(
        declared, [LossyQueues("^metrics", "samples"), LossyQueues("twin", "another vhost", vhost="other")]
    )

    notes = merge_notes(plan.coverage(plan.targets[:1], []))

    assert {name.split()[1]: note.kind for note in notes for name in note.names} == {
        **dict.fromkeys(("q", "twin", "used"), "tested"),
        **dict.fromkeys(("log", "tmp", "idle", "out"), "not_tested"),
        "metrics": "loss_by_design",
    }
    assert "secret" not in str(notes)


def test_a_kind_that_was_planned_and_not_loaded_is_not_called_tested():
    assert [note.kind for note in make_plan(inventory(queue("q"))).coverage([], [])] == ["not_tested"]


@pytest.mark.parametrize(
    "pattern",
    [
        "",
        ".*",
        r"^ha\.",
        r"\.ha$",
        "^orders$",
        r"^(?!amq\.).*",
        r"^(a|b)\..+",
        r"^q[0-9]+_\d",
        r"^(?!(amq\.)|(.*_fanout_)|(reply_)).*",
    ],
)
def test_a_queue_name_is_derived_from_a_policy_pattern(pattern):
    assert example_name(pattern) and re.search(pattern, example_name(pattern))


def test_default_queue_type_is_mirrored_with_a_policy_and_quorum_without():
    def assumed(*policies):
        return {
            q["name"]: q["arguments"]
            for q in assumed_definitions("shop", export(*policies)["policies"], [], [])["queues"]
        }

    quorum = {"x-queue-type": "quorum"}
    assert assumed() == assumed(policy("p", r"^amq\.gen", expires=1)) == {"rmqha-application": quorum}
    assert assumed(policy("ha", r"^ha\.", **{"ha-mode": "all"})) == {"ha.rmqha-application": {}}
    assert "rmqha-dead-letters" in assumed(policy("p", "^a", **{"dead-letter-exchange": "declared-by-the-application"}))
