"""A rule for the addresses that the hosts of a stack give to each other's names."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.hosts_file import read_host_entries
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import BROKERS, HARMLESS_SETTING, Example, FileTexts, text_file
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import once_per_deployment


@dataclass(frozen=True, kw_only=True)
class _Belief:
    """The address that one host has for a name."""

    host: str
    name: str
    address: str
    line: SourceLine


@dataclass(frozen=True)
class _Conflict:
    odd: _Belief
    usual: Sequence[_Belief]

    @property
    def crosses_networks(self) -> bool:
        return self.odd.address.rpartition(".")[0] != self.usual[0].address.rpartition(".")[0]


def _servers_with_first_address(*addresses: str) -> FileTexts:
    files = text_file("rmqha.yaml", 'version: "3.13"')
    others = [f"198.18.0.1{number} {broker}" for number, broker in enumerate(BROKERS[1:], 2)]
    for broker, address in zip(BROKERS, addresses, strict=True):
        files |= text_file(f"{broker}/etc/rabbitmq/rabbitmq.conf", HARMLESS_SETTING)
        files |= text_file(f"{broker}/etc/hosts", f"{address} {BROKERS[0]}", *others)
    return files


@finder_rule(
    id="deployment.conflicting-addresses",
    title="Hosts disagree about an address",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="a host that has a wrong address for a name does not reach the host of that name",
    fix="Run 'ip -brief address' on the host of that name, and give the name that address on every host.",
    example=Example(
        before=_servers_with_first_address("198.18.0.11", "198.18.0.11", "198.18.0.111"),
        after=_servers_with_first_address("198.18.0.11", "198.18.0.11", "198.18.0.11"),
    ),
)
@once_per_deployment
def find_conflicting_addresses(files: Configuration, _: Context) -> Iterator[Place]:
    """Yield each line that departs from most hosts. One with several addresses in another network may be meant."""
    conflicts_by_host: dict[str, dict[SourceLine, _Conflict]] = defaultdict(dict)
    for conflict in _list_conflicts(files):
        conflicts_by_host[conflict.odd.host].setdefault(conflict.odd.line, conflict)

    for host, by_line in conflicts_by_host.items():
        conflicts = by_line.values()
        may_have_second_network = len(conflicts) > 1 and all(conflict.crosses_networks for conflict in conflicts)
        for conflict in conflicts:
            odd = conflict.odd
            others = format_list([belief.host for belief in conflict.usual])
            detail = f"{odd.name} is {odd.address} on {host}, but {conflict.usual[0].address} on {others}"
            depends_on = "whether the hosts have a second network" if may_have_second_network else ""
            yield replace(Place.at_line(odd.line, detail), subject=f"{odd.name} on {host}", depends_on=depends_on)


def _list_conflicts(files: Configuration) -> Iterator[_Conflict]:
    """Yield those about a member or a VIP. Without a majority, the stack's own address counts as the right one."""
    beliefs_by_name = defaultdict(list)
    for belief in _list_beliefs(files):
        beliefs_by_name[belief.name].append(belief)

    topology = files.topology
    own_addresses = {topology.vip, *(host.address for host in topology.hosts)}
    for beliefs in beliefs_by_name.values():
        counts = Counter(belief.address for belief in beliefs)
        if own_addresses.isdisjoint(counts):
            continue
        usual_address = max(counts, key=lambda address: (counts[address], address in own_addresses))
        usual = [belief for belief in beliefs if belief.address == usual_address]
        yield from (_Conflict(belief, usual) for belief in beliefs if belief.address != usual_address)


def _list_beliefs(files: Configuration) -> Iterator[_Belief]:
    for host, file in files.deployment.hosts_files.items():
        entries = read_host_entries(file.lines)
        for name, entry in read_host_entries(file.lines, with_loopback=True).items():
            if _is_peer_of_broker(name, host, files):  # for any other name, a loopback address may be meant
                entries[name] = entry
        for name, (address, number) in entries.items():
            line = SourceLine(file, number, file.lines[number - 1].strip())
            yield _Belief(host=host, name=name, address=address, line=line)


def _is_peer_of_broker(name: str, host: str, files: Configuration) -> bool:
    """Return whether the host runs a broker, and the name is that of another one which has a hosts file of its own."""
    hosts_files = files.deployment.hosts_files
    brokers = [broker.hostname for broker in files.topology.brokers if broker.hostname in hosts_files]
    if host not in brokers:
        return False
    peers = [broker for broker in brokers if hosts_files[broker].origin != hosts_files[host].origin]
    return any(name in (peer, peer.partition(".")[0]) for peer in peers)
