"""The drafts for scripts and playbooks are complete, or are not offered."""

import pytest
import yaml

from pytest_rmqha.base.advice import NewFile
from pytest_rmqha.deployment.loader import load_deployment
from pytest_rmqha.errors import UserInputError
from tests.support.advice import write_files

TWO_BROKERS = """
docker run -d --name mq1 -e RABBITMQ_ERLANG_COOKIE=violet-harbour-42 rabbitmq:4.1
docker run -d --name mq2 -e RABBITMQ_ERLANG_COOKIE=violet-harbour-42 rabbitmq:4.1
docker exec mq2 rabbitmqctl join_cluster rabbit@mq1
"""
PLAYBOOK = {
    "site.yml": "- {hosts: bus, roles: [bus], vars: {bus_password: violet-harbour-42, beat: 7}}",
    "roles/bus/defaults/main.yml": "folder: /etc/rabbitmq",
    "roles/bus/tasks/main.yml": """
        - apt: name=rabbitmq-server
        - {include_tasks: settings.yml, when: is_managed}
    """,
    "roles/bus/tasks/settings.yml": "- template: src=rabbitmq-config.j2 dest={{ folder }}/rabbitmq.config",
    "roles/bus/templates/rabbitmq-config.j2": "[{rabbit, [{heartbeat, {{ beat }}}]}].",
}


def list_drafts(folder, files):
    write_files(folder, files)
    with pytest.raises(UserInputError) as caught:
        load_deployment(folder)
    assert {path for path in folder.rglob("*") if path.is_file()} == {folder / name for name in files}
    return [step.text for advice in caught.value.advice for step in advice.steps if isinstance(step, NewFile)]


def test_compose_draft_names_a_secret_without_its_value(tmp_path):
    [text] = list_drafts(tmp_path, {"up.sh": TWO_BROKERS})
    assert yaml.safe_load(text)["services"]["mq2"]["environment"] == ["RABBITMQ_ERLANG_COOKIE"]


@pytest.mark.parametrize(
    "line",
    [
        "docker run --name mq$N -e RABBITMQ_ERLANG_COOKIE=a rabbitmq:4.1",
        "docker run --name mq3 --volumes-from mq1 -e RABBITMQ_ERLANG_COOKIE=a rabbitmq:4.1",
        "docker run --name mq2 rabbitmq:3.13",
        "docker run --name alone rabbitmq:4.1",
        "docker exec mq1 sh -c 'echo heartbeat=0 >> /etc/rabbitmq/rabbitmq.conf'",
    ],
)
def test_script_that_is_only_partly_understood_gets_no_draft(tmp_path, line):
    assert not list_drafts(tmp_path, {"up.sh": TWO_BROKERS + line})


def test_brokers_that_nothing_joins_get_no_draft(tmp_path):
    assert not list_drafts(tmp_path, {"up.sh": TWO_BROKERS.replace("join_cluster", "status")})


def test_playbook_draft_repeats_only_the_tasks_that_write_settings(tmp_path):
    [text] = list_drafts(tmp_path, PLAYBOOK)

    _, play = yaml.safe_load(text)
    _make_folders, _write_address, task = play["tasks"]
    assert play["vars"] == {"bus_password": "rmqha-substitute", "beat": 7}
    assert play["roles"] == [{"role": "rendered/.roles/bus"}]
    assert task == {
        "template": {
            "src": "roles/bus/templates/rabbitmq-config.j2",
            "dest": "{{ playbook_dir }}/rendered/{{ inventory_hostname }}/{{ folder }}/rabbitmq.config",
        },
        "when": ["is_managed"],
    }


@pytest.mark.parametrize(
    "files",
    [
        {"more.yml": "- {hosts: bus, tasks: [lineinfile: {path: /etc/rabbitmq/rabbitmq.config, line: x}]}"},
        {"more.yml": "- {hosts: edge, roles: [someone.haproxy]}"},
        {"roles/bus/tasks/Debian.yml": "- copy: {src: a, dest: /etc/rabbitmq/advanced.config}"},
    ],
)
def test_playbook_that_writes_settings_in_another_way_gets_no_draft(tmp_path, files):
    assert not list_drafts(tmp_path, PLAYBOOK | files)
