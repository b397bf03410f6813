"""The run's network is not internal and still lets nothing out, whatever the Compose file says about it."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import socket

import pytest
from pytest_rmqha.stack.network import require_isolation, unpublish_ports
from pytest_rmqha.stack.override import override

from pytest_rmqha.adapters import leftovers
from pytest_rmqha.adapters.compose import ComposeProject, read_config
from pytest_rmqha.adapters.engine import Engine
from pytest_rmqha.adapters.open_files import granted_limits
from pytest_rmqha.config.compose.reader import from_compose
from pytest_rmqha.errors import UserInputError
from tests.contract.small_run import free_subnet, owned

SEND = "import socket, sys; socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', (sys.argv[1], int(sys.argv[2])))"


@contextlib.contextmanager
def member(small_run, folder, *, internal, isolated):
    """Start a Compose project of one member, with or without the run's override."""
    engine, image = Engine(f"{small_run.engine.run}-net"), small_run.images["client"]
    labels, subnet = owned(engine.run), free_subnet(engine)
    service = {"image": image, "hostname": "a", "entrypoint": ["sleep", "120"], "ports": ["127.0.0.1::5672"]}
    service |= {"labels": {**labels, "rmqha.role": "broker"}, "networks": {"n": {"ipv4_address": str(subnet[10])}}}
    network = {"internal": internal, "labels": labels, "ipam": {"config": [{"subnet": str(subnet)}]}}
    files = [folder / name for name in ("compose.yaml", "override.json", "ports.yaml")]
    files[0].write_text(json.dumps({"services": {"a": service}, "networks": {"n": network}}))
    compose = read_config(files[0], {})
    topology, limits = from_compose(compose, "t"), granted_limits(engine.client, image, labels)
    files[1].write_text(override(topology, {"broker": image, "client": image}, labels, (), compose, open_files=limits))
    files[2].write_text(unpublish_ports(topology, compose))
    try:
        ComposeProject(f"rmqha-{engine.run}", files if isolated else files[:1], {}).start("a")
        yield engine, topology, engine.client.networks.get(f"rmqha-{engine.run}_n").attrs
    finally:
        leftovers.take_down(engine.run)


def reaches_decoy(small_run, engine):
    """The decoy listens outside the member's network, on the bridge of this session's other one. One way is enough."""
    subnet = small_run.network.attrs["IPAM"]["Config"][0]["Subnet"]
    with socket.socket(type=socket.SOCK_DGRAM) as decoy:
        decoy.bind((str(ipaddress.ip_network(subnet)[1]), 0))
        decoy.settimeout(1)
        engine.must("a", "python3", "-c", SEND, *map(str, decoy.getsockname()))
        with contextlib.suppress(TimeoutError):
            return decoy.recv(1) == b"x"
    return False


def test_a_real_ordinary_network_reaches_the_decoy_and_is_refused(small_run, tmp_path):
    with member(small_run, tmp_path, internal=False, isolated=False) as (engine, topology, network):
        assert reaches_decoy(small_run, engine)
        with pytest.raises(UserInputError, match="a route out of the run"):
            require_isolation(network, topology, needs_multicast=False)


@pytest.mark.parametrize("internal", [True, False])
def test_a_real_member_reaches_nothing_outside_even_after_a_restart(small_run, tmp_path, internal):
    with member(small_run, tmp_path, internal=internal, isolated=True) as (engine, topology, network):
        require_isolation(network, topology, needs_multicast=True)
        assert not reaches_decoy(small_run, engine)
        engine.container("a").restart(timeout=0)
        assert not reaches_decoy(small_run, engine)
        settings = engine.container("a").attrs["HostConfig"]
        assert not settings["PortBindings"] and settings["Dns"] == ["127.0.0.1"]
        assert int(engine.must("a", "sh", "-c", "ulimit -n")) == settings["Ulimits"][0]["Soft"] <= 65_536
