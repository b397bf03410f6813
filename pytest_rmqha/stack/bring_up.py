"""The steps of a bring-up, in their order: files are copied in, links stand, brokers listen, we are let in, queues are made."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import quote

from pytest_rmqha.adapters.archives import FileToPut
from pytest_rmqha.adapters.haproxy import OWN_FILE, own_page
from pytest_rmqha.adapters.route import refuse_unreachable
from pytest_rmqha.config.keepalived.parser import read
from pytest_rmqha.config.loading.origin import CONF, is_own, named
from pytest_rmqha.config.rabbitmq.definitions import definitions_of
from pytest_rmqha.config.source.config_file import ConfigFile, further_files
from pytest_rmqha.errors import StackNotUp, ToolFailed, UserInputError
from pytest_rmqha.expectations.line import KHEPRI, KHEPRI_FLAG, MNESIA
from pytest_rmqha.expectations.problems import Measure, blaming
from pytest_rmqha.stack.accounts import ADMIN, CHECK_USER
from pytest_rmqha.stack.definitions import import_file
from pytest_rmqha.stack.member_setup import Member, fill_in
from pytest_rmqha.stack.network import require_isolation
from pytest_rmqha.stack.override import DATA, TOXIPROXY_HOST, host_of, proxies_for
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.waiting import Budget, await_match, seconds

BROKER_USER = "rabbitmq"
CHECK_VARIABLE = b"${BROKER_CHECK}"
ADD_ADMIN = (
    '{ok, P} = file:read_file("/run/rmqha/admin"), U = <<"' + ADMIN + '">>, '
    'ok = rabbit_auth_backend_internal:add_user(U, string:trim(P), <<"rmqha">>), '
    'ok = rabbit_auth_backend_internal:set_tags(U, [administrator], <<"rmqha">>), ok.'
)


def refuse_clash(stack: Parts) -> None:
    """UserInputError when somebody else has the subnet; nothing of this run is on the engine yet."""
    clashing = stack.engine.clashing_networks(stack.topology.subnet)
    if clashing:
        raise UserInputError(
            f"subnet of topology {stack.topology.name}",
            f"{stack.topology.subnet}, taken by {', '.join(clashing)}",
            "a subnet that no network on this engine overlaps",
            "end the other run (rmqha clean), remove that network, or give the topology another subnet",
        )


def check_network(stack: Parts) -> None:
    """Refuse a network that is not isolated, or that would drop the balancers' VRRP. No container has started yet."""
    (name,) = stack.engine.container(stack.nodes[0].service).attrs["NetworkSettings"]["Networks"]
    balancers = stack.configuration.balancers.values()
    multicast = any(not any(line.text.startswith("unicast_peer") for line in read(its).lines) for its in balancers)
    require_isolation(stack.engine.client.networks.get(name).attrs, stack.topology, needs_multicast=multicast)


def copy_files(stack: Parts, only: Collection[str] | None = None) -> None:
    """Each member's configuration and secrets into its container, which need not have run yet; ``only`` these members'."""
    for broker in stack.topology.brokers:
        if only is None or broker.service in only:
            fill_broker(stack, broker.service, stack.config_files[broker.service])
    for balancer in stack.topology.balancers:
        if only is None or balancer.service in only:
            known = {
                "STATS_USER": "stats",
                "STATS_PASSWORD": stack.secrets.statistics,
                "BROKER_CHECK": stack.secrets.basic_check,
                "EXTRAOPTS": f"'{' '.join([*further_files(stack.config_files[balancer.service]), '-f', OWN_FILE])}'",
            }
            statistics = "".join(f"{name}={value}\n" for name, value in known.items())
            page = own_page("stats", stack.secrets.statistics)
            secrets = [
                FileToPut("/etc/keepalived/auth_pass.conf", f"auth_pass {stack.secrets.vrrp}\n".encode(), 0o600),
                FileToPut("/etc/default/haproxy", statistics.encode(), 0o600),
                FileToPut(OWN_FILE, page.encode(), 0o600),
            ]
            _copy(stack, balancer, secrets, stack.config_files[balancer.service])


def fill_broker(stack: Parts, service: str, files: Sequence[ConfigFile]) -> None:
    """Its configuration, the run's cookie and the password of our own user into the container."""
    uid, gid = owner_of_data(stack, service)
    secrets = [
        FileToPut(f"{DATA}/.erlang.cookie", stack.secrets.cookie.encode(), 0o400, uid, gid),
        FileToPut("/run/rmqha/admin", stack.secrets.admin.encode(), 0o444),
    ]
    _copy(stack, stack.topology.member(service), secrets, files)


def owner_of_data(stack: Parts, service: str) -> tuple[int, int]:
    """As whom the broker of this container runs."""
    return ids_of(BROKER_USER, stack.engine.read(service, "/etc/passwd").decode(errors="replace"))


def ids_of(user: str, passwd: str) -> tuple[int, int]:
    """A user's numbers in an image (rabbitmq: 999 in official ones, 100 in their Alpine variant, about 100 in ours).

    Root's where the image has no such user: its start script then has to see to the cookie itself.
    """
    for line in passwd.splitlines():
        name, *fields = line.split(":")
        if name == user and len(fields) >= 3 and fields[1].isdigit() and fields[2].isdigit():
            return int(fields[1]), int(fields[2])
    return 0, 0


def _copy(stack: Parts, member: Member, secrets: Sequence[FileToPut], files: Sequence[ConfigFile]) -> None:
    service, engine = member.service, stack.engine
    engine.put(service, [*secrets, *(FileToPut(f.target, f.content, f.mode) for f in files)])  # theirs win
    fill_in(member, files, lambda path: engine.holds(service, path), lambda more: engine.put(service, more))


def start_links(stack: Parts) -> None:
    assert stack.proxies is not None
    stack.project.start("rmqha-toxiproxy")
    refuse_unreachable(stack.engine, "rmqha-toxiproxy", host_of(stack.topology, TOXIPROXY_HOST), 8474)
    prefix = stack.topology.subnet.split("/")[1]
    # The gateway forwards nothing, but it answers: check scripts ping it.
    addresses = [*(link.address for link in stack.link_map), stack.topology.gateway]
    script = "\n".join(f"ip addr add {address}/{prefix} dev eth0" for address in addresses) + "\nip -4 -o addr show"
    answer = stack.engine.in_network_of("rmqha-toxiproxy", stack.images["balancer"], script)
    missing = [address for address in addresses if f"{address}/" not in answer.out]
    if answer.code != 0 or missing:
        raise ToolFailed(f"the link proxies' addresses could not be set ({missing}): {answer.err.strip()[:300]}")
    await_match(
        stack.proxies.version,
        bool,
        what="toxiproxy's API",
        within=seconds(10),
        every=0.05,
        error=ToolFailed,
        ignore=(ToolFailed,),
    )
    stack.proxies.populate(proxies_for(stack.link_map))


def add_admin(stack: Parts) -> None:
    stack.engine.must(stack.nodes[0].service, "rabbitmqctl", "eval", ADD_ADMIN)


def add_check_user(stack: Parts) -> None:
    """Whom a balancer's check asks the brokers as, where its haproxy.cfg has ``${BROKER_CHECK}``."""
    if any(CHECK_VARIABLE in file.content for files in stack.configuration.balancers.values() for file in files):
        stack.nodes[0].api.put_user(CHECK_USER, stack.secrets.check, tags="policymaker")


def await_statistics(stack: Parts) -> None:
    """Every broker counts and tells; UserInputError where its image or its configuration has that switched off."""
    overviews = await_match(
        lambda: {str(node): node.api.get("overview") for node in stack.nodes},
        bool,
        what="the overview of every broker",
        within=seconds(60),
        error=StackNotUp,
        ignore=(ToolFailed, KeyError),
    )
    refuse_without_statistics(overviews, stack.images["broker"])


def refuse_without_statistics(overviews: Mapping[str, Mapping[str, Any]], image: str) -> None:
    """``overviews``: broker -> its /api/overview. Official images without -management set this in conf.d, which wins
    over rabbitmq.conf; /api/nodes then names no partition and no alarm, and every one would go unseen.
    """
    silent = [broker for broker, overview in overviews.items() if overview.get("disable_stats")]
    if silent:
        raise UserInputError(
            "statistics of the management API",
            f"switched off on {', '.join(silent)} (image {image})",
            "brokers that report partitions, alarms and queue lengths: without them nothing can be judged",
            "take the -management variant of the image, or switch them on in advanced.config: "
            "[{rabbitmq_management_agent, [{disable_metrics_collector, false}]}]",
        )


def import_topology(stack: Parts, check: Callable[[], None] = lambda: None) -> None:
    """A quorum queue that is declared before all nodes have joined keeps too few replicas: wait, then import.

    ``check`` runs before each poll and may raise to end the wait.
    """
    everybody = frozenset(n.name for n in stack.nodes)
    views: dict[str, frozenset[str]] = {}

    def incomplete_views() -> str:
        check()
        views.update((node.service, node.running_peers()) for node in stack.nodes)
        return "; ".join(f"{name} sees {', '.join(sorted(view))}" for name, view in views.items() if view != everybody)

    in_a_minority = (n.service for n in stack.nodes if 2 * len(views.get(n.service, everybody)) <= len(everybody))
    with blaming([Measure.FORMED], in_a_minority):
        await_match(
            incomplete_views,
            lambda found: not found,
            what="every broker seeing every broker",
            within=seconds(60),
            error=StackNotUp,
            ignore=(ToolFailed,),
        )
    settle_store(stack)
    _await_vhosts(stack, everybody)
    api = stack.nodes[0].api
    if stack.configuration.export is not None:
        _delete_guest_of_the_reference(stack)
        import_file(api, stack.configuration.export, stack.timeline)
        _await_vhosts(stack, everybody)
    if stack.imported is not None:
        entries = (entry for section in definitions_of(stack.imported).values() for entry in section)
        if any(entry.get("vhost") == "/" for entry in entries) and "/" not in {v["name"] for v in api.get("vhosts")}:
            api.put_vhost("/")  # a broker that loads definitions at boot creates no default vhost
        import_file(api, stack.imported, stack.timeline)
    for vhost in api.get("vhosts", 30):  # queues are asked whether they answer
        api.put_permissions(vhost["name"], ADMIN)


def _delete_guest_of_the_reference(stack: Parts) -> None:
    """Our rabbitmq.conf creates guest once it no longer loads definitions. The export alone decides whether that user exists."""
    settings = named(stack.config_files[stack.nodes[0].service], CONF)
    if stack.own is not None and settings is not None and not is_own(settings, stack.own):
        with contextlib.suppress(KeyError):
            stack.nodes[0].api.ask("DELETE", "users/guest", timeout=15)


def settle_store(stack: Parts) -> None:
    """Every broker on the metadata store that this run judges; every broker sees every broker already.

    A blank broker of 4.0 or 4.1 begins on Mnesia, and its cluster is moved to Khepri as an operator does it: the flag takes all
    members at once, and is refused while one is missing (enable_feature_flag_command.ex of v4.0.5; 4.0 and 4.1 want to be
    told that it is meant, as --experimental). UserInputError where files or image have chosen the other store by themselves.
    """
    line = stack.line
    if len(line.stores) == 1:
        return
    if line.store == KHEPRI and not line.store_is_by_default and _stores(stack) != {KHEPRI}:
        first = stack.nodes[0].service
        stack.engine.must(first, "rabbitmqctl", "enable_feature_flag", "--experimental", KHEPRI_FLAG)
    found = await_match(
        lambda: _stores(stack),
        lambda stores: len(stores) == 1,
        what="every broker on the same metadata store",
        within=seconds(60),
        error=StackNotUp,
        ignore=(ToolFailed,),
    )
    if found != {line.store}:
        raise UserInputError(
            "metadata store of the brokers",
            f"{', '.join(found)}, once they run",
            f"{line.store}, {'the default of' if line.store_is_by_default else 'as was asked for with'} RabbitMQ {line.name}",
            f"add --rmq-store={', '.join(found)}, or correct what the files or the image say of the feature flag {KHEPRI_FLAG}",
        )


def _stores(stack: Parts) -> set[str]:
    """As each broker says. While the cluster moves, its flag is in no state, and it counts as on the old one."""
    return {_store_of(node.api.get("feature-flags")) for node in stack.nodes}


def _store_of(flags: Sequence[Mapping[str, Any]]) -> str:
    is_on = any(flag.get("name") == KHEPRI_FLAG and flag.get("state") == "enabled" for flag in flags)
    return KHEPRI if is_on else MNESIA


def other_files(stack: Parts, member: str) -> list[str]:
    """Paths in a member's container whose content is not what this run's configuration has there."""
    return [f.target for f in stack.config_files[member] if stack.engine.read(member, f.target) != f.content]


def refuse_other_files(stack: Parts) -> None:
    """UserInputError when a member runs on something else than it was given: its image's start script wrote over it."""
    members = list(stack.config_files)
    with ThreadPoolExecutor(max_workers=len(members)) as pool:  # one after the other: 1.3 s
        found = dict(zip(members, pool.map(lambda member: other_files(stack, member), members), strict=True))
    for member, other in found.items():
        if other:
            raise UserInputError(
                f"configuration of {member}",
                f"other content at {', '.join(other)} once it runs",
                "the files that it was given, byte for byte",
                "take an image, an entrypoint and a command that leave them as they are",
            )


def _await_vhosts(stack: Parts, everybody: frozenset[str]) -> None:
    """A vhost's process starts on each node by itself; a queue declared before that is refused (seen on 3.8.9).

    Two brokers that import the same definitions at the same moment may leave one of them without it for good (once in some
    forty cold starts of 3.10.8, more often on 3.8). That is no fault of the files: the broker is told to start it.
    """
    api = stack.nodes[0].api

    def not_running() -> list[tuple[str, str]]:
        return [
            (vhost["name"], node)
            for vhost in api.get("vhosts")
            for node in sorted(everybody)
            if vhost.get("cluster_state", {}).get(node) != "running"
        ]

    def wait(within: Budget) -> None:
        await_match(
            not_running,
            lambda found: not found,
            what="every vhost running on every broker",
            within=within,
            error=StackNotUp,
            ignore=(ToolFailed,),
        )

    try:
        wait(seconds(10))
    except StackNotUp:
        for name, node in not_running():
            stack.timeline.add("note", node, f"its vhost {name} did not start by itself and is started")
            api.ask("POST", f"vhosts/{quote(name, safe='')}/start/{node}", timeout=20)
        wait(seconds(50))
