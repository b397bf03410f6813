"""Rules for an HAProxy whose addresses do not fit those of the brokers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import MemberFiles, SourceLine, find_file, get_member
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, Bind, read_binds
from pytest_rmqha.formats.haproxy.parser import BackendServer
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, amqp_ports, management_ports
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import shared_hosts
from pytest_rmqha.rules.engine.examples import Example
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule, suspect_unless
from pytest_rmqha.rules.engine.whole_deployment import make_place, once_per_deployment
from pytest_rmqha.rules.haproxy.certainty import has_ipvs_reaction, list_tested_instances
from pytest_rmqha.rules.keepalived.instance_inventory import take_inventory

_OTHER_NETWORK = frozenset({"interface", "namespace", "v6only"})
"""The options with which a bind may share its port."""


@finder_rule(
    id="deployment.port-of-broker",
    title="HAProxy and a broker on one host use the same port",
    rank=FIRST,
    symptoms=[Symptom.CLUSTER_FORMATION, Symptom.HAPROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="the broker on this host listens there too, so the program that starts second fails",
    fix=(
        "Bind HAProxy to a port that the broker does not use, and give the clients that port. To keep their port, move "
        "the broker's listener instead, together with HAProxy's server lines and checks."
    ),
    example=Example(before=shared_hosts(bind=":5672"), after=shared_hosts()),
)
@once_per_deployment
def find_ports_of_brokers(files: Configuration, _: Context) -> Iterator[Place]:
    brokers = {member.address: member for member in map(get_member, files.brokers.values()) if member.address}
    for balancer in map(get_member, files.balancers.values()):
        broker = brokers.get(balancer.address)
        if broker is None:
            continue
        is_stated = any(not file.is_generated for file in read_settings(broker).files)
        unread = broker.unread_settings or ("" if is_stated else "the broker's configuration")
        for bind in read_binds(balancer, balancer.environment):
            if any(_overlaps(bind, host, port) for host, port in _list_listeners(broker)):
                detail = f"the broker on the same host listens on port {bind.port} too, so one of the two cannot start"
                yield make_place(_quote(bind), f"port {bind.port}", detail, unread=unread)


def _quote(bind: Bind) -> SourceLine:
    return SourceLine(bind.file, bind.line, f"bind {bind.host}:{bind.port}")


def _list_listeners(broker: MemberFiles) -> Iterator[tuple[str, int]]:
    """Yield the address and the port of each listener for AMQP and the management API. "" is every address."""
    settings = read_settings(broker)
    stated = [setting.value.rpartition(":") for setting in settings.with_prefix("listeners.")]
    for port in amqp_ports([broker]):
        hosts = [host for host, _, number in stated if number == str(port)]
        yield from ((host, port) for host in hosts or [""])

    plugins = find_file(broker, "enabled_plugins")
    if plugins and "rabbitmq_management" in plugins.bare_text.replace("rabbitmq_management_agent", ""):
        hosts = [setting.value for setting in settings.with_prefix("management.") if setting.key.endswith(".ip")]
        ports = management_ports([broker])
        if len(ports) == 1:  # otherwise an address may belong to either
            yield from ((host, ports[0]) for host in hosts or [""])


def _overlaps(bind: Bind, host: str, port: int) -> bool:
    if bind.port != port or not _OTHER_NETWORK.isdisjoint(bind.options):
        return False
    if bind.host in WILDCARD_HOSTS:
        return host in WILDCARD_HOSTS or is_ipv4(host)
    return is_ipv4(bind.host) and host in (*WILDCARD_HOSTS, bind.host)


@finder_rule(
    id="deployment.proxy-with-one-broker",
    title="HAProxy knows only one of the brokers",
    rank=FIRST,
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.UNUSED_BROKER, Symptom.SESSIONS, Symptom.STALL, Symptom.NOT_RETRIED],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="this is the only broker to which this HAProxy can send clients",
    fix="Add a server line for each other broker, with the same options, on every balancer, and reload HAProxy.",
    example=Example(before=shared_hosts(only_own_broker=True), after=shared_hosts()),
)
@once_per_deployment
def find_proxies_with_one_broker(files: Configuration, context: Context) -> Iterator[Place]:
    """Without a VIP, clients may have the address of every proxy, so that is only a suspect."""
    if len(files.brokers) < 2:
        return
    for member in files.balancers.values():
        balancer = Context(context.stack, member)
        servers = balancer.amqp_servers if balancer.all_amqp_sections else []
        broker = _name_only_broker(servers, balancer, files)
        if balancer.haproxy is None or not broker:
            continue
        yield Place(
            file=balancer.haproxy,
            number=servers[0].line,
            text=f"server {servers[0].words[1]} {servers[0].address}",
            subject="entry point",
            detail=f"this HAProxy sends clients only to {broker}, and keeps the VIP while that broker is down",
            at_most=suspect_unless(_keeps_vip_without_broker(balancer)),
        )


def _name_only_broker(servers: Sequence[BackendServer], balancer: Context, files: Configuration) -> str:
    """Return the broker to which all servers lead, or "". An unknown name may stand for several."""
    aliases = {host.address: host.aliases for host in files.topology.hosts}
    brokers_by_name: dict[str, set[str]] = {}
    for broker in files.topology.brokers:
        for name in (broker.address, broker.hostname, *aliases.get(broker.address, ())):
            brokers_by_name.setdefault(name, set()).add(broker.service)

    reached: set[str] = set()
    for server in servers:
        host, _, port = server.address.rpartition(":")
        brokers = brokers_by_name.get(balancer.member.address if host.startswith(LOOPBACK) else host)
        if not brokers or server.words[0] != "server" or port not in map(str, balancer.stack.amqp_ports):
            return ""
        reached |= brokers
    return reached.pop() if len(reached) == 1 else ""


def _keeps_vip_without_broker(balancer: Context) -> bool:
    """Return whether all on which the VIP depends is known, and none of it notices a broker."""
    inventories = [take_inventory(instance, balancer) for instance in list_tested_instances(balancer)]
    if not inventories or balancer.keepalived.unparsed or has_ipvs_reaction(balancer):
        return False
    if any(inventory.other_weights for inventory in inventories):
        return False
    checks = [check for inventory in inventories for check in inventory.checks]
    return all(check.is_understood and not check.page_conditions for check in checks)
