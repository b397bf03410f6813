"""The user of HAProxy's health check gets the password that HAProxy sends."""

import base64
import json

import pytest

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.startup.bring_up import choose_check_password, choose_check_tags
from pytest_rmqha.base.masking.known import clean
from tests.support.inputs.fix_folders import open_workspace
from tests.support.inputs.small_deployments import write_files

COMPOSE = """\
services:
  bus:
    image: rabbitmq:4.3-management
    volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro, ./users.json:/etc/rabbitmq/users.json:ro]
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
OWN_VARIABLE = f"BROKER_CHECK={OWN_LOGIN}"
SECRETS = Secrets(check="of-the-run")


def load(folder, variable, user="shop", tags="policymaker"):
    files = {
        "compose.yaml": COMPOSE.format(variable=variable),
        "haproxy.cfg": HAPROXY,
        "rabbitmq.conf": "load_definitions = /etc/rabbitmq/users.json\n",
        "users.json": json.dumps({"users": [{"name": user, "password": "of-the-definitions", "tags": tags}]}),
    }
    write_files(folder / "stack", files)
    return open_workspace(folder / "copy", str(folder / "stack")).files


def test_password_is_that_of_the_run_if_the_balancer_does_not_set_the_variable(tmp_path):
    assert choose_check_password([load(tmp_path, "TZ=UTC")], SECRETS) == "of-the-run"


def test_own_password_of_the_balancer_is_used_and_masked(tmp_path):
    assert choose_check_password([load(tmp_path, OWN_VARIABLE)], SECRETS) == "of-the-deployment"
    assert OWN_LOGIN not in clean(f"the value is {OWN_LOGIN}")


def test_declared_user_keeps_a_password_that_differs_from_that_of_the_balancer(tmp_path):
    assert choose_check_password([load(tmp_path, OWN_VARIABLE, user="balancer-check")], SECRETS) is None


def test_password_is_that_of_the_files_with_which_the_stack_starts(tmp_path):
    configurations = [load(tmp_path / "deployed", "TZ=UTC"), load(tmp_path / "changed", OWN_VARIABLE)]

    assert choose_check_password(configurations, SECRETS) == "of-the-run"


@pytest.mark.parametrize(
    ("user", "tags", "expected"),
    [("shop", "", "policymaker"), ("balancer-check", [], ""), ("balancer-check", ["monitoring"], "monitoring")],
)
def test_declared_user_gets_no_right_that_it_lacks(tmp_path, user, tags, expected):
    assert choose_check_tags([load(tmp_path, "TZ=UTC", user, tags)]) == expected
