"""The public fixtures. pytest loads them in every project, so each imports what it needs when it is called."""

from __future__ import annotations

import functools
import random
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

import pytest

from pytest_rmqha.plugin.activation import activate

if TYPE_CHECKING:
    from contextlib import AbstractContextManager
    from pathlib import Path

    from pytest_rmqha.backends.protocol import ManagedStack
    from pytest_rmqha.base.timeline import Timeline
    from pytest_rmqha.execution.client_access import ClientLogin
    from pytest_rmqha.execution.shared_vhost import SharedVhost
    from pytest_rmqha.faults.chaos import Chaos
    from pytest_rmqha.model.budgets import Budgets
    from pytest_rmqha.model.releases.series import Series
    from pytest_rmqha.model.topology import Topology
    from pytest_rmqha.plugin.runtest.stage_fixture import Observer
    from pytest_rmqha.scenarios.checks import Diagnoser
    from pytest_rmqha.scenarios.stage import Stage
    from pytest_rmqha.settings.settings import Settings
    from pytest_rmqha.stack.applications.application import Application
    from pytest_rmqha.stack.balancers import Balancer
    from pytest_rmqha.stack.client_link import ClientLink
    from pytest_rmqha.stack.cluster import Cluster
    from pytest_rmqha.stack.links import Links
    from pytest_rmqha.stack.vip import Vip

TEST_USER = "rmqha-test"
_STAGE_WITH_URL: pytest.StashKey[Stage] = pytest.StashKey()
_LOGIN: pytest.StashKey[ClientLogin] = pytest.StashKey()


def _get_settings(request: pytest.FixtureRequest) -> Settings:
    """Return the settings. With ``getfixturevalue``, this can be the first sign that the session uses the plugin."""
    from pytest_rmqha.plugin.stash import SETTINGS

    activate(request.config, is_late=True)
    return request.config.stash[SETTINGS]


def _delegate(request: pytest.FixtureRequest) -> Any:
    """Return the value of the private fixture that activation registers. A public one would hide users' overrides."""
    activate(request.config, is_late=True)
    return request.getfixturevalue(f"_{request.fixturename}")


@pytest.fixture(scope="session")
def rmq_settings(request: pytest.FixtureRequest) -> Settings:
    """The validated settings of this run."""
    return _get_settings(request)


@pytest.fixture(scope="session")
def rmq_topology(request: pytest.FixtureRequest, rmq_settings: Settings) -> Topology:  # noqa: ARG001
    """The topology of the stack: its hosts, members and entry point."""
    from pytest_rmqha.plugin.plain_tests import get_topology

    activate(request.config, is_late=True)
    return get_topology(request.config)


@pytest.fixture(scope="session")
def rmq_stack(request: pytest.FixtureRequest, rmq_settings: Settings, rmq_topology: Topology) -> ManagedStack:  # noqa: ARG001
    """Provide the running stack in steady state. It is removed at the end of the session, however that ends."""
    return cast("ManagedStack", _delegate(request))


@pytest.fixture
def rmq_stage(request: pytest.FixtureRequest, rmq_stack: ManagedStack) -> Stage:  # noqa: ARG001
    """The stage, leased for this test alone. The stack is healed and audited within the test's call phase."""
    return cast("Stage", _delegate(request))


@pytest.fixture
def rmq_observe(request: pytest.FixtureRequest, rmq_stack: ManagedStack) -> Observer:  # noqa: ARG001
    """``rmq_observe(experiment)`` runs ``experiment(stage)`` once per session and returns its result on every call.

    One fault can thus serve several scenarios, each with its own test. If the experiment raises or the stack does not
    recover, all of these tests fail.
    """
    return cast("Observer", _delegate(request))


@pytest.fixture(scope="session")
def rmq_timeline(rmq_stack: ManagedStack) -> Timeline:
    """All events of the run, on one clock."""
    return rmq_stack.timeline


@pytest.fixture
def rmq_budget(request: pytest.FixtureRequest) -> Budgets:
    """The time limits of this test. A limit set by ``rmq_slo`` takes precedence.

    ``rmq_budget("publishing", default)`` falls back to ``default``, and ``rmq_budget.of("broker_killed",
    "publishing")`` to the objective for that situation.
    """
    from pytest_rmqha.model.budgets import Budgets
    from pytest_rmqha.plugin.inputs import get_objectives
    from pytest_rmqha.plugin.markers import MARKS

    activate(request.config, is_late=True)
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
def rmq_client_link(request: pytest.FixtureRequest, rmq_stage: Stage) -> ClientLink:
    """The link of ``rmq_amqp_url``, for ``client_slowed``, ``client_narrowed`` and ``client_cut``."""
    from pytest_rmqha.errors import UserInputError
    from pytest_rmqha.faults.client import require_use
    from pytest_rmqha.scenarios.leased_stack import require_disposable

    if request.node.stash.get(_STAGE_WITH_URL, None) is rmq_stage:  # its connections would escape every fault
        got = "a request after rmq_amqp_url was made"
        raise UserInputError("rmq_client_link", got, "an argument of the test", "add it to the test's arguments")
    link = require_disposable(rmq_stage.stack.disposable).open_client_link()
    rmq_stage.clean_up.callback(link.remove)
    rmq_stage.clean_up.callback(lambda: require_use(link, rmq_stage.chaos.confirmed))
    return link


@pytest.fixture
def rmq_amqp_url(request: pytest.FixtureRequest, rmq_stage: Stage, rmq_stack: ManagedStack) -> str:
    """An AMQP URL for code in this process, with a vhost and a user of its own. It leads through the entry point."""
    login = _create_login(request, rmq_stage, rmq_stack)
    route = None
    if "rmq_client_link" in request.fixturenames:
        route = request.getfixturevalue("rmq_client_link").route
    request.node.stash[_STAGE_WITH_URL] = rmq_stage

    addresses = rmq_stage.stack.front.split(",")
    return rmq_stage.clean_up.enter_context(login.open_url(addresses, rmq_stage.services.front, route))


@pytest.fixture
def rmq_broker_urls(request: pytest.FixtureRequest, rmq_stage: Stage, rmq_stack: ManagedStack) -> tuple[str, ...]:
    """A URL for each of ``rmq_cluster.nodes``, with the vhost and user of ``rmq_amqp_url``. They pass no balancer."""
    login = _create_login(request, rmq_stage, rmq_stack)
    return rmq_stage.clean_up.enter_context(login.open_broker_urls(rmq_stage.cluster))


def _create_login(request: pytest.FixtureRequest, stage: Stage, stack: ManagedStack) -> ClientLogin:
    """Create the user of the test's URLs, once for each lease."""
    from pytest_rmqha.execution.client_access import ClientLogin
    from pytest_rmqha.plugin.markers import MARKS

    stash: pytest.Stash = request.node.stash
    if _LOGIN in stash:
        return stash[_LOGIN]

    login = ClientLogin(TEST_USER, stage.cluster.vhost)
    stage.clean_up.callback(lambda: login.delete(stage.cluster.any_answering().api))
    login.create(stage.cluster.any_answering().api)
    if not stash[MARKS].configures_vhost:
        stack.use_default_queue_type(login.vhost)

    def forget_login() -> None:
        del stash[_LOGIN]  # a test that is run again has a new lease

    stash[_LOGIN] = login
    request.addfinalizer(forget_login)
    return login


@pytest.fixture(scope="session")
def rmq_vhost_factory(
    request: pytest.FixtureRequest, rmq_stack: ManagedStack
) -> Callable[..., AbstractContextManager[SharedVhost]]:
    """``with rmq_vhost_factory() as vhost`` opens a virtual host that lasts for the block, in a fixture of any scope.

    It has a ``url``, ``broker_urls`` and a ``cluster``. ``default_queue_type`` and ``like`` act as the markers
    ``rmq_default_queue_type`` and ``rmq_vhost_like`` do, and ``with_link`` gives it a ``link``.
    """
    from pytest_rmqha.execution.shared_vhost import VhostOptions
    from pytest_rmqha.plugin.runtest.stage_fixture import open_shared_vhost

    def open_vhost(
        *, default_queue_type: str | None = None, like: str | None = None, with_link: bool = False
    ) -> AbstractContextManager[SharedVhost]:
        options = VhostOptions(default_queue_type, like, with_link)
        return open_shared_vhost(request.config, rmq_stack, options)

    return open_vhost


@pytest.fixture
def rmq_app(request: pytest.FixtureRequest, rmq_stage: Stage) -> Callable[..., Application]:
    """A function that starts an application: ``rmq_app("app.yaml")``, relative to the test, or else ``--rmq-app``."""
    from pytest_rmqha import features
    from pytest_rmqha.errors import UserInputError
    from pytest_rmqha.plugin.markers import MARKS

    def start(file: str | Path | None = None) -> Application:
        marks = request.node.stash[MARKS]
        if marks.configures_vhost:
            marker = "rmq_vhost_like" if marks.vhost_like else "rmq_default_queue_type"
            expected = "the label rmqha.vhost, which selects the policies of an application"
            raise UserInputError("rmq_app", f"the marker {marker}", expected, "use the label in its place")
        path = None if file is None else request.path.parent / file
        return cast("Application", features.load("start_application")(rmq_stage, path))

    return start


@pytest.fixture
def rmq_random(request: pytest.FixtureRequest) -> random.Random:
    """A random number generator for this test, reproducible with ``--rmq-seed``."""
    return random.Random(_get_settings(request).seed_of(request.node.nodeid))


@pytest.fixture
def rmq_series(request: pytest.FixtureRequest, rmq_stack: ManagedStack) -> Series:
    """The behaviour of the RabbitMQ release series under test."""
    from pytest_rmqha.plugin.lifecycle.mirroring import may_mirror

    return replace(rmq_stack.series, may_mirror=may_mirror(request.config, rmq_stack))


@pytest.fixture
def rmq_diagnose(rmq_stack: ManagedStack) -> Diagnoser:
    """A function that finds the configuration lines which can cause a symptom."""
    from pytest_rmqha.scenarios.checks import make_diagnoser

    return make_diagnoser(rmq_stack)


@pytest.fixture
def rmq_note(request: pytest.FixtureRequest) -> Callable[..., None]:
    """A function that adds ``Note`` objects, such as assumptions, to the summary and the sign-off document."""
    from pytest_rmqha.plugin.runtest.notes import add_notes

    activate(request.config, is_late=True)
    return functools.partial(add_notes, request.node)
