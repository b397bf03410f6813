"""A queue's policy is read from the broker, whatever the statistics say, and is never guessed."""

import base64
import json
from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.queues.queue import EFFECTIVE_POLICY
from pytest_rmqha.scenarios.user_queues import declared_queues
from pytest_rmqha.scenarios.user_queues.declared_queues import fill_in_policies, is_complete, user_queues
from tests.support.stages import make_stage

CLASSIC = {"vhost": "v", "name": "qü", "type": "classic", "durable": True}
QUORUM = {**CLASSIC, "type": "quorum", "online": ["rabbit@a"]}
SHORT = {"message-ttl": 5}
MIRRORED = {"ha-mode": "all"}
NO_ANSWER = "{error,undef}"


def answer(definition):
    rows = [["v", "qü", "now", definition], ["w", "qü", None, {}]]
    return f'<<"{base64.b64encode(json.dumps(rows).encode()).decode()}">>\n'


def fill(queue, output):
    (entry,) = fill_in_policies([queue], SimpleNamespace(evaluate=lambda _: output))
    return entry


@pytest.mark.parametrize(
    "queue",
    [QUORUM, CLASSIC, {**CLASSIC, "policy": "former", EFFECTIVE_POLICY: {"max-length": 1}}],
    ids=["fresh", "without statistics", "stale statistics"],
)
def test_policy_is_that_of_the_broker(queue):
    entry = fill(queue, answer(SHORT))

    assert (entry["policy"], entry[EFFECTIVE_POLICY]) == ("now", SHORT)
    assert is_complete(entry)


@pytest.mark.parametrize(("queue", "output"), [(QUORUM, NO_ANSWER), ({**QUORUM, "name": "new"}, answer(SHORT))])
def test_policy_that_the_broker_does_not_tell_stays_unknown(queue, output):
    assert fill(queue, output) == queue
    assert not is_complete(queue)


def test_mirrors_are_unknown_without_statistics():
    assert not is_complete(fill(CLASSIC, answer(MIRRORED)))
    assert is_complete(fill({**CLASSIC, EFFECTIVE_POLICY: MIRRORED}, answer(MIRRORED)))


def read_on_servers(entry, monkeypatch):
    monkeypatch.setattr(declared_queues, "with_policies", lambda *_: [entry])
    with user_queues(make_stage(is_disposable=False), only_to_read=True) as queues:
        return queues


def test_queue_with_an_unknown_policy_leaves_the_scenario_undecided(monkeypatch):
    with pytest.raises(NoVerdict, match="qü"):
        read_on_servers(QUORUM, monkeypatch)


def test_queue_with_unknown_mirrors_is_unread(monkeypatch):
    assert read_on_servers(fill(CLASSIC, answer(MIRRORED)), monkeypatch).unread == ("queue qü in vhost v",)
