"""In-memory replacements for a stack and its adapters, for tests that need no engine."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import permutations
from typing import Any

import pytest

from pytest_rmqha.base import waiting
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.checkers.audit.logs import BrokerBugs, find_known_bugs, find_unexpected_lines, format_log_lines
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.protocols import ClientWire
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.stack.balancers import LIST_PROCESSES_SCRIPT, Balancer
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.links import Link, Links
from pytest_rmqha.stack.member import ClientHost
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fake_broker import FakeApi, Objects
from tests.support.doubles.fake_client import FakeClient
from tests.support.doubles.fake_containers import Answer, FakeContainers
from tests.support.inputs.configurations import make_configuration
from tests.support.inputs.topologies import make_topology

__all__ = [
    "Answer",
    "FakeApi",
    "FakeClient",
    "FakeClock",
    "FakeContainers",
    "FakeFilter",
    "FakeHosts",
    "FakePage",
    "FakeProxies",
    "FakeStack",
    "Objects",
    "World",
]

PROCESS_IDS = {"haproxy": 7, "keepalived": 8}


def format_process(pid: int, program: str, *, state: str = "S", parent: int = 1, started: int = 0) -> str:
    """Return the beginning of a line of /proc/PID/stat."""
    return f"{pid} ({program}) {state} {parent} {'0 ' * 17}{started}\n"


class FakeClock:
    """A clock that advances only in ``sleep``. Each sleep takes at least ``stride``, and calls ``then``."""

    def __init__(self, stride: float = 0.0) -> None:
        self.at = 100.0
        self.stride = stride
        self.then: Callable[[], object] = lambda: None

    def now(self) -> float:
        return self.at

    def sleep(self, length: float) -> None:
        self.at += max(length, self.stride)
        self.then()

    def hold(self, patch: pytest.MonkeyPatch, module: str) -> None:
        """Make a module of the plugin use this clock for its waits."""
        waits = functools.partial(waiting.await_match, clock=self.now, sleep=self.sleep)
        patch.setattr(f"pytest_rmqha.{module}.await_match", waits)
        patch.setattr(f"pytest_rmqha.{module}.now", self.now, raising=False)

    def install(self, patch: pytest.MonkeyPatch) -> None:
        """Make this the monotonic clock of the process, and make every wait sleep on it."""
        patch.setattr(time, "monotonic", self.now)
        patch.setitem(waiting.await_match.__kwdefaults__, "sleep", self.sleep)


class FakeProxies:
    """An in-memory Toxiproxy server. ``taken`` has the toxics of each proxy, and ``done`` the operations in order."""

    def __init__(self) -> None:
        self.enabled: dict[str, bool] = {}
        self.taken: dict[str, list[str]] = {}
        self.listen: dict[str, str] = {}
        self.done: list[str] = []

    def enable(self, name: str, on: bool) -> None:
        self.done.append(f"{'open' if on else 'close'} {name}")
        self.enabled[name] = on

    def close(self, names: Sequence[str]) -> None:
        """Disable the proxies. The real adapter recreates them, so their toxics are lost."""
        self.done.append(f"close at once {' '.join(names)}")
        for name in names:
            self.enabled[name] = False
            self.taken.pop(name, None)

    def read(self, name: str) -> Mapping[str, Any]:
        return {"enabled": self.enabled.get(name, True), "listen": self.listen.get(name, "127.0.0.1:1")}

    def create(self, name: str, *, listen: str, upstream: str) -> None:
        self.done.append(f"create {name}")
        self.enabled[name] = True
        self.listen[name] = listen

    def delete(self, name: str) -> None:
        self.done.append(f"delete {name}")
        self.enabled.pop(name, None)
        self.taken.pop(name, None)

    def add_toxic(self, proxy: str, toxic: str, kind: str, stream: str, attributes: Mapping[str, Any]) -> None:
        self.taken.setdefault(proxy, []).append(toxic)

    def remove_toxic(self, proxy: str, toxic: str) -> None:
        self.taken[proxy] = [name for name in self.toxics(proxy) if name != toxic]

    def find_disturbed(self, names: Sequence[str]) -> set[str]:
        return {name for name in names if not self.read(name)["enabled"] or self.toxics(name)}

    def toxics(self, proxy: str) -> tuple[str, ...]:
        return tuple(self.taken.get(proxy, ()))


MATCHES = ("meta", "iifname", "oifname", "ip", "tcp", "udp")


class FakeFilter:
    """An in-memory packet filter.

    ``rules`` is None while no rules are installed, and ``packets`` counts the dropped packets. ``gone`` means that the
    member is not running.
    """

    def __init__(self) -> None:
        self.rules: tuple[tuple[str, str], ...] | None = None
        self.packets = 0
        self.gone = False

    def _require_running(self) -> None:
        if self.gone:
            raise ToolFailed("no network to look into")

    def drop(self, rules: Sequence[tuple[str, str]]) -> None:
        self._require_running()
        if self.rules is not None or not rules:
            raise ToolFailed(f"{list(rules)} on top of {self.rules}")
        for hook, match in rules:
            if hook not in ("input", "output") or match.split()[0] not in MATCHES:
                raise ToolFailed(f"no such rule: {hook} {match}")
        self.rules = tuple(rules)
        self.packets = 0

    def lift(self) -> None:
        self._require_running()
        self.rules = None

    def dropped(self) -> int | None:
        self._require_running()
        return None if self.rules is None else self.packets


class FakePage:
    """An HAProxy statistics page, which does not respond while ``servers`` is None."""

    def __init__(self) -> None:
        self.servers: dict[str, str] | None = {"amqp/rmq1": "UP", "amqp/rmq2": "UP"}
        self.check = "L7OK"
        self.results: dict[str, str] = {}
        """The results of the checks that do not follow from a server's state."""

    def states(self) -> Mapping[str, str]:
        if self.servers is None:
            raise ToolFailed("no page")
        return dict(self.servers)

    def checks(self) -> Mapping[str, str]:
        usual = {server: self.check if state == "UP" else "L4CON" for server, state in self.states().items()}
        return usual | self.results

    def addresses(self) -> Mapping[str, str]:
        return dict.fromkeys(self.states(), "")

    def changing(self) -> frozenset[str]:
        return frozenset()


class FakeHosts:
    """One host per service. ``off`` holds the services whose host is powered off."""

    def __init__(self, containers: FakeContainers) -> None:
        self.off: set[str] = set()
        self._containers = containers

    def power_off(self, service: str) -> None:
        self._containers.kill(service)
        self.off.add(service)

    def power_on(self, service: str) -> None:
        self.off.discard(service)

    def is_shared(self, service: str) -> bool:
        return False

    def answer(self, address: str, port: int) -> str:
        service = f"rmq{address.rpartition('.')[2]}"
        if service in self.off:
            return "silent"
        return "open" if self._containers.state(service) == "running" else "refused"


@dataclass
class World:
    """A fake cluster with its links, balancers and VIP.

    The brokers are rmq1, rmq2 and so on (rabbit@host1, ...), and the balancers are lb1 and lb2. ``holders`` are the
    balancers that hold the VIP. ``stopped`` and ``frozen`` contain (service, program) pairs.
    """

    size: int = 3
    timeline: Timeline = field(default_factory=Timeline)
    proxies: FakeProxies = field(default_factory=FakeProxies)
    holders: list[str] = field(default_factory=lambda: ["lb1"])
    stopped: set[tuple[str, str]] = field(default_factory=set)
    frozen: set[tuple[str, str]] = field(default_factory=set)

    def __post_init__(self) -> None:
        numbers = range(1, self.size + 1)
        self.names = [f"rabbit@host{number}" for number in numbers]
        self.containers = FakeContainers(*(f"rmq{number}" for number in numbers), "lb1", "lb2")
        self.containers.says = self._answer_command

        objects = Objects()
        self.apis = [FakeApi(self.names, objects) for _ in numbers]
        self.hosts = FakeHosts(self.containers)
        self.nodes = tuple(self._make_node(number) for number in numbers)
        self.cluster = Cluster(self.nodes, self.timeline)
        self.links = Links(tuple(self._make_link(source, target) for source, target in permutations(self.nodes, 2)))

        self.pages = {name: FakePage() for name in ("lb1", "lb2")}
        self.filters = {name: FakeFilter() for name in ("lb1", "lb2")}
        self.balancers = tuple(
            Balancer(name, name, "198.18.2.9", self.containers, self.pages[name], self.filters[name])
            for name in ("lb1", "lb2")
        )
        self.vip = Vip("198.18.2.100", self.balancers)

    def _make_node(self, number: int) -> Node:
        api = self.apis[number - 1]
        return Node(
            f"rmq{number}",
            f"host{number}",
            f"198.18.2.{number}",
            api,
            self.containers,
            self.hosts,
            timeline=self.timeline,
        )

    def _make_link(self, source: Node, target: Node) -> Link:
        return Link(source, target, (f"{source}>{target}:epmd", f"{source}>{target}:dist"), self.proxies)

    def _answer_command(self, service: str, command: tuple[str, ...]) -> Answer:
        """Answer ``ip addr`` from ``holders``, and the list of processes from ``stopped`` and ``frozen``."""
        if command[0] == "ip":
            addresses = "1: lo    inet 127.0.0.1/8 scope host lo\n"
            if service in self.holders:
                addresses += "2: eth0    inet 198.18.2.100/32 scope global"
            return Answer(out=addresses)
        if LIST_PROCESSES_SCRIPT in command:
            return Answer(out=self._list_processes(service))
        return Answer()

    def _list_processes(self, service: str) -> str:
        lines = []
        for program, pid in PROCESS_IDS.items():
            if (service, program) not in self.stopped:
                state = "T" if (service, program) in self.frozen else "S"
                lines.append(format_process(pid, program, state=state))
        return "".join(lines)

    def has_queue(self, name: str, *, vhost: str = "/", **payload: Any) -> dict[str, Any]:
        """Add a queue to every node's API, and return its payload, which the nodes share.

        The payload includes an effective policy, because experiments wait for that field.
        """
        queue = {"name": name, "vhost": vhost, "effective_policy_definition": {}, **payload}
        for api in self.apis:
            api.found.append(queue)
        return queue

    def loses(self, node: Node) -> None:
        """Simulate a detected node failure: its API stops responding, and its peers report it as not running."""
        self.apis[self.nodes.index(node)].mute = True
        for api in self.apis:
            api.seen[node.name]["running"] = False

    def see_cut_links(self) -> None:
        """Make each broker report a peer as running only if the link to that peer is clear."""
        for link in self.links.all:
            self.apis[self.nodes.index(link.source)].seen[link.target.name]["running"] = link.is_clear()

    def finds(self, node: Node) -> None:
        """Simulate the return of a node after ``loses``."""
        self.apis[self.nodes.index(node)].mute = False
        for api in self.apis:
            api.seen[node.name]["running"] = True


class FakeStack:
    """A stack over a ``World``, which can be leased.

    ``dumps`` has the error passed with each request for evidence, which is empty if nothing failed.
    """

    def __init__(self, world: World, wire: FakeClient | None = None) -> None:
        self.cluster = world.cluster
        self.client = ClientHost("rmqha-client", world.cluster.nodes[0].service_control)
        self.balancers = self.entry_proxies = world.balancers
        self.vip: Vip | None = world.vip
        self.other_vips: tuple[Vip, ...] = ()
        self.links: Links | None = world.links
        self.steady = SteadyState(world.cluster, world.balancers, world.vip, world.links)
        self.timeline = world.timeline
        self.wire: ClientWire | None = wire
        self.front = world.vip.address
        self.load_password = "secret"
        self.guard = None
        self.upkeep = None
        self.notes: list[Note] = []
        self.disposable: FakeStack | None = self
        self.api = world.apis[0]
        self.dumps: list[str] = []
        self.blind: tuple[str, ...] = ()
        self.dump_fails = False
        self.leases = 0
        self.needs_rebuild = False
        self.series = Series("3.10")
        self.logged: dict[str, tuple[str, str]] = {}
        self.files: dict[str, Location] = {}
        """The configuration line that governs each measure."""

    @functools.cached_property
    def config_files(self) -> dict[str, list[ConfigFile]]:
        return {member.service: [] for member in self.topology.members}

    @functools.cached_property
    def topology(self) -> Topology:
        return make_topology(len(self.cluster.nodes), balancers=len(self.balancers))

    @functools.cached_property
    def configuration(self) -> Configuration:
        """Return a configuration in which no member has a file."""
        return make_configuration(self.topology, {member.service: [] for member in self.topology.members})

    def api_at(self, address: str) -> FakeApi:
        return self.api

    def entry_api(self) -> FakeApi:
        return self.api

    def filter_on(self, service: str) -> FakeFilter:
        return FakeFilter()

    def note_changes(self, since: float, vhost: str) -> None:
        """Do nothing, because there are no broker logs to read changes from."""

    def suspects(self, measures: Iterable[str]) -> list[Location]:
        return [self.files[measure] for measure in measures if measure in self.files]

    def diagnose(self, measures: Iterable[str], hosts: Iterable[str] = (), since: float = 0.0) -> Diagnosis:
        self.diagnosed_hosts = tuple(hosts)
        return Diagnosis(tuple(self.suspects(measures)))

    def replace_stalled_watchers(self) -> tuple[str, ...]:
        return self.blind

    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]:
        reports = []
        for member, (role, text) in self.logged.items():
            if lines := find_unexpected_lines(role, text, allowed):
                reports.append(format_log_lines(member, lines))
        return tuple(reports)

    def diagnoses(self, since: float, until: float | None = None) -> tuple[BrokerBugs, ...]:
        reports = []
        for member, (role, text) in self.logged.items():
            if role != "broker":
                continue
            if bugs := find_known_bugs(text):
                reports.append(BrokerBugs(member, bugs))
        return tuple(reports)

    def dump(self, name: str, error: str) -> None:
        self.dumps.append(error)
        if self.dump_fails:
            raise OSError("no space left")
