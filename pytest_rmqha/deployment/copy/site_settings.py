"""Finds the production settings that would keep test clients out or change their queues, and says how a run adapts.

The *site* is the user's production environment, and the *copy* is the stack that a run builds from its files. Each
adaptation becomes a note in the report. A line that the copy cannot adapt to becomes an *obstacle*.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.facts.local_proxies import ProxyPort, find_foreign_vip, find_local_proxies
from pytest_rmqha.deployment.files.haproxy_paths import find_haproxy_paths
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config
from pytest_rmqha.formats.haproxy.binds import FAMILY, WILDCARD_HOSTS, Bind, read_binds
from pytest_rmqha.formats.haproxy.parser import Section, SectionLine, find_amqp_sections, get_word, read_sections
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports, read_listeners
from pytest_rmqha.formats.rabbitmq.statistics import find_disabling_settings
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note, format_list, merge_notes
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.model.topology import HAPROXY, NAME_SERVER, BalancerSpec, BrokerSpec, ServiceEndpoint, Topology

Address = tuple[str, int]
Files = Sequence[ConfigFile]
HEADROOM = {"vhost_max": 10, "cluster_queue_limit": 200, "cluster_exchange_limit": 200}
"""Limits on the whole cluster, and the room that the run's own objects need."""
QUORUM_SIZE_KEY = "quorum_queue.initial_cluster_size"
RECONCILIATION_KEY = "quorum_queue.continuous_membership_reconciliation.enabled"
DNS_PORT = 53
_NAMESERVER = re.compile(r"(?:dgram\+)?(?:(?:udp4?|ipv4)@)?(?P<host>\d+(?:\.\d+){3})(?::(?P<port>\d+))?")
"""Matches ``192.0.2.53`` and ``udp@192.0.2.53:5353``, but no IPv6 or TCP address."""
_CERTIFICATE_FETCH = re.compile(r"ssl_c_(s_dn|i_dn|sha1|serial)")
"""Matches a fetch that identifies a client certificate, as in ``ssl_c_s_dn(CN) orders``."""

_NOTE_BY_KEY_PATTERN = {
    r"default_queue_type": "the run's own virtual hosts state a queue type instead of taking this default",
    r"credential_validator\.validation_backend": (
        "the run's own users get a password hash, which these rules do not check"
    ),
    r"default_(limits|policies)\..*": "these defaults are removed from the run's own virtual hosts; yours keep them",
}
"""The note for each broker setting that a run works around, by the pattern of its key."""
_RAISED_LIMIT_NOTE = "the copy raises this limit to make room for the run's own objects; yours must still fit it"
_STATISTICS_NOTE = "a copy turns the management statistics on, because the checks read them"
_QUORUM_SIZE_NOTE = "the run's own quorum queues state their size instead of taking this one; yours keep it"
_BROKER_HEADER_NOTE = (
    "test clients that connect straight to a broker send the PROXY protocol's header, as a balancer would"
)
_BALANCER_HEADER_NOTE = (
    "test clients send the PROXY protocol's header, in place of the proxy that is assumed in front of this one"
)
_TRUST_NOTE = (
    "the copy also trusts a throw-away CA, which signed the test clients' certificate; your clients' are not tested"
)
_DNS_NOTE = "the copy answers in place of this name server, with the addresses of the stack's own hosts"
_MATCHED_NAME_NOTE = "this name is taken to mean the broker whose host name it starts with"
_PROVIDE_FILE = "Put this file into the folder, as a regular file."


@dataclass(frozen=True)
class TrustFile:
    """A member's file of trusted CAs or of revocation lists, and the line that names it."""

    path: str
    location: Location
    is_crl: bool = False


@dataclass
class SiteSettings:
    """The settings that a run must adapt to."""

    expect_proxy: set[Address] = field(default_factory=set)
    """The addresses that require the PROXY protocol."""
    trust_files: dict[str, list[TrustFile]] = field(default_factory=dict)
    """By service, the files against which client certificates are verified."""
    nameservers: dict[str, list[Address]] = field(default_factory=dict)
    """By service, the name servers that the copy stands in for."""
    loopback_ports: dict[str, dict[int, str]] = field(default_factory=dict)
    """By the service of a local proxy, the loopback address of each port that the test clients must reach."""
    names: dict[str, str] = field(default_factory=dict)
    """The names that HAProxy asks a name server for, each with the address of the broker that it stands for."""
    limits: dict[str, list[BrokerSetting]] = field(default_factory=dict)
    """By service, the settings that ``HEADROOM`` lists."""
    statistics: dict[str, list[BrokerSetting]] = field(default_factory=dict)
    """For each broker, the settings that turn the management statistics off."""
    default_queue_type: str = ""
    """The brokers' default queue type if it is a replicated one, and otherwise empty."""
    quorum_size: int = QUORUM_MEMBERS
    """The size of a new quorum queue if a broker's setting is below RabbitMQ's default, and otherwise that default."""
    grows_quorums: bool = False
    """Whether the brokers add members to a small quorum queue by themselves."""
    notes: list[Note] = field(default_factory=list)
    obstacles: list[Location] = field(default_factory=list)
    """The lines that a run cannot adapt to."""

    def add_note(self, text: str, position: str) -> None:
        self.notes = merge_notes([*self.notes, Note(ASSUMPTION, text, (position,))])


def locate_line(file: ConfigFile, line: int, why: str = "", *, fix: str) -> Location:
    """Return a location that quotes the line as the user wrote it."""
    source, number = file.place(line)
    text = source.lines[number - 1].strip() if 0 < number <= len(source.lines) else ""
    return Location(file=source.shown_path, line=number or None, text=text, why=why, fix=fix)


def is_raised(limit: BrokerSetting) -> bool:
    """Return whether a file in conf.d can raise the limit. It cannot override Erlang terms."""
    return not limit.file.name.endswith(".config")


def describe_statistics(brokers: Iterable[Files]) -> list[str]:
    """Return a line for the plan if the brokers' files turn the management statistics off."""
    positions = []
    for files in brokers:
        positions += [setting.file.position(setting.line) for setting in find_disabling_settings(files)]
    if not positions:
        return []
    return [f"{_STATISTICS_NOTE} ({format_list(list(dict.fromkeys(positions)))})"]


def find_settings(members: Mapping[str, Files], pattern: str) -> list[BrokerSetting]:
    """Return the brokers' settings whose key matches, each line once."""
    by_position = {}
    for files in members.values():
        for setting in read_settings(files).values.values():
            if re.fullmatch(pattern, setting.key):
                by_position[setting.file.origin, setting.file.where(0), setting.line] = setting
    return list(by_position.values())


def read_site_settings(
    topology: Topology, members: Mapping[str, Files], other_vips: Sequence[str] = ()
) -> SiteSettings:
    """Read the settings that a run must adapt to from the files of each service."""
    brokers = {broker.service: members[broker.service] for broker in topology.brokers}
    balancers = [balancer for balancer in topology.balancers if balancer.program == HAPROXY]
    binds = {balancer.service: _list_binds(balancer, members) for balancer in balancers}
    all_binds = list(itertools.chain.from_iterable(binds.values()))
    vips = [topology.vip, *other_vips] if topology.vip else other_vips

    site = SiteSettings()
    _add_cluster_defaults(site, brokers)
    verifying_listeners = []
    for broker in topology.brokers:
        files = brokers[broker.service]
        _add_broker_settings(site, broker, files)
        for listener in _find_verifying_listeners(files):
            _add_broker_tls(site, broker, listener, all_binds)
            verifying_listeners.append(listener)

    for balancer in balancers:
        _add_proxy_protocol(site, binds[balancer.service], addresses=[balancer.address, *vips])
        files = members[balancer.service]
        if config := find_haproxy_config(files):
            reader = _HaproxySiteReader(site, balancer, config, amqp_ports(brokers.values()))
            reader.add_settings(files, topology)

    for service, ports in find_local_proxies(topology, members).items():
        _add_local_proxy(site, service, topology.member(service).address, ports)
    for port in find_foreign_vip(topology, members):
        why = f"no host of the copy has {port.host}, which something like Pacemaker may manage"
        site.obstacles.append(locate_line(port.file, port.line, why, fix="Replace the address with * for this run."))

    if _is_client_certificate_required(all_binds, verifying_listeners):
        _note_trust_files(site)
    else:  # the test clients then present no certificate, so nothing has to trust one
        site.trust_files.clear()
    site.obstacles = list(dict.fromkeys(site.obstacles))  # members that share a file have each reported its lines
    return site


def _list_binds(balancer: BalancerSpec, members: Mapping[str, Files]) -> list[Bind]:
    return list(read_binds(members[balancer.service], dict(balancer.environment)))


def _is_client_certificate_required(binds: Sequence[Bind], listeners: Sequence[_ListenerTls]) -> bool:
    by_haproxy = any(bind.requires_certificate for bind in binds)
    by_broker = any(listener.requires_certificate for listener in listeners)
    return by_haproxy or by_broker


def _note_trust_files(site: SiteSettings) -> None:
    for trust_files in site.trust_files.values():
        for file in trust_files:
            site.add_note(_TRUST_NOTE, file.location.position)


def _add_cluster_defaults(site: SiteSettings, brokers: Mapping[str, Files]) -> None:
    for pattern, text in _NOTE_BY_KEY_PATTERN.items():
        for setting in find_settings(brokers, pattern):
            site.add_note(text, setting.file.position(setting.line))
    for setting in find_settings(brokers, "default_queue_type"):
        site.default_queue_type = _parse_replicated_type(setting.value)
    site.grows_quorums = any(
        setting.value == "true" for setting in find_settings(brokers, re.escape(RECONCILIATION_KEY))
    )
    for setting in find_settings(brokers, re.escape(QUORUM_SIZE_KEY)):
        if is_small_quorum(setting):
            site.quorum_size = min(site.quorum_size, int(setting.value))
            site.add_note(_QUORUM_SIZE_NOTE, setting.file.position(setting.line))


def is_small_quorum(size: BrokerSetting) -> bool:
    """Return whether this value of ``QUORUM_SIZE_KEY`` gives a queue too few members to survive the loss of one."""
    return size.value.isdecimal() and int(size.value) < QUORUM_MEMBERS


def _parse_replicated_type(value: str) -> str:
    """Return "quorum", "stream" or "". The value may be a module name such as ``rabbit_quorum_queue``."""
    for queue_type in ("quorum", "stream"):
        if queue_type in value:
            return queue_type
    return ""


def _add_broker_settings(site: SiteSettings, broker: BrokerSpec, files: Files) -> None:
    """Add a broker's use of the PROXY protocol, its limits, and what turns its statistics off."""
    values = read_settings(files).values
    proxy = values.get("proxy_protocol")
    if proxy and proxy.value == "true":
        site.expect_proxy.update((broker.address, listener.port) for listener in read_listeners(files).amqp)
        site.add_note(_BROKER_HEADER_NOTE, proxy.file.position(proxy.line))

    stated_limits = [values[key] for key in HEADROOM if key in values]
    site.limits[broker.service] = [limit for limit in stated_limits if limit.value.isdecimal()]
    for limit in filter(is_raised, site.limits[broker.service]):
        site.add_note(_RAISED_LIMIT_NOTE, limit.file.position(limit.line))

    site.statistics[broker.service] = find_disabling_settings(files)
    for setting in site.statistics[broker.service]:
        site.add_note(_STATISTICS_NOTE, setting.file.position(setting.line))


@dataclass(frozen=True)
class _ListenerTls:
    """The TLS settings of a broker's AMQP or management listeners. Their keys start with ``prefix``."""

    settings: BrokerSettings
    prefix: str
    endpoints: Sequence[ServiceEndpoint]

    def get_setting(self, name: str) -> BrokerSetting | None:
        return self.settings.values.get(f"{self.prefix}.{name}")

    @property
    def ports(self) -> set[int]:
        return {endpoint.port for endpoint in self.endpoints if endpoint.tls}

    @property
    def requires_certificate(self) -> bool:
        """Return whether a client without a certificate is refused, which is the default from Erlang 26 on."""
        return self.settings.get_value(f"{self.prefix}.fail_if_no_peer_cert") != "false"

    def is_used_by_run(self, binds: Sequence[Bind]) -> bool:
        """Return whether test clients get here: directly, which they do at the first endpoint, or through HAProxy."""
        return self.endpoints[0].tls or any(bind.forwards_to(self.ports) for bind in binds)


def _find_verifying_listeners(files: Files) -> Iterator[_ListenerTls]:
    """Yield the settings of a broker's TLS listeners that verify client certificates."""
    settings = read_settings(files)
    listeners = read_listeners(files)
    for prefix, endpoints in (("ssl_options", listeners.amqp), ("management.ssl", listeners.management)):
        tls = _ListenerTls(settings, prefix, endpoints)
        if tls.ports and settings.get_value(f"{prefix}.verify") == "verify_peer":
            yield tls


def _add_broker_tls(site: SiteSettings, broker: BrokerSpec, tls: _ListenerTls, binds: Sequence[Bind]) -> None:
    """Add the CAs that a listener trusts, and an obstacle if its revocation check would refuse the test clients."""
    if ca_file := tls.get_setting("cacertfile"):
        location = locate_line(ca_file.file, ca_file.line, fix=_PROVIDE_FILE)
        site.trust_files.setdefault(broker.service, []).append(TrustFile(ca_file.value, location))

    crl_check = tls.get_setting("crl_check")
    if crl_check is None or crl_check.value not in ("true", "peer"):
        return
    if tls.requires_certificate and tls.is_used_by_run(binds):
        why = "the test clients' certificate is on no revocation list that the broker can fetch"
        fix = "Set it to best_effort for this run."
        site.obstacles.append(locate_line(crl_check.file, crl_check.line, why, fix=fix))


def _add_proxy_protocol(site: SiteSettings, binds: Sequence[Bind], addresses: Sequence[str]) -> None:
    """Add the ports on a balancer's ``addresses`` that require the PROXY protocol."""
    for bind in binds:
        if bind.port is None or not bind.expects_proxy or not bind.is_open:
            continue
        for address in addresses:
            if bind.host == address or bind.host in WILDCARD_HOSTS:
                site.expect_proxy.add((address, bind.port))
        site.add_note(_BALANCER_HEADER_NOTE, bind.file.position(bind.line))


def _add_local_proxy(site: SiteSettings, service: str, address: str, ports: Sequence[ProxyPort]) -> None:
    """Add the ports that the proxy's host must pass on to loopback, and an obstacle for one that has only IPv6."""
    forwarded = site.loopback_ports.setdefault(service, {})
    ipv4_ports = [port for port in ports if ":" not in port.host]
    for port in ipv4_ports:
        forwarded.setdefault(port.port, port.host if is_ipv4(port.host) else "127.0.0.1")
        if port.expects_proxy:
            site.expect_proxy.add((address, port.port))
            site.add_note(_BALANCER_HEADER_NOTE, port.file.position(port.line))
    for port in ports:
        if port.port not in forwarded:
            why = "the test clients can reach a loopback address only over IPv4"
            site.obstacles.append(locate_line(port.file, port.line, why, fix="Also bind to 127.0.0.1 for this run."))


class _HaproxySiteReader:
    """Adds the settings of one balancer's HAProxy to ``site``."""

    def __init__(
        self, site: SiteSettings, balancer: BalancerSpec, config: ConfigFile, broker_ports: Collection[int]
    ) -> None:
        self.site = site
        self.balancer = balancer
        self.config = config
        self.sections = read_sections(config, dict(balancer.environment))
        self.amqp_sections = find_amqp_sections(self.sections, broker_ports)

    def add_settings(self, files: Files, topology: Topology) -> None:
        """Add what HAProxy demands of client certificates, and what it asks name servers."""
        self._add_trust_files(files)
        self._add_certificate_rules()
        self._add_resolvers()
        copy_answers_dns = self.balancer.service in self.site.nameservers
        if copy_answers_dns:
            self._add_server_names(topology)

    def _add_trust_files(self, files: Files) -> None:
        """Add the files against which HAProxy verifies clients."""
        for argument in find_haproxy_paths(files, dict(self.balancer.environment)).trusted:
            if _verifies_clients(argument.line):
                location = locate_line(self.config, argument.line.number, fix=_PROVIDE_FILE)
                trust_file = TrustFile(argument.path, location, is_crl=argument.keyword == "crl-file")
                self.site.trust_files.setdefault(self.balancer.service, []).append(trust_file)

    def _add_certificate_rules(self) -> None:
        """Add an obstacle for each rule that admits only certain certificates."""
        for section in self.amqp_sections:
            if any(_verifies_clients(line) for line in section.lines):
                for line in filter(_selects_certificate, section.lines):
                    why = "the rule asks for a particular certificate, which only your CA can issue"
                    self._add_obstacle(line.number, why, fix="Remove the rule for this run.")

    def _add_resolvers(self) -> None:
        """Add the name servers that the copy can stand in for: those with an IPv4 address that are asked over UDP."""
        used_names: set[str] = set()
        for section in self.sections:
            used_names.update(server.value_of("resolvers") for server in section.servers)
        for section in self.sections:
            if section.kind == "resolvers" and section.name in used_names:
                self._add_nameservers(section)

    def _add_nameservers(self, resolvers: Section) -> None:
        directives = resolvers.find_all("nameserver")
        has_usable_server = False
        for number, words in directives:
            match = _NAMESERVER.fullmatch(get_word(words, 2))  # nameserver NAME ADDRESS
            if match is None:
                continue
            has_usable_server = True
            if match["host"] != NAME_SERVER:  # the copy's own name server needs no stand-in
                address = (match["host"], int(match["port"] or DNS_PORT))
                self.site.nameservers.setdefault(self.balancer.service, []).append(address)
                self.site.add_note(_DNS_NOTE, self.config.position(number))

        if directives and not has_usable_server and not resolvers.find_last("parse-resolv-conf"):
            why = "the copy can stand in only for a name server with an IPv4 address that is asked over UDP"
            self._add_obstacle(directives[0].number, why, fix="Add such a nameserver line for this run.")

    def _add_server_names(self, topology: Topology) -> None:
        """Match the names that only the site's name servers know to brokers, by their first label.

        For example, ``mq1.prod.example.org`` is taken to mean the broker ``mq1``. One unknown name among known ones is
        a mistake for the scenarios to find. If all are unknown, nothing can be tested.
        """
        addresses_by_label = _map_labels_to_addresses(topology)
        known_names = {*addresses_by_label, *self._list_stack_names(topology)}

        for section in self.sections:
            names_by_line = _find_resolved_names(section)
            unknown_lines = []
            for line, name in names_by_line.items():
                if name in known_names:
                    continue
                address = addresses_by_label.get(_get_first_label(name))
                if address is None:
                    unknown_lines.append(line)
                elif address:
                    self.site.names[name] = address
                    self.site.add_note(_MATCHED_NAME_NOTE, self.config.position(line))

            all_are_unknown = len(unknown_lines) == len(names_by_line)
            if all_are_unknown and section in self.amqp_sections:
                self._add_unknown_names(unknown_lines)

    def _list_stack_names(self, topology: Topology) -> set[str]:
        """Return the names and addresses that the balancer can use without the site's name servers."""
        names = {name for name, _ in self.balancer.hosts}
        for host in topology.hosts:
            names.update((host.name, host.address, *host.aliases, *host.hosts_file.split()))
        return names

    def _add_unknown_names(self, lines: Sequence[int]) -> None:
        why = "only your name servers know which brokers this name stands for"
        fix = "Write one server line for each broker, with its host name, for this run."
        for line in lines:
            self._add_obstacle(line, why, fix)

    def _add_obstacle(self, line: int, why: str, fix: str) -> None:
        self.site.obstacles.append(locate_line(self.config, line, why, fix=fix))


def _verifies_clients(line: SectionLine) -> bool:
    return line.starts_with("bind") and "verify" in line.words and "none" not in line.words


def _selects_certificate(line: SectionLine) -> bool:
    is_rule = line.starts_with("acl") or line.starts_with("tcp-request")
    return is_rule and any(_CERTIFICATE_FETCH.search(word) for word in line.words)


def _find_resolved_names(section: Section) -> dict[int, str]:
    """Return the host of each server that uses a ``resolvers`` section, by line number."""
    servers = [server for server in section.servers if server.value_of("resolvers")]
    return {server.line: FAMILY.sub("", server.address).partition(":")[0] for server in servers}


def _map_labels_to_addresses(topology: Topology) -> dict[str, str]:
    """Return each broker's address, by the first label of its host name and of its service name."""
    addresses = {}
    for broker in topology.brokers:
        addresses[_get_first_label(broker.hostname)] = broker.address
        addresses[_get_first_label(broker.service)] = broker.address
    return addresses


def _get_first_label(name: str) -> str:
    return name.partition(".")[0]
