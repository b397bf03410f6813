"""The steps of bring-up: copy the files, start the link proxies, form the cluster, add users and import the definitions."""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from typing import Any, TypeVar
from urllib.parse import quote

from pytest_rmqha import dialling
from pytest_rmqha.adapters.haproxy import STATS_FILE, render_stats_config
from pytest_rmqha.adapters.management import Unauthorised, extract_words
from pytest_rmqha.backends.common.accounts import ADMIN, CHECK_USER, SECRETS_FILE
from pytest_rmqha.backends.containers import adaptation
from pytest_rmqha.backends.containers.adapters import podman
from pytest_rmqha.backends.containers.adapters.archives import FileToPut
from pytest_rmqha.backends.containers.adapters.hosts import SWITCH
from pytest_rmqha.backends.containers.adapters.open_files import granted_limits
from pytest_rmqha.backends.containers.addresses import DISTRIBUTION_PORTS
from pytest_rmqha.backends.containers.definitions import import_file
from pytest_rmqha.backends.containers.disks import HIGHEST_LIMIT, find_stray_data
from pytest_rmqha.backends.containers.member_setup import (
    Member,
    generate_certificates,
    list_copies,
    read_owner,
    read_user_ids,
)
from pytest_rmqha.backends.containers.member_setup import parse_user_ids as parse_user_ids  # public name
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.project import COOKIE, DATA, TOXIPROXY
from pytest_rmqha.checkers.logs import ENDED
from pytest_rmqha.config.loading.origin import CONF, is_user_supplied
from pytest_rmqha.config.rabbitmq.definitions import read_definitions
from pytest_rmqha.config.source.config_file import ConfigFile, build_drop_in_options, find_file
from pytest_rmqha.config.source.deployment import ImageFile, Service
from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp, ToolFailed, UnsupportedSetting, UserInputError
from pytest_rmqha.expectations.line import KHEPRI, KHEPRI_FLAG, MNESIA
from pytest_rmqha.expectations.problems import Measure, blaming
from pytest_rmqha.faults import membership
from pytest_rmqha.node import Node
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.topology import HAPROXY, BalancerSpec, BrokerSpec
from pytest_rmqha.waiting import Budget, await_match, format_value, seconds

T = TypeVar("T")
RAM, DISC = "ram", "disc"
BROKER_USER = "rabbitmq"
CHECK_VARIABLE = b"${BROKER_CHECK}"
ADD_ADMIN = (
    '{ok, P} = file:read_file("/run/rmqha/admin"), U = <<"' + ADMIN + '">>, '
    "M = rabbit_password_hashing_sha256, H = base64:encode(rabbit_password:hash(M, string:trim(P))), "
    'A = #{name => U, password_hash => H, hashing_algorithm => M, tags => <<"administrator">>}, '
    'rabbit_auth_backend_internal:put_user(A, <<"rmqha">>), ok.'
)


def create_containers(stack: Parts) -> None:
    """Start the hosts and create the services on them, without starting any. Raise ToolFailed if one could get out."""
    _refuse_unfit_podman(stack)
    composition, topology = stack.composition, stack.topology
    with_uplink = not topology.is_sealed and composition.hosts.create_uplink(composition.addresses.machine)
    if composition.on_uplink and not with_uplink:
        raise UserInputError(
            f"subnet of topology {topology.name}",
            f"{topology.subnet}, already used by {', '.join(stack.engine.clashing_networks(topology.subnet))}",
            f"a subnet that overlaps no other Docker network, for {', '.join(composition.on_uplink)}",
            "stop the other run (rmqha clean), remove that network, or give the topology another subnet",
        )
    with ThreadPoolExecutor(max_workers=2) as pool:
        hosts = pool.submit(composition.hosts.start, with_uplink=with_uplink)
        disks = pool.submit(_create_disks, stack)
        composition.open_files = granted_limits(stack.engine.client, stack.images["client"], stack.engine.helper_labels)
        disks.result()
        stack.project.create()
        hosts.result()
    if misplaced := composition.hosts.list_misplaced(composition.placed):
        raise ToolFailed(f"Compose created {', '.join(misplaced)} outside the run's network, so nothing was started")
    stack.engine.put(SWITCH, [FileToPut(SECRETS_FILE, json.dumps(asdict(stack.secrets)).encode(), 0o600)])
    stack.enter_network()
    copy_files(stack)


def _refuse_unfit_podman(stack: Parts) -> None:
    if not podman.is_podman(stack.engine.client):
        return
    try:
        podman.require_shared_identity(stack.engine.client, stack.images["client"], stack.engine.helper_labels)
    except ToolFailed as error:
        raise UnsupportedSetting(f"{error}. To do: {podman.REMEDY}") from None


def _create_disks(stack: Parts) -> None:
    """Where the engine does not allow disks, the brokers keep their data in ordinary volumes."""
    try:
        if not stack.disks.obstacle:
            stack.disks.create(stack.disk_room)
    except ToolFailed as error:
        stack.disks.obstacle = str(error)
    stack.composition.disks = None if stack.disks.obstacle else stack.disks


def settle_disks(stack: Parts) -> None:
    """Cap the disks at the brokers' ``disk_free_limit`` plus their room, and write out what the first boot has left cached.

    Otherwise a power cut could empty the Erlang cookie, which a cluster in production wrote long ago.
    """
    if stack.composition.disks is None:
        return
    limit = int(stack.nodes[0].evaluate(HIGHEST_LIMIT))
    will_change = stack.configuration is not stack.tested.configuration  # a rollout may raise the limit
    stack.disks.sync(None if will_change else limit + stack.disk_room)
    stack.disks.obstacle = find_stray_data(stack.nodes, stack.disks)


def copy_files(stack: Parts, only: Collection[str] | None = None) -> None:
    """Copy the configuration and secrets into each member's container, or into those named in ``only``."""

    def copy(member: Member) -> None:
        files = stack.config_files[member.service]
        if isinstance(member, BrokerSpec):
            copy_broker_files(stack, member.service, files)
        else:
            _copy(stack, member, _list_balancer_secrets(stack, member) if member.program == HAPROXY else (), files)

    members = [member for member in stack.topology.members if only is None or member.service in only]
    with ThreadPoolExecutor(max_workers=len(stack.topology.members)) as pool:
        list(pool.map(copy, members))


def _list_balancer_secrets(stack: Parts, balancer: BalancerSpec) -> list[FileToPut]:
    secrets = stack.secrets
    known = {"STATS_USER": "stats", "STATS_PASSWORD": secrets.statistics, "BROKER_CHECK": secrets.basic_check}
    if stack.configuration.deployment is not None:
        known = {name: value for name, value in known.items() if name not in dict(balancer.environment)}
    known["EXTRAOPTS"] = (
        f"'{' '.join([*build_drop_in_options(stack.config_files[balancer.service]), '-f', STATS_FILE])}'"
    )
    variables = "".join(f"{name}={value}\n" for name, value in known.items())
    return [
        FileToPut("/etc/keepalived/auth_pass.conf", f"auth_pass {secrets.vrrp}\n".encode(), 0o600),
        FileToPut("/etc/default/haproxy", variables.encode(), 0o600),
        FileToPut(STATS_FILE, render_stats_config("stats", secrets.statistics).encode()),  # HAProxy may not run as root
    ]


def copy_broker_files(stack: Parts, service: str, files: Sequence[ConfigFile]) -> None:
    """Copy the configuration, the Erlang cookie and the administrator's password into a broker's container."""
    uid, gid = read_broker_ids(stack, service)
    cookies = [f for f in files if f.target.endswith("/.erlang.cookie") and not isinstance(f, ImageFile)]
    secrets = [FileToPut("/run/rmqha/admin", stack.secrets.admin.encode(), 0o444)]
    secrets += [FileToPut(file.target, file.content, 0o400, uid, gid) for file in cookies]
    member = stack.topology.member(service)
    cookie = stack.secrets.cookie if stack.configuration.needs_cookie else dict(member.environment).get(COOKIE)
    # Erlang needs the file even beside the variable. If a start script's rabbitmqctl creates it first, as root, the boot fails.
    if cookie and (stack.configuration.needs_cookie or not any(f.target.endswith("/.erlang.cookie") for f in files)):
        secrets.append(FileToPut(f"{DATA}/.erlang.cookie", cookie.encode(), 0o400, uid, gid))
    _copy(stack, member, secrets, [file for file in files if file not in cookies])
    adaptation.restore_upstream_default(stack, service, files)


def read_broker_ids(stack: Parts, service: str) -> tuple[int, int]:
    """Return the UID and GID of the broker's process. An entrypoint that starts as root switches to rabbitmq."""
    owner = read_owner(stack.engine, service)
    return owner if owner[0] else read_user_ids(stack.engine, service, BROKER_USER)


def _copy(stack: Parts, member: Member, secrets: Sequence[FileToPut], files: Sequence[ConfigFile]) -> None:
    service, engine = member.service, stack.engine
    owner = read_owner(engine, service)
    deployment = stack.configuration.deployment if owner[0] else None
    copies = list_copies(files, owner, deployment.services[service].volumes if deployment else ())
    engine.put(service, [*secrets, *copies])  # the user's files win
    generate_certificates(
        member, files, lambda path: engine.holds(service, path), lambda more: engine.put(service, more)
    )
    adaptation.adapt_member(stack, service)


def start_links(stack: Parts) -> None:
    assert stack.proxies is not None
    stack.engine.start(TOXIPROXY)
    version, what = stack.proxies.version, "the Toxiproxy API"
    await_match(version, bool, what=what, within=seconds(10), every=0.05, error=ToolFailed, ignore=(ToolFailed,))
    stack.proxies.populate(
        [
            {
                "name": link.proxy(name),
                "listen": f"{link.address}:{port}",
                "upstream": f"{link.upstream}:{port}",
                "enabled": True,
            }
            for link in stack.link_map
            for name, port in DISTRIBUTION_PORTS.items()
        ]
    )


def start_members(stack: Parts) -> None:
    """Start every service. Brokers that join by a script do so in turn: simultaneous joins can wedge Mnesia (3.10.8)."""
    deployment = stack.configuration.deployment
    joining = [node for node in stack.nodes if deployment and _joins(deployment.services[node.service])]
    if len(joining) > 1:
        stack.project.start(*(node.service for node in stack.nodes if node not in joining[1:]))
        for earlier, node in itertools.pairwise(joining):
            with contextlib.suppress(StackNotUp):  # it may be waiting for this one; the wait for all brokers decides
                _await(
                    functools.partial(_has_joined, stack, earlier), bool, f"the start script of {earlier}", seconds(90)
                )
            stack.project.start(node.service)
    stack.project.start()


def _joins(service: Service) -> bool:
    texts = [str(service.settings.get(key)) for key in ("command", "entrypoint")]
    return any("join_cluster" in text for text in (*texts, *(file.text for file in service.files if file.is_script)))


def _has_joined(stack: Parts, node: Node) -> bool:
    if node.state() != ServiceState.RUNNING:
        return True
    return dialling.probe(node.address, stack.services.amqp.port, 0.5) == "open" and not node.runs_start_script()


def record_restarts(stack: Parts) -> None:
    """Note failed boots on the timeline. The log audit reports only those that happen during a scenario."""
    for broker in stack.topology.brokers:
        if count := len(ENDED.findall(stack.engine.logs(broker.service))):
            stack.timeline.add("note", broker.service, f"restarted during bring-up (failed boots: {count})")


def join_manually(stack: Parts) -> bool:
    """Join each broker to the first disc node, or raise StackNotUp. Return whether the brokers were joined.

    Nothing is done unless the topology is joined by hand and every broker has booted on its own.
    """
    types = {broker.service: broker.node_type for broker in stack.topology.brokers}
    first = next((node for node in stack.nodes if types[node.service] == DISC), None)
    if not stack.topology.is_joined_by_hand or first is None or stack.links is None:
        return False
    try:
        if any(membership.running_by_itself(node) != {node.name} for node in stack.nodes):
            return False
        for node in stack.cluster.others(first):
            membership.join_by_hand(stack.links, node, through=first, node_type=types[node.service])
    except (InvariantNotUpheld, ToolFailed) as error:
        raise StackNotUp(f"could not form the cluster with join_cluster: {error}") from error
    return True


def add_admin(stack: Parts) -> None:
    """Add the administrator with a password hash, which credential validators do not check."""
    result = stack.engine.exec(stack.nodes[0].service, "rabbitmqctl", "eval", ADD_ADMIN)
    if result.code != 0:
        answer = extract_words(result.err or result.out)[:300]
        raise ToolFailed(f"{stack.nodes[0]} did not add the user {ADMIN}: {answer}")


def add_check_user(stack: Parts) -> None:
    """Create the user for HAProxy's health check if a haproxy.cfg refers to ``${BROKER_CHECK}``."""
    balancers = (*stack.configuration.balancers.values(), *stack.tested.configuration.balancers.values())
    if any(CHECK_VARIABLE in file.content for files in balancers for file in files):
        stack.nodes[0].api.put_user(CHECK_USER, stack.secrets.check, tags="policymaker")


def _await(probe: Callable[[], T], matches: Callable[[T], bool], what: str, within: Budget = seconds(60)) -> T:
    return await_match(probe, matches, what=what, within=within, error=StackNotUp, ignore=(ToolFailed,))


def await_statistics(stack: Parts) -> None:
    """Wait for every broker's management API. Raise UserInputError if its statistics are disabled."""
    try:
        overviews = await_match(
            lambda: {str(node): node.api.get("overview") for node in stack.nodes},
            bool,
            what="the management API of every broker",
            within=seconds(60),
            error=StackNotUp,
            ignore=(ToolFailed, KeyError),
        )
    except StackNotUp:
        _require_one_cluster(stack.nodes)
        raise
    require_statistics(overviews, stack.images["broker"])


def _require_one_cluster(nodes: Sequence[Node]) -> None:
    """Raise StackNotUp if brokers do not know the administrator, whom the first one has added to its cluster."""
    outside = [node.service for node in nodes if _rejects_admin(node)]
    if not outside or not nodes[0].answers():
        return
    inside = [node.service for node in nodes if node.service not in outside]
    with blaming([Measure.FORMED], outside if len(outside) <= len(inside) else inside):
        raise StackNotUp(
            f"timed out waiting for all brokers to join the cluster: a user that was added on {inside[0]} is "
            f"unknown on {', '.join(outside)}"
        )


def _rejects_admin(node: Node) -> bool:
    try:
        node.api.get("whoami")
    except (ToolFailed, KeyError) as error:
        return isinstance(error, Unauthorised)
    return False


def require_statistics(overviews: Mapping[str, Mapping[str, Any]], image: str) -> None:
    """Raise UserInputError if a broker's ``/api/overview`` shows that statistics are disabled.

    Official images without ``-management`` disable them in conf.d, which overrides rabbitmq.conf.
    """
    disabled = [broker for broker, overview in overviews.items() if overview.get("disable_stats")]
    if disabled:
        raise UserInputError(
            "management API statistics",
            f"disabled on {', '.join(disabled)} (image {image})",
            "brokers that report partitions, alarms and queue lengths, which the checks depend on",
            "use the -management variant of the image, or enable them in advanced.config: "
            "[{rabbitmq_management_agent, [{disable_metrics_collector, false}]}]",
        )


def import_topology(stack: Parts, check: Callable[[], None] = lambda: None) -> None:
    """Import the definitions once all nodes have joined; a quorum queue declared earlier gets too few replicas.

    ``check`` runs before each poll and may raise to end the wait.
    """
    all_nodes = frozenset(n.name for n in stack.nodes)
    views: dict[str, frozenset[str]] = {}

    def incomplete_views() -> str:
        check()
        views.update((node.service, node.running_peers()) for node in stack.nodes)
        return "; ".join(f"{name} sees {format_value(view)}" for name, view in views.items() if view != all_nodes)

    in_a_minority = (n.service for n in stack.nodes if 2 * len(views.get(n.service, all_nodes)) <= len(all_nodes))
    with blaming([Measure.FORMED], in_a_minority):
        _await(incomplete_views, lambda found: not found, "all brokers to join the cluster")
    select_metadata_store(stack)
    _await_vhosts(stack, all_nodes)
    api = stack.nodes[0].api
    if stack.configuration.export is not None:
        _delete_default_guest(stack)
        import_file(api, stack.configuration.export, stack.timeline)
        _await_vhosts(stack, all_nodes)
    if stack.imported is not None:
        if stack.configuration.deployment is not None and read_definitions(stack.imported).get("users"):
            _delete_guest(stack)
        entries = (entry for section in read_definitions(stack.imported).values() for entry in section)
        if any(entry.get("vhost") == "/" for entry in entries) and "/" not in {v["name"] for v in api.get("vhosts")}:
            api.put_vhost("/")  # a broker that loads definitions at boot creates no default vhost
        import_file(api, stack.imported, stack.timeline)
        _await_vhosts(stack, all_nodes)
    for vhost in api.get("vhosts", 30):  # the steady state check queries their queues
        api.put_permissions(vhost["name"], ADMIN)


def _delete_default_guest(stack: Parts) -> None:
    """Delete the guest user that the reference rabbitmq.conf creates: the export decides whether it exists."""
    settings = find_file(stack.config_files[stack.nodes[0].service], CONF)
    if (own := stack.configuration.own) is not None and settings is not None and not is_user_supplied(settings, own):
        _delete_guest(stack)


def _delete_guest(stack: Parts) -> None:
    """Delete the default user before an export is imported, which recreates it if the exporting cluster had it."""
    with contextlib.suppress(KeyError):
        stack.nodes[0].api.ask("DELETE", "users/guest", timeout=15)


def select_metadata_store(stack: Parts) -> None:
    """Put the formed cluster on the selected metadata store. Raise UserInputError if it ends up on the other one.

    RabbitMQ 4.0 and 4.1 start on Mnesia. Enabling the Khepri flag needs ``--experimental`` and all members running
    (enable_feature_flag_command.ex, v4.0.5).
    """
    series = stack.line
    if len(series.stores) == 1:
        return
    if series.store == KHEPRI and not series.store_is_by_default and _stores(stack) != {KHEPRI}:
        first = stack.nodes[0].service
        stack.engine.must(first, "rabbitmqctl", "enable_feature_flag", "--experimental", KHEPRI_FLAG)
    found = _await(lambda: _stores(stack), lambda stores: len(stores) == 1, "all brokers to use one metadata store")
    if found != {series.store}:
        raise UserInputError(
            "metadata store of the brokers",
            f"{', '.join(found)} on the running brokers",
            f"{series.store}, {'the default of' if series.store_is_by_default else 'as selected for'} RabbitMQ {series.name}",
            f"add --rmq-store={', '.join(found)}, or correct the feature flag {KHEPRI_FLAG} in the configuration or the image",
        )


def _stores(stack: Parts) -> set[str]:
    """Return the metadata stores in use. A broker counts as on Mnesia until its migration is complete."""
    return {KHEPRI if any(map(_is_khepri, node.api.get("feature-flags"))) else MNESIA for node in stack.nodes}


def _is_khepri(flag: Mapping[str, Any]) -> bool:
    return flag.get("name") == KHEPRI_FLAG and flag.get("state") == "enabled"


def find_changed_files(stack: Parts, member: str) -> list[str]:
    """Return the paths in a member's container whose content differs from the run's configuration."""
    found = {file: stack.engine.read(member, file.target) for file in stack.config_files[member]}
    return [f.target for f, content in found.items() if content.partition(adaptation.ADDED)[0] != f.content]


def require_unchanged_files(stack: Parts) -> None:
    """Raise UserInputError if a member's entrypoint has overwritten its configuration files. A deployment's may do so."""
    if stack.configuration.deployment is not None:
        return
    members = list(stack.config_files)
    with ThreadPoolExecutor(max_workers=len(members)) as pool:  # sequential reads take 1.3 s
        found = dict(zip(members, pool.map(lambda member: find_changed_files(stack, member), members), strict=True))
    for member, changed in found.items():
        if changed:
            raise UserInputError(
                f"configuration of {member}",
                f"modified files after startup ({', '.join(changed)})",
                "the supplied files, unchanged",
                "use an image, entrypoint and command that do not rewrite them",
            )


def _await_vhosts(stack: Parts, all_nodes: frozenset[str]) -> None:
    """Wait until every vhost runs on every node; until then, queue declarations fail (seen on 3.8.9).

    When two brokers import the same definitions at once, one may never start a vhost (about 1 in 40 cold starts on
    3.10.8, more on 3.8). The configuration is not at fault, so the vhost is started explicitly.
    """
    api = stack.nodes[0].api

    def not_running() -> list[tuple[str, str]]:
        return [
            (vhost["name"], node)
            for vhost in api.get("vhosts")
            for node in sorted(all_nodes)
            if vhost.get("cluster_state", {}).get(node) != "running"
        ]

    def describe() -> list[str]:
        return [f"vhost {name} is not running on {node}" for name, node in not_running()]

    what = "every vhost to start on every broker"
    try:
        _await(describe, lambda found: not found, what, seconds(10))
    except StackNotUp:
        for name, node in not_running():
            stack.timeline.add("note", node, f"vhost {name} did not start automatically; starting it")
            api.ask("POST", f"vhosts/{quote(name, safe='')}/start/{node}", timeout=20)
        _await(describe, lambda found: not found, what, seconds(50))
