"""Replicas with credentials of their own must go on logging what they send, like a single service."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.base.user_patterns import compile_pattern
from pytest_rmqha.stack.applications.activity import OWN_USER, PUBLISH
from pytest_rmqha.stack.applications.arrival import find_silent_senders
from pytest_rmqha.stack.applications.observer import ApplicationContainers, ApplicationObserver
from pytest_rmqha.stack.applications.output import SENT, OutputLedger
from pytest_rmqha.stack.applications.profile import Duty, Profile
from tests.support.doubles.fakes import FakeClock, World

REPLICAS = ["api-1", "api-2"]
SHARED_USER = f"{OWN_USER}orders"
"""The brokers see only this user, and cannot tell which replica publishes."""
SENT_LINE = compile_pattern(r"sent (\S+)")  # sent order-1


@pytest.fixture
def find_silent(monkeypatch):
    """Return a function that watches the replicas, of which each has logged one message before."""
    clock = FakeClock(stride=5)
    clock.install(monkeypatch)
    ledger = OutputLedger({(replica, SENT): SENT_LINE for replica in REPLICAS})
    observer = ApplicationObserver(Mock(ApplicationContainers, ledger=ledger), World().cluster)

    def log_message(replicas):
        for replica in replicas:
            ledger.add(replica, f"sent {replica}-{clock.now()}", at=clock.now())

    def watch(*, publishers, still_logging):
        log_message(REPLICAS)
        clock.then = lambda: log_message(still_logging)
        profile = Profile(duties={Duty(publisher, PUBLISH): 0.0 for publisher in publishers})
        return find_silent_senders(observer, profile, REPLICAS)

    return watch


def test_replicas_that_share_a_user_are_silent_if_none_logs(find_silent):
    assert find_silent(publishers=[SHARED_USER], still_logging=[]) == REPLICAS


def test_one_replica_that_logs_is_enough_for_a_shared_user(find_silent):
    assert find_silent(publishers=[SHARED_USER], still_logging=["api-2"]) == []


def test_each_replica_that_is_known_to_publish_must_log(find_silent):
    assert find_silent(publishers=REPLICAS, still_logging=["api-2"]) == ["api-1"]
