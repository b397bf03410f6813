"""The real Ansible runs the drafted playbook, and reads an inventory. It contacts no host."""

import shutil
from pathlib import Path

import pytest

from pytest_rmqha.backends.servers.inventory import list_hosts
from pytest_rmqha.deployment.collected import SshAccess
from pytest_rmqha.errors import UserInputError
from tests.support.advice import User, write_files

ANSIBLE_PROJECT = {
    "hosts.ini": (
        "[mq]\nmq1 ansible_host=198.18.7.11\nmq2 ansible_host=198.18.7.12\n[lb]\nlb1 ansible_host=198.18.7.21\n"
    ),
    "site.yml": "- {hosts: mq, become: true, roles: [rabbitmq]}\n- {hosts: lb, become: true, roles: [haproxy]}\n",
    "group_vars/mq.yml": "heartbeat: 20",
    "roles/rabbitmq/defaults/main.yml": "{rabbitmq_version: 3.13.7, heartbeat: 60, strategy: autoheal}",
    "roles/rabbitmq/tasks/main.yml": """
- apt: {name: rabbitmq-server}
- template: src=rabbitmq.conf.j2 dest=/etc/rabbitmq/rabbitmq.conf owner=rabbitmq
  notify: restart rabbitmq
""",
    "roles/rabbitmq/templates/rabbitmq.conf.j2": """
heartbeat = {{ heartbeat }}
cluster_partition_handling = {{ strategy }}
{% for host in groups.mq %}
cluster_formation.classic_config.nodes.{{ loop.index }} = rabbit@{{ hostvars[host].ansible_facts.hostname }}
{% endfor %}
""",
    "roles/haproxy/tasks/main.yml": "- template: {src: haproxy.cfg.j2, dest: /etc/haproxy/haproxy.cfg}",
    "roles/haproxy/templates/haproxy.cfg.j2": """
listen amqp
  bind {{ ansible_facts['default_ipv4']['address'] }}:5672
{% for host in groups.mq %}
  server {{ host }} {{ hostvars[host].ansible_default_ipv4.address }}:5672 check
{% endfor %}
""",
}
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


def test_drafted_playbook_renders_the_files_of_each_host(folder, monkeypatch):
    write_files(folder, ANSIBLE_PROJECT)
    user = User(folder, monkeypatch, answers={"SERIES": "3.13"}, has_real_tools=True)
    with pytest.raises(UserInputError) as refusal:
        user.plan()

    user.follow(refusal.value.advice[0])

    topology = user.plan().topology
    assert [broker.hostname for broker in topology.brokers] == ["mq1", "mq2"]
    settings = Path("rendered/mq1/etc/rabbitmq/rabbitmq.conf").read_text()
    for line in ("heartbeat = 20", "cluster_partition_handling = autoheal", "nodes.2 = rabbit@mq2"):
        assert line in settings
    proxy = Path("rendered/lb1/etc/haproxy/haproxy.cfg").read_text()
    assert "bind 198.18.7.21:5672" in proxy
    assert "server mq2 198.18.7.12:5672" in proxy
