"""A broker has not finished starting while the user's start script may still stop it in order to join it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.node import Node
from tests.support.doubles.fakes import Answer, World

IDLE = "sh /join.sh \n/usr/lib/erlang/erts/bin/beam.smp -W w -- -s rabbit boot \n\n"
CTL = "/bin/sh /opt/rabbitmq/sbin/rabbitmqctl stop_app "


def scripted(answer: Answer) -> Node:
    world = World()
    world.containers.says = lambda _service, _command: answer
    return replace(world.nodes[0], has_start_script=True)


@pytest.mark.parametrize(
    ("process", "age", "expected"),
    [
        (CTL, 119, True),
        (CTL, 121, False),
        ("/usr/lib/erlang/erts/bin/beam.smp -B -- -extra /opt/rabbitmq/escript/rabbitmqctl join_cluster a ", 5, True),
        ("bash /usr/sbin/rabbitmq-plugins enable rabbitmq_shovel ", 5, True),
        ("sleep 10 ", 44, True),
        ("/bin/sleep 0.5s ", 5, True),
        ("sleep 10 ", 46, False),
        ("sleep infinity ", 5, False),
        ("sleep 3600 ", 5, False),
        ("tail -f /var/log/rabbitmq/rabbit.log ", 5, False),
        ("sh -c rabbitmq-server & sleep 10; /usr/sbin/rabbitmqctl join_cluster a; wait ", 5, False),
    ],
)
def test_script_counts_as_running_during_a_command_or_a_short_sleep(process: str, age: int, expected: bool) -> None:
    node = scripted(Answer(out=f"{1000 + age}.00\n100000\n{IDLE}{process}\n"))

    assert node.runs_start_script() is expected
    assert not replace(node, has_start_script=False).runs_start_script()


def test_a_failed_process_listing_is_not_a_finished_script() -> None:
    with pytest.raises(ToolFailed, match="could not list the processes of rmq1: cut: not found"):
        scripted(Answer(code=127, err="cut: not found\n")).runs_start_script()
