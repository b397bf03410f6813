"""Provides the steps of bring-up, from creating the containers to importing the definitions.

``Stack.up`` calls them, and shows their order. The steps that handle the members' files come from ``member_files``.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote

from pytest_rmqha.backends.clients.management import Unauthorised, extract_words
from pytest_rmqha.backends.common.accounts import ADMIN, CHECK_USER, SECRETS_FILE, Secrets
from pytest_rmqha.backends.containers.differences.balancer_notes import note_changes
from pytest_rmqha.backends.containers.docker import podman
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.open_files import granted_limits, is_granted
from pytest_rmqha.backends.containers.members.disks import HIGHEST_LIMIT, find_stray_data
from pytest_rmqha.backends.containers.members.member_files import (
    copy_files,
    list_line_changes,
)
from pytest_rmqha.backends.containers.members.project import TOXIPROXY, read_ulimits
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.startup.definitions import import_file
from pytest_rmqha.backends.containers.startup.dependencies import diagnose_dependencies
from pytest_rmqha.backends.containers.startup.listening import raise_if_boots_keep_failing
from pytest_rmqha.backends.containers.startup.metadata_store import select_metadata_store
from pytest_rmqha.backends.slow_boot import BootExtender
from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import Budget, await_match, format_value, matches_in_time, seconds
from pytest_rmqha.checkers.audit.logs import ENDED
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.deployment.origin import CONF, is_user_supplied
from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp, ToolFailed, UnsupportedSetting, UserInputError
from pytest_rmqha.faults import membership
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.formats.haproxy.checks.logins import CHECK_USER_TAGS, MEMBER_TAG, WRITING_LOGIN_VARIABLE, find_login
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note
from pytest_rmqha.model.findings.problems import Symptom, blaming
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.rules.haproxy.check_needs import list_invented_logins
from pytest_rmqha.stack.node import Node

T = TypeVar("T")
DISC = "disc"
# Erlang that adds the administrator. It reads the password from a file, so that no command line holds it.
ADD_ADMIN = (
    '{ok, Password} = file:read_file("/run/rmqha/admin"), '
    f'Name = <<"{ADMIN}">>, '
    "Algorithm = rabbit_password_hashing_sha256, "
    "Hash = base64:encode(rabbit_password:hash(Algorithm, string:trim(Password))), "
    'User = #{name => Name, password_hash => Hash, hashing_algorithm => Algorithm, tags => <<"administrator">>}, '
    'rabbit_auth_backend_internal:put_user(User, <<"rmqha">>), '
    "ok."
)


def create_containers(stack: Parts) -> None:
    """Start the hosts and create the services on them, stopped. Raise ToolFailed if the network is not sealed."""
    _refuse_unfit_podman(stack)
    with_uplink = _create_uplink(stack)
    _create_hosts_and_services(stack, with_uplink=with_uplink)

    # The switch keeps the secrets for a later run that reuses the stack.
    secrets = json.dumps(asdict(stack.secrets))
    stack.engine.put(SWITCH, [FileToPut(SECRETS_FILE, secrets.encode(), 0o600)])
    stack.enter_network()
    copy_files(stack)


def _create_hosts_and_services(stack: Parts, *, with_uplink: bool) -> None:
    """Create the services while the hosts start. Their Compose project needs the disks and the file limits first."""
    composition = stack.composition
    with ThreadPoolExecutor(max_workers=2) as pool:
        hosts = pool.submit(composition.hosts.start, with_uplink=with_uplink)
        disks = pool.submit(_create_disks, stack)
        settle_limits(stack)
        disks.result()
        stack.project.create()
        hosts.result()
    misplaced = composition.hosts.list_misplaced(composition.placed)
    if misplaced:
        raise ToolFailed(f"Compose created {', '.join(misplaced)} outside the run's network, so nothing was started")


def settle_limits(stack: Parts) -> None:
    """Ask the engine which limits it grants, and note those of the user's that the copy has to lower."""
    composition = stack.composition
    probe = (stack.engine.client, stack.images["client"], stack.engine.helper_labels)
    composition.open_files = granted_limits(*probe)

    try_limit = functools.cache(functools.partial(is_granted, *probe))
    refused = {}
    for member in stack.topology.members:
        stated = read_ulimits(composition.source["services"][member.service])
        refused[member.service] = [name for name, limits in stated.items() if not try_limit(name, limits)]
        for name in refused[member.service]:
            text = f"the engine does not grant the ulimit {name}, so the copy has the engine's own"
            stack.notes.append(Note(ASSUMPTION, text, (member.service,)))
    composition.refused_ulimits = refused

    for balancer in stack.topology.balancers:
        stack.notes += note_changes(list_line_changes(stack, balancer, stack.config_files[balancer.service]))


def _create_uplink(stack: Parts) -> bool:
    """Create the Docker network if possible, and return whether it exists. Raise if services cannot do without it."""
    composition = stack.composition
    topology = stack.topology
    if not topology.is_sealed and composition.hosts.create_uplink(composition.addresses.machine):
        return True
    if composition.on_uplink:
        clashing = ", ".join(stack.engine.clashing_networks(topology.subnet))
        raise UserInputError(
            f"subnet of topology {topology.name}",
            f"{topology.subnet}, already used by {clashing}",
            f"a subnet that overlaps no other Docker network, for {', '.join(composition.on_uplink)}",
            "stop the other run (rmqha clean), remove that network, or give the topology another subnet",
        )
    return False


def _refuse_unfit_podman(stack: Parts) -> None:
    if not podman.is_podman(stack.engine.client):
        return
    try:
        podman.require_shared_identity(stack.engine.client, stack.images["client"], stack.engine.helper_labels)
    except ToolFailed as error:
        raise UnsupportedSetting(f"{error}. To do: {podman.REMEDY}") from None


def _create_disks(stack: Parts) -> None:
    """Create the brokers' disks. If the engine does not allow that, they keep their data in ordinary volumes."""
    try:
        if not stack.disks.obstacle:
            stack.disks.create(stack.disk_room)
    except ToolFailed as error:
        stack.disks.obstacle = str(error)
    stack.composition.disks = None if stack.disks.obstacle else stack.disks


def settle_disks(stack: Parts) -> None:
    """Cap the disks at the brokers' ``disk_free_limit`` plus their room, and sync what the first boot wrote.

    Otherwise a power cut could empty the Erlang cookie, which a cluster in production wrote long ago.
    """
    if stack.composition.disks is None:
        return
    limit = int(stack.nodes[0].evaluate(HIGHEST_LIMIT))
    if stack.configuration is stack.tested.configuration:
        stack.disks.sync(limit + stack.disk_room)
    else:  # a rollout follows, which may raise the limit, so the disks stay uncapped
        stack.disks.sync(None)
    stack.disks.obstacle = find_stray_data(stack.nodes, stack.disks)


def start_links(stack: Parts) -> None:
    """Start Toxiproxy, with a proxy for each distribution port in each direction between two brokers."""
    assert stack.proxies is not None
    stack.engine.start(TOXIPROXY)
    await_match(
        stack.proxies.version,
        bool,
        what="the Toxiproxy API",
        within=seconds(10),
        every=0.05,
        error=ToolFailed,
        ignore=(ToolFailed,),
    )

    proxies = []
    for link in stack.link_map:
        for port_name, port in stack.composition.get_ports(link).items():
            listen = f"{link.address}:{port}"
            upstream = f"{link.upstream}:{port}"
            proxies.append({"name": link.proxy(port_name), "listen": listen, "upstream": upstream, "enabled": True})
    stack.proxies.populate(proxies)


def require_proxied_ports(stack: Parts) -> None:
    """Raise UnsupportedSetting if a broker listens for its peers on another port, where no cut would affect them."""
    if not stack.link_map:
        return
    for node in stack.nodes:
        what = f"the distribution port of {node}"
        if not matches_in_time(node.dialled, lambda state: state == PortState.OPEN, what=what, within=seconds(10)):
            raise UnsupportedSetting(
                f"{node} does not listen for its peers on port {node.distribution_port}, which the run expected from "
                "its files. To do: set RABBITMQ_DIST_PORT to a literal number, and set that port nowhere else"
            )


def start_members(stack: Parts) -> None:
    """Start every service."""
    deployment = stack.configuration.deployment
    if deployment.allows_start_scripts:
        joining = [node for node in stack.nodes if _joins_by_script(deployment.services[node.service])]
        if len(joining) > 1:
            _start_in_turn(stack, joining)
    _start_services(stack)


def _start_services(stack: Parts, *services: str) -> None:
    """Let Compose start these services, or all. If it fails, add the reason that the containers show."""

    def check_boots() -> None:
        with contextlib.suppress(ToolFailed):
            raise_if_boots_keep_failing(stack, stack.nodes)

    try:
        stack.project.start(*services, check=check_boots)
    except StackNotUp as error:
        has_reason = bool(error.hosts)  # from check_boots
        if not has_reason:
            with contextlib.suppress(ToolFailed):
                diagnosis = diagnose_dependencies(stack)
                error.locations = diagnosis.locations
                error.findings = diagnosis.findings
        raise


def _start_in_turn(stack: Parts, joining: Sequence[Node]) -> None:
    """Start the brokers so that their scripts join one after another. Simultaneous joins can wedge Mnesia (3.10.8)."""
    _first_to_join, *held_back = joining
    _start_services(stack, *[node.service for node in stack.nodes if node not in held_back])
    for previous, node in itertools.pairwise(joining):
        is_done = functools.partial(_is_done_joining, stack, previous)
        # A time-out is no failure yet: the previous script may be waiting for the node that starts next.
        with contextlib.suppress(StackNotUp):
            await_match(
                is_done,
                bool,
                what=f"the start script of {previous}",
                within=seconds(90),
                error=StackNotUp,
                ignore=(ToolFailed,),
                extend=BootExtender([previous], stack.timeline),
            )
        _start_services(stack, node.service)


def _joins_by_script(service: Service) -> bool:
    commands = [str(service.settings.get(key)) for key in ("command", "entrypoint")]
    scripts = [file.text for file in service.files if file.is_script]
    return any("join_cluster" in text for text in commands + scripts)


def _is_done_joining(stack: Parts, node: Node) -> bool:
    """Return whether the broker listens and its start script has finished, or it has stopped and never will."""
    if node.state() != ServiceState.RUNNING:
        return True
    is_listening = dialling.probe(node.address, stack.services.amqp.port, 0.5) == PortState.OPEN
    return is_listening and not node.runs_start_script()


def record_restarts(stack: Parts) -> None:
    """Note failed boots on the timeline. The log audit reports only those that happen during a scenario."""
    for broker in stack.topology.brokers:
        count = len(ENDED.findall(stack.engine.logs(broker.service)))
        if count:
            stack.timeline.add(EventKind.NOTE, broker.service, f"restarted during bring-up (failed boots: {count})")


def join_manually(stack: Parts) -> bool:
    """Join each broker to the first disc node, or raise StackNotUp. Return whether the brokers were joined.

    Nothing is done unless the topology is joined by hand and every broker has booted on its own.
    """
    types = {broker.service: broker.node_type for broker in stack.topology.brokers}
    disc_nodes = [node for node in stack.nodes if types[node.service] == DISC]
    if not stack.topology.is_joined_by_hand or not disc_nodes or stack.links is None:
        return False

    first = disc_nodes[0]
    try:
        is_each_alone = all(membership.running_by_itself(node) == {node.name} for node in stack.nodes)
        if not is_each_alone:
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


def add_check_users(stack: Parts) -> None:
    """Create the users of HAProxy's health checks that an operator creates by hand, if a haproxy.cfg needs them."""
    configurations = [stack.configuration, stack.tested.configuration]
    if stack.upgrade_path is not None:
        configurations.append(stack.upgrade_path.target.files)

    api = stack.nodes[0].api
    if password := choose_check_password(configurations, stack.secrets):
        api.put_user(CHECK_USER, password, tags=choose_check_tags(configurations))
    for configuration in configurations:
        if login := configuration.undeclared_member_login:
            api.put_user(login.user, login.password, tags=MEMBER_TAG)
        for login in list_invented_logins(configuration):
            # The files do not show its rights, so it gets all that a check may need.
            api.put_user(login.user, login.password, tags="monitoring,policymaker")
            for vhost in api.get("vhosts"):
                api.put_permissions(vhost["name"], login.user)


def choose_check_password(configurations: Sequence[Configuration], secrets: Secrets) -> str | None:
    """Return the password that HAProxy first sends in ``${BROKER_CHECK}``, or None if no user is to be created.

    A deployment may set that variable itself. If it also declares the user, the run must show whether the two agree.
    """
    configuration = next(filter(_uses_check_variable, configurations), None)
    if configuration is None:
        return None
    own_login = find_login(configuration.balancers.values(), CHECK_USER)
    if own_login is None or configuration.deployment.uses_reference_files:
        return secrets.check

    own_secrets = replace(secrets, check=own_login.password)
    learn([own_secrets.check, own_secrets.basic_check])
    return None if ("user", CHECK_USER) in configuration.names else own_login.password


def choose_check_tags(configurations: Sequence[Configuration]) -> str:
    """Return the tags that the definitions give the user, so that a check which lacks a right fails in the copy too."""
    for configuration in configurations:
        for file in reversed(configuration.definitions):
            for user in read_definitions(file).get("users", ()):
                if user.get("name") == CHECK_USER:
                    tags = user.get("tags", "")
                    return ",".join(map(str, tags)) if isinstance(tags, list) else str(tags)
    return CHECK_USER_TAGS[CHECK_USER]


def _uses_check_variable(configuration: Configuration) -> bool:
    files = itertools.chain.from_iterable(configuration.balancers.values())
    return any(WRITING_LOGIN_VARIABLE in file.text for file in files)


def _await(probe: Callable[[], T], matches: Callable[[T], bool], what: str, within: Budget = seconds(60)) -> T:
    return await_match(probe, matches, what=what, within=within, error=StackNotUp, ignore=(ToolFailed,))


def _await_no_problems(find_problems: Callable[[], object], what: str, within: Budget = seconds(60)) -> None:
    """Wait until ``find_problems`` returns nothing. A time-out quotes its last result."""
    _await(find_problems, lambda problems: not problems, what, within)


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
    """Raise StackNotUp if the brokers have formed separate clusters, and blame the smaller group.

    The administrator was added on the first broker, so a broker that rejects this user is outside its cluster.
    """
    outside = [node.service for node in nodes if _rejects_admin(node)]
    if not outside or not nodes[0].answers():
        return
    inside = [node.service for node in nodes if node.service not in outside]
    minority = min(outside, inside, key=len)
    with blaming([Symptom.CLUSTER_FORMATION], minority):
        raise StackNotUp(
            f"timed out waiting for all brokers to join the cluster: a user that was added on {inside[0]} is "
            f"unknown on {', '.join(outside)}"
        )


def _rejects_admin(node: Node) -> bool:
    try:
        node.api.get("whoami")
    except Unauthorised:
        return True
    except (ToolFailed, KeyError):  # no answer, which says nothing about the user
        return False
    return False


def require_statistics(overviews: Mapping[str, Mapping[str, Any]], image: str) -> None:
    """Raise UserInputError if a broker's ``/api/overview`` shows that statistics are disabled.

    The run has turned them on wherever it knows the setting, so a script or an image's own file has done this.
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
    all_nodes = frozenset(node.name for node in stack.nodes)
    _await_cluster(stack, all_nodes, check)
    select_metadata_store(stack)
    _await_vhosts(stack, all_nodes)

    api = stack.nodes[0].api
    if stack.configuration.export is not None:
        _delete_guest_of_reference_config(stack)
        _import_export(stack, stack.configuration.export)
        _await_vhosts(stack, all_nodes)
    if stack.imported is not None:
        _prepare_import(stack, stack.imported)
        _import_export(stack, stack.imported)
        _await_vhosts(stack, all_nodes)

    for vhost in api.get("vhosts", 30):  # the steady state check queries their queues
        api.put_permissions(vhost["name"], ADMIN)


def _import_export(stack: Parts, file: ConfigFile) -> None:
    leftovers = stack.configuration.find_leftovers(file, stack.series.name)
    import_file(stack.nodes[0].api, file, stack.timeline, leftovers)


def _await_cluster(stack: Parts, all_nodes: frozenset[str], check: Callable[[], None]) -> None:
    """Wait until every broker sees all nodes. On failure, blame the brokers that see no majority."""
    views: dict[str, frozenset[str]] = {}

    def describe_incomplete_views() -> str:
        check()
        for node in stack.nodes:
            views[node.service] = node.running_peers()
        return "; ".join(f"{name} sees {format_value(view)}" for name, view in views.items() if view != all_nodes)

    def find_minority() -> Iterator[str]:
        # This generator runs only after a failure, so it reads the last views.
        for service, view in views.items():
            if len(view) <= len(all_nodes) / 2:
                yield service

    with blaming([Symptom.CLUSTER_FORMATION], find_minority()):
        _await_no_problems(describe_incomplete_views, "all brokers to join the cluster")


def _prepare_import(stack: Parts, file: ConfigFile) -> None:
    """Make the default user and the default vhost fit the definitions that are about to be imported."""
    __tracebackhide__ = True  # definitions hold passwords
    definitions = read_definitions(file)
    deployment = stack.configuration.deployment
    lists_every_user = bool(definitions.get("users")) and not deployment.is_imported_by_setup
    if lists_every_user and not deployment.uses_reference_files:
        _delete_guest(stack)

    entries = itertools.chain.from_iterable(definitions.values())
    if any(entry.get("vhost") == "/" for entry in entries):
        api = stack.nodes[0].api
        existing_vhosts = {vhost["name"] for vhost in api.get("vhosts")}
        if "/" not in existing_vhosts:
            api.put_vhost("/")  # a broker that loads definitions at boot creates no default vhost


def _delete_guest_of_reference_config(stack: Parts) -> None:
    """Delete the guest user that the reference rabbitmq.conf creates: the export decides whether it exists."""
    settings = find_file(stack.config_files[stack.nodes[0].service], CONF)
    own = stack.configuration.own
    if own is None or settings is None:
        return
    if not is_user_supplied(settings, own):
        _delete_guest(stack)


def _delete_guest(stack: Parts) -> None:
    """Delete the default user before an export is imported, which recreates it if the exporting cluster had it."""
    with contextlib.suppress(KeyError):
        stack.nodes[0].api.ask("DELETE", "users/guest", timeout=15)


class _StoppedVhost(NamedTuple):
    name: str
    node: str


def _list_stopped_vhosts(stack: Parts, all_nodes: frozenset[str]) -> list[_StoppedVhost]:
    stopped = []
    for vhost in stack.nodes[0].api.get("vhosts"):
        states = vhost.get("cluster_state", {})
        for node in sorted(all_nodes):
            if states.get(node) != "running":
                stopped.append(_StoppedVhost(vhost["name"], node))
    return stopped


def _await_vhosts(stack: Parts, all_nodes: frozenset[str]) -> None:
    """Wait until every vhost runs on every node; until then, queue declarations fail (seen on 3.8.9).

    When two brokers import the same definitions at once, one may never start a vhost (about 1 in 40 cold starts on
    3.10.8, more on 3.8). The configuration is not at fault, so the vhost is started explicitly.
    """
    api = stack.nodes[0].api

    def describe_stopped() -> list[str]:
        return [f"vhost {name} is not running on {node}" for name, node in _list_stopped_vhosts(stack, all_nodes)]

    what = "every vhost to start on every broker"
    try:
        _await_no_problems(describe_stopped, what, seconds(10))
    except StackNotUp:
        for name, node in _list_stopped_vhosts(stack, all_nodes):
            stack.timeline.add(EventKind.NOTE, node, f"vhost {name} did not start automatically; starting it")
            api.ask("POST", f"vhosts/{quote(name, safe='')}/start/{node}", timeout=20)
        _await_no_problems(describe_stopped, what, seconds(50))
