"""What a copy makes up for HAProxy is a defect where the files prove that it is missing, and else unconfirmed."""

import base64
import json
from unittest.mock import Mock, call

import pytest

from pytest_rmqha.backends.containers.differences.inventions import list_inventions
from pytest_rmqha.backends.containers.startup.bring_up import add_check_users
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.mutation.howto import PRINTED
from tests.support.inputs.balancer_copies import (
    OWN_IMAGE,
    SHIPPED_IMAGE,
    load_project,
    load_servers,
    with_global,
    with_version,
)
from tests.support.inputs.balancer_pair import HAPROXY
from tests.support.inputs.fix_folders import open_workspace

USER = "user balancer-check on mq1"
VARIABLES = ["variable BROKER_CHECK on east", "variable BROKER_CHECK on west"]
PLUGINS = ("enabled_plugins", "", "[rabbitmq_management].\n")
LOADED_AT_BOOT = ("rabbitmq.conf", "", "load_definitions = /etc/rabbitmq/definitions.json\n")


def encode(user):
    return base64.b64encode(f"{user}:secret".encode()).decode()


def with_login(login):
    steps = f'tcp-check connect port 15672\n    tcp-check send "Authorization: Basic {login}"'
    return (HAPROXY, "option tcp-check", f"option tcp-check\n    {steps}")


def with_users(*names, is_export=True):
    definitions = {"users": [{"name": name, "password": "secret", "tags": ["policymaker"]} for name in names]}
    if is_export:
        definitions["rabbitmq_version"] = "3.13.7"
    return ("definitions.json", "", json.dumps(definitions))


WRITING_CHECK = with_login("${BROKER_CHECK}")
MEMBERSHIP_CHECK = with_login(encode("cluster-member"))
OWN_CHECK = with_login(encode("monitor"))
SET_VARIABLE = [
    (f"{host}/etc/default/haproxy", "", f"BROKER_CHECK={encode('balancer-check')}\n") for host in ("east", "west")
]


def list_unconfirmed(files, image=SHIPPED_IMAGE):
    return sorted(invention.name for invention in list_inventions(files, image) if invention.is_blocking)


def list_defects(files):
    findings = list_findings(files, Series("3.13"))
    return {finding.rule for finding in findings if finding.kind == "defect" and finding.rule.endswith("-missing")}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "unconfirmed", "is_defect"),
    [
        ([], [], False),
        ([WRITING_CHECK], [USER, *VARIABLES], False),
        ([WRITING_CHECK, *SET_VARIABLE], [USER], False),
        ([WRITING_CHECK, with_users("balancer-check")], VARIABLES, False),
        ([WRITING_CHECK, *SET_VARIABLE, with_users("balancer-check")], [], False),
        ([WRITING_CHECK, with_users("shop")], VARIABLES, True),
        ([WRITING_CHECK, *SET_VARIABLE, with_users("shop")], [], True),
        ([WRITING_CHECK, *SET_VARIABLE, with_users("shop", is_export=False)], [USER], False),
        ([MEMBERSHIP_CHECK, with_users("shop")], [], True),
        ([MEMBERSHIP_CHECK, with_users("shop"), LOADED_AT_BOOT], ["user cluster-member on mq1"], False),
        ([OWN_CHECK], ["user monitor on mq1"], False),
        ([OWN_CHECK, with_users("monitor", is_export=False)], [], False),
        ([with_login(encode("guest"))], [], False),
    ],
)
def test_login_of_a_health_check(tmp_path, changes, unconfirmed, is_defect):
    files = load_servers(tmp_path, PLUGINS, *changes)

    assert list_unconfirmed(files) == unconfirmed
    assert list_defects(files) == ({"haproxy.check-user-missing"} if is_defect else set())


@pytest.mark.parametrize(("changes", "is_created"), [([], True), ([with_users("shop")], False)])
def test_copy_creates_the_user_of_any_check_unless_an_export_lacks_it(tmp_path, changes, is_created):
    files = load_servers(tmp_path, PLUGINS, OWN_CHECK, *changes)
    api = Mock(**{"get.return_value": [{"name": "/"}]})
    stack = Mock(configuration=files, tested=Mock(configuration=files), upgrade_path=None, nodes=[Mock(api=api)])

    add_check_users(stack)

    assert (call("monitor", "secret", tags="monitoring,policymaker") in api.put_user.mock_calls) is is_created
    assert (call("/", "monitor") in api.put_permissions.mock_calls) is is_created


ASKS_API = (HAPROXY, "option tcp-check", "option tcp-check\n    tcp-check connect port 15672")


def test_server_whose_list_of_plugins_lacks_the_one_that_the_check_asks_has_a_defect(tmp_path):
    other_plugin = ("enabled_plugins", "", "[rabbitmq_prometheus].\n")

    assert list_defects(load_servers(tmp_path / "asks", ASKS_API, other_plugin)) == {"haproxy.check-plugin-missing"}
    assert list_defects(load_servers(tmp_path / "does-not", other_plugin)) == set()


def test_plugin_of_a_server_without_a_list_is_only_named(tmp_path):
    files = load_servers(tmp_path, ASKS_API)

    assert {invention.subject for invention in list_inventions(files, SHIPPED_IMAGE)} == {"rabbitmq_management"}
    assert (list_unconfirmed(files), list_defects(files)) == ([], set())


@pytest.mark.parametrize(("tag", "count"), [("3.13", 3), ("3.13-management", 0)])
def test_plugin_that_the_image_of_a_project_lacks_is_unconfirmed(tmp_path, tag, count):
    files = load_project(tmp_path, ASKS_API, ("compose.yaml", "3.13-management", tag))

    assert len(list_unconfirmed(files)) == count


@pytest.mark.parametrize(
    ("changes", "image", "is_open"),
    [
        ([with_global("nbproc 1")], SHIPPED_IMAGE, True),
        ([(HAPROXY, "listen amqp\n    bind :5672", "listen amqp :5672")], SHIPPED_IMAGE, True),
        ([with_global("nbproc 1"), with_version("1.8")], SHIPPED_IMAGE, False),
        ([with_global("nbproc 1")], OWN_IMAGE, False),
        ([(HAPROXY, "", "program agent\n    command /bin/true\n")], SHIPPED_IMAGE, False),
    ],
)
def test_old_syntax_is_open_until_the_version_is_stated(tmp_path, changes, image, is_open):
    expected = ["version of HAProxy on east", "version of HAProxy on west"] if is_open else []

    assert list_unconfirmed(load_servers(tmp_path, *changes), image) == expected


def test_old_syntax_stays_open_in_a_configuration_folder_which_cannot_state_a_version(tmp_path):
    files = open_workspace(tmp_path / "copy", "--config", PRINTED).files

    essential = [invention for invention in list_inventions(files, SHIPPED_IMAGE) if invention.is_essential]

    assert {invention.position for invention in essential} == {"haproxy.cfg:35"}
    assert all("rmqha.yaml" not in invention.remedy for invention in essential)
