"""Finds the production settings that would keep the test clients out or change their queues, and says how a run adapts."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.checkers.notes import ASSUMPTION, Note, merge_notes
from pytest_rmqha.client.resolver import ADDRESS as RESOLVER
from pytest_rmqha.config.haproxy.binds import FAMILY, WILDCARD_HOSTS, Bind, read_binds
from pytest_rmqha.config.haproxy.parser import Section, find_amqp_sections, read_sections
from pytest_rmqha.config.loading.haproxy_paths import find_haproxy_paths
from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, read_listeners
from pytest_rmqha.config.source.config_file import ConfigFile, find_haproxy_config, get_member
from pytest_rmqha.location import Location
from pytest_rmqha.topology import HAPROXY, BalancerSpec, BrokerSpec, Topology

Address = tuple[str, int]
Files = Sequence[ConfigFile]
HEADROOM = {"vhost_max": 10, "cluster_queue_limit": 200, "cluster_exchange_limit": 200}
"""Limits on the whole cluster, and the room that the run's own objects need."""
_ADAPTED = {
    r"default_queue_type": "the run's own virtual hosts state a queue type instead of taking this default",
    r"credential_validator\.validation_backend": "the run's own users get a password hash, which these rules do not check",
    r"default_(limits|policies)\..*": "these defaults are removed from the run's own virtual hosts; yours keep them",
}
_RAISED = "the copy raises this limit to make room for the run's own objects; yours must still fit it"
_NAMESERVER = re.compile(r"(?:dgram\+)?(?:(?:udp4?|ipv4)@)?(\d+(?:\.\d+){3})(?::(\d+))?")
_DIRECT = "test clients that connect straight to a broker send the PROXY protocol's header, as a balancer would"
_UPSTREAM = "test clients send the PROXY protocol's header, in place of the proxy that is assumed in front of this one"
_TRUST = (
    "the copy also trusts a throw-away CA, which signed the test clients' certificate; your clients' are not tested"
)
_DNS = "the copy answers in place of this name server, with the addresses of the stack's own hosts"
_PROVIDE_FILE = "Put this file into the folder, as a regular file."


@dataclass(frozen=True)
class TrustFile:
    """A member's file of trusted CAs or of revocation lists, and the line that names it."""

    path: str
    location: Location
    is_crl: bool = False


@dataclass
class SiteSettings:
    """What a run must adapt to. The mappings are keyed by service; ``obstacles`` are the lines it cannot adapt to.

    ``names`` are those that HAProxy asks a name server for, each with the address of the broker that it stands for.
    """

    expect_proxy: set[Address] = field(default_factory=set)
    trust_files: dict[str, list[TrustFile]] = field(default_factory=dict)
    nameservers: dict[str, list[Address]] = field(default_factory=dict)
    names: dict[str, str] = field(default_factory=dict)
    limits: dict[str, list[BrokerSetting]] = field(default_factory=dict)
    default_queue_type: str = ""
    notes: list[Note] = field(default_factory=list)
    obstacles: list[Location] = field(default_factory=list)

    def add_note(self, text: str, position: str) -> None:
        self.notes = merge_notes([*self.notes, Note(ASSUMPTION, text, (position,))])


def _format_position(file: ConfigFile, line: int) -> str:
    source, number = file.place(line)
    return f"{_shorten_path(source)}:{number}" if number else _shorten_path(source)


def _shorten_path(file: ConfigFile) -> str:
    return "/".join(file.origin.parts[-2:])


def locate_line(file: ConfigFile, line: int, why: str = "", *, fix: str) -> Location:
    source, number = file.place(line)
    text = source.lines[number - 1].strip() if 0 < number <= len(source.lines) else ""
    return Location(_shorten_path(source), number or None, text, why, fix)


def is_raised(limit: BrokerSetting) -> bool:
    """Return whether a file in conf.d can raise the limit. It cannot override Erlang terms."""
    return not limit.file.name.endswith(".config")


def find_settings(members: Mapping[str, Files], pattern: str) -> list[BrokerSetting]:
    """Return the brokers' settings whose key matches, each line once."""
    values = (one for files in members.values() for one in read_settings(files).values.values())
    return list({(one.file.origin, one.line): one for one in values if re.fullmatch(pattern, one.key)}.values())


def read_site_settings(
    topology: Topology, members: Mapping[str, Files], other_vips: Sequence[str] = ()
) -> SiteSettings:
    site, brokers = SiteSettings(), {broker.service: members[broker.service] for broker in topology.brokers}
    balancers = [one for one in topology.balancers if one.program == HAPROXY]
    binds = {one.service: list(read_binds(members[one.service], dict(one.environment))) for one in balancers}
    for pattern, text in _ADAPTED.items():
        for setting in find_settings(brokers, pattern):
            site.add_note(text, _format_position(setting.file, setting.line))
    for setting in find_settings(brokers, "default_queue_type"):
        site.default_queue_type = next((kind for kind in ("quorum", "stream") if kind in setting.value), "")
    is_required = any(bind.requires_certificate for found in binds.values() for bind in found)
    for broker in topology.brokers:
        is_required |= _read_broker(site, broker, brokers[broker.service], [*itertools.chain(*binds.values())])
    for balancer in balancers:
        files = members[balancer.service]
        addresses = [balancer.address, *filter(None, [topology.vip]), *other_vips]
        for bind in (one for one in binds[balancer.service] if one.expects_proxy and one.is_open):
            site.expect_proxy |= {(a, bind.port or 0) for a in addresses if bind.host in (*WILDCARD_HOSTS, a)}
            site.add_note(_UPSTREAM, _format_position(bind.file, bind.line))
        if config := find_haproxy_config(files):
            sections = read_sections(config, dict(balancer.environment))
            amqp = find_amqp_sections(sections, amqp_ports(brokers.values()))
            _read_verification(site, balancer, files, config, sections, amqp)
            _read_resolvers(site, balancer, config, sections)
            if balancer.service in site.nameservers:
                _read_server_names(site, topology, balancer, config, sections, amqp)
    if not is_required:  # the clients then present no certificate, so nothing has to trust one
        site.trust_files.clear()
    for file in itertools.chain(*site.trust_files.values()):
        site.add_note(_TRUST, file.location.position)
    site.obstacles = list(dict.fromkeys(site.obstacles))
    return site


def _read_broker(site: SiteSettings, broker: BrokerSpec, files: Files, binds: Sequence[Bind]) -> bool:
    """Add a broker's settings, and return whether it requires a client certificate."""
    values = read_settings(files).values
    listeners = read_listeners(files, get_member(files).environment)
    if (proxy := values.get("proxy_protocol")) and proxy.value == "true":
        site.expect_proxy |= {(broker.address, one.port) for one in listeners.amqp}
        site.add_note(_DIRECT, _format_position(proxy.file, proxy.line))
    site.limits[broker.service] = [values[key] for key in HEADROOM if key in values and values[key].value.isdecimal()]
    for limit in filter(is_raised, site.limits[broker.service]):
        site.add_note(_RAISED, _format_position(limit.file, limit.line))
    is_required = False
    for prefix, ways in (("ssl_options", listeners.amqp), ("management.ssl", listeners.management)):
        options = {key.removeprefix(f"{prefix}."): one for key, one in values.items() if key.startswith(f"{prefix}.")}
        stated = {key: one.value for key, one in options.items()}
        ports = {way.port for way in ways if way.tls}
        if not ports or stated.get("verify") != "verify_peer":
            continue
        if ca := options.get("cacertfile"):
            location = locate_line(ca.file, ca.line, fix=_PROVIDE_FILE)
            site.trust_files.setdefault(broker.service, []).append(TrustFile(ca.value, location))
        if stated.get("fail_if_no_peer_cert") == "false":  # from Erlang 26 on, it is true by default
            continue
        is_required = True
        is_used = ways[0].tls or any(port in ports for bind in binds for port, _ in bind.servers)
        if is_used and stated.get("crl_check") in ("true", "peer"):
            why = "the test clients' certificate is on no revocation list that the broker can fetch"
            crl = options["crl_check"]
            site.obstacles.append(locate_line(crl.file, crl.line, why, fix="Set it to best_effort for this run."))
    return is_required


def _read_verification(
    site: SiteSettings,
    balancer: BalancerSpec,
    files: Files,
    config: ConfigFile,
    sections: Sequence[Section],
    amqp: Sequence[Section],
) -> None:
    """Add the files against which HAProxy verifies clients, and the rules that admit only certain certificates."""
    lines = [(number, words) for section in sections for number, _, words in section.lines]
    verifying = {n for n, words in lines if words[:1] == ["bind"] and "verify" in words and "none" not in words}
    for line, key, path in find_haproxy_paths(files, dict(balancer.environment)).trusted:
        if line in verifying:
            trusted = TrustFile(path, locate_line(config, line, fix=_PROVIDE_FILE), is_crl=key == "crl-file")
            site.trust_files.setdefault(balancer.service, []).append(trusted)
    for section in (one for one in amqp if any(number in verifying for number, _, _ in one.lines)):
        for number, _, words in section.lines:
            if words[:1] in (["acl"], ["tcp-request"]) and re.search(r"ssl_c_(s_dn|i_dn|sha1|serial)", " ".join(words)):
                why = "the rule asks for a particular certificate, which only your CA can issue"
                site.obstacles.append(locate_line(config, number, why, fix="Remove the rule for this run."))


def _read_resolvers(
    site: SiteSettings, balancer: BalancerSpec, config: ConfigFile, sections: Sequence[Section]
) -> None:
    """Add the name servers that the copy can stand in for: those with an IPv4 address that are asked over UDP."""
    used = {server.value_of("resolvers") for section in sections for server in section.servers}
    for section in (one for one in sections if one.kind == "resolvers" and one.name in used):
        lines = section.find_all("nameserver")
        usable = {number: found for number, words in lines if (found := _NAMESERVER.fullmatch("".join(words[2:3])))}
        for number, found in usable.items():
            if found[1] != RESOLVER:
                site.nameservers.setdefault(balancer.service, []).append((found[1], int(found[2] or 53)))
                site.add_note(_DNS, _format_position(config, number))
        if lines and not usable and not section.find_last("parse-resolv-conf"):
            why = "the copy can stand in only for a name server with an IPv4 address that is asked over UDP"
            site.obstacles.append(locate_line(config, lines[0][0], why, fix="Add such a nameserver line for this run."))


def _read_server_names(
    site: SiteSettings,
    topology: Topology,
    balancer: BalancerSpec,
    config: ConfigFile,
    sections: Sequence[Section],
    amqp: Sequence[Section],
) -> None:
    """Match the names that only the site's name servers know to brokers, by their first label.

    One unknown name among known ones is a mistake for the scenarios to find. If all are unknown, nothing can be tested.
    """
    brokers = {name.partition(".")[0]: one.address for one in topology.brokers for name in (one.hostname, one.service)}
    known = {name for one in topology.hosts for name in (one.name, one.address, *one.aliases, *one.hosts_file.split())}
    known |= {*brokers, *dict(balancer.hosts)}
    for section in sections:
        asked = [server for server in section.servers if server.value_of("resolvers")]
        names = [FAMILY.sub("", server.address).partition(":")[0] for server in asked]
        for name, server in zip(names, asked, strict=True):
            line = next(number for number, _, words in section.lines if words is server.words)
            if name not in known and (address := brokers.get(name.partition(".")[0])):
                site.names[name] = address
                site.add_note(
                    "this name is taken to mean the broker whose host name it starts with",
                    _format_position(config, line),
                )
            elif section in amqp and not any(one in known or one.partition(".")[0] in brokers for one in names):
                why = "only your name servers know which brokers this name stands for"
                fix = "Write one server line for each broker, with its host name, for this run."
                site.obstacles.append(locate_line(config, line, why, fix=fix))
