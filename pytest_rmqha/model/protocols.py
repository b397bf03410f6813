"""Defines the protocols through which the core reaches external systems. Adapters and test fakes implement them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from enum import StrEnum
from typing import Any, NamedTuple, Protocol, runtime_checkable

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.model.probes import DeadLetter, Rejection, Right
from pytest_rmqha.model.queues.routing import Route


class ServiceState(StrEnum):
    """The state of a service. The values are those that ``state()`` returned as plain strings in earlier releases."""

    CREATED = "created"
    RUNNING = "running"
    FROZEN = "paused"
    RESTARTING = "restarting"
    STOPPED = "exited"
    REMOVING = "removing"
    DEAD = "dead"


class UnitState(StrEnum):
    """The sub-states of a systemd service on which a decision depends."""

    STARTING = "start"
    RUNNING = "running"
    DEAD = "dead"
    FAILED = "failed"
    AWAITING_RESTART = "auto-restart"


class UnitDescription(NamedTuple):
    """The systemd unit of a program."""

    name: str
    state: UnitState | str
    """Equals a ``UnitState``, or is one of systemd's many other sub-states."""
    main_pid: int
    """0 if nothing runs."""


class CommandResult(Protocol):
    """The exit code, standard output and standard error of a command."""

    @property
    def code(self) -> int: ...
    @property
    def out(self) -> str: ...
    @property
    def err(self) -> str: ...


class ServiceControl(Protocol):
    """Controls the services of a run by name, whether they are containers or systemd units.

    ``clock`` converts the times that they report.
    """

    clock: RemoteClock

    def services(self) -> tuple[str, ...]: ...
    def state(self, service: str) -> str: ...
    def kill(self, service: str, signal: str = "SIGKILL") -> None: ...
    def stop(self, service: str, grace: float = 30) -> None: ...
    def start(self, service: str) -> None: ...
    def pause(self, service: str) -> float:
        """Freeze the service and return the monotonic time of the successful request."""

    def unpause(self, service: str) -> None: ...
    def exec(self, service: str, *command: str, user: str = "", within: float | None = None) -> CommandResult: ...
    def exec_often(self, service: str, *command: str) -> CommandResult:
        """Run a short command that is polled many times a second."""

    def must(self, service: str, *command: str, user: str = "", within: float | None = None) -> str:
        """Run a command and return its output. Raise ToolFailed if it fails."""

    def logs(self, service: str, tail: int = 5000, since: datetime | None = None, until: datetime | None = None) -> str:
        """Return the last ``tail`` lines, or all lines after ``since``."""

    def exit_code(self, service: str) -> int: ...


@runtime_checkable
class ServiceFiles(Protocol):
    """An optional part of a ``ServiceControl``. Servers lack it, because no timer could undo a change to a file."""

    def write_file(self, service: str, path: str, content: bytes, mode: int) -> None: ...
    def on_host_of(self, service: str, *command: str) -> str:
        """Run a command on a stopped service's data and return its output. Raise ToolFailed if it cannot."""


@runtime_checkable
class MemoryKills(Protocol):
    """An optional part of a ``ServiceControl``. Servers lack it, because their memory is part of what is tested."""

    def was_killed_by_machine(self, service: str) -> bool:
        """Return whether the machine's lack of memory has killed a process since the service last started."""


@runtime_checkable
class HostPower(Protocol):
    """An optional part of ``Hosts``. Servers lack it, because nothing could switch them on again."""

    def power_off(self, service: str) -> None:
        """Kill every service on the host, and leave its address unreachable."""

    def power_on(self, service: str) -> None:
        """Bring the host back if it is off, with the other services that died with it."""


class Hosts(Protocol):
    """The hosts of a run, addressed by a service on them. A host refuses connections while its services are down."""

    def is_shared(self, service: str) -> bool:
        """Return whether the host runs other services too."""

    def answer(self, address: str, port: int) -> str:
        """Probe the address from another member and return the value of a ``PortState``."""


RECONNECT_PAUSE = 8.0
"""Seconds between attempts to reach a host that does not answer.

``ufw limit ssh`` rejects the sixth connection in 30 s, and counts rejected ones too. This pause allows four, and leaves
one for a further connection.
"""


class ServiceManager(Protocol):
    """The service manager of real hosts. A service has one or more programs, each with a unit."""

    def list_beside(self, service: str) -> tuple[str, ...]:
        """Return all services on this service's host."""

    def list_programs(self, service: str) -> tuple[str, ...]: ...
    def describe_unit(self, service: str, program: str) -> UnitDescription:
        """Return the unit's name, its sub-state and its main process."""

    def crash(self, service: str, program: str, limit: Budget) -> None:
        """Send SIGKILL, and do nothing else for at least ``limit``."""

    def start_program(self, service: str, program: str) -> None: ...
    def start_stopped_units(self) -> None: ...
    def reboot(self, service: str) -> None: ...
    def read_boot(self, service: str) -> tuple[str, bool]:
        """Return the host's boot id, and whether systemd has finished with the start of its programs."""

    def dial(self, source: str, address: str, port: int) -> str:
        """Connect from the host of ``source``, and return the value of a ``PortState``."""

    def count_vrrp(self, service: str, router: int | None = None) -> AbstractContextManager[Callable[[], int]]:
        """Count the advertisements that the host's firewall lets in during the block, of one virtual router or all."""


class Disks(Protocol):
    """The disks of the brokers' hosts, addressed by the broker's service. If there are none, ``obstacle`` says why."""

    obstacle: str

    def sync(self) -> None:
        """Write all cached data to every disk, then leave an unsynced marker, as old as the load that follows."""

    def cut(self, services: Sequence[str], halt: Callable[[], object]) -> None:
        """Call ``halt``, and at once drop every unsynced write. The disks then fail until the services restart."""

    def has_lost_unsynced(self, service: str) -> bool:
        """Return whether the stopped service's disk has kept only the synced marker of its last cut.

        The marker of the last ``sync`` counts until the kernel's regular writeback, a restart, a stall or a full disk.
        """

    def fill(self, service: str, leave: int | None) -> None:
        """Take up all but ``leave`` bytes with a file. None deletes that file."""

    def measure_free(self, service: str) -> int:
        """Return the free bytes, or 0 if a write fails with ENOSPC."""

    def stall(self, service: str, longest: float) -> None: ...
    def is_stalled(self, service: str) -> bool: ...
    def resume(self, service: str) -> None: ...


class BrokerApi(Protocol):
    """One node's management API. An unreachable node raises ToolFailed; a missing object raises KeyError."""

    def nodes(self) -> Sequence[Mapping[str, Any]]: ...
    def queue(self, vhost: str, name: str) -> Mapping[str, Any]: ...
    def queue_leader(self, vhost: str, name: str) -> str | None:
        """Return the node that leads the queue. This gathers no statistics, so it is much cheaper than ``queue``."""

    def queues(self, vhost: str | None = None) -> Sequence[Mapping[str, Any]]: ...
    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        """Return the current (ready messages, consumers). The figures from ``queue`` lag by some seconds."""

    def consumers(self, vhost: str, queue: str) -> int:
        """Return the current consumer count, including dead sessions, without touching a message."""

    def declare(self, vhost: str, entries: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
        """Declare entries of the definitions over AMQP, in order. Return the reply to each refused one, by its key."""

    def trace_routes(self, vhost: str, routes: Sequence[Route]) -> Mapping[Route, frozenset[str]] | None:
        """Return the queues to which a traced vhost routes each message, or None if it admits no connection."""

    def try_rights(self, user: str, password: str, vhost: str, rights: Sequence[Right]) -> set[Right] | None:
        """Return the rights that the user is refused, or None if the vhost does not admit it. Nothing is changed."""

    def reject_messages(self, vhost: str, rejections: Sequence[Rejection]) -> Sequence[DeadLetter] | None:
        """Publish, reject and follow a message for each. Return None if the vhost admits no connection."""

    def raft_states(self, vhost: str, queue: str) -> Mapping[str, str]:
        """Return the Raft state that each member reports. Raise KeyError before RabbitMQ 4.0."""

    def definitions(self) -> Mapping[str, Any]: ...
    def get(self, path: str, timeout: float | None = None) -> Any: ...
    def ask(self, method: str, path: str, body: Any = None, timeout: float | None = None) -> Any: ...
    def put_vhost(self, vhost: str) -> None: ...
    def delete_vhost(self, vhost: str) -> None: ...
    def put_permissions(self, vhost: str, user: str) -> None: ...
    def put_user(self, user: str, password: str, tags: str = "") -> None: ...
    def put_policy(
        self, vhost: str, name: str, pattern: str, definition: Mapping[str, Any], apply_to: str = "queues"
    ) -> None: ...
    def put_queue(
        self, vhost: str, name: str, arguments: Mapping[str, Any], durable: bool = True, node: str | None = None
    ) -> None: ...
    def delete_queue(self, vhost: str, name: str) -> None: ...
    def put_exchange(self, vhost: str, name: str, kind: str = "direct") -> None: ...
    def put_binding(self, vhost: str, exchange: str, queue: str, key: str) -> None: ...
    def queue_action(self, vhost: str, name: str, action: str) -> None: ...


class LinkProxies(Protocol):
    """The Toxiproxy server. A change that the server does not confirm raises ToolFailed."""

    def enable(self, name: str, on: bool) -> None: ...
    def close(self, names: Sequence[str]) -> None:
        """Disable the proxies at the same moment, dropping their connections and toxics. ``enable`` reopens one."""

    def read(self, name: str) -> Mapping[str, Any]: ...
    def create(self, name: str, *, listen: str, upstream: str) -> None: ...
    def delete(self, name: str) -> None: ...
    def add_toxic(self, proxy: str, toxic: str, kind: str, stream: str, attributes: Mapping[str, Any]) -> None: ...
    def remove_toxic(self, proxy: str, toxic: str) -> None: ...
    def toxics(self, proxy: str) -> tuple[str, ...]: ...
    def find_disturbed(self, names: Sequence[str]) -> set[str]:
        """Return those of the proxies that are disabled or have a toxic."""


class Filter(Protocol):
    """The packet filter of one member.

    ``drop`` raises ToolFailed and changes nothing if rules exist or are invalid. ``lift`` is idempotent. ``dropped``
    returns None if there are no rules, and raises ToolFailed if that cannot be determined.
    """

    def drop(self, rules: Sequence[tuple[str, str]]) -> None: ...
    def lift(self) -> None: ...
    def dropped(self) -> int | None: ...


class ArpCache(Protocol):
    """The ARP cache of the load client's host. Linux keeps an entry that is no longer confirmed for 23 s or more."""

    def point(self, address: str, mac: str) -> None:
        """Set the entry as an announcement from that MAC address would."""

    def forget(self, address: str) -> None:
        """Remove the entry, as its expiry would."""

    def prolong_entries(self, address: str) -> AbstractContextManager[None]:
        """Keep the entries on the interface that leads to this address for at least 53 s, during the block."""


class BackendStates(Protocol):
    """One balancer's view of each "backend/server" (UP, DOWN and so on). No response raises ToolFailed."""

    def states(self) -> Mapping[str, str]: ...
    def checks(self) -> Mapping[str, str]:
        """Return the result of each server's last health check, such as L4OK, L7OK or L7TOUT."""

    def addresses(self) -> Mapping[str, str]:
        """Return each server's ``address:port``, or an empty string if HAProxy reports none."""

    def changing(self) -> frozenset[str]:
        """Return the servers whose last check contradicts their state, so that they are on their way up or down."""


class Addressable(Protocol):
    """A member to which a client can connect directly."""

    @property
    def address(self) -> str: ...


class ClientWire(Protocol):
    """The connection to the load client. Each request has one response; a failed request raises ToolFailed."""

    def ask(self, verb: str, within: float = 30, **arguments: Any) -> Mapping[str, Any]: ...
