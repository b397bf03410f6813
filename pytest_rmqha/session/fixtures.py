"""Fixtures that expose the settings, topology and timeline of the session, and the parts of the stage."""

from __future__ import annotations

import random
import secrets
from collections.abc import Callable
from typing import Any

import pytest

from pytest_rmqha import dialling
from pytest_rmqha.applications.application import Application
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.budgets import Budgets
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.lease import Stage
from pytest_rmqha.links import Links
from pytest_rmqha.masking.known import learn
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.session.agreement import get_objectives
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.recorder import is_scenario
from pytest_rmqha.session.stash import SETTINGS, TOPOLOGY
from pytest_rmqha.stack.from_settings import declared_topology
from pytest_rmqha.stack.stack import Stack
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import Topology
from pytest_rmqha.vip import Vip

TEST_USER = "rmqha-test"


@pytest.fixture(scope="session")
def rmq_settings(request: pytest.FixtureRequest) -> Settings:
    """The validated settings of this run."""
    return request.config.stash[SETTINGS]


@pytest.fixture(scope="session")
def rmq_topology(request: pytest.FixtureRequest, rmq_settings: Settings) -> Topology:
    """The topology of the stack: its hosts, members and entry point."""
    if TOPOLOGY in request.config.stash:
        return request.config.stash[TOPOLOGY]
    return declared_topology(rmq_settings, with_docker=True)


@pytest.fixture(scope="session")
def rmq_timeline(rmq_stack: Stack) -> Timeline:
    """All events of the run, on one clock."""
    return rmq_stack.timeline


@pytest.fixture
def rmq_budget(request: pytest.FixtureRequest) -> Budgets:
    """The time limits of this test. A limit set by ``rmq_slo`` takes precedence.

    ``rmq_budget("publishing", default)`` falls back to ``default``, and ``rmq_budget.of("broker_killed", "publishing")``
    to the objective for that situation.
    """
    return Budgets(request.node.stash[MARKS].budgets, get_objectives(request.config))


@pytest.fixture
def rmq_cluster(rmq_stage: Stage) -> Cluster:
    """The brokers, accessed through the scenario's own virtual host."""
    return rmq_stage.cluster


@pytest.fixture
def rmq_balancers(rmq_stage: Stage) -> tuple[Balancer, ...]:
    """The balancers, in the order of the Compose file."""
    return rmq_stage.balancers


@pytest.fixture
def rmq_vip(rmq_stage: Stage) -> Vip:
    """The virtual IP address."""
    return rmq_stage.vip


@pytest.fixture
def rmq_links(rmq_stage: Stage) -> Links:
    """The links between brokers."""
    return rmq_stage.links


@pytest.fixture
def rmq_chaos(rmq_stage: Stage) -> Chaos:
    """The fault injector. All faults are injected and healed through it."""
    return rmq_stage.chaos


@pytest.fixture
def rmq_workload(rmq_stage: Stage) -> Callable[..., Any]:
    """A factory for the standard workload on declared queues: ``rmq_workload("queue", ...)``."""
    return rmq_stage.workload


@pytest.fixture
def rmq_amqp_url(rmq_stage: Stage, rmq_stack: Stack) -> str:
    """An AMQP URL for code in this process, with a vhost and a user of its own. It leads through the entry point."""
    api, vhost, password = rmq_stage.cluster.any_answering().api, rmq_stage.cluster.vhost, secrets.token_urlsafe(16)
    learn([password])
    api.put_user(TEST_USER, password)
    rmq_stage.clean_up.callback(
        lambda: rmq_stage.cluster.any_answering().api.ask("DELETE", f"users/{TEST_USER}", timeout=15)
    )
    api.put_permissions(vhost, TEST_USER)
    rmq_stack.use_default_queue_type(vhost)
    endpoint = rmq_stage.services.front
    host, port = rmq_stage.clean_up.enter_context(dialling.forwarding(rmq_stage.stack.front.split(","), endpoint.port))
    return f"{'amqps' if endpoint.tls else 'amqp'}://{TEST_USER}:{password}@{host}:{port}/{vhost}"


@pytest.fixture
def rmq_app(request: pytest.FixtureRequest, rmq_stage: Stage) -> Callable[..., Application]:
    """A function that starts an application: ``rmq_app("app.yaml")``, relative to the test's file, or else ``--rmq-app``."""
    return lambda file=None: rmq_stage.start_application(None if file is None else request.path.parent / file)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if is_scenario(item):
        random.seed(item.config.stash[SETTINGS].seed_of(item.nodeid))


@pytest.fixture
def rmq_random(request: pytest.FixtureRequest) -> random.Random:
    """A random number generator for this test, reproducible with ``--rmq-seed``."""
    return random.Random(request.config.stash[SETTINGS].seed_of(request.node.nodeid))
