"""Fixtures of the contract tests. ``-k fake`` needs no engine, and ``-k real`` starts individual containers."""

from __future__ import annotations

import contextlib
import itertools
import secrets
from collections.abc import Iterator

import docker.errors
import pytest
from docker.types import IPAMConfig, IPAMPool

from pytest_rmqha.backends.clients import tunnel
from pytest_rmqha.backends.clients.run_owner import RUN_LABEL
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.images.store import require_present
from pytest_rmqha.base import dialling
from pytest_rmqha.settings.image_spec import image_specs
from tests.contract.small_run import SmallRun, free_subnet, owned


@pytest.fixture(autouse=True)
def no_tunnel_is_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dialling, "_routing", dialling._Routing())


@pytest.fixture(scope="session")
def small_run() -> Iterator[SmallRun]:
    """Provide an internal network for the tests' containers, and remove it and them afterwards."""
    images = require_present(image_specs("3.10", {}))
    engine = Engine(f"contract-{secrets.token_hex(3)}")
    engine.helper_labels = owned(engine.run)
    subnet = free_subnet(engine)
    network = engine.client.networks.create(
        f"rmqha-{engine.run}",
        driver="bridge",
        internal=True,
        ipam=IPAMConfig(pool_configs=[IPAMPool(subnet=str(subnet))]),
        labels=dict(engine.helper_labels),
    )
    try:
        yield SmallRun(engine, images, network, itertools.islice(subnet.hosts(), 10, None))
    finally:
        for container in engine.client.containers.list(all=True, filters={"label": f"{RUN_LABEL}={engine.run}"}):
            with contextlib.suppress(docker.errors.NotFound):
                container.remove(force=True, v=True)
        network.remove()


@pytest.fixture(scope="module")
def relay(small_run: SmallRun) -> Iterator[tunnel.Tunnel]:
    """Provide a tunnel into the network, to which this machine may have no route, as with Docker Desktop."""
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(small_run.remove, "relay")
        small_run.member("relay", "client", "infinity", entrypoint=["sleep"])
        opened = tunnel.Tunnel(small_run.engine.open_streams("relay", *tunnel.COMMAND))
        cleanup.callback(opened.close)
        yield opened
