"""The user of HAProxy's health check gets the password that HAProxy sends."""

import base64

import pytest

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.bring_up import choose_check_password
from tests.support.fix_folders import open_workspace
from tests.support.small_deployments import write_files

COMPOSE = """\
services:
  bus:
    image: rabbitmq:4.3-management
  edge:
    image: haproxy:lts
    environment: [{variable}]
    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro]
"""
HAPROXY = r"""
listen amqp
  bind :5672
  option tcp-check
  tcp-check connect port 15672
  tcp-check send "PUT /api/global-parameters/balancer-check HTTP/1.0\r\nAuthorization: Basic ${BROKER_CHECK}\r\n\r\n"
  server bus bus:5672 check
"""
OWN_LOGIN = base64.b64encode(b"balancer-check:of-the-deployment").decode()


@pytest.mark.parametrize(
    ("variable", "expected"), [(f"BROKER_CHECK={OWN_LOGIN}", "of-the-deployment"), ("TZ=UTC", "of-the-run")]
)
def test_password_is_that_of_the_run_unless_the_balancer_sets_the_variable(tmp_path, variable, expected):
    write_files(tmp_path / "stack", {"compose.yaml": COMPOSE.format(variable=variable), "haproxy.cfg": HAPROXY})
    configuration = open_workspace(tmp_path / "copy", str(tmp_path / "stack")).files

    assert choose_check_password(configuration, Secrets(check="of-the-run")) == expected
