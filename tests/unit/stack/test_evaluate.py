"""An Erlang expression is evaluated by the fast path, with the command line as a fallback."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.base.clock import now, uptime_to_monotonic
from pytest_rmqha.stack.node import ERL_CALL_SCRIPT, EVALUATED
from tests.support.doubles.fakes import Answer, World


def evaluate_node_name(quick: Answer) -> tuple[str, list[tuple[str, ...]]]:
    """Evaluate ``node().``, and return the result and the commands that were run."""
    world, commands = World(), []

    def respond(_service: str, command: tuple[str, ...]) -> Answer:
        commands.append(command)
        return Answer(out="slow\n") if command[0] == "rabbitmqctl" else quick

    world.containers.says = respond
    return world.cluster.nodes[0].evaluate(" node(). "), commands


def test_fast_evaluation_is_used_when_it_answers() -> None:
    output, commands = evaluate_node_name(Answer(out=f"rabbit@rmq1\n{EVALUATED}"))

    assert output == "rabbit@rmq1\n"
    assert commands == [
        ("sh", "-c", ERL_CALL_SCRIPT, "sh", "rabbit@host1", f'io:format("~p~n{EVALUATED}", [begin node() end]).')
    ]


@pytest.mark.parametrize("quick", [Answer(), Answer(127, err="no erl_call"), Answer(out="half of it")])
def test_failed_fast_evaluation_falls_back_to_the_command_line(quick: Answer) -> None:
    output, commands = evaluate_node_name(quick)

    assert (output, commands[1:]) == ("slow\n", [("rabbitmqctl", "eval", "node().")])


def test_host_uptime_is_converted_to_the_local_clock() -> None:
    """Both are read here; a container of this host reads the same file."""
    uptime = float(Path("/proc/uptime").read_text().split()[0])

    assert uptime_to_monotonic(uptime) == pytest.approx(now(), abs=0.5)
