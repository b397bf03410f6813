"""The fixtures that several of the general promises share."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from pytest_rmqha.probes.clients.idle_connections import RUNNING_CLIENTS, IdleClients, connect_idle_clients
from pytest_rmqha.probes.definitions.declared_resources import DeclaredResources, inspect_resources
from pytest_rmqha.probes.queues.queue_checks import QueueChecks
from pytest_rmqha.testing import (
    ASSUMPTION,
    HarnessError,
    LeasedStack,
    Note,
    require,
)
from pytest_rmqha.testing.run import Run


@pytest.fixture(scope="session")
def idle_clients(request: pytest.FixtureRequest, rmq_stack: LeasedStack) -> Iterator[IdleClients]:
    """Provide idle and silent clients, which connect during the first scenario and are checked in the last."""
    clients = connect_idle_clients(Run(request.config), rmq_stack)
    request.config.stash[RUNNING_CLIENTS] = clients
    yield clients
    with suppress(HarnessError, KeyError):
        clients.end()


@pytest.fixture
def queues(rmq_stack: LeasedStack) -> QueueChecks:
    return QueueChecks(rmq_stack)


@pytest.fixture
def resources(
    request: pytest.FixtureRequest, rmq_stack: LeasedStack, rmq_note: Callable[..., None]
) -> DeclaredResources:
    require(not rmq_stack.needs_rebuild, "an earlier scenario left the stack unhealthy; see its result")
    declared = inspect_resources(rmq_stack, Run(request.config).agreement.lossy_queues)
    if not declared.declares_users and not declared.permitted_users:
        rmq_note(Note(ASSUMPTION, "the configuration declares no application user; one is assumed to be added later"))
    return declared
