"""Preparing a machine reports all obstacles in one message, and provides only the missing images."""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers.docker import doctor, machine
from pytest_rmqha.backends.containers.docker.doctor import MachineRequirement
from pytest_rmqha.backends.containers.images.next_version import resolve_upgrade
from pytest_rmqha.cli.command_line import parse_command_line
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, WRONG_USE
from pytest_rmqha.settings.image_spec import image_specs
from pytest_rmqha.settings.inputs import read_topology


def check(name: str, is_met: bool | None, *, stops: bool = True, observation: str = "") -> MachineRequirement:
    return MachineRequirement(name, lambda: (is_met, observation or f"{name} as it is"), f"mend {name}", stops)


def test_all_obstacles_are_reported_in_one_message() -> None:
    with pytest.raises(ToolFailed) as raised:
        machine.check_requirements([check("a", False), check("b", True), check("c", False)], print)
    assert str(raised.value).splitlines()[1:] == [
        "  a: a as it is. To do: mend a.",
        "  c: c as it is. To do: mend c.",
    ]


def test_each_cause_is_reported_once() -> None:
    with pytest.raises(ToolFailed) as raised:
        machine.check_requirements(
            [check("a", False, observation="no docker"), check("b", False, observation="no docker")], print
        )
    assert str(raised.value).count("no docker") == 1


def test_low_resources_are_tolerated_and_unknown_results_are_rechecked() -> None:
    messages: list[str] = []
    unknown = check("later", None)
    assert machine.check_requirements([check("disk", False, stops=False), unknown], messages.append) == [unknown]
    assert messages == ["disk: disk as it is. Continuing anyway. If it fails: mend disk"]


@pytest.mark.parametrize(("unsupported", "passes"), [("nothing", True), ("filter", False), ("dnat", False)])
def test_nftables_is_checked_with_the_images_of_any_series(monkeypatch, unsupported, passes):
    present = {spec.tag for spec in image_specs("4.3", {})}
    nft = f'nft() {{ case "$*" in *{unsupported}*) return 1 ;; esac; }}\n'

    def run_once(_client, _image, *, command, **_):
        options, script = command
        return subprocess.run(["sh", options, nft + script]).returncode, ""

    monkeypatch.setattr(doctor, "find_missing", lambda specs: [spec for spec in specs if spec.tag not in present])
    monkeypatch.setattr(doctor.endpoint, "connect", lambda timeout: None)
    monkeypatch.setattr(doctor, "run_once", run_once)
    [requirement] = [requirement for requirement in doctor.CHECKS if requirement.name == "nftables"]

    assert doctor.run(requirement).passed is passes


@pytest.mark.parametrize(("override", "error"), [(None, ToolFailed), ("mine:1", UserInputError)])
def test_unavailable_image_is_a_usage_error_only_if_the_user_named_it(
    monkeypatch: pytest.MonkeyPatch, override: str | None, error: type[Exception]
) -> None:
    wanted = [SimpleNamespace(tag="here", override=None), SimpleNamespace(tag="gone", override=override)]
    checked: list[str] = []

    def ensure(specs: Sequence[Any], **_: object) -> None:
        checked.extend(spec.tag for spec in specs)
        raise UserInputError("image", "gone", "one that there is", "correct it")

    monkeypatch.setattr(from_settings, "declared_topology", lambda settings, **_: read_topology(settings))
    monkeypatch.setattr(from_settings, "resolve_series", lambda settings, _: settings)
    monkeypatch.setattr(machine, "list_image_specs", lambda *_: wanted)
    monkeypatch.setattr(machine, "find_missing", lambda specs: [spec for spec in specs if spec.tag == "gone"])
    monkeypatch.setattr(machine, "ensure", ensure)

    with pytest.raises(error, match="got gone"):
        machine.get_images(verify.parse_settings([]), registry=None, say=print)
    assert checked == ["gone"]


def test_upgrade_image_is_provided_with_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    provided: list[str] = []
    monkeypatch.setattr(from_settings, "declared_topology", lambda settings, **_: read_topology(settings))
    monkeypatch.setattr(from_settings, "resolve_series", lambda settings, _: resolve_upgrade(settings, "4.1"))
    monkeypatch.setattr(machine, "find_missing", lambda specs: specs)
    monkeypatch.setattr(machine, "ensure", lambda specs, **_: provided.extend(spec.tag for spec in specs))

    machine.get_images(verify.parse_settings(["--rmq-version=4.1", "--rmq-upgrade-to=4.2"]), registry=None, say=print)

    assert [tag for tag in provided if "rabbitmq" in tag] == ["rabbitmq:4.1-management", "rabbitmq:4.2-management"]


@pytest.mark.parametrize("code", [0, 3])
def test_the_engine_is_installed_by_the_shipped_script(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, code: int
) -> None:
    assert shipped.engine_script().read_text(encoding="utf-8").startswith("#!/usr/bin/env bash")
    script = tmp_path / "engine.sh"
    script.write_text(f"touch {tmp_path}/ran; exit {code}")
    monkeypatch.setattr(shipped, "engine_script", lambda: script)
    if code:
        with pytest.raises(ToolFailed, match="could not install Docker"):
            machine.install_engine()
    else:
        machine.install_engine()
    assert (tmp_path / "ran").exists()


# ``rmqha verify``


@pytest.mark.usefixtures("no_settings")
@pytest.mark.parametrize(
    ("end", "code"),
    [
        (ToolFailed("no engine"), NO_VERDICT),
        (RuntimeError("nobody thought of it"), NO_VERDICT),
        (UserInputError("image", "gone", "one that there is", "correct it"), WRONG_USE),
        (signal.SIGTERM, INTERRUPTED),
        (signal.SIGINT, INTERRUPTED),
    ],
)
def test_error_before_the_run_never_exits_as_unsafe(
    monkeypatch: pytest.MonkeyPatch, end: Exception | signal.Signals, code: int
) -> None:
    def make_ready(*_: object, **__: object) -> None:
        if isinstance(end, Exception):
            raise end
        signal.raise_signal(end)

    monkeypatch.setattr(machine, "make_ready", make_ready)
    before = signal.getsignal(signal.SIGTERM)
    assert verify.run(argparse.Namespace(words=[])) == code
    assert signal.getsignal(signal.SIGTERM) == before


@pytest.fixture
def no_settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_ADDOPTS"))]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)


@pytest.mark.usefixtures("no_settings")
def test_settings_are_read_as_pytest_reads_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_ADDOPTS", "--rmq-version=4.0 --rmq-seed=1")
    settings = verify.parse_settings(["--rmq-version", "3.8", "-k", "x", "--rmq-plan"])
    assert (settings.version, settings.seed, settings.plan) == ("3.8", 1, True)


@pytest.mark.usefixtures("no_settings")
def test_reports_are_written_beside_the_run_by_default(tmp_path: Path) -> None:
    def reports(*words: str) -> list[str]:
        line = verify.list_pytest_arguments(
            parse_command_line(verify.VERIFY, words), verify.parse_settings(words), reports=True
        )
        return [word for word in line if word.startswith(("--junitxml", "--alluredir", "--clean"))]

    assert reports("--rmq-reports=x") == [
        f"--junitxml={tmp_path}/x/junit.xml",
        f"--alluredir={tmp_path}/x/allure-results",
        "--clean-alluredir",
    ]
    assert reports("--alluredir=mine") == [f"--junitxml={tmp_path}/reports/junit.xml", "--alluredir=mine"]
