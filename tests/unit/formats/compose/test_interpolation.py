"""Compose interpolation. tests/contract/test_compose_variables.py checks the same cases against Compose."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.env_files import derive_project_name, load_variables
from pytest_rmqha.formats.compose.interpolation import interpolate_tree
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings.settings import resolve
from tests.support.inputs.compose_variables import ENV_FILES, SHELL, TEMPLATES, WRONG, WRONG_ENV_FILES
from tests.support.rewritten import VARIANT_COUNT

MEMBER = """
services:
  mq1:
    image: ${IMAGE:-rmqha/broker:3.10}
    hostname: $NAME
    labels: {rmqha.role: broker}
    networks: {stack: {ipv4_address: "${NET:?the first three numbers}.11"}}
networks:
  stack: {ipam: {config: [{subnet: "${NET}.0/24"}]}}
"""


def read_topology(file: Path) -> Topology:
    folder = shipped.compose_folder()
    settings = resolve(
        lambda option: str(file) if option.name == "topology" else None,
        {},
        lambda _: None,
        here=folder,
        beside_ini=folder,
    )
    return declared_topology(settings, with_docker=False)


@pytest.mark.parametrize(("text", "value"), TEMPLATES.items())
def test_variables_are_interpolated(text: str, value: str) -> None:
    assert interpolate_tree(text, SHELL, "c.yaml") == value


@pytest.mark.parametrize("text", WRONG)
def test_invalid_variable_is_refused_with_its_location(text: str) -> None:
    with pytest.raises(
        UserInputError, match=r"^services\.a\.ports\[1\] in Compose file c\.yaml: got .*; expected \$NAME"
    ):
        interpolate_tree({"a": {"ports": [1, text]}}, SHELL, "c.yaml", "services")


def test_interpolation_changes_only_values_and_never_the_structure() -> None:
    tree = {"$IP": ["$MORE", 5, None, True], "b": {"c": "${MORE}"}}
    expected = {"$IP": ["a: {b: 1} # c", 5, None, True], "b": {"c": "a: {b: 1} # c"}}

    assert interpolate_tree(tree, {**SHELL, "MORE": "a: {b: 1} # c"}, "c.yaml") == expected


@pytest.mark.parametrize(("text", "values"), ENV_FILES.items())
def test_an_env_file_beside_the_compose_file_is_read(tmp_path: Path, text: str, values: dict[str, str]) -> None:
    (tmp_path / ".env").write_bytes(text.encode())

    assert load_variables(tmp_path / "c.yaml", SHELL, Path("/")) == {**SHELL, **values}


def test_white_space_quotes_comments_order_and_encoding_change_no_variable(tmp_path: Path) -> None:
    generator = random.Random(1)
    stated = {"TAG": "3.13-management", "NET": "198.19.9", "GREETING": "a b=c", "EMPTY": ""}
    for _ in range(VARIANT_COUNT):
        lines = []
        for name, value in generator.sample(sorted(stated.items()), len(stated)):
            quoted = generator.choice((value, f'"{value}"', f"'{value}'"))
            blank = generator.choice(("", " ", "\t"))
            comment = " # was=3" if quoted else ""  # Compose reads a "#" directly after the equals sign as a value
            suffix = generator.choice(("", "  ", comment))
            prefix = generator.choice(("", "export "))
            lines.append(f"{blank}{prefix}{name}{blank}={blank}{quoted}{suffix}")
            lines += generator.choice(([], ["", "  "], ["# TAG=3.8"]))
        text = generator.choice(("\n", "\r\n")).join([*lines, ""])
        (tmp_path / ".env").write_bytes(text.encode(generator.choice(("utf-8", "utf-8-sig"))))
        assert load_variables(tmp_path / "c.yaml", {}, Path("/")) == stated, text


@pytest.mark.parametrize(("text", "line"), WRONG_ENV_FILES.items())
def test_an_env_file_that_compose_refuses_is_refused_with_its_line(tmp_path: Path, text: str, line: int) -> None:
    (tmp_path / ".env").write_text(text)

    with pytest.raises(
        UserInputError, match=rf"^line {line} of env file .*/\.env: got .*; expected .*\. To do: "
    ) as refusal:
        load_variables(tmp_path / "c.yaml", SHELL, tmp_path)
    assert "secret" not in str(refusal.value)


def test_env_files_can_be_named_or_switched_off(tmp_path: Path) -> None:
    for name, text in {".env": "A=beside", "1.env": "A=1\nB=1", "2.env": "A=2$B"}.items():
        (tmp_path / name).write_text(text)

    def read_variable(**shell: str) -> str | None:
        return load_variables(tmp_path / "c.yaml", shell, tmp_path).get("A")

    assert read_variable() == "beside"
    assert read_variable(COMPOSE_ENV_FILES="1.env,2.env") == "21"
    assert read_variable(COMPOSE_DISABLE_ENV_FILE="true") is None
    assert read_variable(COMPOSE_DISABLE_ENV_FILE="0") == "beside"
    with pytest.raises(UserInputError, match=r"^Compose env file: got .*/none\.env; expected .* COMPOSE_ENV_FILES"):
        read_variable(COMPOSE_ENV_FILES="none.env")


@pytest.mark.parametrize(("stated", "name"), [("My.Stack", "mystack"), (None, "myapp1"), ("...", "myapp1")])
def test_project_name_comes_from_its_file_or_its_folder(stated: str | None, name: str) -> None:
    assert derive_project_name(Path("/x/_My App.1/c.yaml"), stated) == name


def test_a_topology_is_read_with_the_variables_that_compose_knows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NET", "198.18.7")
    (tmp_path / ".env").write_text("NET=198.18.9\nNAME=${COMPOSE_PROJECT_NAME:-mq}-1\n")
    (tmp_path / "own.yaml").write_bytes(b"\xef\xbb\xbf" + MEMBER.replace("\n", "\r\n").encode())

    topology = read_topology(tmp_path / "own.yaml")

    assert [(broker.hostname, str(broker.address)) for broker in topology.brokers] == [("mq-1", "198.18.7.11")]


def test_a_required_variable_without_a_value_is_one_clear_message(tmp_path: Path) -> None:
    (tmp_path / "own.yaml").write_text(MEMBER)

    with pytest.raises(UserInputError) as refusal:
        read_topology(tmp_path / "own.yaml")

    assert str(refusal.value) == (
        f"services.mq1.networks.stack.ipv4_address in Compose file {tmp_path}/own.yaml: "
        "got no value for the variable NET (the first three numbers); "
        "expected a value, because the file marks it as required. "
        "To do: unless you set NET in the .env file beside the Compose file, run:\n    export NET=VALUE"
    )


def test_advice_for_a_required_secret_is_not_masked() -> None:
    with pytest.raises(UserInputError) as refusal:
        interpolate_tree({"x-mq": {"RABBITMQ_ERLANG_COOKIE": "${MQ_PASSWORD:?set it in .env}"}}, {}, "c.yaml")

    assert str(refusal.value).startswith("x-mq.RABBITMQ_ERLANG_COOKIE in Compose file c.yaml: ")
    assert str(refusal.value).endswith("export MQ_PASSWORD=VALUE")
