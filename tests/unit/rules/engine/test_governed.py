"""Which symptoms a single configuration line can cause."""

from __future__ import annotations

import pytest

from pytest_rmqha.rules.engine.suspects import find_symptoms


@pytest.mark.parametrize(
    ("name", "line", "measures"),
    [
        ("rabbitmq.conf", "heartbeat = 5", {"idle client", "silent client"}),
        ("rabbitmq.conf", "# heartbeat = 5", set()),
        ("haproxy.cfg", "heartbeat = 5", set()),
        ("haproxy.cfg", "    balance source  # for the old clients", {"connections spread"}),
        ("20-limits.conf", "heartbeat = 5", {"idle client", "silent client"}),
        ("/etc/haproxy/conf.d/amqp.cfg", "  balance source", {"connections spread"}),
        ("rabbitmq-env.conf", "heartbeat = 5", set()),
        ("keepalived.conf", "    preempt_delay 30", {"return", "preemption"}),
        ("exported.json", '  "ha-sync-mode": "manual"', {"synchronisation"}),
        ("check_haproxy.sh", "killall -0 haproxy", {"take-over", "frozen proxy"}),
    ],
)
def test_line_is_mapped_to_the_symptoms_that_it_governs(name: str, line: str, measures: set[str]) -> None:
    assert find_symptoms(name, line) == measures
