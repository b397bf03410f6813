"""rabbitmq-env.conf: plain assignments are read, and those that need a shell are reported."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.findings.finding import UNCHECKED
from pytest_rmqha.rules.preflight.consistency import check_settings
from tests.support.inputs.read_folders import read
from tests.support.rewritten import file


def broker(text: str) -> list[ConfigFile]:
    return [file("rabbitmq-env.conf", text, "/etc/rabbitmq/rabbitmq-env.conf"), file("site", "NODE_PORT=5673", "/site")]


@pytest.mark.parametrize(
    "text",
    [
        "P=5673\nNODE_PORT=$P\nP=1",
        'P=56; export NODE_PORT="${P}73"',
        "P=5673 && NODE_PORT=${Q:-${P}}",
        ': "${NODE_PORT:=5673}"',
        "NODE_PORT=1\n. /site",
        "[ -f /site ] && . /site",
        "if [ -r /site ]\nthen\n. /site\nfi",
        "if x; then LOGS=$(y); fi\ncase $A in a) x;; (b) y;; esac\nf() { x; }\nNODE_PORT=5673",
        "NODE_PORT=5673\necho NODE_PORT=1\nNODE_PORT=2 env",
        "P=5673\ncat <<END\nP=1\nEND\nNODE_PORT=$P",
        "cat <<END\ndon't\nEND\nNODE_PORT=5673",
        "RABBITMQ_NODE_PORT=1\nNODE_PORT=5673\nunset RABBITMQ_NODE_PORT",
    ],
)
def test_plain_assignments_are_read(text: str) -> None:
    assert amqp_ports([broker(text)]) == (5673,)
    assert [*check_settings(broker(text))] == []


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("if false; then\nNODE_PORT=5673\nfi", "whether NODE_PORT is set"),
        ("if [ -f /site ]; then :\nelse NODE_PORT=5673; fi", "whether NODE_PORT is set"),
        ("case $A in\na) NODE_PORT=5673;;\nesac", "whether NODE_PORT is set"),
        ("x &&\nNODE_PORT=5673", "whether NODE_PORT is set"),
        ("f() {\nNODE_PORT=5673\n}", "whether NODE_PORT is set"),
        ("x || return\nNODE_PORT=5673", "whether NODE_PORT is set"),
        ("P=1; x && P=2\nNODE_PORT=${P:-3}", "cannot evaluate NODE_PORT"),
        ("\nNODE_PORT=$(cat /port)", "cannot evaluate NODE_PORT"),
        ("\n. /other", "/other is not in the folder, so it is not checked"),
        ("\n. /etc/rabbitmq/rabbitmq-env.conf", "sources itself"),
        ('\neval "$(x)"', "what this eval sets"),
    ],
)
def test_value_that_needs_a_shell_is_reported_once_with_its_line(text: str, message: str) -> None:
    (finding,) = check_settings(broker(text))

    assert (finding.place, finding.severity) == ("/mine/rabbitmq-env.conf:2", UNCHECKED)
    assert message in finding.text
    assert amqp_ports([broker(text)]) == (5672,)


def test_erlangs_arguments_are_read_by_the_same_rules() -> None:
    text = 'T=10\nSERVER_START_ARGS="-kernel net_ticktime $T"\nx && SERVER_START_ARGS="-kernel net_ticktime 99"'
    setting = read_settings(broker(text)).values["net_ticktime"]

    assert (setting.value, setting.line) == ("10", 2)


def test_a_sourced_file_of_the_folder_names_the_node(tmp_path: Path) -> None:
    (tmp_path / "rabbitmq-env.conf").write_text("D=/etc/rabbitmq\n. $D/site.env\n")
    (tmp_path / "site.env").write_text("NODENAME=bunny\n")

    assert read(tmp_path)[1].node_names["rmq1"] == "bunny@rmq1"
