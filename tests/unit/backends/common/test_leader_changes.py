"""Leader changes are read from the brokers' logs. The samples are shortened lines of 3.10.8."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.common.member_logs import LeaderChange, deduplicate_changes, leader_changes

VHOST = "rmqha.the-leaders-node-is-killed"
AT = "2026-11-26T11:46:{}000000Z 2026-11-26 11:46:{}+00:00 [info] <0.1131.0> "


def elected(second: str, queue: str, node: str, term: int, vhost: str = VHOST) -> str:
    member = f"{{'{vhost}_{queue}',{node}}}"
    return (
        AT.format(second, second) + f"queue '{queue}' in vhost '{vhost}': detected a new leader {member} in term {term}"
    )


def promoted(
    second: str, queue: str, node: str, words: str = "Promoting mirror <{}.1795693593.1131.0> to leader"
) -> str:
    message = words.format(node)
    return AT.format(second, second) + f"Mirrored queue '{queue}' in vhost '{VHOST}': {message}"


def read_changes(*lines: str) -> list[LeaderChange]:
    return deduplicate_changes(leader_changes("\n".join(lines)), VHOST)


def test_quorum_leader_is_recorded_once_per_term() -> None:
    changes = read_changes(
        elected("46.100", "q", "rabbit@rmq2", 1),
        elected("46.200", "q", "rabbit@rmq2", 1),
        elected("55.739", "q", "rabbit@rmq3", 2),
        elected("56.000", "q", "rabbit@rmq3", 3),
    )
    assert [(change.node, change.term, change.at.second, change.at.microsecond) for change in changes] == [
        ("rabbit@rmq2", 1, 46, 100000),
        ("rabbit@rmq3", 2, 55, 739000),
        ("rabbit@rmq3", 3, 56, 0),
    ]


def test_former_leader_is_not_new_while_it_is_cut_off() -> None:
    changes = read_changes(
        AT.format("01.597", "01.597") + "node rabbit@rmq3 down: connection_closed",
        elected("01.846", "q", "rabbit@rmq3", 1),
        elected("01.856", "q", "rabbit@rmq3", 2),
        elected("01.859", "q", "rabbit@rmq1", 2),
    )
    assert [(change.node, change.term) for change in changes] == [("rabbit@rmq1", 2)]


@pytest.mark.parametrize(
    "messages",
    [
        ["node rabbit@rmq3 down: connection_closed", "node rabbit@rmq3 up"],
        ["node rabbit@rmq3 down: connection_closed", "Starting RabbitMQ 3.10.8 on Erlang 25.2.3"],
        ["rabbit on node rabbit@rmq3 down"],
    ],
    ids=["it has reconnected", "the follower has restarted", "only its application had stopped"],
)
def test_broker_that_was_down_can_become_the_leader(messages: list[str]) -> None:
    lines = [AT.format("01.597", "01.597") + message for message in messages]

    changes = read_changes(*lines, elected("20.000", "q", "rabbit@rmq3", 3))

    assert [change.node for change in changes] == ["rabbit@rmq3"]


def test_old_term_from_a_returning_broker_does_not_change_the_leader() -> None:
    changes = read_changes(elected("55.739", "q", "rabbit@rmq3", 2), elected("56.000", "q", "rabbit@rmq2", 1))
    assert [change.node for change in changes] == ["rabbit@rmq3"]


def test_lines_of_several_brokers_are_sorted_by_time() -> None:
    changes = read_changes(elected("57.000", "q", "rabbit@rmq1", 3), elected("55.739", "q", "rabbit@rmq3", 2))
    assert [change.node for change in changes] == ["rabbit@rmq3", "rabbit@rmq1"]


def test_promoted_mirror_is_identified_by_its_process() -> None:
    assert [
        (change.queue, change.node, change.term)
        for change in read_changes(promoted("55.734", "ha.load", "rabbit@rmq-3.example.org"))
    ] == [("ha.load", "rabbit@rmq-3.example.org", None)]
    older = promoted("55.734", "ha.load", "rabbit@rmq3", "Promoting slave <{}.2.1131.0> to master")
    assert [change.node for change in read_changes(older)] == ["rabbit@rmq3"]


def test_other_vhosts_and_unrelated_lines_are_ignored() -> None:
    other = elected("46.100", "q", "rabbit@rmq2", 1, vhost="orders")
    vote = (
        AT.format("46.100", "46.100") + f"queue 'q' in vhost '{VHOST}': granting vote for {{'x',rabbit@rmq1}} in term 2"
    )
    assert (
        read_changes(
            other, vote, "", "no time: queue 'q' in vhost 'v': detected a new leader {'x',rabbit@rmq1} in term 2"
        )
        == []
    )
