"""Replicas with credentials of their own must go on logging what they send, like a single service."""

from collections import Counter
from types import SimpleNamespace

import pytest

from pytest_rmqha.stack.applications.activity import OWN_USER
from pytest_rmqha.stack.applications.arrival import find_silent_senders


@pytest.mark.parametrize(("logging", "silent"), [([], ["api-1", "api-2"]), (["api-2"], [])])
def test_one_of_the_replicas_must_log_a_further_id(logging, silent):
    counts = Counter()
    containers = SimpleNamespace(ledger=SimpleNamespace(counts=counts))
    profile = SimpleNamespace(publishers={f"{OWN_USER}orders"})
    observer = SimpleNamespace(containers=containers)
    observer.wait_at_most = lambda *_: counts.update((name, "sent") for name in logging)

    assert find_silent_senders(observer, profile, ["api-1", "api-2"]) == silent
