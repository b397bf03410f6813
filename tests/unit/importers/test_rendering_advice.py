"""The advice to render a deployment leads to its plan with the real Ansible, Helm and kubectl.

A test is skipped if its program is missing. No host is contacted, and the only repository of charts is on the
loopback interface.
"""

import functools
import shutil
import subprocess
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from pytest_rmqha.base.text.advice import advise
from pytest_rmqha.errors import UserInputError
from tests.support.advice import User, write_files

CLUSTER = "apiVersion: rabbitmq.com/v1beta1\nkind: RabbitmqCluster\nmetadata: {name: bus}\nspec:\n  replicas: %s\n"
BROKER_CHART = {
    "Chart.yaml": "{apiVersion: v2, name: rabbitmq, version: 12.0.1}",
    "values.yaml": "replicaCount: 3",
    "templates/cluster.yaml": CLUSTER % "{{ .Values.replicaCount }}",
}
SHOP_CHART = (
    "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies:\n- name: rabbitmq\n  version: 12.x\n  repository: %s\n"
)
HELM_RELEASE = """
resource "helm_release" "bus" {
  repository = "%s"
  chart      = "rabbitmq"
  set {
    name  = "replicaCount"
    value = 5
  }
}
"""


def needs(program):
    return pytest.mark.skipif(not shutil.which(program), reason=f"needs {program}")


def helm(*arguments):
    subprocess.run(["helm", *arguments], check=True, timeout=60)


@pytest.fixture
def user(tmp_path, monkeypatch):
    """Someone in an empty project, without the settings that this machine has for the programs."""
    folder = tmp_path / "project"
    folder.mkdir()
    monkeypatch.chdir(folder)
    for variable in ("HELM_CONFIG_HOME", "HELM_CACHE_HOME", "HELM_DATA_HOME", "KUBECONFIG", "ANSIBLE_HOME"):
        monkeypatch.setenv(variable, str(tmp_path / variable.lower()))
    return User(folder, monkeypatch, has_real_tools=True)


def publish(tmp_path, version, values):
    write_files(tmp_path / "rabbitmq", {**BROKER_CHART, "values.yaml": values})
    helm("package", tmp_path / "rabbitmq", "--version", version, "--destination", tmp_path / "repository")
    helm("repo", "index", tmp_path / "repository")


@pytest.fixture
def repository(tmp_path, user):
    """The URL of a repository with the chart ``rabbitmq``. The user has added it as ``public``."""
    publish(tmp_path, "12.0.1", "replicaCount: 3")
    handler = functools.partial(SimpleHTTPRequestHandler, directory=tmp_path / "repository")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            url = f"http://127.0.0.1:{server.server_port}"
            helm("repo", "add", "public", url)
            yield url
        finally:
            server.shutdown()


def follow_advice(user, files):
    write_files(user.folder, files)
    with pytest.raises(UserInputError) as refusal:
        user.plan()
    user.follow(refusal.value.advice[0])
    return user.plan()


@needs("helm")
def test_own_chart_is_rendered(user):
    assert len(follow_advice(user, BROKER_CHART).topology.brokers) == 3


@needs("helm")
def test_dependency_is_rendered_in_its_locked_version(user, repository, tmp_path):
    write_files(user.folder, {"Chart.yaml": SHOP_CHART % repository})
    helm("dependency", "update")
    shutil.rmtree("charts")
    publish(tmp_path, "12.5.0", "replicaCount: 5")

    assert len(follow_advice(user, {}).topology.brokers) == 3


@needs("helm")
def test_progress_of_helm_stays_out_of_the_resources(user, repository, tmp_path):
    shutil.copytree(tmp_path / "repository", tmp_path / "repository" / "closed")
    helm("repo", "add", "closed", f"{repository}/closed")
    shutil.rmtree(tmp_path / "repository" / "closed")

    assert len(follow_advice(user, {"Chart.yaml": SHOP_CHART % repository}).topology.brokers) == 3


@needs("helm")
def test_release_of_a_script_is_rendered(user, repository):
    script = f"helm repo add other {repository}\nhelm install bus other/rabbitmq -n mq --set replicaCount=5\n"
    user.answers = {"CHART": "rabbitmq", "OPTIONS": f"--repo {repository} -n mq --set replicaCount=5"}

    assert len(follow_advice(user, {"install.sh": script}).topology.brokers) == 5


@needs("helm")
@pytest.mark.parametrize("name", [None, "public"], ids=["URL", "name"])
def test_release_of_terraform_is_rendered(user, repository, name):
    assert len(follow_advice(user, {"main.tf": HELM_RELEASE % (name or repository)}).topology.brokers) == 5


OVERLAY = {
    "base/kustomization.yaml": "resources: [cluster.yaml]",
    "base/cluster.yaml": CLUSTER % 1,
    "production/kustomization.yaml": "resources: [../base]\npatches: [{path: size.yaml}]\n",
    "production/size.yaml": CLUSTER % 5,
}


@pytest.mark.slow
@needs("kubectl")
def test_overlay_is_rendered(user):
    assert len(follow_advice(user, OVERLAY).topology.brokers) == 5


ANSIBLE_PROJECT = {
    "hosts.ini": (
        "[mq]\nmq1 ansible_host=198.18.7.11\nmq2 ansible_host=198.18.7.12\n[lb]\nlb1 ansible_host=198.18.7.21\n"
    ),
    "site.yml": "- {hosts: mq, become: true, roles: [rabbitmq]}",
    "group_vars/mq.yml": "heartbeat: 20",
    "roles/common/tasks/main.yml": "- file: {path: '{{ playbook_dir }}/ran-dependency', state: touch}",
    "roles/rabbitmq/meta/main.yml": "dependencies: [common]",
    "roles/rabbitmq/defaults/main.yml": "{heartbeat: 60, strategy: autoheal}",
    "roles/rabbitmq/tasks/main.yml": """
- file: {path: "{{ playbook_dir }}/ran-task", state: touch}
  tags: always
  when: true
- block:
  - include_tasks: more.yml
  always:
  - file: {path: "{{ playbook_dir }}/ran-always", state: touch}
""",
    "roles/rabbitmq/tasks/more.yml": "- file: {path: '{{ playbook_dir }}/ran-included', state: touch}",
    "roles/rabbitmq/templates/rabbitmq.conf.j2": """
heartbeat = {{ heartbeat }}
cluster_partition_handling = {{ strategy }}
{% for host in groups.mq %}
cluster_formation.classic_config.nodes.{{ loop.index }} = rabbit@{{ hostvars[host].ansible_facts.hostname }}
{% endfor %}
""",
    "templates/edge.j2": """
listen amqp
  bind {{ ansible_facts['default_ipv4']['address'] }}:5672
{% for host in groups.mq %}
  server {{ host }} {{ hostvars[host].ansible_default_ipv4.address }}:5672 check
{% endfor %}
""",
}
RENDERED_FILES = [
    {
        "GROUP": "mq",
        "ROLE": "roles/rabbitmq",
        "TEMPLATE": "roles/rabbitmq/templates/rabbitmq.conf.j2",
        "DESTINATION": "/etc/rabbitmq/rabbitmq.conf",
    },
    {"GROUP": "lb", "ROLE": ".", "TEMPLATE": "templates/edge.j2", "DESTINATION": "/etc/haproxy/haproxy.cfg"},
]


def follow_playbook_recipe(user, files):
    write_files(user.folder, files)
    with pytest.raises(UserInputError) as refusal:
        user.plan()
    playbook, commands = refusal.value.advice[1].steps

    user.follow(advise(playbook))
    for answers in RENDERED_FILES:
        user.answers = {"INVENTORY": "hosts.ini", "SERIES": "3.13", **answers}
        user.follow(advise(commands))
    return user.plan()


@needs("ansible-playbook")
def test_playbook_renders_the_files_of_each_host_and_runs_no_task_of_a_role(user):
    topology = follow_playbook_recipe(user, ANSIBLE_PROJECT).topology

    assert [(member.hostname, member.address) for member in topology.members] == [
        ("mq1", "198.18.7.11"),
        ("mq2", "198.18.7.12"),
        ("lb1", "198.18.7.21"),
    ]
    settings = (user.folder / "rendered/mq1/etc/rabbitmq/rabbitmq.conf").read_text()
    for line in ("heartbeat = 20", "cluster_partition_handling = autoheal", "nodes.2 = rabbit@mq2"):
        assert line in settings
    assert "server mq2 198.18.7.12:5672" in (user.folder / "rendered/lb1/etc/haproxy/haproxy.cfg").read_text()
    assert list(user.folder.glob("ran-*")) == []


@needs("ansible-playbook")
def test_addresses_from_other_variables_of_the_inventory_add_no_brokers(user):
    files = {
        "hosts.ini": "[mq]\nmq1 lan_ip=198.18.7.11\nmq2 lan_ip=198.18.7.12\n[lb]\nlb1\n",
        "roles/rabbitmq/templates/rabbitmq.conf.j2": "listeners.tcp.lan = {{ lan_ip }}:5672\n",
        "templates/edge.j2": (
            "listen amqp\n  bind :5672\n"
            "  server s1 {{ hostvars.mq1.lan_ip }}:5672\n  server s2 {{ hostvars.mq2.lan_ip }}:5672\n"
        ),
    }

    brokers = follow_playbook_recipe(user, files).topology.brokers

    assert [(broker.hostname, broker.address) for broker in brokers] == [("mq1", "198.18.7.11"), ("mq2", "198.18.7.12")]
