"""Rules for the containers of a Compose project: their data, names, restarts and cluster."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Container, Service, Storage
from pytest_rmqha.deployment.facts.data_folders import find_data_mount
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME, get_variable
from pytest_rmqha.formats.rabbitmq.removed_variables import list_removed_variables
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings import known_risks
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.topology import BY_OPERATOR
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import (
    DATA_VOLUME,
    HOSTNAME,
    compose_project,
)
from pytest_rmqha.rules.engine.examples import Example, rabbitmq_conf
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import (
    BROKERS,
    advise_new_cluster,
    locate_brokers,
    make_place,
    once_per_deployment,
    select_broker_containers,
)
from pytest_rmqha.rules.rabbitmq.boot import BOOTS_ALONE, FORCE_BOOT, FORCED_BOOT_SYMPTOMS
from pytest_rmqha.rules.rabbitmq.certainty import BRANCH, is_mnesia_cluster, reaches_at_each_restart

_STORAGE_PHRASES = {
    Storage.ANONYMOUS: "an anonymous volume, so 'docker compose down' and 'up' lose",
    Storage.CONTAINER: "its container, so 'docker compose down' and 'up' lose",
    Storage.TMPFS: "a tmpfs, so every stop of its container loses",
}
_OFFICIAL_ENTRYPOINT = "docker-entrypoint.sh"
_FIXED_NODE_NAME = re.compile(r"[^@]*@[^$`]+")
"""Matches ``rabbit@mq1``, but neither ``rabbit`` nor ``rabbit@$HOSTNAME``."""
_RESET = re.compile(r"^[^#\n]*?\brabbitmqctl(?: -\S+(?: \S+@\S+)?){0,4} (?:force_)?reset\b", re.MULTILINE)
"""Matches ``rabbitmqctl -n rabbit@mq2 reset`` outside a comment."""
_DELETION = re.compile(r"^[^#\n]*?\brm -\w*[rR]\w* /var/lib/rabbitmq/(?:mnesia/?\*?|\*)(?![^\s;&])", re.MULTILINE)
"""Matches ``rm -rf /var/lib/rabbitmq/mnesia/*``, but not the removal of one file in that folder."""
_FORCED_BOOT = re.compile(
    r"^(?![ \t]*(?:echo|printf)\s[^;&>\n]*$)[^#\n]*?"
    r"(?:\brabbitmqctl(?: -\S+(?: \S+@\S+)?){0,4} force_boot|(?:\btouch\s|>)[^;&|\n]{0,200}/force_load)\b",
    re.MULTILINE,
)
"""Matches ``rabbitmqctl force_boot`` and ``touch "$db/force_load"`` outside a comment."""
_WAITS_FOREVER = re.compile(r"\b(?:tail -[fF] [^\s&]+|sleep infinity)\s*\Z")
"""Matches ``tail -f /dev/null`` as the last command."""


def _name_unread(container: Container, variable: str) -> str:
    """Return what may set one of the broker's variables without the files showing its value."""
    if container.unread_image:
        return f"the image {container.unread_image}"
    return "what its start script exports" if re.search(rf"{variable}\w*=", container.start_script) else ""


@finder_rule(
    id="deployment.data-not-kept",
    title="The brokers' data is lost with their containers",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message="a broker whose data is in no named volume or host folder starts empty after 'docker compose down'",
    fix=advise_new_cluster("give each broker a named volume or a host folder for its data"),
    example=Example(before=compose_project(HOSTNAME), after=compose_project(HOSTNAME, DATA_VOLUME)),
)
@once_per_deployment
def find_data_not_kept(files: Configuration, _: Context) -> Iterator[Place]:
    for name, container in select_broker_containers(files).items():
        mount = find_data_mount(files, name)
        if mount.storage is Storage.LASTING:
            continue
        target = container.data_target if mount.folder.is_relative_to(BROKER_HOME) else mount.folder.parent
        detail = f"the broker keeps {target} in {_STORAGE_PHRASES[mount.storage]} all its messages, queues and users"
        # Wherever an unknown image keeps its data, it needs a volume for it.
        has_other_volume = not container.sources.keys().isdisjoint(files.deployment.services[name].volumes)
        unread = _name_unread(container, "MNESIA_") if has_other_volume else ""
        yield make_place(container.line, name, detail, unread=unread)


@finder_rule(
    id="deployment.changing-node-name",
    title="A recreated broker does not find its data",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message="a broker keeps its data under its node name, which by default has the container's id",
    fix=advise_new_cluster("give each broker's service a hostname"),
    example=Example(before=compose_project(DATA_VOLUME), after=compose_project(HOSTNAME, DATA_VOLUME)),
)
@once_per_deployment
def find_changing_node_names(files: Configuration, _: Context) -> Iterator[Place]:
    for name, container in select_broker_containers(files).items():
        variables = dict(files.topology.member(name).environment)
        node_name = get_variable("NODENAME", files.members[name], variables).value
        if not container.has_hostname and not _FIXED_NODE_NAME.fullmatch(node_name):
            unread = _name_unread(container, "NODENAME")
            yield make_place(container.line, name, known_risks.CHANGING_NODE_NAME, unread=unread)


def _group_by_volume(files: Configuration) -> list[list[str]]:
    """Return each group of brokers that keep their data in one volume. In a swarm, every host has its own."""
    groups: dict[tuple[str, str], list[str]] = {}
    for name, container in select_broker_containers(files).items():
        source = container.sources.get(find_data_mount(files, name).target)
        if source and not container.is_in_swarm:
            groups.setdefault((container.server, source), []).append(name)
    return [names for names in groups.values() if len(names) > 1]


def _share_node_folder(files: Configuration, names: list[str]) -> bool:
    mounts = [find_data_mount(files, name) for name in names]
    return len({mount.folder.relative_to(mount.target) for mount in mounts}) < len(names)


_SHARED_VOLUME = "volumes: [./data:/var/lib/rabbitmq]"
_FIXED_FOLDER = "environment: {RABBITMQ_MNESIA_DIR: /var/lib/rabbitmq/node}"


@finder_rule(
    id="deployment.shared-data-folder",
    title="Brokers overwrite each other's data",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message="brokers that use one data folder overwrite each other's files",
    fix=advise_new_cluster("give each broker a volume of its own"),
    example=Example(
        before=compose_project(_FIXED_FOLDER, _SHARED_VOLUME), after=compose_project(_FIXED_FOLDER, DATA_VOLUME)
    ),
)
@once_per_deployment
def find_shared_data_folders(files: Configuration, _: Context) -> Iterator[Place]:
    for names in _group_by_volume(files):
        if _share_node_folder(files, names):
            detail = f"{format_list(names)} use the same data folder, and overwrite each other's files"
            yield make_place(files.deployment.containers[names[0]].line, names[0], detail)


@finder_rule(
    id="deployment.shared-volume",
    title="All replicas are in one volume",
    claims={Certainty.RISK: always},
    message="replicas that are in one volume are lost together",
    fix="Stop the brokers, and move each one's folder, with a copy of .erlang.cookie, to a volume of its own.",
    example=Example(before=compose_project(_SHARED_VOLUME), after=compose_project(DATA_VOLUME)),
)
@once_per_deployment
def find_shared_volumes(files: Configuration, _: Context) -> Iterator[Place]:
    for names in _group_by_volume(files):
        if not _share_node_folder(files, names):
            detail = f"{format_list(names)} keep their data in one volume; if it is lost, so are all their replicas"
            yield make_place(files.deployment.containers[names[0]].line, names[0], detail)


@finder_rule(
    id="deployment.no-restart-policy",
    title="A container stays down after a crash",
    claims={Certainty.RISK: always},
    message="a container without a restart policy stays down after a crash or a reboot",
    fix=f"{remedies.ONCE_DATA_LASTS}, add 'restart: unless-stopped' to the service.",
    example=Example(before=compose_project(), after=compose_project("restart: unless-stopped")),
)
@once_per_deployment
def find_missing_restart_policies(files: Configuration, _: Context) -> Iterator[Place]:
    detail = "without a restart policy, the container stays down after a crash or a reboot, unless something starts it"
    for name, container in files.deployment.containers.items():
        if files.deployment.services[name].restart == "no" and not container.is_in_swarm:
            yield make_place(container.line, name, detail)


@finder_rule(
    id="deployment.different-cookies",
    title="The brokers have different Erlang cookies",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always},
    message="brokers whose Erlang cookies differ cannot form a cluster",
    fix=f"{remedies.ONCE_DATA_LASTS}, give them all the same Erlang cookie.",
    example=Example(
        before=compose_project("environment: {RABBITMQ_ERLANG_COOKIE: example-for-SERVICE}"),
        after=compose_project("environment: {RABBITMQ_ERLANG_COOKIE: example-for-all}"),
    ),
)
@once_per_deployment
def find_different_cookies(files: Configuration, _: Context) -> Iterator[Place]:
    brokers = select_broker_containers(files)
    if len(brokers) < 2 or files.deployment.needs_cookie:
        return
    counts = Counter(container.cookie for container in brokers.values() if container.cookie)
    usual_cookie = max(counts, key=counts.__getitem__, default="")
    sharing_brokers = {name for names in _group_by_volume(files) for name in names}
    for name, container in brokers.items():
        if container.cookie and container.cookie != usual_cookie:
            yield make_place(container.line, name, f"{name} cannot join its peers, because their Erlang cookies differ")
        elif container.cookie == "" and name not in sharing_brokers:
            detail = "the broker is given no Erlang cookie, so it makes its own, and cannot form a cluster"
            unread = "the content of its volume" if BROKER_HOME in container.sources else ""
            yield make_place(container.line, name, detail, unread=unread)


def _may_replace_entrypoint(service: Service) -> bool:
    build = service.build
    if build and ("rabbit" not in build.base or "entrypoint" in build.dockerfile.lower()):
        return True
    return "entrypoint" in service.settings or any(file.name == _OFFICIAL_ENTRYPOINT for file in service.files)


@finder_rule(
    id="deployment.removed-variable",
    title="The brokers' image refuses a variable",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always},
    message="the official image, since 3.9, exits if a variable that it no longer supports is set",
    fix="Move the setting to rabbitmq.conf, and remove the variable.",
    fix_variants={
        remedies.ERLANG_TERMS: "Move the setting to the brokers' Erlang terms, and remove the variable.",
    },
    source="docker-entrypoint.sh of the official image",
    example=Example(
        before=compose_project("environment: {RABBITMQ_VM_MEMORY_HIGH_WATERMARK: '0.6'}"), after=compose_project()
    ),
)
@once_per_deployment
def find_removed_variables(files: Configuration, context: Context) -> Iterator[Place]:
    series = context.stack.series
    if series and not releases.IMAGE_KEEPS_SETTINGS.is_in(series.name):
        return
    for name, container in select_broker_containers(files).items():
        removed = list_removed_variables(dict(files.topology.member(name).environment))
        if not removed:
            continue
        detail = f"since 3.9, the official image refuses to start with {format_list(removed)}"
        if not _may_replace_entrypoint(files.deployment.services[name]):
            unread = f"the image {container.unread_image}" if container.unread_image else ""
            yield make_place(container.line, name, detail, unread=unread)
        elif _OFFICIAL_ENTRYPOINT in container.start_script:
            yield make_place(container.line, name, detail, unread="what its own entrypoint does with variables")


@finder_rule(
    id="deployment.brokers-not-joined",
    title="Nothing joins the brokers into one cluster",
    harm=Severity.INCONSISTENCY,
    claims={Certainty.RISK: always},
    message="brokers that nothing joins are separate clusters, each with queues of its own",
    fix=(
        "List the brokers' node names in cluster_formation.classic_config.nodes before their first start. "
        f"{remedies.JOINING_ERASES}"
    ),
    fix_variants={
        remedies.ERLANG_TERMS: f"{remedies.LIST_NODES_IN_TERMS} {remedies.JOINING_ERASES}",
    },
    example=Example(
        before=compose_project(HOSTNAME),
        after=compose_project(HOSTNAME, "volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]")
        | rabbitmq_conf(*(f"cluster_formation.classic_config.nodes.{n} = rabbit@rmq{n}" for n in (1, 2, 3))),
    ),
)
@once_per_deployment
def find_brokers_not_joined(files: Configuration, context: Context) -> Iterator[Place]:
    brokers = select_broker_containers(files)
    if len(brokers) < 2 or files.topology.joined_by != BY_OPERATOR:
        return
    has_join_command = any("join_cluster" in line.text for line in files.deployment.setup_commands)
    if not has_join_command and not any(container.names_peer for container in brokers.values()):
        detail = "no setting or script joins the brokers; unless that is done by hand, each has queues of its own"
        yield make_place(locate_brokers(files), BROKERS, detail, unread=context.member.unread_settings)


@finder_rule(
    id="deployment.data-erased-at-start",
    title="A container erases its broker's data at each start",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message="a broker that is reset at each start loses its messages and its replicas of quorum queues",
    fix="Remove that command, and form the cluster with peer discovery.",
    example=Example(
        before=compose_project("command: sh -c 'rm -rf /var/lib/rabbitmq/mnesia; rabbitmq-server'"),
        after=compose_project(),
    ),
)
@once_per_deployment
def find_data_erased_at_start(files: Configuration, _: Context) -> Iterator[Place]:
    """Leave a reset in a script file to rabbitmq.reset-at-start, which knows its line."""
    detail = "the start command resets the broker or deletes its data, so each restart loses its messages and replicas"
    for name, container in select_broker_containers(files).items():
        erasure = _RESET.search(container.command) or _DELETION.search(container.start_script)
        if erasure and not BRANCH.search(erasure.string[: erasure.end()]):
            yield make_place(container.line, name, detail)


@finder_rule(
    id="deployment.command-forces-boot",
    part_of=FORCE_BOOT,
    harm=Severity.LOSS,
    pattern=r".*\bforce_(boot|load)\b",
    rank=1,
    symptoms=FORCED_BOOT_SYMPTOMS,
    claims={Certainty.DEFECT: is_mnesia_cluster},
    message=BOOTS_ALONE,
    example=Example(
        before=compose_project("command: sh -c 'rabbitmqctl force_boot; exec rabbitmq-server'"), after=compose_project()
    ),
)
@once_per_deployment
def find_boot_forced_by_command(files: Configuration, _: Context) -> Iterator[Place]:
    """Leave a script file to rabbitmq.force-boot, which knows its line."""
    for name, container in select_broker_containers(files).items():
        forcing = _FORCED_BOOT.search(container.command)
        if forcing is None:
            continue
        place = make_place(_locate_forcing(container), name, f"the start command forces the boot: {BOOTS_ALONE}")
        if reaches_at_each_restart(container.command[: forcing.end()]):
            yield place
        else:
            yield replace(place, depends_on="whether the command gets that far at a restart")


def _locate_forcing(container: Container) -> SourceLine:
    """Return the line of the Compose file that forces the boot, preferably the service's own, or else its heading."""
    heading = container.line
    lines = [SourceLine(heading.file, number, text) for number, text in heading.file.bare_lines]
    forcing_lines = [line for line in lines if _FORCED_BOOT.search(line.text)]
    later_lines = [line for line in forcing_lines if line.number >= heading.number]
    return next(iter([*later_lines, *forcing_lines]), heading)


@finder_rule(
    id="deployment.broker-in-background",
    title="A container outlives its crashed broker",
    claims={Certainty.RISK: always},
    message="a container that outlives its broker is not restarted when the broker crashes",
    fix=(
        f"{remedies.ONCE_DATA_LASTS}, run rabbitmq-server as the main process, and form the cluster with peer "
        "discovery."
    ),
    example=Example(
        before=compose_project("command: sh -c 'rabbitmq-server -detached; sleep infinity'"), after=compose_project()
    ),
)
@once_per_deployment
def find_brokers_in_background(files: Configuration, _: Context) -> Iterator[Place]:
    detail = "the start script ends by waiting forever, so if the broker crashes, its container is not restarted"
    for name, container in select_broker_containers(files).items():
        if _WAITS_FOREVER.search(container.start_script):
            yield make_place(container.line, name, detail)
