"""A failure names the policy that hides, or the key that voids, the policy that would have kept the messages."""

import importlib
import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.definitions.dropping import DROPS_MESSAGES
from pytest_rmqha.workload.history import History, Stream
from tests.support.inputs.definitions import export, inventory, policy, queue

HIDDEN = "definitions.hidden-policy"
VOIDED = "definitions.voided-policy"
RETRY = queue("pay.retry", message_ttl=5000)
DEAD_LETTERS = {"dead-letter-exchange": "pay"}
TTL_LINE = (DROPS_MESSAGES, '"x-message-ttl": 5000')


def make_policy(name, priority, definition, **fields):
    section, entry = policy(name, "^pay", **definition)
    return section, {**entry, "priority": priority, **fields}


DEFAULTS = make_policy("defaults", 1, {"delivery-limit": 100})


def prepare(declared, applied, *others, series="4.3"):
    """Return the checks of these definitions, and the queue as a broker reports it that applies only ``applied``."""
    effective = [applied] if applied else []
    content = json.dumps(export(declared, *others, *effective), indent=1).encode()
    file = ConfigFile("definitions.json", Path("mine/definitions.json"), "", content, 0)
    configuration = SimpleNamespace(definitions=[file])
    stack = SimpleNamespace(suspects=lambda _: (), configuration=configuration, series=Series(series))
    (target,) = make_plan(inventory(declared, *effective)).targets
    return importlib.import_module("pytest_rmqha.probes.queues.queue_checks").QueueChecks(stack), target


def lose_messages(checks, target):
    sent = Bitmap.first(10)
    history = History((Stream("backlog.0", target.queue.name, 10, sent, delivered=Bitmap.first(0)),))
    return checks.check_all_messages(history, [target], "without consumers").locations


def list_blamed(locations):
    return [(location.rule, location.text) for location in locations]


@pytest.mark.parametrize(("ttl", "line"), [(60000, '"x-message-ttl": 60000'), (90000, '"name": "pay.cache"')])
def test_ttl_is_the_cause_only_if_it_ran_out_before_the_queue_was_read(ttl, line):
    checks, target = prepare(queue("pay.cache", message_ttl=ttl), None)
    stream = Stream("live.0", target.queue.name, 10, Bitmap.first(10), delivered=Bitmap.first(0))
    history = History((stream,), window=(0.0, 54.0))
    loss = importlib.import_module("pytest_rmqha.scenarios.user_queues.queue_loss").QueueLoss(checks.stack)

    verdict = loss.check(history, [(target, stream)], "in the kill", read_after=75.0)

    assert [location.text for location in verdict.locations] == [line]


@pytest.mark.parametrize("priority", [0, 1])
def test_hiding_policy_is_named_instead_of_the_ttl(priority):
    checks, target = prepare(RETRY, DEFAULTS, make_policy("retry", priority, DEAD_LETTERS))

    (location,) = lose_messages(checks, target)

    assert list_blamed([location]) == [(HIDDEN, '"name": "defaults"')]
    assert location.text in checks.stack.configuration.definitions[0].lines[location.line - 1]
    assert "hides the dead-letter-exchange of retry" in location.why


@pytest.mark.parametrize("applied", [None, DEFAULTS])
def test_key_that_voids_a_policy_is_named(applied):
    checks, target = prepare(RETRY, applied, make_policy("retry", 2, {**DEAD_LETTERS, "queue-mode": "lazy"}))

    assert list_blamed(lose_messages(checks, target)) == [(VOIDED, '"queue-mode": "lazy"')]


def test_hidden_policy_is_named_if_no_file_has_the_applied_one():
    checks, target = prepare(RETRY, None, make_policy("retry", 0, DEAD_LETTERS))
    target = replace(target, queue=replace(target.queue, policy="set-by-a-script"))

    assert list_blamed(lose_messages(checks, target)) == [(HIDDEN, '"name": "retry"')]


@pytest.mark.parametrize(
    "other",
    [
        make_policy("would-not-help", 0, {"delivery-limit": 50}),
        make_policy("other-queues", 0, DEAD_LETTERS, pattern="^orders"),
        make_policy("other-vhost", 0, DEAD_LETTERS, vhost="other"),
        make_policy("other-type", 0, DEAD_LETTERS, **{"apply-to": "classic_queues"}),
        make_policy("unexplained", 2, DEAD_LETTERS),
    ],
    ids=lambda other: other[1]["name"],
)
def test_limit_is_blamed_if_no_policy_is_known_to_be_kept_from_the_queue(other):
    assert list_blamed(lose_messages(*prepare(RETRY, DEFAULTS, other))) == [TTL_LINE]


def test_expiry_is_still_blamed_because_a_deleted_queue_dead_letters_nothing():
    checks, target = prepare(queue("pay.retry", expires=5000), DEFAULTS, make_policy("retry", 0, DEAD_LETTERS))

    assert list_blamed(lose_messages(checks, target)) == [(DROPS_MESSAGES, '"x-expires": 5000')]


@pytest.mark.parametrize(("overflow", "rule"), [("reject-publish", HIDDEN), ("drop-head", DROPS_MESSAGES)])
def test_hidden_overflow_setting_counts_only_if_it_rejects(overflow, rule):
    checks, target = prepare(queue("pay", max_length=5), DEFAULTS, make_policy("full", 0, {"overflow": overflow}))

    assert [location.rule for location in lose_messages(checks, target)] == [rule]


@pytest.mark.parametrize(
    ("series", "rules"), [("3.10", [VOIDED, "definitions.unmirrored-queue"]), ("4.3", ["definitions.classic-queue"])]
)
def test_voided_mirroring_policy_is_named_if_the_series_has_mirrors(series, rules):
    mirroring = make_policy("ha", 0, {"ha-mode": "all", "delivery-limit": 5})
    checks, target = prepare(queue("pay", "classic"), None, mirroring, series=series)

    assert [location.rule for location in checks.check_replicas([target.queue], 3).locations] == rules
