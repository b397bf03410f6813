"""Runs scripts/engine.sh with a PATH on which apt and Docker are simulated."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from pytest_rmqha.deployment import shipped

DEBIAN_12 = {"docker.io": "dockerd docker"}
DEBIAN_13 = {"docker.io": "dockerd", "docker-cli": "docker", "docker-compose": "compose"}
PROGRAMS = {
    "id": "echo 0",
    "apt-cache": 'if [ -f "packages/$2" ]; then echo "  Candidate: 1"; else echo "  Candidate: (none)"; fi',
    "apt-get": """for name; do case $name in docker*)
        read -r programs < "packages/$name" || exit 100
        echo "$name" >> installed
        for program in $programs; do cp "available/$program" bin; done
    esac; done""",
    "docker": """case $1 in
        context) echo "${DOCKER_CONTEXT:-default}";;
        compose) compose;;
        *) dockerd;;
    esac""",
    "pidof": "exit 1",
    **dict.fromkeys(("dockerd", "compose", "iptables", "dpkg-deb", "mmdebstrap", "setsid", "rm"), ""),
}


def run_script(
    root: Path, packages: dict[str, str], missing: str, **environment: str
) -> tuple[subprocess.CompletedProcess[str], set[str]]:
    """Return the result and the Docker packages that were installed."""
    for folder in ("bin", "available", "packages"):
        (root / folder).mkdir()
    for name in ("bash", "cp", "env", "grep", "mktemp", "sleep", "tail", "timeout"):
        if name not in missing.split():
            (root / "bin" / name).symlink_to(str(shutil.which(name)))
    for name, body in PROGRAMS.items():
        for folder in ("available",) if name in missing.split() else ("available", "bin"):
            (root / folder / name).write_text(f"#!/bin/sh\n{body}\n")
            (root / folder / name).chmod(0o755)
    for name, programs in packages.items():
        (root / "packages" / name).write_text(f"{programs}\n")
    (root / "installed").touch()
    environment |= {"PATH": f"{root}/bin", "HOME": str(root), "TMPDIR": str(root), "RMQHA_DOCKERD_LOG": "log"}
    command = ["bash", str(shipped.engine_script())]
    result = subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True, timeout=30)
    return result, set((root / "installed").read_text().split())


def test_debian_13_gets_the_client_and_compose(tmp_path: Path) -> None:
    result, installed = run_script(tmp_path, DEBIAN_13, "docker dockerd compose")
    assert (result.stderr, result.returncode, installed) == ("", 0, set(DEBIAN_13))


def test_debian_12_has_no_client_package(tmp_path: Path) -> None:
    result, installed = run_script(tmp_path, DEBIAN_12, "docker dockerd")
    assert (result.stderr, result.returncode, installed) == ("", 0, {"docker.io"})


def test_a_running_engine_only_gets_a_client(tmp_path: Path) -> None:
    result, installed = run_script(tmp_path, DEBIAN_13, "docker")
    assert (result.returncode, installed) == (0, {"docker-cli"})


def test_a_missing_client_is_not_blamed_on_dockerd(tmp_path: Path) -> None:
    result, _ = run_script(tmp_path, {"docker.io": "dockerd"}, "docker dockerd")
    assert result.returncode == 1
    assert "no docker client" in result.stderr


def test_no_local_engine_is_installed_for_another_context(tmp_path: Path) -> None:
    result, installed = run_script(tmp_path, DEBIAN_13, "dockerd", DOCKER_CONTEXT="staging")
    assert (result.returncode, installed) == (1, set())
    assert "context staging" in result.stderr


def test_a_password_in_docker_host_is_not_printed(tmp_path: Path) -> None:
    result, _ = run_script(tmp_path, DEBIAN_13, "dockerd", DOCKER_HOST="tcp://me:hunter2@127.0.0.1:1")
    assert "DOCKER_HOST" in result.stderr and "hunter2" not in result.stderr


def test_engine_is_found_without_the_timeout_program(tmp_path: Path) -> None:
    result, installed = run_script(tmp_path, DEBIAN_13, "timeout", DOCKER_CONTEXT="desktop-linux")
    assert (result.stderr, result.returncode, installed) == ("", 0, set())
