"""A draft that replaces a script or a playbook leads to the same settings, and shows no secret."""

import textwrap

import pytest

from pytest_rmqha.deployment.loader import load_deployment
from pytest_rmqha.errors import UserInputError

WRITE_SETTINGS = "- template: {src: rabbitmq.conf.j2, dest: /etc/rabbitmq/rabbitmq.conf}\n"
PLAYBOOK = {
    "site.yml": "- {hosts: mq, roles: [rabbitmq]}",
    "roles/rabbitmq/defaults/main.yml": "strategy: pause_minority",
    "roles/rabbitmq/templates/rabbitmq.conf.j2": "cluster_partition_handling = {{ strategy }}",
    "roles/rabbitmq/tasks/main.yml": WRITE_SETTINGS,
    "roles/rabbitmq/vars/Debian.yml": "strategy: ignore",
}


def refuse(folder, files):
    """Return the message with which these files are refused."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    with pytest.raises(UserInputError) as refusal:
        load_deployment(folder)
    return str(refusal.value)


@pytest.mark.parametrize(
    ("tasks", "has_draft"),
    [
        (f"- set_fact: {{is_first: true}}\n{WRITE_SETTINGS}", True),
        (f"- set_fact: {{strategy: ignore}}\n{WRITE_SETTINGS}", False),
        (f"- include_vars: '{{{{ ansible_os_family }}}}.yml'\n{WRITE_SETTINGS}", False),
        (f"- vars: {{strategy: ignore}}\n  block:\n  {WRITE_SETTINGS}", False),
    ],
    ids=["unrelated fact", "fact", "included variables", "variables of a block"],
)
def test_no_playbook_is_drafted_if_a_task_overrides_a_default(tmp_path, tasks, has_draft):
    message = refuse(tmp_path, {**PLAYBOOK, "roles/rabbitmq/tasks/main.yml": tasks})

    assert ("rmqha-render.yml" in message) is has_draft


def test_no_playbook_is_drafted_if_a_template_is_not_found(tmp_path):
    tasks = WRITE_SETTINGS.replace("src: rabbitmq.conf.j2", "src: rabbitmq-site.conf.j2")

    message = refuse(tmp_path, {**PLAYBOOK, "roles/rabbitmq/tasks/main.yml": tasks})

    assert "rmqha-render.yml" not in message
    assert "because roles/rabbitmq/templates/rabbitmq-site.conf.j2 does not exist" in message


@pytest.mark.parametrize(
    ("text", "is_inventory"),
    [("[mq]\n198.18.0.1 ansible_user=ops\n198.18.0.2\nmq3\n", True), ("127.0.0.1 localhost\n198.18.0.1 mq1\n", False)],
)
def test_list_of_host_names_is_not_taken_for_an_inventory(tmp_path, text, is_inventory):
    assert ("-i INVENTORY" not in refuse(tmp_path, {**PLAYBOOK, "hosts": text})) is is_inventory


def test_choice_among_single_brokers_says_how_to_test_their_cluster(tmp_path):
    broker = "services: {bus: {image: 'rabbitmq:4.1-management'}}"

    message = refuse(tmp_path, {"compose-first.yml": broker, "compose-other.yml": broker})

    assert "write a Compose file with a service for each server" in message


def test_earlier_draft_is_not_taken_for_a_playbook_of_the_user(tmp_path):
    first_message = refuse(tmp_path, PLAYBOOK)
    draft = textwrap.dedent(first_message.partition("rmqha-render.yml with:\n")[2].partition("Then run:")[0])
    assert "template:" in draft

    assert refuse(tmp_path, {"rmqha-render.yml": draft}) == first_message


@pytest.mark.parametrize(("variables", "is_announced"), [("{RABBITMQ_NODENAME: $$NODE}", True), ("{}", False)])
def test_problem_that_remains_after_the_advice_is_announced(tmp_path, variables, is_announced):
    service = f"{{image: 'rabbitmq:4.1-management', deploy: {{replicas: 3}}, environment: {variables}}}"

    message = refuse(tmp_path, {"compose.yaml": f"services: {{bus: {service}}}"})

    assert ("One more problem remains after these steps: node name" in message) is is_announced
    assert "rmqha-advice-" not in message


def test_drafted_playbook_has_substitutes_for_secrets_only(tmp_path):
    variables = "{vault_secrets: {admin: violet7}, admin_pw: violet8, db_password: 90817263, passive_nodes: mq3}"

    message = refuse(tmp_path, {**PLAYBOOK, "site.yml": f"- {{hosts: mq, roles: [rabbitmq], vars: {variables}}}"})

    assert "passive_nodes: mq3" in message
    assert [text for text in ("violet", "90817263", "***") if text in message] == []


def test_helm_command_keeps_every_option_that_changes_the_result(tmp_path):
    options = "--set-file extraConfiguration=extra.conf --set-json replicaCount=1 --set ldap.bindpw=violet7"
    script = f"helm install bus bitnami/rabbitmq --repo https://charts.example {options}\n"

    message = refuse(tmp_path, {"install.sh": script, "extra.conf": "heartbeat = 5"})

    assert f"--set-file extraConfiguration={tmp_path}/extra.conf --set-json replicaCount=1" in message
    assert message.count("--repo") == 1
    assert "violet7" not in message


@pytest.mark.parametrize(
    "words", ["-e LDAP_BIND_PW=violet7 rabbitmq:4.1", "rabbitmq:4.1 sh -c 'echo violet7 > .erlang.cookie'"]
)
def test_drafted_compose_file_has_no_secret(tmp_path, words):
    lines = [f"docker run -d --name {name} {words}" for name in ("mq1", "mq2")]
    lines.append("docker exec mq2 rabbitmqctl join_cluster rabbit@mq1")

    assert "violet7" not in refuse(tmp_path, {"start.sh": "\n".join(lines)})


@pytest.mark.parametrize("line", ["cp /vagrant/settings /etc/rabbitmq/", "apt-get install -y haproxy"])
def test_default_settings_are_not_advised_if_a_script_may_change_the_stack(tmp_path, line):
    script = f"apt-get install -y rabbitmq-server\n{line}\nrabbitmqctl join_cluster rabbit@mq1\n"

    assert "roles:" not in refuse(tmp_path, {"node.sh": script})
