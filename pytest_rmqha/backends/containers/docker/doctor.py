"""Checks that this machine and its Docker engine can run the tests."""

from __future__ import annotations

import os
import platform
import secrets
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import docker

from pytest_rmqha.backends.clients import run_owner
from pytest_rmqha.backends.containers.docker import endpoint, engine_check, leftovers, podman
from pytest_rmqha.backends.containers.docker.engine import Engine, run_once
from pytest_rmqha.backends.containers.docker.engine_check import require_compose
from pytest_rmqha.backends.containers.images.store import find_missing
from pytest_rmqha.backends.containers.members.disks import ROOM
from pytest_rmqha.backends.containers.members.loop_disks import LoopDisks
from pytest_rmqha.backends.cpu import SAMPLE_SECONDS, CpuTimes, count_ticks_between, parse_cpu_times
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.model.releases import REFERENCE
from pytest_rmqha.settings.image_spec import image_specs

GIB = 2**30
MEMORY = 4.0  # GiB
DISK = 5.0  # GiB
BUSY_SHARE = 0.6
IDLE_CORES = 2
"""A machine is busy if other work takes ``BUSY_SHARE`` of its cores, and leaves fewer than this many."""
SAMPLE_CPU = f"head -n 1 /proc/stat; sleep {SAMPLE_SECONDS}; head -n 1 /proc/stat"
CREATE_RULES = """\
nft 'table inet rmqha { chain cut { type filter hook input priority 0; tcp dport 9 counter drop; }; }'
nft 'table ip rmqha { chain link { type nat hook output priority -100; tcp dport 9 dnat to 127.0.0.1; }; }'
"""
NEEDS_IMAGES = "cannot be checked until the images are built (make images)"
INSTALL_HINT = "on Debian, run 'rmqha verify --install-engine' as root"


class CheckResult(NamedTuple):
    """The result of checking one requirement."""

    passed: bool | None  # None if that could not be determined
    detail: str  # what was found


@dataclass(frozen=True)
class MachineRequirement:
    """One requirement. ``stops`` is false if a run may still succeed without it."""

    name: str
    probe: Callable[[], CheckResult]
    remedy: str
    stops: bool = True


def run(check: MachineRequirement) -> CheckResult:
    """Run a check. If it raises, the result is unknown."""
    try:
        return check.probe()
    except UserInputError as error:
        return CheckResult(passed=None, detail=f"could not be checked ({error.what}: {error.got})")
    except Exception as error:
        return CheckResult(passed=None, detail=f"could not be checked ({type(error).__name__}: {_shorten(str(error))})")


def _shorten(text: str) -> str:
    return truncate(" ".join(text.split()), 120)


def _find_client_image() -> str | None:
    """Return the tag of the client's image, which every series shares, or None if the engine lacks it."""
    [client] = [spec for spec in image_specs(REFERENCE, {}) if spec.role == "client"]
    if find_missing([client]):
        return None
    return client.tag


def _pass_unless_raised(describe: Callable[[], str]) -> CheckResult:
    """Return the result of a check that fails by raising UserInputError."""
    try:
        return CheckResult(passed=True, detail=describe())
    except UserInputError as error:
        return CheckResult(passed=False, detail=f"{error.what}: {error.got}")


def _describe_engine() -> str:
    version = _connect().version()
    return f"{version['Version']}, API {version['ApiVersion']} (1.41 required)"


def _check_permission() -> CheckResult:
    user = f"user id {os.geteuid()}"
    if not engine_check.engine_address().startswith("unix://"):
        return CheckResult(passed=True, detail=f"{user}, engine at {engine_check.engine_address()}")
    path = engine_check.engine_address().removeprefix("unix://")
    if not Path(path).exists():
        return CheckResult(passed=False, detail=f"{path} does not exist")
    return CheckResult(passed=os.access(path, os.R_OK | os.W_OK), detail=f"{user}, {path}")


def _describe_shared_engine() -> str:
    engine_check.require_engine()
    return f"the docker CLI and rmqha both use {endpoint.resolve()}"


def _connect() -> docker.DockerClient:
    return engine_check.client(engine_check.CHECK_TIMEOUT)


def _check_nftables() -> CheckResult:
    """Create a filter rule and a NAT rule in a container, as network faults and the links between brokers do."""
    image = _find_client_image()
    if image is None:
        return CheckResult(passed=None, detail=NEEDS_IMAGES)
    options = {"entrypoint": ["sh"], "command": ["-ec", CREATE_RULES], "cap_add": ["NET_ADMIN"], "init": True}
    code, output = run_once(endpoint.connect(timeout=30), image, within=30, **options)
    if code != 0:
        return CheckResult(passed=False, detail=_shorten(output))
    return CheckResult(passed=True, detail="filter and NAT rules can be created in a container")


def _check_host_names() -> CheckResult:
    client = _connect()
    if podman.is_podman(client):
        image = _find_client_image()
        if image is None:
            return CheckResult(passed=None, detail=NEEDS_IMAGES)
        labels = run_owner.build_owner_labels(f"doctor-{secrets.token_hex(4)}")
        try:
            podman.require_shared_identity(endpoint.connect(timeout=60), image, labels)
        except ToolFailed as error:
            return CheckResult(passed=False, detail=str(error))
    return CheckResult(
        passed=True, detail="a container that joins the network of another gets its host name and /etc/hosts"
    )


def _check_power_cuts() -> CheckResult:
    """Create and remove one disk, as a run does for each broker."""
    image = _find_client_image()
    if image is None:
        return CheckResult(passed=None, detail=NEEDS_IMAGES)
    engine = Engine(f"doctor-{secrets.token_hex(4)}")
    engine.helper_labels = run_owner.build_owner_labels(engine.run)
    try:
        LoopDisks(engine, image, {"broker": "/"}).create(3 * ROOM)  # as much as three brokers need
    except ToolFailed as error:
        return CheckResult(passed=None, detail=f"runs will not test them: {error}")
    finally:
        leftovers.take_down(engine.run)
    return CheckResult(passed=True, detail="the engine allows loop devices, and a helper with SYS_ADMIN")


def _check_memory() -> CheckResult:
    total = int(_connect().info()["MemTotal"]) / GIB
    return CheckResult(
        passed=total >= MEMORY, detail=f"{total:.1f} GiB on the engine's host, {MEMORY:.0f} GiB required"
    )


def _check_disk() -> CheckResult:
    root = Path(str(_connect().info()["DockerRootDir"]))
    if not root.is_dir():
        return CheckResult(passed=None, detail=f"the engine's data directory {root} is not visible from here")
    free = shutil.disk_usage(root).free / GIB
    return CheckResult(passed=free >= DISK, detail=f"{free:.1f} GiB free in {root}, {DISK:.0f} GiB required")


def _check_idle_cores() -> CheckResult:
    info = _connect().info()
    is_local = engine_check.engine_address().startswith("unix://") and info["KernelVersion"] == platform.release()
    if is_local:
        ticks = _sample_own_cpu()
    elif image := _find_client_image():
        ticks = _sample_engine_cpu(image)
    else:
        return CheckResult(passed=None, detail=NEEDS_IMAGES)

    busy_share = ticks.busy / ticks.total
    idle_cores = info["NCPU"] * (1 - busy_share)
    is_busy = busy_share >= BUSY_SHARE and idle_cores < IDLE_CORES
    return CheckResult(passed=not is_busy, detail=f"the engine's machine is already {busy_share:.0%} busy")


def _sample_own_cpu() -> CpuTimes:
    stat = Path("/proc/stat")
    before = parse_cpu_times(stat.read_text())
    time.sleep(SAMPLE_SECONDS)
    return count_ticks_between(before, parse_cpu_times(stat.read_text()))


def _sample_engine_cpu(image: str) -> CpuTimes:
    _, output = run_once(endpoint.connect(timeout=30), image, within=30, entrypoint=["sh"], command=["-c", SAMPLE_CPU])
    before, after = output.strip().splitlines()
    return count_ticks_between(parse_cpu_times(before), parse_cpu_times(after))


IDLE_CPU = MachineRequirement("cpu", _check_idle_cores, "stop other jobs", stops=False)
"""This is not among ``CHECKS``: the load of the moment does not make a machine unfit."""

CHECKS: tuple[MachineRequirement, ...] = (
    MachineRequirement(
        "docker engine",
        lambda: _pass_unless_raised(_describe_engine),
        f"install and start Docker Engine 20.10 or later ({INSTALL_HINT})",
    ),
    MachineRequirement("permission", _check_permission, "run as root or join the docker group, and start the engine"),
    MachineRequirement(
        "compose plug-in",
        lambda: _pass_unless_raised(require_compose),
        f"install the Compose v2 plugin ({INSTALL_HINT})",
    ),
    MachineRequirement(
        "one engine",
        lambda: _pass_unless_raised(_describe_shared_engine),
        "set DOCKER_HOST to the intended engine (see: docker context ls)",
    ),
    MachineRequirement("host names", _check_host_names, podman.REMEDY),
    MachineRequirement(
        "nftables", _check_nftables, "use a kernel with nf_tables and nft_nat (network faults require them)"
    ),
    MachineRequirement(
        "power cuts",
        _check_power_cuts,
        "use an engine that runs as root, on Linux 5.8 or later, or waive them with --disks=off",
        stops=False,
    ),
    MachineRequirement("memory", _check_memory, "give the engine's host more memory", stops=False),
    MachineRequirement("disk", _check_disk, "free some disk space", stops=False),
)
