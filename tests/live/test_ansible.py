"""The real Ansible reads an inventory. It contacts no host."""

import shutil

import pytest

from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.ssh.inventory import list_hosts
from tests.support.advice import write_files

INVENTORY = """
[mq]
mq[01:02] ansible_user=ops ansible_port=2200
[mq:vars]
ansible_ssh_common_args='-o ProxyJump=ops@gate'
[edge]
edge1 ansible_host=198.18.0.9 ansible_ssh_private_key_file="{{ inventory_dir }}/id"
[stack:children]
mq
edge
"""

pytestmark = pytest.mark.skipif(not shutil.which("ansible-playbook"), reason="needs ansible-core")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    folder = tmp_path / "project"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setenv("ANSIBLE_HOME", str(tmp_path / "ansible"))
    return folder


def test_pattern_selects_hosts_with_their_variables(folder):
    write_files(folder, {"hosts.ini": INVENTORY})

    assert list_hosts(["stack", "!mq02"], "hosts.ini") == [
        SshAccess(ssh="mq01", user="ops", port=2200, jump="ops@gate"),
        SshAccess(ssh="198.18.0.9", identity=f"{folder}/id"),
    ]
