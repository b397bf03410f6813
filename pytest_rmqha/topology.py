"""The declared shape of a stack, as frozen data: who is there, under which name and address, where the VIP is, and where
clients find what it serves.

There is one description of a topology, its compose file; ``config.compose_file`` makes this of it. What is served is said by
the configuration files; ``config.served`` reads it.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from pytest_rmqha.errors import UserInputError

Pairs = tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class BrokerSpec:
    """One broker. ``environment``: the variables that the compose file gives it; ``mounts``: what it mounts read-only of the
    host, source and target; ``hosts``: name and address of those whom it knows beside the members.
    """

    service: str
    hostname: str
    address: str
    node_type: str = "disc"
    environment: Pairs = field(default=(), repr=False, compare=False)
    mounts: Pairs = field(default=(), compare=False)
    hosts: Pairs = field(default=(), compare=False)


@dataclass(frozen=True)
class BalancerSpec:
    """One balancer: haproxy and keepalived in one container. ``nofile``: (soft, hard) limit of open files, None if not set."""

    service: str
    hostname: str
    address: str
    nofile: tuple[int, int] | None = None
    environment: Pairs = field(default=(), repr=False, compare=False)
    mounts: Pairs = field(default=(), compare=False)
    hosts: Pairs = field(default=(), compare=False)


@dataclass(frozen=True)
class Topology:
    """``network`` is the compose key of the one network of all members.

    ``images``: (role, image) of the members whose compose file names an image of its own; ``rmqha/…`` stands for the line's.
    """

    name: str
    brokers: tuple[BrokerSpec, ...]
    balancers: tuple[BalancerSpec, ...]
    vip: str | None
    subnet: str
    gateway: str
    network: str
    images: tuple[tuple[str, str], ...] = ()

    @property
    def members(self) -> tuple[BrokerSpec | BalancerSpec, ...]:
        return (*self.brokers, *self.balancers)

    @property
    def links(self) -> tuple[tuple[BrokerSpec, BrokerSpec], ...]:
        """Every ordered pair of brokers: (who dials, who is dialled)."""
        return tuple((a, b) for a in self.brokers for b in self.brokers if a != b)

    @property
    def is_joined_by_hand(self) -> bool:
        """Whether the run joins brokers that have booted alone: there is no other way to RAM nodes that stay so."""
        return any(broker.node_type == "ram" for broker in self.brokers)

    def member(self, name: str) -> BrokerSpec | BalancerSpec:
        """By service name or host name; an unknown one is a UserInputError."""
        for member in self.members:
            if name in (member.service, member.hostname):
                return member
        known = ", ".join(m.service for m in self.members)
        raise UserInputError(
            f"member of topology {self.name}", name, known, "use a service name or a host name of the compose file"
        )


@dataclass(frozen=True)
class Way:
    """One way in. ``prefix``: what each path begins with (the management's ``path_prefix``)."""

    port: int
    tls: bool = False
    prefix: str = ""

    def url(self, host: str) -> str:
        return f"{'https' if self.tls else 'http'}://{host}:{self.port}{self.prefix}"

    def __str__(self) -> str:
        return f"{self.port}{' by TLS' if self.tls else ''}{f' below {self.prefix}' if self.prefix else ''}"


AMQP, MANAGEMENT = Way(5672), Way(15672)


@dataclass(frozen=True)
class Services:
    """``amqp`` and ``management``: at each broker; the same behind the VIP, None where it does not lead there.

    ``others``: what is behind the VIP besides, each with its line; no client of the run goes there.
    """

    amqp: Way = AMQP
    management: Way = MANAGEMENT
    amqp_at_vip: Way | None = AMQP
    management_at_vip: Way | None = MANAGEMENT
    others: tuple[str, ...] = ()

    @property
    def front(self) -> Way:
        """By which clients come in: the VIP, or the brokers where AMQP is not behind it."""
        return self.amqp_at_vip or self.amqp


USUAL = Services()
