"""Hosts from the command line, and from a fake ``ansible-inventory``."""

import json
import shlex

import pytest

from pytest_rmqha.backends.servers.inventory import list_hosts
from pytest_rmqha.config.deployment.collected import Access
from pytest_rmqha.errors import UserInputError
from tests.support.fake_servers import install_program

GROUPS = {
    "all": {"children": ["ungrouped", "stack"]},
    "stack": {"children": ["mq", "edge"]},
    "mq": {"hosts": ["mq1", "mq2"]},
    "edge": {"hosts": ["mq2", "edge1"]},
}


@pytest.fixture
def read(monkeypatch, tmp_path):
    def run(*names, **variables):
        output = json.dumps({**GROUPS, "_meta": {"hostvars": {"mq1": variables}}})
        install_program(monkeypatch, tmp_path, "ansible-inventory", f"printf %s {shlex.quote(output)}")
        return list_hosts(names, "hosts.ini")

    return run


@pytest.mark.parametrize(
    ("names", "hosts"),
    [("", "mq1 mq2 edge1"), ("stack", "mq1 mq2 edge1"), ("mq", "mq1 mq2"), ("edge1 mq1", "edge1 mq1")],
)
def test_groups_yield_each_host_once(read, names, hosts):
    assert [one.ssh for one in read(*names.split())] == hosts.split()


def test_connection_variables_are_taken(read):
    found = read("mq1", ansible_host={"__ansible_unsafe": "198.18.0.1"}, ansible_user="ops", ansible_port="2200")
    assert found == [Access(ssh="198.18.0.1", user="ops", port=2200)]


@pytest.mark.parametrize("arguments", ["-J ops@gate:22", "-o proxyjump=ops@gate:22", "-o 'ProxyJump ops@gate:22' -C"])
def test_jump_host_is_taken(read, arguments):
    assert read("mq1", ansible_ssh_common_args=arguments)[0].jump == "ops@gate:22"


@pytest.mark.parametrize(
    "variables",
    [
        {"ansible_host": "-oProxyCommand=x"},
        {"ansible_host": "{{ address }}"},
        {"ansible_host": "mq1\n"},
        {"ansible_user": "a;b"},
        {"ansible_port": 70000},
        {"ansible_ssh_extra_args": "-J $(x)"},
        {"ansible_ssh_common_args": "-o ProxyCommand='ssh -W %h:%p gate'"},
        {"ansible_ssh_common_args": "-o proxycommand='ssh -W %h:%p gate'"},
        {"ansible_connection": "local"},
    ],
    ids=str,
)
def test_unsafe_or_unsupported_value_is_refused(read, variables):
    with pytest.raises(UserInputError, match=r"host '?mq1"):
        read("mq1", **variables)


def test_misspelt_group_gets_a_suggestion(read):
    with pytest.raises(UserInputError, match=r"'stak'.*stack"):
        read("stak")


def test_failure_of_ansible_is_quoted(monkeypatch, tmp_path):
    install_program(monkeypatch, tmp_path, "ansible-inventory", "echo cannot parse >&2; exit 1")
    with pytest.raises(UserInputError, match=r"cannot parse.*correct the inventory"):
        list_hosts([], "hosts.ini")
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(UserInputError, match="install ansible-core"):
        list_hosts([], "hosts.ini")


@pytest.mark.parametrize("names", [[], [""], ["-v"], ["a b"], [f"h{n}" for n in range(51)]])
def test_bad_hosts_on_the_command_line_are_refused(names):
    with pytest.raises(UserInputError, match="host"):
        list_hosts(names, None)
