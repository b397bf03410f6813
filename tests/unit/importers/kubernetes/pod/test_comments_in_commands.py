"""A comment in a script is never read as a command, wherever on its line it begins."""

import json
from pathlib import Path

import pytest
import yaml

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.compose.candidate import Candidate, join_text
from pytest_rmqha.importers.compose.selection.files import FOLDER
from pytest_rmqha.importers.kubernetes.pod.commands import list_command_lines
from pytest_rmqha.importers.kubernetes.resources.values import Value
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
from tests.support.inputs.configurations import make_configuration
from tests.support.inputs.topologies import make_topology


def make_file(name, text):
    return ConfigFile(name=name, origin=Path(name), target=f"/opt/{name}", content=text.encode(), mode=0o755)


@pytest.mark.parametrize(
    ("script", "commands"),
    [
        ("chmod 600 /a # later; cp /c/old.conf /etc/rabbitmq/rabbitmq.conf", ["chmod 600 /a"]),
        ("cp /a /b # don't\nls", ["cp /a /b", "ls"]),
        ("cp /a /b\t# a backslash does not continue a comment \\\nls", ["cp /a /b", "ls"]),
        ("# nor a whole line \\\nls", ["ls"]),
        ("true;# note\ntrue &&# note\nls", ["true", "true", "ls"]),
        ("cp /a \\\n  /b # note", ["cp /a /b"]),
        ("echo a#b $# ${#c} ${d#e}; ls", ["echo a#b $# ${#c} ${d#e}", "ls"]),
        ("echo 'a # b' \"c # d\" \\# e\\ #f; ls", ["echo a # b c # d # e #f", "ls"]),
        ("echo 'a\n# b'; ls", ["echo a\n# b", "ls"]),
    ],
)
def test_commands_of_a_pod_are_those_that_a_shell_runs(script, commands):
    text = json.dumps({"command": ["sh", "-c", script]})
    container = Value(make_file("pod.yaml", text), yaml.compose(text), line=1)

    assert list_command_lines(container) == commands


def test_option_of_a_pods_script_is_not_taken_for_the_shells():
    text = json.dumps({"command": ["bash", "/init.sh", "-c", "true"]})
    container = Value(make_file("pod.yaml", text), yaml.compose(text), line=1)

    assert list_command_lines(container) == ["bash /init.sh -c true"]


def test_script_of_a_compose_service_loses_its_trailing_comments():
    script = make_file("start.sh", "echo '#1' # rabbitmqctl join_cluster rabbit@mq1")

    assert join_text([script]).strip() == "echo '#1'"


def test_command_of_a_compose_service_loses_its_comments(tmp_path):
    body = {"image": "rabbitmq:4.1", "command": ["sh", "-c", "# join_cluster\nrabbitmq-server # no force_boot"]}
    service = Candidate("mq1", body, project={FOLDER: str(tmp_path), "services": {"mq1": body}})

    assert service.start_script.split() == ["sh", "-c", "rabbitmq-server"]


@pytest.mark.parametrize(("separator", "is_mirrored"), [(";", True), ("#", False)])
def test_policy_in_a_comment_mirrors_nothing(separator, is_mirrored):
    script = make_file("start.sh", f"""true {separator} rabbitmqctl set_policy ha . '{{"ha-mode": "all"}}'""")
    topology = make_topology(3)
    files = make_configuration(topology, {member.service: [script] for member in topology.members})

    assert declares_mirroring(files) is is_mirrored
