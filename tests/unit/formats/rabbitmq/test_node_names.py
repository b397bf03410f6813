"""A broker's node name is derived from its environment and rabbitmq-env.conf."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_environment import reject_duplicate_node_names, resolve_node_name
from tests.support.rewritten import VARIANT_COUNT


def env(text: str) -> list[ConfigFile]:
    place = Path("/mine/rabbitmq-env.conf")
    return [ConfigFile(place.name, place, "/etc/rabbitmq/rabbitmq-env.conf", text.encode(), 0o644)]


@pytest.mark.parametrize(
    ("conf", "environment", "name"),
    [
        ("", {}, "rabbit@mq1"),
        ("USE_LONGNAME=true\n", {}, "rabbit@mq1.example.org"),
        ("", {"RABBITMQ_USE_LONGNAME": "1"}, "rabbit@mq1.example.org"),
        ("USE_LONGNAME=false\n", {}, "rabbit@mq1"),
        ("NODENAME=bunny@mq-one\n", {}, "bunny@mq-one"),
        ('# NODENAME=x\nexport RABBITMQ_NODENAME="bunny"  # ours\n', {}, "bunny@mq1"),
        ("NODENAME=bunny\nUSE_LONGNAME=yes\n", {}, "bunny@mq1.example.org"),
        ("NODENAME=rabbit@$(hostname -f)\nUSE_LONGNAME=true\n", {}, "rabbit@mq1.example.org"),
        ("NODENAME=rabbit@`hostname -s`\n", {}, "rabbit@mq1"),
        ("NODENAME=rabbit@${HOSTNAME}\nUSE_LONGNAME=true\n", {}, "rabbit@mq1.example.org"),
        ("NODENAME=rabbit@$(hostname --short)\n", {}, "rabbit@mq1"),
        ("NODENAME=rabbit@$(hostname | cut -d. -f1)\n", {}, "rabbit@mq1"),
        ("NODENAME=rabbit@`uname -n`\nUSE_LONGNAME=true\n", {}, "rabbit@mq1.example.org"),
        ("NODENAME=rabbit@${NODE}\n", {"NODE": "mq-one"}, "rabbit@mq-one"),
        ("NODENAME=rabbit@conf\n", {"RABBITMQ_NODENAME": "rabbit@compose"}, "rabbit@compose"),
        ("RABBITMQ_NODENAME=rabbit@conf\nNODENAME=no\n", {"RABBITMQ_NODENAME": "rabbit@compose"}, "rabbit@conf"),
        (
            "RABBITMQ_NODENAME=${RABBITMQ_NODENAME:-rabbit@$(hostname -s)}\n",
            {"RABBITMQ_NODENAME": "bunny"},
            "bunny@mq1",
        ),
        ("RABBITMQ_NODENAME=${RABBITMQ_NODENAME:-rabbit@$(hostname -s)}\n", {}, "rabbit@mq1"),
        ("NODENAME=bunny@\\\nmq-one\n", {}, "bunny@mq-one"),
        ('X="\nNODENAME=no # not yet\n"\nNODENAME=bunny\n', {}, "bunny@mq1"),
        ("X=it\\'s  # isn't\nNODENAME=bunny \\\n # \\\n\nUSE_LONGNAME=yes\n", {}, "bunny@mq1.example.org"),
        ("RABBITMQ_NODENAME=$RABBITMQ_NODENAME\n", {"RABBITMQ_NODENAME": "rabbit@compose"}, "rabbit@compose"),
    ],
)
def test_node_name_comes_from_the_environment(conf: str, environment: dict[str, str], name: str) -> None:
    assert resolve_node_name(env(conf), "mq1.example.org", environment) == name


def test_quotes_prefixes_and_comments_change_no_name() -> None:
    generator = random.Random(1)
    for _ in range(VARIANT_COUNT):
        parts = [
            generator.choice((part, f'"{part}"', *(() if "$" in part else (f"'{part}'", f"\\{part}"))))
            for part in ("bunny", "@", generator.choice(("mq1", "$HOSTNAME", "${HOSTNAME}", "$(hostname -s)")))
        ]
        before = generator.choice(("", "  ", "export ", "set -a; ", "X='NODENAME=no' "))
        behind = generator.choice(("", " ", ";", " ; Y=2", " # was=3"))
        parts.insert(generator.randrange(4), generator.choice(("", "\\\n")))
        text = f"# NODENAME=old\n{before}NODENAME={''.join(parts)}{behind}\n"
        assert resolve_node_name(env(text), "mq1", {"HOSTNAME": "mq1"}) == "bunny@mq1", text


@pytest.mark.parametrize("stated", ["'rabbit@$HOSTNAME'", r"rabbit@\$HOSTNAME", r'"rabbit@\$HOSTNAME"'])
def test_variable_that_a_shell_would_not_expand_is_refused(stated: str) -> None:
    with pytest.raises(UserInputError, match=r"rabbitmq-env\.conf:1: got rabbit@\$HOSTNAME; expected a literal name"):
        resolve_node_name(env(f"NODENAME={stated}\n"), "mq1", {"HOSTNAME": "mq1"})


def test_name_that_needs_a_shell_is_refused_with_its_line() -> None:
    with pytest.raises(UserInputError, match=r"rabbitmq-env\.conf:2.*rabbit@\$\(cat /etc/node\)"):
        resolve_node_name(env('#\nNODENAME="rabbit@$(cat /etc/node)"\n'), "mq1", {})


@pytest.mark.parametrize(
    ("host", "environment", "message"),
    [
        ("mq1", {"USE_LONGNAME": "true"}, r"from host name mq1: got rabbit@mq1; expected a fully qualified host name"),
        (
            "mq1.a.org",
            {"USE_LONGNAME": "1", "NODENAME": "mq@mq1"},
            r"from RABBITMQ_NODENAME in the Compose file: got mq@mq1;",
        ),
        ("mq1.a.org", {"NODENAME": "mq@mq1.a.org"}, r"got mq@mq1\.a\.org; .*To do: set RABBITMQ_USE_LONGNAME=true"),
        ("mq1", {"NODENAME": "mq@192.0.2.1"}, r"got mq@192\.0\.2\.1; expected a host name without a dot"),
    ],
)
def test_mismatch_of_long_and_short_names_is_refused(host: str, environment: dict[str, str], message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        resolve_node_name([], host, {f"RABBITMQ_{name}": value for name, value in environment.items()})


def test_a_long_name_may_have_an_address_for_its_host() -> None:
    environment = {"RABBITMQ_USE_LONGNAME": "true", "RABBITMQ_NODENAME": "mq@192.0.2.1"}

    assert resolve_node_name([], "mq1", environment) == "mq@192.0.2.1"


def test_two_brokers_of_the_same_name_are_refused() -> None:
    with pytest.raises(UserInputError, match="rmq1 already uses this one"):
        reject_duplicate_node_names({"rmq1": "rabbit@mq", "rmq2": "rabbit@mq"})
