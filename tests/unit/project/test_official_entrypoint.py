"""Runs the imitated entrypoint of tests/live/official, with fake programs that print their arguments."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

ENTRYPOINT = Path(__file__).parents[2] / "live" / "official" / "docker-entrypoint.sh"
PRINT_ARGUMENTS = '#!/bin/sh\necho "${0##*/} $*"\n'


def run_entrypoint(place: Path, *command: str, uid: int = 0, **variables: str) -> subprocess.CompletedProcess[str]:
    programs = dict.fromkeys(("find", "setpriv", "rabbitmq-server", "rabbitmqctl", "other"), PRINT_ARGUMENTS)
    for name, script in {**programs, "id": f"#!/bin/sh\necho {uid}\n"}.items():
        (place / name).write_text(script)
        (place / name).chmod(0o755)
    environment = {"PATH": f"{place}:/usr/bin:/bin", "RABBITMQ_DATA_DIR": "/data", **variables}
    return subprocess.run(["sh", str(ENTRYPOINT), *command], capture_output=True, text=True, env=environment)


def test_server_started_by_root_owns_its_data_and_drops_privileges(tmp_path: Path) -> None:
    assert run_entrypoint(tmp_path, "rabbitmq-server", "-x").stdout.splitlines() == [
        "find /data ! -user rabbitmq -exec chown rabbitmq {} +",
        f"setpriv --reuid rabbitmq --regid rabbitmq --init-groups {ENTRYPOINT} rabbitmq-server -x",
    ]


def test_tool_started_by_root_drops_privileges_and_touches_no_data(tmp_path: Path) -> None:
    assert run_entrypoint(tmp_path, "rabbitmqctl", "status").stdout.splitlines() == [
        f"setpriv --reuid rabbitmq --regid rabbitmq --init-groups {ENTRYPOINT} rabbitmqctl status"
    ]


@pytest.mark.parametrize(("program", "uid"), [("rabbitmq-server", 999), ("rabbitmqctl", 1234), ("other", 0)])
def test_other_user_and_command_are_kept(tmp_path: Path, program: str, uid: int) -> None:
    assert run_entrypoint(tmp_path, program, "a b", uid=uid).stdout == f"{program} a b\n"


@pytest.mark.parametrize(
    "name", ["SSL_VERIFY", "MANAGEMENT_SSL_KEYFILE", "DEFAULT_PASS_FILE", "VM_MEMORY_HIGH_WATERMARK"]
)
def test_deprecated_variable_is_refused_by_name(tmp_path: Path, name: str) -> None:
    result = run_entrypoint(tmp_path, "rabbitmq-server", uid=999, **{f"RABBITMQ_{name}": "x"})

    assert (result.returncode, result.stdout) == (1, "")
    assert f"RABBITMQ_{name}=" in result.stderr


def test_other_variables_are_ignored(tmp_path: Path) -> None:
    variables = {"RABBITMQ_DEFAULT_PASS": "x", "RABBITMQ_ERLANG_COOKIE": "x", "MY_RABBITMQ_SSL_VERIFY": "x"}
    assert run_entrypoint(tmp_path, "rabbitmq-server", uid=999, **variables).stdout == "rabbitmq-server \n"
