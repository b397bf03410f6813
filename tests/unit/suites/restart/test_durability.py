"""The resources that survive a restart, and how the single-node scenario judges them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.errors import NoVerdict, ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.brokers.cluster_name import configured_name
from suites.membership import test_members_and_metadata as metadata
from suites.restart import durability
from suites.restart import test_single_broker as single_broker
from tests.support.doubles.fakes import Answer, World


class ScriptedNode:
    """A node whose API answers by path."""

    def __init__(self, paths: Mapping[str, Any]) -> None:
        self.api = SimpleNamespace(get=lambda path: paths[path], queues=lambda vhost: paths[f"queues/{vhost}"])


def test_every_exchange_is_bound_to_every_queue() -> None:
    world = World()
    durability.declare_both_kinds(world.cluster)

    wrote = [what for what in world.apis[0].wrote if what[0] == "binding"]
    assert [(source, queue) for _, _, source, queue, _ in wrote] == [
        ("durable.exchange", "durable.queue"),
        ("durable.exchange", "nondurable.queue"),
        ("nondurable.exchange", "durable.queue"),
        ("nondurable.exchange", "nondurable.queue"),
    ]
    assert {q["name"]: q["durable"] for q in world.apis[0].queues("/")} == {
        "durable.queue": True,
        "nondurable.queue": False,
    }


def test_transient_queue_is_not_declared_if_the_series_refuses_it() -> None:
    world = World()
    durability.declare_both_kinds(world.cluster, non_durable_queue=False)

    assert [q["name"] for q in world.apis[0].queues("/")] == ["durable.queue"]


def test_bindings_are_named_by_source_and_destination() -> None:
    node = ScriptedNode(
        {
            "queues/v": [{"name": "durable.queue"}, {"name": "loaded"}],
            "exchanges/v": [{"name": ""}, {"name": "amq.direct"}, {"name": "durable.exchange"}],
            "bindings/v": [
                {"source": "", "destination": "durable.queue"},
                {"source": "durable.exchange", "destination": "durable.queue"},
            ],
        }
    )

    assert durability.objects_of(node, "v") == durability.KEPT


@pytest.mark.parametrize(("version", "takes"), [("3.8.9", True), ("3.10.8", True), ("4.0.5", True), ("4.3.6", False)])
def test_transient_queues_are_refused_from_4_3_on(version: str, takes: bool) -> None:
    node = replace(World().nodes[0], api=ScriptedNode({"overview": {"rabbitmq_version": version}}).api)

    assert node.series.allows_transient_queues is takes


def make_observation(counts: Any = None, **changes: Any) -> Any:
    kept = durability.KEPT
    arrived = {
        "persistent.durable": (100, 100),
        "transient.durable": (40, 0),
        "persistent.nondurable": (100, 0),
        "persistent.quorum": (100, 100),
        "transient.quorum": (40, 40),
        "loaded": (500, 500),
        **(counts or {}),
    }
    before = kept | {f"fleeting.{n}" for n in range(5)}
    durable = frozenset({"durable.queue", "quorum.parked", "loaded"})
    states = dict.fromkeys(durable, "running")
    observation = durability.Durability(
        history=None,
        healthy_after=1.0,
        durable=durable,
        states=states,
        confirmed={stream: pair[0] for stream, pair in arrived.items() if pair},
        delivered={stream: pair[1] for stream, pair in arrived.items() if pair},
        objects_before={"rmq1": before},
        objects_after={"rmq1": kept},
        non_durable_queue=True,
    )
    return replace(observation, **changes)


HELD, BROKEN = Outcome.HELD, Outcome.BROKEN


def outcomes(observation: Any) -> list[Outcome]:
    return [verdict.outcome for verdict in single_broker.check_durability(observation)]


def test_expected_survivors_of_a_restart_pass() -> None:
    assert outcomes(make_observation()) == [HELD, HELD, HELD]


def test_expected_survivors_pass_without_transient_queues() -> None:
    kept = durability.KEPT
    before = {"rmq1": kept | {"nondurable.exchange", "nondurable.exchange→durable.queue"}}
    observation = make_observation({"persistent.nondurable": None}, objects_before=before, non_durable_queue=False)

    assert outcomes(observation) == [HELD, HELD, HELD]


def test_missing_or_surplus_object_fails() -> None:
    kept = durability.KEPT

    assert outcomes(make_observation(objects_after={"rmq1": kept - {"durable.queue"}})) == [
        BROKEN,
        HELD,
        HELD,
    ]
    assert outcomes(make_observation(objects_after={"rmq1": kept | {"nondurable.queue"}})) == [
        BROKEN,
        HELD,
        HELD,
    ]


@pytest.mark.parametrize(
    ("stream", "counts"),
    [("persistent.durable", (100, 99)), ("transient.durable", (40, 1)), ("transient.quorum", (40, 0))],
)
def test_missing_or_surplus_message_fails(stream: str, counts: tuple[int, int]) -> None:
    assert outcomes(make_observation({stream: counts})) == [HELD, BROKEN, HELD]


@pytest.mark.parametrize("state", ["", "down", None])
def test_stopped_stateless_or_missing_queue_fails(state: str | None) -> None:
    states = {"durable.queue": "running", "loaded": "running", "quorum.parked": state}
    observation = make_observation(states={name: reported for name, reported in states.items() if reported is not None})

    assert outcomes(observation) == [HELD, HELD, BROKEN]
    assert "1 of 3 durable test queues" in single_broker.check_durability(observation)[-1].reason


def test_object_absent_before_the_restart_is_undecided() -> None:
    observation = make_observation()
    with pytest.raises(NoVerdict, match=r"0 of 40 transient\.durable messages were confirmed"):
        outcomes(make_observation({"transient.durable": (0, 0)}))
    with pytest.raises(NoVerdict, match="objects before the fault"):
        outcomes(replace(observation, objects_before=observation.objects_after))
    with pytest.raises(NoVerdict, match=r"0 of 100 persistent\.nondurable messages were confirmed"):
        outcomes(make_observation({"persistent.nondurable": (0, 0)}))


# the cluster's name


@pytest.mark.parametrize(
    ("output", "name"),
    [('<<"cHJvZA==">>\n', "prod"), ("<<>>\n", ""), ('<<"">>\n', ""), ('<<"YsO8cm8=">>\n', "büro")],
)
def test_cluster_name_is_read_from_the_running_configuration(output: str, name: str) -> None:
    world = World()
    world.containers.says = lambda _service, _command: Answer(out=output)

    assert configured_name(world.nodes[0]) == name


def test_answer_without_a_name_is_a_tool_failure() -> None:
    world = World()
    world.containers.says = lambda _service, _command: Answer(out="")

    with pytest.raises(ToolFailed, match="could not read the configured cluster_name of rmq1"):
        configured_name(world.nodes[0])


NAMES = ("renamed-1", "renamed-1", "renamed-1", "renamed-1", "renamed-1")


@pytest.mark.parametrize(
    ("names", "configured", "is_held"),
    [
        (NAMES, frozenset(), True),
        (("renamed-1", *["prod"] * 4), frozenset({"prod"}), True),
        (("renamed-1", *["prod"] * 4), frozenset({"prod", "other"}), True),
        (("renamed-1", *["prod"] * 4), frozenset(), False),
        (NAMES, frozenset({"prod"}), False),
        (("renamed-1", "prod", "prod", "other", "prod"), frozenset({"prod", "other"}), False),
        (NAMES[:4], frozenset(), False),
        ((*NAMES[:4], ""), frozenset(), False),
    ],
)
def test_cluster_name_must_be_the_assigned_or_the_configured_one(
    names: tuple[str, ...], configured: frozenset[str], is_held: bool
) -> None:
    def reported(names: tuple[str, ...], at_the_vip: bool) -> Any:
        observation = SimpleNamespace(
            set_to=names[0], reported=names[1:], configured=configured, management_at_the_vip=at_the_vip, brokers=3
        )
        return metadata.check_cluster_name(observation)

    verdict = reported(names, True)

    assert (verdict.outcome is Outcome.HELD) == is_held
    if is_held:
        assert reported(names[:-1], False).outcome is Outcome.HELD
        assert reported(names, False).outcome is not Outcome.HELD
    assert ("from the configuration" in verdict.reason) == bool(configured)
