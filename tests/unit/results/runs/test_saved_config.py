"""A run saves its configuration with passwords masked, and omits files that it cannot mask."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import cast
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.results.runs import saved_config
from pytest_rmqha.settings.settings import Settings


def file(name: str, text: str) -> ConfigFile:
    return ConfigFile(name, Path(name), f"/etc/{name}", text.encode(), 0o644)


def stack(folder: Path, dump_policy: str = "on-failure") -> Stack:
    files = {
        "rmq1": [
            file("rabbitmq.conf", "default_pass = Sup3r\ncluster_name = shop\n"),
            file("advanced.config", '[{rabbit, [{ldap, {"cn=x", "unnamed"}}]}].'),
        ],
        "lb1": [file("haproxy.cfg", "stats auth ops:hunter2x\n# hunter2x\n"), file("key.pem", "PRIVATE")],
    }
    known = SimpleNamespace(
        dump_policy=dump_policy,
        reports=folder,
        secrets=Secrets(cookie="c00kie"),
        config_files=files,
        imported=file("topology.json", '{"cookie": "c00kie"}'),
    )
    known._build_mask = lambda mask: Stack._build_mask(cast(Stack, known), mask)
    return cast(Stack, known)


def test_the_text_is_kept_without_passwords(tmp_path: Path) -> None:
    Stack.keep_files(stack(tmp_path))

    assert (
        saved_config.read_saved_text(tmp_path, "rmq1", "rabbitmq.conf") == "default_pass = ***\ncluster_name = shop\n"
    )
    assert saved_config.read_saved_text(tmp_path, "lb1", "haproxy.cfg") == "stats auth ops:***\n\n"
    assert saved_config.read_saved_text(tmp_path, saved_config.IMPORTED, "topology.json") == '{"cookie": "***"}\n'


def test_file_in_a_subfolder_is_saved_without_overwriting_another(tmp_path: Path) -> None:
    main = ConfigFile("rabbitmq.conf", Path("a"), "/etc/rabbitmq/rabbitmq.conf", b"heartbeat = 20", 0o644)
    drop_in = ConfigFile("9.conf", Path("b"), "/etc/rabbitmq/conf.d/9.conf", b"default_pass = Sup3r", 0o644)
    other = ConfigFile("rabbitmq.conf", Path("c"), "/etc/rabbitmq/conf.d/rabbitmq.conf", b"heartbeat = 5", 0o644)

    saved_config.keep(tmp_path, {"rmq1": [other, drop_in, main]}, str)

    assert saved_config.read_saved_text(tmp_path, "rmq1", "rabbitmq.conf") == "heartbeat = 20\n"
    assert saved_config.read_saved_text(tmp_path, "rmq1", "9.conf") == "default_pass = ***\n"
    assert saved_config.read_saved_text(tmp_path, "rmq1", "../rmq1/9.conf") is None


def test_files_that_cannot_be_masked_are_not_saved(tmp_path: Path) -> None:
    Stack.keep_files(stack(tmp_path))

    kept = sorted(path.name for path in tmp_path.rglob("*") if path.is_file())
    assert kept == ["haproxy.cfg", "rabbitmq.conf", "topology.json"]
    assert saved_config.read_saved_text(tmp_path, "rmq1", "advanced.config") is None


def test_nothing_is_saved_if_evidence_is_disabled(tmp_path: Path) -> None:
    Stack.keep_files(stack(tmp_path, "never"))
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("member", ["..", "a/b", "", "/etc"])
def test_a_manifest_cannot_name_a_file_elsewhere(tmp_path: Path, member: str) -> None:
    (tmp_path / "rabbitmq.conf").write_text("not of the run")
    assert saved_config.read_saved_text(tmp_path / "run", member, "rabbitmq.conf") is None


def test_files_are_saved_even_if_the_stack_never_starts() -> None:
    calls: list[str] = []

    def up() -> None:
        calls.append("up")
        raise StackNotUp("rmq1 does not boot")

    failing_stack = Mock(keep_files=lambda: calls.append("kept"), up=up, notes=[])
    failing_stack.tested.configuration.topology.balancers = ()
    with pytest.raises(StackNotUp):
        Stack.start(failing_stack, cast(Settings, SimpleNamespace(reuse=None)))
    assert calls == ["kept", "up"]
