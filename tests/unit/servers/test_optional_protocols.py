"""What only a copy can do is absent from servers, and asking them for it is refused."""

from dataclasses import fields
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.network.hosts import ContainerHosts
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.protocol import Rebuildable
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.execution.scenario import prepare_stack
from pytest_rmqha.model.protocols import HostPower, ServiceFiles
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.servers.services import ServerClientHost, ServerServices
from pytest_rmqha.servers.stack import ServerStack


@pytest.mark.parametrize(
    ("protocol", "copy_class", "servers_class"),
    [
        (Rebuildable, Stack, ServerStack),
        (ServiceFiles, Engine, ServerServices),
        (HostPower, ContainerHosts, ServerServices),
    ],
)
def test_servers_have_no_part_of_an_optional_protocol(protocol, copy_class, servers_class):
    names = {name for name in dir(protocol) if not name.startswith("_")}

    assert names <= set(dir(copy_class))
    assert names.isdisjoint(dir(servers_class))


def test_healthy_servers_need_no_preparation():
    prepare_stack(Mock(disposable=ServerStack.disposable, needs_rebuild=False))


@pytest.mark.parametrize(("needs_rebuild", "variant"), [(True, None), (False, "autoheal")])
def test_servers_support_neither_rebuilds_nor_variants(needs_rebuild, variant):
    with pytest.raises(HarnessError, match="no further scenario can run"):
        prepare_stack(Mock(disposable=ServerStack.disposable, needs_rebuild=needs_rebuild), variant)


def test_files_can_be_written_on_the_load_host_of_servers():
    load_host = Mock()

    ServerClientHost("client", ServerServices(Mock(), {}, load_host)).write_file("/request", "text")

    load_host.write_file.assert_called_once_with("/request", b"text")


def test_no_field_of_the_stage_is_untyped():
    assert [field.name for field in fields(Stage) if "Any" in field.type] == []
