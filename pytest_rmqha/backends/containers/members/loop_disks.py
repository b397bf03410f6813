"""Provides the brokers' disks: ext4 file systems on loop devices, which the engine mounts as volumes.

The work is done by ``client/helpers/disk``, which runs in helper containers and reports in JSON.

One container without ``SYS_ADMIN`` holds the devices open, so they are released whenever the run's containers are
removed. A helper with ``SYS_ADMIN`` lives only for one cut or stall.

A *marker* is a small file on the disk that holds a random token. Three of them confirm that a power cut worked:

- ``SYNCED`` is synced during the cut. Its token must survive.
- ``UNSYNCED`` is written just before the cut. Its token must be lost.
- ``LOAD`` is written after the last ``sync``. Its token must be lost too, or the cache was written back early.

The broker's container writes the last two, because the kernel writes back each cgroup's data separately. They overwrite
blocks that ``sync`` has allocated, so their fate does not depend on when ext4 commits its journal.
"""

from __future__ import annotations

import contextlib
import json
import re
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import docker.types
from docker.models.containers import Container

from pytest_rmqha.backends.containers.docker.engine import ROLE_LABEL, Engine, as_tool_failure
from pytest_rmqha.backends.containers.docker.leftovers import STALL_ROLE
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import await_match, seconds, truncate
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceState

FOLDER = "/disks"  # where a helper finds the disks
SYNCED = ".rmqha-synced"
UNSYNCED = ".rmqha-unsynced"
LOAD = ".rmqha-load"
BLANK = "0" * 32  # as long as a token
WRITE_MARKERS = (
    'set -e; umask 0; token=$1; shift; for marker; do printf %s "$token" 1<>"$marker"; done; '
    "cat /proc/sys/vm/dirty_expire_centisecs"
)
"""Writes a token into each marker, and prints for how many centiseconds the kernel may cache it.

``1<>`` does not truncate. ext4 would write a truncated file back as soon as it is closed.
"""
SYNC_AND_MARK = f"""
set -e; umask 0; token=$1; cd "$2"
test -e {SYNCED}
for marker in {UNSYNCED} {LOAD}; do printf %s {BLANK} 1<>"$marker"; done
sync -f .
printf %s "$token" 1<>{LOAD}
cat /proc/sys/vm/dirty_expire_centisecs
"""
"""Does in one command what ``_sync_with_helper`` does. It fails on a disk that no helper has given a SYNCED marker."""
DEFAULT_EXPIRY = 30.0
"""Seconds after which Linux may write cached data back by default. No marker has to stay cached for longer."""
OPTIONS = "discard,noinit_itable,nobarrier"
"""Deleted data is returned to the machine. A power cut keeps whatever has reached the device, so it needs no flush."""
NEED_SYS_ADMIN = ("cut", "stall", "thaw")
NO_ARGUMENT = ""  # in the helper's command line, which is always ACTION ARGUMENT DISK...
RESERVE = 2 << 30  # bytes that stay free on the engine when every disk is full
LOOP_MAJOR = 7  # the major number of Linux's loop devices
MISSING_DEVICE = re.compile(r"mount (/dev/loop\d+):.*no such file or directory")
"""Matches ``mount /dev/loop8:/var/lib/docker/volumes/a/_data, data: discard: no such file or directory``."""


@dataclass(frozen=True, kw_only=True)
class LoadMarker:
    """An unsynced write that is as old as anything in a disk's cache."""

    token: str
    expires_at: float  # from then on, the kernel may write it back
    container_started_at: str  # a restart unmounts the disk, which writes it back


class LoopDisks:
    """The disks of one run. ``folders`` maps each broker's service to its mount point.

    ``obstacle`` is the reason why the disks cannot be used. It is empty if they can.
    """

    def __init__(self, engine: Engine, image: str, folders: Mapping[str, str], obstacle: str = "") -> None:
        self._engine = engine
        self._image = image
        self.folders = folders
        self.obstacle = obstacle
        self._cut_tokens: dict[str, str] = {}  # what each service's last cut wrote into SYNCED and UNSYNCED
        self._load_markers: dict[str, LoadMarker] = {}  # only those that must still be in the cache
        self._marker_errors: dict[str, ToolFailed] = {}  # raised by the service's next cut
        self._stalls: dict[str, Container] = {}  # the helper that keeps each service's disk frozen

    def name(self, service: str) -> str:
        """Return the name of the service's volume, which is also that of the file behind it."""
        return f"rmqha-{self._engine.run}-disk-{service}"

    def create(self, room: int) -> None:
        """Create the disks, with ``room`` bytes each. Raise ToolFailed if the engine does not allow it."""
        with as_tool_failure("the engine does not allow loop devices"):
            report = _await_report(self._start_device_holder())
            self._require_space(report["free"], room)
            for name, device in report["devices"].items():
                options = {"type": "ext4", "device": device, "o": OPTIONS}
                self._engine.client.volumes.create(name, driver_opts=options, labels=dict(self._engine.helper_labels))

        self._require_mountable()
        if report.get("needs_share"):
            self._reserve_cache(report["devices"])

    def _require_mountable(self) -> None:
        """Prove early that the engine mounts the disks and grants SYS_ADMIN. Nothing is frozen."""
        try:
            self._run("thaw", list(self.folders))
        except ToolFailed as error:
            missing_device = MISSING_DEVICE.search(str(error))
            if missing_device is None:
                raise
            raise ToolFailed(
                f"the new loop device {missing_device[1]} does not appear in the engine's /dev. "
                "If the engine runs in a container, as with Docker-in-Docker, mount the host's /dev there"
            ) from error

    def _start_device_holder(self) -> Container:
        """Start the container that creates the loop devices, and holds them open for the whole run."""
        names = [self.name(service) for service in self.folders]
        return self._start(
            ["hold", NO_ARGUMENT, *names],
            role="disks",
            cap_add=["MKNOD"],
            devices=["/dev/loop-control"],
            device_cgroup_rules=[f"b {LOOP_MAJOR}:* rwm"],  # read, write and create any loop device
            volumes=[FOLDER],
        )

    def _require_space(self, free: int, room: int) -> None:
        needed = room * len(self.folders) + RESERVE
        if free < needed:
            raise ToolFailed(f"the engine has {free / 1e9:.1f} GB free, and disks need {needed / 1e9:.1f} GB")

    def _reserve_cache(self, devices: Mapping[str, str]) -> None:
        """Start the helper that keeps the kernel from writing the disks back early. It can change no other device."""
        numbers = []
        mounts = []
        for name, device in devices.items():
            number = f"{LOOP_MAJOR}:{device.removeprefix('/dev/loop')}"
            numbers.append(number)
            mounts.append(docker.types.Mount(f"{FOLDER}/{name}", f"/sys/devices/virtual/bdi/{number}", type="bind"))
        with as_tool_failure("the engine does not allow reserving write cache for loop devices"):
            # Like a stall, it has to undo its work, and clean-up stops a helper with this role instead of killing it.
            _await_report(self._start(["reserve", ",".join(numbers), *devices], STALL_ROLE, mounts=mounts))

    def sync(self, leave: int | None = None) -> None:
        """Write every disk's cache back and renew the markers. With ``leave``, only so many bytes stay free."""
        if leave is not None or not self._try_to_sync_in_brokers():
            self._sync_with_helper(leave)

    def _try_to_sync_in_brokers(self) -> bool:
        """Avoid starting a helper, which takes seconds. Return False unless every broker runs and has ``sync -f``."""
        self._forget_markers()
        self._mark_running(lambda service: self._mark_load(service, SYNC_AND_MARK, self.folders[service]))
        return self._load_markers.keys() == self.folders.keys()

    def _sync_with_helper(self, leave: int | None) -> None:
        self._forget_markers()
        self._mark_running(lambda service: self._write_markers(service, BLANK, UNSYNCED, LOAD))
        self._run("sync", list(self.folders), NO_ARGUMENT if leave is None else leave)
        self._mark_running(lambda service: self._mark_load(service, WRITE_MARKERS, f"{self.folders[service]}/{LOAD}"))

    def _forget_markers(self) -> None:
        self._load_markers.clear()
        self._marker_errors.clear()

    def _mark_running(self, mark: Callable[[str], object]) -> None:
        """Call ``mark`` for each running service. Only a cut needs markers, so a failure is kept until then."""

        def try_to_mark(service: str) -> None:
            try:
                if self._engine.state(service) == ServiceState.RUNNING:
                    mark(service)
            except ToolFailed as error:
                self._marker_errors[service] = error

        with ThreadPoolExecutor() as pool:
            list(pool.map(try_to_mark, self.folders))

    def _mark_load(self, service: str, script: str, path: str) -> None:
        """Let the script write a new token into the LOAD marker, and remember it."""
        token = secrets.token_hex(16)
        started_at = self._read_start_time(service)
        written_at = now()
        cache_seconds = self._run_marker_script(service, script, token, path)
        expiry = min(cache_seconds, DEFAULT_EXPIRY)
        self._load_markers[service] = LoadMarker(
            token=token, expires_at=written_at + expiry, container_started_at=started_at
        )

    def _write_markers(self, service: str, token: str, *names: str) -> None:
        """Write the token to these markers without syncing."""
        paths = [f"{self.folders[service]}/{name}" for name in names]
        self._run_marker_script(service, WRITE_MARKERS, token, *paths)

    def _run_marker_script(self, service: str, script: str, token: str, *paths: str) -> float:
        """Run the script in the service's container. Return for how many seconds the kernel may cache the token."""
        command = ("sh", "-c", script, "sh", token, *paths)
        result = self._engine.exec(service, *command)
        if result.code:  # the container's user may own only a folder further down
            result = self._engine.exec(service, *command, user="0")
        centiseconds = result.require(f"writing the markers for a power cut in {service}")
        return int(centiseconds) / 100

    def _read_start_time(self, service: str) -> str:
        return str(self._engine.container(service).attrs["State"]["StartedAt"])

    def cut(self, services: Sequence[str], halt: Callable[[], object]) -> None:
        """Cut the power of the services' disks, so that unsynced writes are lost. ``halt`` stops their processes."""
        token = secrets.token_hex(16)
        self._cut_tokens |= dict.fromkeys(services, token)
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._mark_cut, services))
        with self._run_helper("cut", services, token) as helper:
            _await_report(helper)
            halt()
            helper.kill("SIGUSR1")  # tells the helper that the processes have halted
        self._forget_expired_markers(services)

    def _forget_expired_markers(self, services: Sequence[str]) -> None:
        """Stop expecting the loss of load markers that are so old that the kernel may rightly have saved them."""
        for service in services:
            marker = self._load_markers.get(service)
            if marker is not None and marker.expires_at <= now():
                del self._load_markers[service]

    def _mark_cut(self, service: str) -> None:
        """Write the UNSYNCED marker, and forget a load marker that a restart of the container has saved."""
        if service in self._marker_errors:
            raise self._marker_errors[service]
        marker = self._load_markers.get(service)
        if marker is not None and marker.container_started_at != self._read_start_time(service):
            del self._load_markers[service]
        self._write_markers(service, self._cut_tokens[service], UNSYNCED)

    def has_lost_unsynced(self, service: str) -> bool:
        """Return whether the last cut kept the synced marker and lost the unsynced ones.

        They are read from the stopped container, for which the engine mounts the disk again.
        """
        token = self._cut_tokens.get(service)
        if token is None:
            return False
        if not self._marker_has_token(service, SYNCED, token):  # the cut lost too much
            return False
        if self._marker_has_token(service, UNSYNCED, token):  # it lost too little
            return False
        marker = self._load_markers.get(service)
        return marker is None or not self._marker_has_token(service, LOAD, marker.token)

    def _marker_has_token(self, service: str, name: str, token: str) -> bool:
        return self._engine.read(service, f"{self.folders[service]}/{name}").startswith(token.encode())

    def fill(self, service: str, leave: int | None) -> None:
        """Fill the disk until ``leave`` bytes are free. With None, release that space again."""
        self._load_markers.pop(service, None)  # ext4 writes its cache back when space runs out
        self._run("fill", [service], NO_ARGUMENT if leave is None else leave)

    def measure_free(self, service: str) -> int:
        with self._run_helper("probe", [service]) as helper:
            return int(_await_report(helper)["free"])

    def stall(self, service: str, longest: float) -> None:
        """Freeze the disk's file system until ``resume``, or for ``longest`` seconds."""
        self._load_markers.pop(service, None)  # freezing a file system syncs it
        with as_tool_failure(f"could not stall the disk of {service}"):
            self._stalls[service] = self._start_helper("stall", [service], longest, STALL_ROLE)

    def is_stalled(self, service: str) -> bool:
        helper = self._stalls.get(service)
        if helper is None:
            return False
        with as_tool_failure(f"the stall of the disk of {service}"):
            return bool(_await_report(helper)["is_stalled"]) and helper.status == ServiceState.RUNNING

    def resume(self, service: str) -> None:
        helper = self._stalls.pop(service, None)
        if helper is not None:
            with as_tool_failure(f"could not end the stall of the disk of {service}"):
                helper.stop(timeout=10)
                self._run("thaw", [service])  # in case the helper was killed
                helper.remove(force=True)

    def _run(self, action: str, services: Sequence[str], argument: object = NO_ARGUMENT) -> None:
        """Run an action of ``client/helpers/disk`` to its end."""
        with self._run_helper(action, services, argument):
            pass

    @contextlib.contextmanager
    def _run_helper(self, action: str, services: Sequence[str], argument: object = NO_ARGUMENT) -> Iterator[Container]:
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
        names = [self.name(service) for service in services]
        capabilities = ["DAC_OVERRIDE"]
        if action in NEED_SYS_ADMIN:
            capabilities.append("SYS_ADMIN")
        return self._start(
            [action, str(argument), *names],
            role,
            cap_add=capabilities,
            mounts=[docker.types.Mount(f"{FOLDER}/{name}", name, no_copy=True) for name in names],
        )

    def _start(self, command: Sequence[str], role: str, **options: Any) -> Container:
        container = self._engine.client.containers.create(
            self._image,
            entrypoint=["python3", "-m", "rmqha_client.helpers.disk"],
            command=list(command),
            network_mode="none",
            cap_drop=["ALL"],
            labels={**self._engine.helper_labels, ROLE_LABEL: role},
            **options,
        )
        container.start()
        return container


def _await_report(container: Container) -> Any:
    """Wait for the JSON that a helper prints when it is ready. Raise ToolFailed if it exits without any."""

    def read_output() -> bytes:
        container.reload()
        output = bytes(container.logs(stderr=False))
        if not output and container.status == ServiceState.STOPPED:
            raise _explain_failure(container)
        return output

    report = await_match(read_output, bool, what="a disk's helper", within=seconds(60), every=0.03, error=ToolFailed)
    return json.loads(report)


def _explain_failure(container: Container) -> ToolFailed:
    lines = bytes(container.logs()).decode(errors="replace").strip().splitlines()
    last_line = lines[-1] if lines else "no output"
    return ToolFailed(f"a disk's helper failed: {truncate(last_line, 200)}")
