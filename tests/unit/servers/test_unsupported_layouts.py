"""Layouts that a copy can have, but that cannot be tested on servers."""

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.servers.backend import _refuse_unsupported
from tests.mutation.shapes import Haproxy, Shape


def test_servers_with_local_proxies_are_refused(tmp_path):
    Shape(
        id="",
        description="",
        balancers=("app1", "app2"),
        haproxy=Haproxy(bind="127.0.0.1:5673", management_bind=""),
        keepalived=None,
    ).write(tmp_path)
    files = Configuration.of_deployment(load_deployment(tmp_path))

    with pytest.raises(UserInputError, match="only on loopback"):
        _refuse_unsupported(files, files.topology)
