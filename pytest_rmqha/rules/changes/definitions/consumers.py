"""Finds the shovels and federation links that begin to take messages from a queue that exists today."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from urllib.parse import unquote

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.definitions.declared_queues import EntryName, get_name, get_object
from pytest_rmqha.formats.hosts_file import read_host_entries
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.model.queues.shovel import URI, find_vhost
from pytest_rmqha.rules.changes.connections.entrances import map_vips
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.definitions.links import list_federated
from pytest_rmqha.rules.changes.definitions.plugins import PLUGINS_BY_COMPONENT, is_enabled
from pytest_rmqha.rules.changes.revision import Revision, quote_line

SHOVEL = "shovel"
UPSTREAM = "federation-upstream"
_STATIC_SETTING = re.compile(
    r"""rabbitmq_shovel\.shovels\.(?P<name>.+?)\.
    (?: (?P<uri> source\.uris | sources\.brokers? ) (?:\.\d+)?
      | (?:source\.)? queue | source\.source_address
    )""",
    re.VERBOSE,
)
"""Matches ``rabbitmq_shovel.shovels.audit.source.uris.1``, the key of its queue, and their forms before 3.7."""
_QUEUE_ADDRESS = re.compile(r"(?:/queues/(?P<encoded>[^/]+)|(?:/amq/queue/|/queue/)?(?P<plain>[^/]+))")
"""Matches the AMQP 1.0 addresses of a queue: ``/queues/orders``, and ``/amq/queue/orders`` or ``orders``."""
_VHOST_OPTION = re.compile(r"[?&]hostname=vhost(?::|%3[aA])([^&]+)")
"""Captures the vhost in ``amqp://mq1?hostname=vhost:shop``, as AMQP 1.0 selects it."""


@dataclass(frozen=True, kw_only=True)
class _Consumer:
    """A shovel or a link, and a queue of this cluster from which it takes messages."""

    name: str
    component: str
    queue: EntryName
    line: QuotedLine


def find_new_consumers(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    old = Defined(deployed)
    new = Defined(tested)
    hosts = list_own_hosts(deployed.files) | list_own_hosts(tested.files)
    old_consumers = _group_consumers(old, hosts)
    waking = [component for component in (SHOVEL, UPSTREAM) if _becomes_enabled(component, deployed, tested)]

    for (vhost, name), consumers in _group_consumers(new, hosts).items():
        queue = new.get_router(vhost).queues.get(name)
        if (vhost, name) not in old.queues or (queue and queue.type == "stream"):  # reading a stream takes nothing
            continue
        former = {key for key, consumer in old_consumers[vhost, name].items() if consumer.component not in waking}
        if len(consumers) <= len(former):  # one may take the place of another
            continue
        source = describe("queue", vhost, name)
        for consumer in (consumer for key, consumer in consumers.items() if key not in former):
            yield Loss(
                subject=f"consumers of {source}: also {consumer.name}",
                text=f"{consumer.name} begins to consume from {source}",
                example="a message that it takes is moved, not copied, and never reaches today's consumers",
                after=consumer.line,
            )


def _becomes_enabled(component: str, deployed: Revision, tested: Revision) -> bool:
    def is_disabled(revision: Revision) -> bool:
        plugin = PLUGINS_BY_COMPONENT[component]
        return all(is_enabled(plugin, revision, service) is False for service in revision.files.brokers)

    return is_disabled(deployed) and not is_disabled(tested)


def list_own_hosts(files: Configuration) -> set[str]:
    """Return the names and addresses that lead to the stack."""
    topology = files.topology
    addresses = {*map_vips(files), *(member.address for member in topology.members)}
    names = {name for member in topology.members for name in (member.service, member.hostname)}
    for host in topology.hosts:
        names.update(host.aliases)
        entries = read_host_entries(host.hosts_file.splitlines())
        names.update(name for name, entry in entries.items() if entry.address in addresses)
    return addresses | names


def _group_consumers(side: Defined, hosts: Collection[str]) -> defaultdict[EntryName, dict[str, _Consumer]]:
    """Return the consumers of each queue by their names."""
    by_queue: defaultdict[EntryName, dict[str, _Consumer]] = defaultdict(dict)
    for list_consumers in (_list_dynamic_shovels, _list_static_shovels, _list_links):
        for consumer in list_consumers(side, hosts):
            by_queue[consumer.queue].setdefault(consumer.name, consumer)
    return by_queue


def _list_dynamic_shovels(side: Defined, hosts: Collection[str]) -> Iterator[_Consumer]:
    for (vhost, name), shovel in side.index_parameters(SHOVEL).items():
        settings = get_object(shovel.entry, "value")
        key = "src-queue" if "src-queue" in settings else "src-address"
        stated = str(settings.get(key, ""))
        queue = stated if key == "src-queue" else _read_address(stated)
        source_vhosts = list_vhosts(settings.get("src-uri"), hosts)
        if not source_vhosts and not list_vhosts(settings.get("dest-uri"), hosts):
            # One end is probably this cluster, under a name that only a name server knows.
            source_vhosts = list_vhosts(settings.get("src-uri"), None)
        for source_vhost in source_vhosts:
            line = cite(shovel, key, value=stated)
            yield _Consumer(
                name=describe(SHOVEL, vhost, name), component=SHOVEL, queue=(source_vhost, queue), line=line
            )


def _list_static_shovels(side: Defined, hosts: Collection[str]) -> Iterator[_Consumer]:
    for broker in side.revision.stack.brokers:
        uris = defaultdict(list)
        sources: dict[str, BrokerSetting] = {}
        for key, setting in broker.values.items():
            match = _STATIC_SETTING.fullmatch(key)
            if match and match["uri"]:
                uris[match["name"]].append(setting.value)
            elif match:
                sources[match["name"]] = setting

        for name, source in sources.items():
            queue = _read_address(source.value) if source.key.endswith("source_address") else source.value
            line = quote_line(source.file, source.line)  # the rest of its line may hold a URI's password
            for vhost in list_vhosts(uris[name], hosts):
                yield _Consumer(
                    name=f"static shovel {quote_name(name)}", component=SHOVEL, queue=(vhost, queue), line=line
                )


def _list_links(side: Defined, hosts: Collection[str]) -> Iterator[_Consumer]:
    """Yield the links of federated queues. That of an exchange consumes from a queue of its own."""
    upstreams = side.index_parameters(UPSTREAM)
    if not upstreams:
        return
    for upstream_name, federated in list_federated(side).items():
        settings = get_object(upstreams[upstream_name].entry, "value")
        for (kind, vhost, name), policy in federated.items():
            if kind != "queue":
                continue
            link = f"the federation link of {describe(kind, vhost, name)}"
            line = cite(side.policies[get_name(policy)], "name")
            for source_vhost in list_vhosts(settings.get("uri"), hosts):
                source = (source_vhost, str(settings.get("queue") or name))
                if source != (vhost, name):
                    yield _Consumer(name=link, component=UPSTREAM, queue=source, line=line)


def list_vhosts(uris: object, hosts: Collection[str] | None) -> list[str]:
    """Return the vhosts of the URIs that lead to one of the hosts. None stands for any host."""
    vhosts = set()
    for uri in map(str, uris if isinstance(uris, list) else [uris]):
        parts = URI.fullmatch(uri)
        if parts and (vhost := find_vhost(uri, [parts["host"]] if hosts is None else hosts)):
            option = _VHOST_OPTION.search(uri)
            vhosts.add(unquote(option[1]) if option else vhost)
    return sorted(vhosts)


def _read_address(address: str) -> str:
    """Return the queue that an address of AMQP 1.0 names, or ""."""
    match = _QUEUE_ADDRESS.fullmatch(address)
    return (match["plain"] or unquote(match["encoded"])) if match else ""
