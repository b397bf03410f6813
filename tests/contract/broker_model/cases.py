"""Generates a broker's settings and definitions from a seed, with the requests that will be sent to it.

A *case* is one queue with its policies and operator policies, three exchanges with their bindings, and one user. The
cases of a vhost share its default policies, and the *sinks*: the queues at which all routes end.

This module knows what a release accepts, and nothing about what it then does.
"""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.model.probes import ABSENT_NAME, Action, Right
from pytest_rmqha.model.queues.effective import has_reached
from pytest_rmqha.model.queues.routing import Route

CASES_PER_VHOST = 20
PASSWORD = "only-for-this-test"
SINKS = {"sink-a": "classic", "sink-b": "classic", "sink-c": "classic", "sink-d": "quorum"}
MESSAGE_BYTES = 1000
SHORT_TTL = 50
SHORT_EXPIRY = 4000
HOUR = 3_600_000

WORDS = ("a", "b", "c")
KEYS = ("", "a", "b", "a.b", "a.b.c", "b.c", "a..c", "a.", "*", "#", "A")
HEADER_VALUES = ("x", "y", "1", 1, 0, True, False)

Entry = dict[str, Any]


@dataclass(frozen=True)
class Option:
    """A setting with some of its values, and the releases that accept it."""

    key: str
    values: tuple[Any, ...]
    chance: float
    since: str = "3.8.0"
    until: str = ""

    def is_in(self, release: str) -> bool:
        return has_reached(release, self.since) and not (self.until and has_reached(release, self.until))


LENGTH = Option("max-length", (1, 2, 3, 4), 0.45)
BYTES = Option("max-length-bytes", (2500, 4500), 0.2)
TTL = Option("message-ttl", (SHORT_TTL, HOUR, 2 * HOUR), 0.2)
EXPIRY = Option("expires", (HOUR, 2 * HOUR), 0.1)
OVERFLOW = Option("overflow", ("drop-head", "reject-publish", "reject-publish-dlx"), 0.5)
DELIVERIES = Option("delivery-limit", (1, 2, 3), 0.2)
NO_DELIVERY_LIMIT = Option("delivery-limit", (-1,), 0.08, since="4.0.0")
STRATEGY = Option("dead-letter-strategy", ("at-least-once", "at-most-once"), 0.1, since="3.10.0")
MEMORY = Option("max-in-memory-length", (10, 20), 0.05)
AGE = Option("max-age", ("7D", "1h"), 0.1, since="3.9.0")

POLICY_OPTIONS = (
    *(LENGTH, BYTES, TTL, EXPIRY, OVERFLOW, DELIVERIES, NO_DELIVERY_LIMIT, STRATEGY, MEMORY, AGE),
    Option("max-in-memory-bytes", (100_000,), 0.03),
    Option("queue-mode", ("lazy",), 0.04, until="4.3.0"),
    Option("queue-version", (2,), 0.04, since="3.10.0"),
    Option("queue-master-locator", ("client-local",), 0.04, until="4.0.0"),
    Option("queue-leader-locator", ("client-local",), 0.04, since="3.9.0"),
    Option("initial-cluster-size", (1,), 0.04, since="3.9.0"),
    Option("stream-max-segment-size-bytes", (1_000_000,), 0.04, since="3.9.0"),
    Option("stream-filter-size-bytes", (32,), 0.03, since="3.13.0"),
    Option("target-group-size", (1,), 0.04, since="3.13.0"),
    Option("consumer-timeout", (HOUR,), 0.04, since="3.12.0"),
    Option("alternate-exchange", ("amq.fanout",), 0.03),
)
OPERATOR_OPTIONS = (
    *(LENGTH, BYTES, TTL, EXPIRY, DELIVERIES, NO_DELIVERY_LIMIT, MEMORY),
    Option("overflow", OVERFLOW.values, 0.3, since="3.12.7"),
    Option("target-group-size", (1,), 0.04, since="3.13.0"),
)
ARGUMENTS = {
    "classic": (LENGTH, BYTES, TTL, EXPIRY, OVERFLOW),
    "quorum": (
        *(LENGTH, BYTES, NO_DELIVERY_LIMIT, STRATEGY),
        Option("delivery-limit", DELIVERIES.values, 0.4),
        Option("message-ttl", TTL.values, TTL.chance, since="3.10.0"),
        Option("overflow", OVERFLOW.values, OVERFLOW.chance, since="3.9.0"),
    ),
    "stream": (BYTES, AGE),
}
DEFAULT_POLICY_OPTIONS = (
    Option("max_length", (2, 3), 0.5),
    Option("max_length_bytes", (3500,), 0.3),
    Option("message_ttl", (f"{SHORT_TTL}ms", "1h30m", "90s", "0.5d"), 0.5),
    Option("expires", ("1w", "3h"), 0.3),
    Option("delivery_limit", (2,), 0.25),
    Option("classic_queues.ha_mode", ("all",), 0.3, until="4.0.0"),
    Option("apply_to", ("queues", "classic_queues", "quorum_queues"), 0.4, since="4.2.2"),
)
DEFAULT_POLICIES_SINCE = "3.11.15"


@dataclass(frozen=True, kw_only=True)
class Case:
    """The names of a case's objects, and what is asked of them. Nothing ever uses an ``idle_queue``."""

    name: str
    queue: str
    idle_queue: str | None
    routes: tuple[Route, ...]
    rights: tuple[Right, ...]


@dataclass
class Vhost:
    """The sections of one import. If it ``has_late_policies``, they are set when the queues already exist."""

    name: str
    has_late_policies: bool
    cases: list[Case] = field(default_factory=list)
    sections: dict[str, list[Entry]] = field(default_factory=lambda: defaultdict(list))

    def add(self, section: str, **entry: Any) -> None:
        self.sections[section].append({"vhost": self.name, **entry})


def generate_settings(seed: int, release: str) -> list[str]:
    """Return lines for rabbitmq.conf."""
    chance = random.Random(seed)
    lines = []
    if has_reached(release, "3.13.3") and seed % 2:
        lines.append("default_queue_type = quorum")
    if has_reached(release, DEFAULT_POLICIES_SINCE):
        for number, vhosts in enumerate(("[0-4]$", "[147]$", "^v2", "")):
            settings = _draw(chance, DEFAULT_POLICY_OPTIONS, release) or {"max_length": 4}
            settings["queue_pattern"] = rf"^c\d*[{number}{number + 4}]\."
            if vhosts:
                settings["vhost_pattern"] = vhosts
            lines += [f"default_policies.operator.default{number}.{key} = {value}" for key, value in settings.items()]
        lines.append("default_policies.operator.everywhere.vhost_pattern = 3$")
        lines.append("default_policies.operator.everywhere.expires = 1d")
    return lines


def generate_vhosts(seed: int, release: str, count: int) -> list[Vhost]:
    """Return vhosts with ``count`` cases in all. A case does not depend on how many follow it."""
    vhosts: list[Vhost] = []
    for number in range(count):
        if number % CASES_PER_VHOST == 0:
            vhosts.append(_generate_vhost(len(vhosts), release))
        _CaseGenerator(random.Random(f"{seed} {number}"), release, vhosts[-1], number).add_case()
    return vhosts


def _generate_vhost(number: int, release: str) -> Vhost:
    vhost = Vhost(f"v{number}", has_late_policies=number % 2 == 1)
    default_type = ("quorum", None, "classic")[number % 3]
    has_default = default_type and has_reached(release, "3.10.8")
    metadata = {"default_queue_type": default_type} if has_default else {}
    vhost.sections["vhosts"].append({"name": vhost.name, "metadata": metadata})
    for name, queue_type in SINKS.items():
        vhost.add("queues", name=name, durable=True, auto_delete=False, arguments={"x-queue-type": queue_type})
    return vhost


def _draw(chance: random.Random, options: tuple[Option, ...], release: str) -> Entry:
    drawn = [option for option in options if option.is_in(release) and chance.random() < option.chance]
    return {option.key: chance.choice(option.values) for option in drawn}


class _CaseGenerator:
    def __init__(self, chance: random.Random, release: str, vhost: Vhost, number: int) -> None:
        self.chance = chance
        self.release = release
        self.vhost = vhost
        self.name = f"c{number}"
        self.queue = f"{self.name}.orders"
        self.exchanges = {
            f"{self.name}-x{index}": chance.choice(("direct", "topic", "topic", "fanout", "headers"))
            for index in range(3)
        }
        self.internal_exchanges = [name for name in list(self.exchanges)[1:] if self.happens(0.15)]

    def happens(self, probability: float) -> bool:
        return self.chance.random() < probability

    def add_case(self) -> None:
        self.add_queue()
        self.add_policies()
        for name in self.exchanges:
            self.add_exchange(name)
        case = Case(
            name=self.name,
            queue=self.queue,
            idle_queue=self.add_idle_queue(),
            routes=tuple(dict.fromkeys(self.draw_route() for _ in range(6))),
            rights=self.add_user(),
        )
        self.vhost.cases.append(case)

    def add_queue(self) -> None:
        types = ["classic", "classic", "quorum", "quorum", "quorum", None]
        if has_reached(self.release, "3.9.0"):
            types.append("stream")
        queue_type = self.chance.choice(types)
        settings = _draw(self.chance, ARGUMENTS[queue_type or "classic"], self.release)
        if queue_type != "stream":
            settings |= self.draw_dead_lettering()
        if queue_type:
            settings["queue-type"] = queue_type
        self.vhost.add(
            "queues",
            name=self.queue,
            durable=True,
            auto_delete=queue_type is None and self.happens(0.2),
            arguments={f"x-{key}": value for key, value in settings.items()},
        )

    def add_idle_queue(self) -> str | None:
        if self.vhost.has_late_policies or not self.happens(0.3):  # it could expire before its policy is set
            return None
        name = f"idle-{self.name}"
        queue_type = self.chance.choice(("classic", "quorum")) if has_reached(self.release, "3.10.0") else "classic"
        argument, policy = (self.chance.choice((SHORT_EXPIRY, HOUR)) for _ in range(2))
        arguments = {"x-queue-type": queue_type, "x-expires": argument}
        self.vhost.add("queues", name=name, durable=True, auto_delete=False, arguments=arguments)
        self.add_policy(name, f"^{name}$", "queues", {"expires": policy}, priority=0)
        return name

    def draw_dead_lettering(self) -> Entry:
        settings = {}
        if self.happens(0.5):
            settings["dead-letter-exchange"] = self.chance.choice((*self.exchanges, "", "", "absent"))
            if settings["dead-letter-exchange"] == "":  # without a key, the message would return to its queue
                settings["dead-letter-routing-key"] = self.chance.choice(tuple(SINKS))
            elif self.happens(0.6):
                settings["dead-letter-routing-key"] = self.chance.choice(KEYS)
        return settings

    def draw_mirroring(self, *, since: str) -> Entry:
        if not Option("ha-mode", (), 1, since=since, until="4.0.0").is_in(self.release) or not self.happens(0.15):
            return {}
        copies = {"ha-mode": "exactly", "ha-params": self.chance.choice((1, 2, 3))}
        mode = self.chance.choice(({"ha-mode": "all"}, copies, copies))
        return {**mode, "ha-sync-mode": self.chance.choice(("manual", "automatic"))}

    def draw_pattern(self) -> str:
        endings = (r"\.", r"\.", r"\.orders$", r"\.(?!amq)", r"\.(?i)ORD", r"\.[[:alpha:]]+$", r"\.\w{6}\z", r"\.other")
        return f"^{self.name}{self.chance.choice(endings)}"

    def draw_target(self) -> str:
        targets = ["all", "queues", "queues", "queues"]
        if has_reached(self.release, "3.12.0"):
            targets += ["classic_queues", "quorum_queues", "streams"]
        return self.chance.choice(targets)

    def add_policy(self, name: str, pattern: str, target: str, definition: Entry, *, priority: int) -> None:
        fields = {"pattern": pattern, "apply-to": target, "priority": priority, "definition": definition}
        self.vhost.add("policies", name=name, **fields)

    def add_policies(self) -> None:
        for index in range(self.chance.choice((0, 1, 2, 2, 3))):
            definition = _draw(self.chance, POLICY_OPTIONS, self.release)
            definition |= self.draw_dead_lettering() | self.draw_mirroring(since="3.8.0")
            name = f"{self.name}-p{0 if self.happens(0.1) else index}"  # a namesake replaces the earlier one
            target = "exchanges" if self.happens(0.05) else self.draw_target()
            priority = self.chance.randint(-1, 5)
            self.add_policy(name, self.draw_pattern(), target, definition or {"expires": HOUR}, priority=priority)

        # 3.8.9 cannot check an imported operator policy against an existing quorum queue: it expects a list, not a map.
        if self.vhost.has_late_policies and not has_reached(self.release, "3.9.0"):
            return
        for index in range(self.chance.choice((0, 0, 1, 2))):
            definition = _draw(self.chance, OPERATOR_OPTIONS, self.release)
            value = {
                "pattern": self.draw_pattern(),
                "apply-to": self.draw_target(),
                "priority": self.chance.randint(-1, 3),
                "definition": definition | self.draw_mirroring(since=DEFAULT_POLICIES_SINCE) or {"max-length": 3},
            }
            replaces_default = index == 0 and len(self.vhost.cases) == 0
            name = "default0" if replaces_default else f"{self.name}-o{index}"
            self.vhost.add("parameters", component="operator_policy", name=name, value=value)

    def add_exchange(self, name: str) -> None:
        alternates = (*self.exchanges, *self.exchanges, "absent", "")
        self.vhost.add(
            "exchanges",
            name=name,
            type=self.exchanges[name],
            durable=True,
            auto_delete=False,
            internal=name in self.internal_exchanges,
            arguments={"alternate-exchange": self.chance.choice(alternates)} if self.happens(0.3) else {},
        )
        for priority in self.chance.sample(range(3), self.chance.choice((0, 0, 1, 2))):
            definition = {"alternate-exchange": self.chance.choice(alternates)} if self.happens(0.8) else {"expires": 1}
            target = self.chance.choice(("exchanges", "exchanges", "all", "queues"))
            self.add_policy(f"{name}-p{priority}", f"^{name}$", target, definition, priority=priority)
        for _ in range(self.chance.randint(0, 4)):
            self.add_binding(name)

    def add_binding(self, source: str) -> None:
        leads_to_exchange = self.happens(0.25)
        key = self.chance.choice(KEYS)
        if self.exchanges[source] == "topic" and self.happens(0.8):
            key = ".".join(self.chance.choices((*WORDS, "*", "*", "#", "#"), k=self.chance.randint(1, 3)))
            key = key.replace("#.#.#", "#.#")  # recent releases refuse more than two of these
        arguments = {}
        if self.exchanges[source] == "headers":
            arguments = self.draw_headers((*HEADER_VALUES, 2.5, ["x"]))
            matches = [None, "all", "any", "any"]
            if has_reached(self.release, "3.10.0"):
                matches += ["all-with-x", "any-with-x"]
            if match := self.chance.choice(matches):
                arguments["x-match"] = match
        self.vhost.add(
            "bindings",
            source=source,
            destination=self.chance.choice(tuple(self.exchanges if leads_to_exchange else SINKS)),
            destination_type="exchange" if leads_to_exchange else "queue",
            routing_key=key,
            arguments=arguments,
        )

    def draw_headers(self, values: tuple[Any, ...]) -> Entry:
        names = self.chance.sample(("kind", "from-exchange", "x-region"), self.chance.randint(0, 3))
        return {name: self.chance.choice(values) for name in sorted(names)}

    def draw_route(self) -> Route:
        if self.happens(0.05):
            return Route("", self.chance.choice((*SINKS, "absent")))
        key = self.chance.choice((*KEYS, *KEYS, "sink-a"))
        headers = self.draw_headers(HEADER_VALUES) if "headers" in self.exchanges.values() else {}
        return Route(self.chance.choice(tuple(self.exchanges)), key, tuple(headers.items()))

    def add_user(self) -> tuple[Right, ...]:
        """Add the case's user, and return the rights to try."""
        vhost = self.vhost.name
        self.vhost.sections["users"].append({"name": self.name, "password": PASSWORD, "tags": ""})
        if self.happens(0.05):
            return (Right(vhost=vhost, action=Action.LOG_IN, kind="vhost", name=vhost),)

        patterns = (".*", ".*", "^$", "orders", "^orders", "-x[01]$", r"^(?!amq\.).*", "amq.default", "^{username}")
        permission = {action: f"{self.chance.choice(patterns)}|^{ABSENT_NAME}$" for action in ("write", "read")}
        self.vhost.add("permissions", user=self.name, configure=self.chance.choice(("", *patterns)), **permission)

        exchanges = [name for name in self.exchanges if name not in self.internal_exchanges]
        objects = [("queue", self.queue), ("exchange", self.chance.choice(exchanges))]
        rights = [Right(vhost=vhost, action=Action.WRITE, kind="exchange", name="amq.default")]
        for action in (Action.CONFIGURE, Action.WRITE, Action.READ):
            kind, name = self.chance.choice(objects)
            rights.append(Right(vhost=vhost, action=action, kind=kind, name=name))
        for name in [name for name in exchanges if self.exchanges[name] == "topic"][:1]:
            rights += self.add_topic_permission(name)
        return tuple(rights)

    def add_topic_permission(self, exchange: str) -> list[Right]:
        vhost = self.vhost.name
        patterns = ("", ".*", "^a", r"\.b$", r"^{username}\.", "^{vhost}-{username}$")
        if self.happens(0.8):
            write, read = self.chance.choices(patterns, k=2)
            self.vhost.add("topic_permissions", user=self.name, exchange=exchange, write=write, read=read)
        keys = ("", "a.b", "b", f"{self.name}.a", f"{vhost}-{self.name}")
        return [
            Right(vhost=vhost, action=action, kind="exchange", name=exchange, key=self.chance.choice(keys))
            for action in (Action.WRITE, Action.READ)
        ]
