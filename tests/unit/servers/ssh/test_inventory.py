"""Hosts from the command line, and from a fake ``ansible-inventory``."""

import json
import shlex
import subprocess

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.ssh import ssh
from pytest_rmqha.servers.ssh.inventory import list_hosts
from tests.support.doubles.fake_servers import install_program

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
    assert [host.ssh for host in read(*names.split())] == hosts.split()


def test_connection_variables_are_read(read):
    hosts = read("mq1", ansible_host={"__ansible_unsafe": "198.18.0.1"}, ansible_user="ops", ansible_port="2200")
    assert hosts == [SshAccess(ssh="198.18.0.1", user="ops", port=2200)]


@pytest.mark.parametrize("arguments", ["-J ops@gate:22", "-o proxyjump=ops@gate:22", "-o 'ProxyJump ops@gate:22' -C"])
def test_jump_host_is_read(read, arguments):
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
        {"ansible_ssh_common_args": "-o ProxyCommand='ssh -W %h:%p $(x)'"},
        {"ansible_ssh_common_args": "-o HostName=a;b"},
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


@pytest.mark.parametrize("names", [[], [""], ["-v"], ["a b"], ["a,b"], ["mq:lb"], [f"h{n}" for n in range(51)]])
def test_bad_hosts_on_the_command_line_are_refused(names):
    with pytest.raises(UserInputError, match="host"):
        list_hosts(names, None)


def resolve_with_openssh(arguments):
    command = ["ssh", "-G", "-F", "none", *arguments, "mq1"]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=True, text=True).stdout


@pytest.mark.parametrize(
    "arguments",
    [
        "-o Port=2201 -p 2202 -l first -o user=second",
        "-4p2201 -lops -oPORT=1",
        "-o 'Port 2201' -o 'User = \"ops\"' -o ProxyJump=a,ops@b:2 -o ProxyJump=c",
        "-o IdentityFile=KEYS/team-Java.pem -i KEYS/second",
        "-J gate -o ProxyCommand=unused",
        "-o ProxyCommand=none -o ProxyJump=unused",
        "-o 'UserKnownHostsFile \"/k/a b\" /k/c' -o UserKnownHostsFile=/k/d -o hostkeyalias=mq -o HostName=198.18.0.1",
        "-o Ciphers=aes128-ctr -c aes256-ctr -o IdentitiesOnly=yes -o HostKeyAlgorithms=+ssh-rsa",
    ],
)
def test_ssh_arguments_are_interpreted_as_openssh_does(read, tmp_path, arguments):
    for key in ("team-Java.pem", "second"):
        (tmp_path / key).touch()
    arguments = arguments.replace("KEYS", str(tmp_path))

    [access] = read("mq1", ansible_ssh_common_args=arguments)

    assert resolve_with_openssh(ssh._list_login_options(access)) == resolve_with_openssh(shlex.split(arguments))


def test_variables_apply_in_the_order_of_ansibles_command_line(read):
    [access] = read(
        "mq1",
        ansible_ssh_args="-p 1 -F /first",
        ansible_port=2,
        ansible_user="variable",
        ansible_private_key_file="/k/variable",
        ansible_ssh_common_args="-l common -i /k/common -J common",
        ansible_ssh_extra_args="-o ProxyJump=extra -F /last",
    )
    assert (access.port, access.user, access.jump, access.ssh_config) == (1, "variable", "common", "/last")
    assert (access.identity, access.further_identities) == ("/k/variable", ["/k/common"])


def test_harmless_and_lax_options_change_nothing(read):
    usual = (
        "-Cq -o ControlMaster=auto -o ControlPersist=60s -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
    )
    assert read("mq1", ansible_ssh_args=usual, ansible_connection="ansible.builtin.ssh") == [SshAccess(ssh="mq1")]


@pytest.mark.parametrize(
    ("command", "jump"),
    [
        ("ssh -W %h:%p -q ops@gate", "ops@gate"),
        ("ssh gate -l ops -p 2200 -W [%h]:%p -o StrictHostKeyChecking=no", "ops@gate:2200"),
        ("ssh -J outer -qW%h:%p gate", "outer,gate"),
    ],
)
def test_proxy_command_that_only_jumps_becomes_a_jump_host(read, command, jump):
    assert read("mq1", ansible_ssh_common_args=f'-o ProxyCommand="{command}"')[0].jump == jump


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ("-o LocalCommand=x", "the option LocalCommand"),
        ("-CL 1:a:2", "the option -L"),
        ("-p", "-p, which is unknown or lacks its value"),
        ("-o Port", "-o Port, which has no value"),
        ("gate", "gate, which is not an option"),
        ("-o 'Port=1", "an unclosed quotation mark"),
        ("-J none -o ProxyCommand=x", "a ProxyCommand after a proxy of none"),
        ("-J a -J b", "-J after another"),
        ("-o IdentityFile=/k/%h", "the option IdentityFile with a token"),
        ("-o 'ProxyCommand ssh gate nc %h %p'", "a ProxyCommand other than"),
        ("-o 'ProxyCommand ssh -W other:22 gate'", "a ProxyCommand other than"),
        ("-o 'ProxyCommand ssh -i /k/gate -W %h:%p gate'", "a ProxyCommand with its own IdentityFile"),
        ("-F /a -o 'ProxyCommand ssh -W %h:%p gate'", "a ProxyCommand whose -F differs"),
        ("-J {{ gate }}", "the template {{ gate }}"),
        ({"__ansible_vault": "0"}, "an encrypted value"),
    ],
)
def test_unsupported_argument_is_refused_by_name(read, arguments, cause):
    with pytest.raises(UserInputError, match=r"(ansible_ssh_extra_args|SSH arguments) of host mq1") as caught:
        read("mq1", ansible_ssh_extra_args=arguments)
    assert caught.value.got.startswith(cause)


def test_paths_do_not_depend_on_the_working_directory(read, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    [access] = read("mq1", ansible_ssh_private_key_file="{{ inventory_dir }}/keys/id", ansible_ssh_args="-F ssh.cfg")
    assert (access.identity, access.ssh_config) == (f"{tmp_path}/keys/id", f"{tmp_path}/ssh.cfg")


def test_ansible_resolves_a_pattern(read, monkeypatch, tmp_path):
    install_program(monkeypatch, tmp_path, "ansible", r"printf '  hosts (2):\n    mq1\n    edge1\n'")
    assert [access.ssh for access in read("mq:edge", "!mq2")] == ["mq1", "edge1"]
    assert "--inventory=hosts.ini --list-hosts -- mq:edge,!mq2\n" in (tmp_path / "calls").read_text()


@pytest.mark.parametrize(("pattern", "message"), [("mq:egde", r"'egde'.*write edge"), ("db*", r"pattern: got 'db\*'")])
def test_pattern_that_selects_nothing_is_explained(read, monkeypatch, tmp_path, pattern, message):
    install_program(monkeypatch, tmp_path, "ansible", "echo '  hosts (0):'")
    with pytest.raises(UserInputError, match=message):
        read(pattern)
