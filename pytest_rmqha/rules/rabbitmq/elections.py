"""How long the metadata store can be without a leader after that leader has fallen silent."""

from __future__ import annotations

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSettings

POLL_INTERVAL = "raft.adaptive_failure_detector.poll_interval"
DEFAULT_POLL_MILLISECONDS = 5000
SHORT_POLL_MILLISECONDS = 1000
RANDOM_DELAY_SECONDS = 1.0


def read_poll_milliseconds(broker: BrokerSettings) -> int:
    value = broker.get_value(POLL_INTERVAL) or ""
    return int(value) if value.isdecimal() else DEFAULT_POLL_MILLISECONDS


def polls_slowly(broker: BrokerSettings) -> bool:
    return read_poll_milliseconds(broker) > SHORT_POLL_MILLISECONDS


def estimate_longest_election(broker: BrokerSettings) -> float:
    """Return the most seconds after which the broker stands for election.

    It notices the silence at its next poll, and then waits for another interval and a random delay
    (``election_timeout_action`` in ra_server_proc.erl).
    """
    poll_seconds = read_poll_milliseconds(broker) / 1000
    return 2 * poll_seconds + RANDOM_DELAY_SECONDS
