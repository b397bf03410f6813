"""The manifest records the available facts about the machine and the images."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import docker.errors
import pytest

from pytest_rmqha.backends.containers import kept
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.startup import versions
from pytest_rmqha.cli.commands.verify import parse_settings
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.settings.image_spec import specify_balancer

UNVERSIONED = SimpleNamespace(version="", haproxy_version="", topology=SimpleNamespace(images=()))
"""A deployment that states no version."""


def container(service: str, tag: str) -> Any:
    return SimpleNamespace(
        name=f"rmqha-x-{service}-1", labels={"com.docker.compose.service": service}, attrs={"Config": {"Image": tag}}
    )


def engine(**client: Any) -> Engine:
    fake_engine = Engine.__new__(Engine)
    fake_engine.run, fake_engine.client = "x", SimpleNamespace(**client)
    return fake_engine


def raise_engine_error(*_: Any, **__: Any) -> Any:
    raise docker.errors.DockerException("nobody answers")


def test_image_tag_of_each_member_is_recorded() -> None:
    members = [container("rmq1", "rmqha/broker:3.10-0123456789ab"), container("lb1", "mine:latest")]
    members.append(SimpleNamespace(name="rmqha-x-rmq1-1-host", labels={"rmqha.role": "helper"}, attrs={}))
    fake_engine = engine(containers=SimpleNamespace(list=lambda **_: members))
    assert versions.image_tags(fake_engine) == {"rmq1": "rmqha/broker:3.10-0123456789ab", "lb1": "mine:latest"}


def test_unavailable_tags_are_reported() -> None:
    with pytest.raises(ToolFailed, match="the containers of run x: nobody answers"):
        versions.image_tags(engine(containers=SimpleNamespace(list=raise_engine_error)))


def test_known_facts_of_the_machine_are_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(versions, "require_compose", lambda: "2.5.0")
    assert versions.read_docker_versions(engine(version=lambda: {"Version": "20.10.24"})) == {
        "engine": "20.10.24",
        "compose": "2.5.0",
    }

    def raise_missing_compose() -> str:
        raise UserInputError("compose plug-in", "none", "one", "install it")

    monkeypatch.setattr(versions, "require_compose", raise_missing_compose)
    assert versions.read_docker_versions(engine(version=raise_engine_error)) == {}


def start_stack(running: list[str], *options: str) -> None:
    nodes = [
        SimpleNamespace(service=f"rmq{number}", api={"overview": {"rabbitmq_version": version}})
        for number, version in enumerate(running, 1)
    ]
    stack: Any = Mock(nodes=nodes, images={"broker": "broker:1"}, topology=SimpleNamespace(images=()), notes=[])
    stack.balancers = []
    stack.configuration.deployment = UNVERSIONED
    stack.tested.configuration.topology.balancers = ()
    Stack.start(stack, parse_settings(options))


@pytest.mark.parametrize("options", [[], ["--rmq-reuse=20270101-120000-abcd"]])
def test_every_run_checks_the_version_of_every_broker(monkeypatch: pytest.MonkeyPatch, options: list[str]) -> None:
    monkeypatch.setattr(kept, "attach", lambda _stack: None)
    start_stack(["4.3.6", "4.3.6"], "--rmq-version=4.3", *options)
    with pytest.raises(UserInputError, match=r"got 4\.4\.0 on rmq2.*expected 4\.3\.x.*docker image rm broker:1"):
        start_stack(["4.3.6", "4.4.0"], "--rmq-version=4.3", *options)


def test_a_user_supplied_image_must_match_the_series() -> None:
    with pytest.raises(UserInputError, match=r"got 4\.1\.2 on rmq1.*--rmq-version=4\.1"):
        start_stack(["4.1.2"], "--rmq-version=3.10", "--rmq-image=broker:1")


@pytest.mark.parametrize(("running", "series"), [("4.4.0", "4.4"), ("3.13.7", "3.10"), ("vendor-v3.13.8", "3.13")])
def test_a_user_supplied_image_may_use_the_nearest_series(running: str, series: str) -> None:
    start_stack([running], f"--rmq-version={series}", "--rmq-image=broker:1")


@pytest.mark.parametrize(("running", "stated"), [("5.0", "4.3"), ("4.3", "5.0")])
def test_an_unknown_series_is_never_confused_with_the_newest_known_one(running: str, stated: str) -> None:
    with pytest.raises(UserInputError, match=f"expected {stated}.x.*--rmq-version={running}"):
        start_stack([f"{running}.1"], f"--rmq-version={stated}", "--rmq-image=broker:1")


def test_machine_size_is_recorded_if_the_engine_reports_it() -> None:
    engine: Any = SimpleNamespace(client=SimpleNamespace(info=lambda: {"NCPU": 2, "MemTotal": 2**33}))
    assert versions.read_machine_size(engine) == {"cores": "2", "memory": "8.0 GiB"}

    engine.client.info = dict
    assert versions.read_machine_size(engine) == {}


@pytest.mark.parametrize(
    ("image", "haproxy", "keepalived", "differences"),
    [
        (specify_balancer("3.2").tag, "3.2.9-1", "2.3.4", []),
        (specify_balancer("3.2").tag, "3.4.1-1", "2.4.3", [("HAProxy 3.4.1", "3.2"), ("keepalived 2.4.3", "2.3")]),
        ("team/balancer:1", "2.8.5-1ubuntu3", "2.2.8", []),
        ("team/balancer:1", "3.0.11", "2.2.8", [("HAProxy 3.0.11", "2.8")]),
    ],
)
def test_run_notes_a_balancer_of_another_series_than_planned(
    image: str, haproxy: str, keepalived: str, differences: list[tuple[str, str]]
) -> None:
    topology = SimpleNamespace(haproxy_version="2.8")
    stack: Any = Mock(nodes=[], balancers=[Mock()], images={"broker": "", "balancer": image}, notes=[])
    stack.topology = topology
    stack.configuration.deployment = UNVERSIONED
    stack.engine.must.return_value = f"HAProxy version {haproxy} 2026/01/01 - https://haproxy.org/\nStatus: stable\n"
    stack.engine.exec.return_value = SimpleNamespace(out="", err=f"Keepalived v{keepalived} (01/16,2026)\n\n")

    versions.check_running_version(stack, parse_settings([]))

    for note, (running, planned) in zip(stack.notes, differences, strict=True):
        assert note.kind == "assumption"
        assert running in note.text and planned in note.text
