"""Env files and profiles are applied to services as Compose applies them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.selection.files import read_project


def read_service(folder: Path, service: dict[str, Any], **variables: str) -> Any:
    file = folder / "compose.yaml"
    file.write_text(yaml.safe_dump({"services": {"mq": service}}))
    return read_project([file], variables)["services"].get("mq")


@pytest.mark.parametrize("stated", ["broker.env", ["broker.env"], [{"path": "broker.env"}]])
def test_an_env_file_is_read_beside_the_compose_file(tmp_path: Path, stated: object) -> None:
    (tmp_path / "broker.env").write_text("# ours\nRABBITMQ_NODE_PORT=5670\nRABBITMQ_NODENAME=mq@${HOST}\n")

    service = read_service(tmp_path, {"env_file": stated}, HOST="mq1")

    assert service["environment"] == {"RABBITMQ_NODE_PORT": "5670", "RABBITMQ_NODENAME": "mq@mq1"}


@pytest.mark.parametrize("environment", [{"B": 2, "D": True, "E": None, "F": None}, ["B=2", "D=true", "E", "F"]])
def test_environment_overrides_env_files_which_apply_in_order(tmp_path: Path, environment: object) -> None:
    (tmp_path / "a").write_text("A=1\nB=1\nC=1\nE=1\n")
    (tmp_path / "b").write_text("C=2\nE\n")

    service = read_service(tmp_path, {"env_file": ["a", "b"], "environment": environment}, E="known")

    assert service["environment"] == {"A": "1", "B": "2", "C": "2", "D": "true", "E": "known"}


def test_only_an_optional_env_file_may_be_missing(tmp_path: Path) -> None:
    assert read_service(tmp_path, {"env_file": [{"path": "no.env", "required": False}]})["environment"] == {}
    with pytest.raises(UserInputError, match=r"env_file of service mq .*no\.env; expected a file"):
        read_service(tmp_path, {"env_file": "no.env"})


@pytest.mark.parametrize(
    ("active", "is_started"), [("", False), ("five", True), ("a, five", True), ("*", True), ("a", False)]
)
def test_a_service_of_another_profile_is_not_started(tmp_path: Path, active: str, is_started: bool) -> None:
    assert (read_service(tmp_path, {"profiles": ["five"]}, COMPOSE_PROFILES=active) is not None) == is_started
