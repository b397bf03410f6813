"""A run is INCOMPLETE if an older series stands in for the user's RabbitMQ or HAProxy."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.common.replaced_releases import is_broker_replaced
from pytest_rmqha.backends.containers.startup.versions import check_running_version
from pytest_rmqha.model.findings.difference import Effect, format_parts
from tests.support.inputs.balancer_copies import SHIPPED_IMAGE, load_project, load_servers, with_version
from tests.support.run_settings import make_settings


def start(configuration, haproxy, version):
    """Return the parts that a copy lacks after two starts, of which the second must add none."""
    images = {"broker": "", "balancer": SHIPPED_IMAGE}
    stack = Mock(nodes=[], balancers=[Mock()], vip=None, images=images, notes=[], missing_parts=[])
    stack.configuration = configuration
    stack.engine.must.return_value = f"HAProxy version {haproxy} 2026/10/14"
    for _ in range(2):
        check_running_version(stack, make_settings(version=version))
    return stack.missing_parts


@pytest.mark.parametrize(
    ("stated", "running", "missing"),
    [
        ("3.5", "3.4.7", ["HAProxy 3.5"]),
        ("3.4", "3.2.9", ["HAProxy 3.4"]),
        ("3.4.9", "3.4.7", []),
        ("2.8", "3.0", []),
    ],
)
def test_older_haproxy_leaves_the_users_missing(tmp_path, stated, running, missing):
    parts = start(load_servers(tmp_path, with_version(stated)), running, "4.4")

    assert [part.subject for part in parts] == missing
    assert all(part.effect is Effect.INCOMPLETE and part.position.startswith("rmqha.yaml:") for part in parts)


def test_older_broker_leaves_the_users_missing(tmp_path):
    files = load_servers(tmp_path)
    files = replace(files, deployment=replace(files.deployment, version="4.4.2"))

    assert format_parts(start(files, "3.0.1", "4.3")).startswith("RabbitMQ 4.4 (")
    assert start(files, "3.0.1", "4.4") == []


@pytest.mark.parametrize(("image", "is_replaced"), [(None, False), ("rabbitmq:3.12-management", True)])
def test_deployments_own_image_never_stands_in(tmp_path, image, is_replaced):
    settings = replace(make_settings(version="3.12"), image=image)

    assert is_broker_replaced(load_project(tmp_path).deployment, settings) == is_replaced
