"""The brokers' disks: ext4 file systems on loop devices, which the engine mounts as volumes. ``client/disk`` does the work.

One container without ``SYS_ADMIN`` holds the devices open, so they are released whenever the run's containers are removed.
A helper with ``SYS_ADMIN`` lives only for one cut or stall.
"""

from __future__ import annotations

import contextlib
import json
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import docker.types
from docker.models.containers import Container

from pytest_rmqha.adapters.engine import ROLE_LABEL, Engine, as_tool_failure
from pytest_rmqha.adapters.leftovers import STALL_ROLE
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.waiting import await_match, seconds, truncate

FOLDER, SYNCED, UNSYNCED = "/disks", ".rmqha-synced", ".rmqha-unsynced"
OPTIONS = "discard,noinit_itable,nobarrier"
"""Deleted data is returned to the machine. A power cut keeps whatever has reached the device, so it needs no flush."""
NEED_SYS_ADMIN = ("cut", "stall", "thaw")
RESERVE = 2 << 30  # bytes that stay free on the engine when every disk is full


class LoopDisks:
    """The disks of one run. ``folders`` maps each broker's service to its mount point.

    ``obstacle`` says why there are no usable disks, if so.
    """

    def __init__(self, engine: Engine, image: str, folders: Mapping[str, str], obstacle: str = "") -> None:
        self._engine, self._image, self.folders, self.obstacle = engine, image, folders, obstacle
        self._tokens: dict[str, str] = {}
        self._stalls: dict[str, Container] = {}

    def name(self, service: str) -> str:
        """Return the name of the service's volume, which is also that of the file behind it."""
        return f"rmqha-{self._engine.run}-disk-{service}"

    def create(self, room: int) -> None:
        """Create the disks, to which ``room`` bytes each may be written. Raise ToolFailed if the engine does not allow it."""
        with as_tool_failure("the engine does not allow loop devices"):
            holder = self._start(
                ["hold", "", *map(self.name, self.folders)],
                "disks",
                cap_add=["MKNOD"],
                devices=["/dev/loop-control"],
                device_cgroup_rules=["b 7:* rwm"],
                volumes=[FOLDER],
            )
            held = _await_report(holder)
            if held["free"] < (needed := room * len(self.folders) + RESERVE):
                raise ToolFailed(
                    f"the engine has {held['free'] / 1e9:.1f} GB free, and disks need {needed / 1e9:.1f} GB"
                )
            for name, device in held["devices"].items():
                options = {"type": "ext4", "device": device, "o": OPTIONS}
                self._engine.client.volumes.create(name, driver_opts=options, labels=dict(self._engine.helper_labels))
        self._run("thaw", list(self.folders))  # shows that the engine can mount them, and grants SYS_ADMIN

    def sync(self, leave: int | None = None) -> None:
        self._run("sync", list(self.folders), "" if leave is None else leave)

    def cut(self, services: Sequence[str], halt: Callable[[], object]) -> None:
        token = secrets.token_hex(16)
        self._tokens |= dict.fromkeys(services, token)
        with self._helper("cut", services, token) as helper:
            _await_report(helper)
            halt()
            helper.kill("SIGUSR1")

    def has_lost_unsynced(self, service: str) -> bool:
        """Read the markers from the stopped container, for which the engine mounts the disk again."""
        if (token := self._tokens.get(service)) is None:
            return False
        markers = (self._engine.read(service, f"{self.folders[service]}/{name}") for name in (SYNCED, UNSYNCED))
        return [marker.startswith(token.encode()) for marker in markers] == [True, False]

    def fill(self, service: str, leave: int | None) -> None:
        self._run("fill", [service], "" if leave is None else leave)

    def measure_free(self, service: str) -> int:
        with self._helper("probe", [service]) as helper:
            return int(_await_report(helper)["free"])

    def stall(self, service: str, longest: float) -> None:
        with as_tool_failure(f"could not stall the disk of {service}"):
            self._stalls[service] = self._start_helper("stall", [service], longest, STALL_ROLE)

    def is_stalled(self, service: str) -> bool:
        if (helper := self._stalls.get(service)) is None:
            return False
        with as_tool_failure(f"the stall of the disk of {service}"):
            return bool(_await_report(helper)["is_stalled"]) and helper.status == "running"

    def resume(self, service: str) -> None:
        if (helper := self._stalls.pop(service, None)) is not None:
            with as_tool_failure(f"could not end the stall of the disk of {service}"):
                helper.stop(timeout=10)
                self._run("thaw", [service])  # in case the helper was killed
                helper.remove(force=True)

    def _run(self, action: str, services: Sequence[str], argument: object = "") -> None:
        with self._helper(action, services, argument):
            pass

    @contextlib.contextmanager
    def _helper(self, action: str, services: Sequence[str], argument: object = "") -> Iterator[Container]:
        """Run an action during the block, then wait for it to succeed."""
        with as_tool_failure(f"{action} on the disk of {', '.join(services)}"):
            helper = self._start_helper(action, services, argument, "helper")
            try:
                yield helper
                if helper.wait(timeout=60)["StatusCode"]:
                    raise _explain_failure(helper)
            finally:
                helper.remove(force=True)

    def _start_helper(self, action: str, services: Sequence[str], argument: object, role: str) -> Container:
        names = [*map(self.name, services)]
        return self._start(
            [action, str(argument), *names],
            role,
            cap_add=["DAC_OVERRIDE", *["SYS_ADMIN"] * (action in NEED_SYS_ADMIN)],
            mounts=[docker.types.Mount(f"{FOLDER}/{name}", name, no_copy=True) for name in names],
        )

    def _start(self, command: Sequence[str], role: str, **options: Any) -> Container:
        container = self._engine.client.containers.create(
            self._image,
            entrypoint=["python3", "-m", "rmqha_client.disk"],
            command=list(command),
            network_mode="none",
            cap_drop=["ALL"],
            labels={**self._engine.helper_labels, ROLE_LABEL: role},
            **options,
        )
        container.start()
        return container


def _await_report(container: Container) -> Any:
    def read() -> bytes:
        container.reload()
        if not (output := bytes(container.logs(stderr=False))) and container.status == "exited":
            raise _explain_failure(container)
        return output

    return json.loads(await_match(read, bool, what="a disk's helper", within=seconds(60), every=0.03, error=ToolFailed))


def _explain_failure(container: Container) -> ToolFailed:
    lines = bytes(container.logs()).decode(errors="replace").strip().splitlines()
    return ToolFailed(f"a disk's helper failed: {truncate(lines[-1] if lines else 'no output', 200)}")
