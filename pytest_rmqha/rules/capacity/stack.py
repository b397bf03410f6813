"""Combines the limits of the proxies, the brokers and the definitions into those of a stack."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.local_proxies import find_foreign_vip
from pytest_rmqha.deployment.origin import is_user_supplied
from pytest_rmqha.formats.config_file import find_haproxy_config, get_member
from pytest_rmqha.formats.haproxy.binds import find_listener
from pytest_rmqha.formats.haproxy.parser import find_amqp_sections, read_sections
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, BrokerSpec
from pytest_rmqha.rules.capacity.haproxy import HaproxyLimits
from pytest_rmqha.rules.capacity.limits import UNLIMITED, Chain, Limit, LimitLine, Pool
from pytest_rmqha.rules.capacity.rabbitmq import AccountLimits, read_node_limit


@dataclass(frozen=True, kw_only=True)
class ClientLimits:
    """What the user's files admit while one broker is down."""

    network: Limit
    """The limit of the proxies and brokers, on the port that the test clients use."""
    accounts: Limit
    """The limit of the virtual hosts and users. The test clients have their own."""
    partial: Mapping[str, Limit]
    """The limits for only some clients or situations, by a phrase such as "on port 5671"."""
    unread_proxies: tuple[str, ...]
    """The proxies that do not run HAProxy."""
    has_several_brokers: bool

    @property
    def overall(self) -> Limit:
        return Chain((self.network, self.accounts))


def read_client_limits(files: Configuration) -> ClientLimits:
    reader = _StackReader(files)
    accounts = AccountLimits(files.definitions, [read_settings(broker) for broker in files.brokers.values()])

    partial = dict(reader.iter_partial_limits())
    partial |= {f"in vhost {name}": limit for name, limit in accounts.by_vhost.items()}
    partial |= {f"for user {name}": limit for name, limit in accounts.by_user.items()}
    return ClientLimits(
        network=_omit_borrowed_lines(reader.read_port(files.services.front.port), files),
        accounts=_omit_borrowed_lines(accounts.combine(), files),
        partial={phrase: _omit_borrowed_lines(limit, files) for phrase, limit in partial.items()},
        unread_proxies=tuple(proxy.service for proxy in reader.proxies if proxy.program != HAPROXY),
        has_several_brokers=len(files.brokers) > 1,
    )


def _omit_borrowed_lines(limit: Limit, files: Configuration) -> Limit:
    """Remove the lines of the reference files that fill the gaps of the user's folder."""
    if files.own is None:
        return limit
    if isinstance(limit, LimitLine):
        is_borrowed = files.deployment.uses_reference_files and not is_user_supplied(limit.file, files.own)
        return UNLIMITED if is_borrowed else limit
    return replace(limit, parts=tuple(_omit_borrowed_lines(part, files) for part in limit.parts))


class _StackReader:
    """Reads the limits of the proxies and brokers."""

    def __init__(self, files: Configuration) -> None:
        self.files = files
        self.topology = files.topology
        self.proxies = files.topology.balancers if files.services.amqp_at_vip else ()
        self.has_vip = bool(files.topology.vip or find_foreign_vip(files.topology, files.members))
        self.broker_limits = {name: read_node_limit(read_settings(own)) for name, own in files.brokers.items()}
        self.haproxies = dict(self._iter_haproxies())

    def _iter_haproxies(self) -> Iterator[tuple[str, HaproxyLimits]]:
        ports = amqp_ports(self.files.brokers.values())
        for service, own_files in self.files.balancers.items():
            config = find_haproxy_config(own_files)
            if config is None:
                continue
            sections = read_sections(config, get_member(own_files).environment)
            limits = HaproxyLimits(
                file=config,
                sections=sections,
                amqp_sections=find_amqp_sections(sections, ports),
                brokers=self.topology.brokers,
                broker_limits=self.broker_limits,
            )
            yield service, limits

    def read_port(self, port: int) -> Limit:
        """Return the limit on one port of the entry point, whichever broker is down."""
        return Chain(tuple(self._read_without(broker, port) for broker in self.topology.brokers))

    def iter_partial_limits(self) -> Iterator[tuple[str, Limit]]:
        if not self.proxies:
            return
        main_port = self.files.services.front.port
        for entry in self.files.entry_ports:
            if entry.port != main_port:
                yield f"on port {entry.port}", self.read_port(entry.port)
        if not self.has_vip and len(self.proxies) > 1:
            limits = [self._read_without_proxy(proxy, main_port) for proxy in self.proxies]
            yield "with one proxy down", Chain(tuple(limits))

    def _read_without(self, down: BrokerSpec, port: int) -> Limit:
        remaining = [limit for service, limit in self.broker_limits.items() if service != down.service]
        brokers = Pool(tuple(remaining or self.broker_limits.values()))

        proxies = tuple(self._read_proxy(proxy, port, down.service) for proxy in self.proxies)
        # Any proxy may hold the VIP, and then serves every client. Without a VIP, they share the clients.
        entry_point = Chain(proxies) if self.has_vip else Pool(proxies)
        return Chain((entry_point, brokers))

    def _read_without_proxy(self, down: BalancerSpec, port: int) -> Limit:
        return Pool(tuple(self._read_proxy(proxy, port, down_broker="") for proxy in self.proxies if proxy != down))

    def _read_proxy(self, proxy: BalancerSpec, port: int, down_broker: str) -> Limit:
        haproxy = self.haproxies.get(proxy.service)
        if haproxy is None:
            return UNLIMITED
        loopback_ports = self.files.site.loopback_ports.get(proxy.service, {})
        address = loopback_ports.get(port) or self.topology.vip or proxy.address
        listener = find_listener(address, port, haproxy.sections)
        return haproxy.read(listener, down_broker) if listener else UNLIMITED
