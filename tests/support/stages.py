"""A real ``Stage`` on the fakes, so that a test fails if an experiment uses a member that the stage lacks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any
from unittest.mock import Mock, create_autospec

from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.protocols import ServiceManager
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Services
from pytest_rmqha.scenarios.leased_stack import Guard
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import FakeClient, FakeStack, World


def make_stage(
    world: World | None = None,
    *,
    nodes: Sequence[Node] | None = None,
    balancers: Sequence[Balancer] | None = None,
    services: Services | None = None,
    vhost: str = "/",
    version: str = "3.10",
    config_files: Mapping[str, list[ConfigFile]] | None = None,
    is_disposable: bool = True,
    started: float = 0.0,
    **fields: Any,
) -> Stage:
    """Return a stage on ``world``, or on a new one. ``nodes`` and ``balancers`` replace the world's.

    Further keywords are fields of ``Stage``. Its ``events`` are those of the timeline from ``started`` until now.
    """
    if world is None:
        world = World()
    if nodes is None:
        nodes = world.nodes
    if balancers is None:
        balancers = world.balancers
    if services is not None:
        nodes = [replace(node, services=services) for node in nodes]
    cluster = replace(world.cluster, nodes=tuple(nodes), vhost=vhost)

    stack = FakeStack(world, FakeClient())
    stack.cluster = cluster
    stack.balancers = tuple(balancers)
    stack.entry_proxies = stack.balancers
    stack.steady = SteadyState(cluster, stack.balancers, world.vip, world.links)
    stack.series = Series(version)
    stack.config_files.update(config_files or {})
    if not is_disposable:
        stack.disposable = None
        stack.guard = Mock(spec=Guard, manager=Mock(spec=ServiceManager))

    return Stage(name="test", stack=stack, cluster=cluster, chaos=Chaos(world.timeline), started=started, **fields)


def stub(owner: object, method: str, **behaviour: Any) -> Mock:
    """Replace a method of a stage, or of a part of it, with a mock that accepts the same arguments. Return the mock.

    Unlike an assignment, this fails if there is no such method. ``behaviour`` is a ``return_value`` or ``side_effect``.
    """
    mock = create_autospec(getattr(owner, method), **behaviour)
    setattr(owner, method, mock)
    return mock
