"""Infers which services of a Compose project are brokers, proxies and keepalived, and which are unrelated."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence

from pytest_rmqha.base.text.advice import Advice, advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.candidate import Candidate, mentions
from pytest_rmqha.importers.compose.members.mounts import is_within
from pytest_rmqha.importers.overrides import ANY_SERVICE, StatedRole, draft_roles
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import AMQP, MANAGEMENT

_ROLE_BY_LABEL = {
    "broker": StatedRole.BROKER,
    "balancer": StatedRole.PROXY,
    "proxy": StatedRole.PROXY,
    "client": StatedRole.IGNORE,
    "toxiproxy": StatedRole.IGNORE,
    "ignore": StatedRole.IGNORE,
}
_BROKER_FOLDERS = ("/etc/rabbitmq", "/var/lib/rabbitmq")
_BROKER_VARIABLES = ("RABBITMQ_ERLANG_COOKIE", "RABBITMQ_NODENAME", "ERLANG_COOKIE", "CLUSTER_WITH")

_SERVER_IMAGE = re.compile(r"rabbitmq[-_](?:server|management)")
"""Matches ``rabbitmq-server``, which is the name of the package, but also of the server in many RPC examples."""
_HINT_OF_BROKER = re.compile(r"rabbit|amqp|broker|(?<![a-z])r?mq(?![a-z])", re.IGNORECASE)
"""Matches in ``acme/rmq-node`` or ``mq1``. That is enough to ask the user, but not to assume a broker."""
_PROXY_IMAGE = re.compile(r"nginx|openresty|envoy|traefik|caddy|socat|proxy|balancer|gobetween")
"""Matches ``envoy`` or ``tcp-proxy``. A client also names a broker and its port, so the image must tell them apart."""
_JOB_COMMAND = re.compile(
    r"(?<![\w-])(?:rabbitmq(?:ctl|admin|-diagnostics|-plugins|-queues)|curl|wget|sleep|tail|chown)(?![\w-])"
)
"""Matches ``rabbitmqctl`` or ``sleep``: what a setup job or a toolbox runs from the broker's image."""
_SERVER_COMMAND = re.compile(r"rabbitmq-server|docker-entrypoint\.sh(?! +rabbitmq(?:ctl|admin))|supervisord")
"""Matches ``rabbitmq-server`` or a wrapper that starts it. A broker's script may run a job's commands as well."""
_BROKER_PORT = re.compile(r"\b1?5672\b")
"""Matches ``5672`` or ``15672``, on either side of a port mapping."""
_STREAM_BLOCK = re.compile(r"\bstream\s*\{")
"""Matches ``stream {``, with which nginx forwards TCP instead of serving HTTP."""


def find_brokers(services: Sequence[Candidate], roles: Mapping[str, str]) -> list[Candidate]:
    """Return the services that are stated to be brokers, or that have no stated role and look like one."""
    role_by_name = {service.name: read_stated_role(service, roles) for service in services}
    unstated = [service for service in services if not role_by_name[service.name]]
    names = {name for name, role in role_by_name.items() if role == StatedRole.BROKER}
    names.update(service.name for service in unstated if is_broker(service))

    # The name of an image is a weak sign. It counts only if no broker runs another image.
    broker_images = {service.image for service in services if service.name in names}
    for service in unstated:
        has_no_rival = not broker_images or service.image in broker_images
        if _SERVER_IMAGE.fullmatch(service.program) and has_no_rival and not _is_job(service):
            names.add(service.name)
    return [service for service in services if service.name in names]


def list_possible_brokers(services: Sequence[Candidate]) -> list[Candidate]:
    """Return the services whose image, or else whose name or port, suggests a broker that was not recognised."""
    servers = [service for service in services if not (service.is_tool or service.is_haproxy or _is_job(service))]
    if by_image := [service for service in servers if _HINT_OF_BROKER.search(service.program)]:
        return by_image
    return [service for service in servers if _HINT_OF_BROKER.search(service.name) or AMQP.port in service.ports]


def advise_broker_roles(services: Sequence[Candidate]) -> Advice:
    """Return the roles to state for services among which no broker was recognised."""
    if names := [service.name for service in list_possible_brokers(services)]:
        return advise(draft_roles(names, StatedRole.BROKER), when=f"if RabbitMQ runs in {format_list(names)}")
    return advise(draft_roles([ANY_SERVICE], StatedRole.BROKER), when="for each service that is a broker")


def read_stated_role(service: Candidate, roles: Mapping[str, str]) -> str:
    """Return the role that rmqha.yaml or else a label states, or ""."""
    if service.name in roles:
        return roles[service.name]
    label = service.body.get("labels", {}).get("rmqha.role")
    if label is None:
        return ""
    if str(label) not in _ROLE_BY_LABEL:
        what = f"label rmqha.role of service {service.name}"
        raise UserInputError(what, label, ", ".join(_ROLE_BY_LABEL), "correct the label")
    return _ROLE_BY_LABEL[label]


def is_broker(service: Candidate) -> bool:
    """Return whether the service runs a RabbitMQ server, as opposed to a client or a job that uses its image."""
    if service.is_tool or service.is_haproxy:
        return False
    return _contains_rabbitmq(service) and not _is_job(service)


def _contains_rabbitmq(service: Candidate) -> bool:
    if service.program == "rabbitmq" or service.image.startswith("rmqha/broker"):
        return True
    if "rabbitmq-server" in service.build_steps:
        return True
    if any(is_within(target, _BROKER_FOLDERS) for target in service.targets):
        return True
    if "rabbit" not in service.image:
        return False

    # An application's image may also be named after RabbitMQ, so it takes a second sign.
    has_broker_variable = any(variable in service.environment for variable in _BROKER_VARIABLES)
    has_broker_port = AMQP.port in service.ports or MANAGEMENT.port in service.ports
    has_broker_check = mentions(str(service.body.get("healthcheck")), ["rabbitmq-diagnostics", "rabbitmqctl"])
    return has_broker_variable or has_broker_port or has_broker_check or "management" in service.image


def _is_job(service: Candidate) -> bool:
    script = service.start_commands
    if not _JOB_COMMAND.search(script) or _SERVER_COMMAND.search(script):
        return False

    # A service that publishes a broker's port, or joins its own node, is a broker even if its command is wrong.
    publishes_broker_port = _BROKER_PORT.search(str(service.body.get("ports")))
    controls_other_node = mentions(script, ["-n", "--node"])
    joins_own_node = "hostname" in service.body and "rabbitmqctl join_cluster" in script and not controls_other_node
    return not publishes_broker_port and not joins_own_node


def is_proxy(service: Candidate, brokers: Sequence[Candidate], amqp_ports: Collection[int]) -> bool:
    """Return whether the service is a proxy for the brokers' AMQP ports.

    HAProxy or nginx without a readable configuration counts as one, so that it is not left out silently.
    """
    if service.is_haproxy:
        offers_amqp_port = any(port in amqp_ports for port in service.ports)
        return mentions(service.configuration, amqp_ports) or offers_amqp_port or not service.files

    has_proxy_program = _PROXY_IMAGE.search(service.program) or mentions(service.build_steps, ["nginx"])
    if not has_proxy_program or service.is_tool:
        return False

    configuration = service.configuration
    if any(mount["target"].endswith("/nginx.conf") for mount in service.missing_mounts):
        return True
    if not mentions(configuration, amqp_ports):
        return False
    return _STREAM_BLOCK.search(configuration) is not None or names_a_broker(service, brokers)


def names_a_broker(proxy: Candidate, brokers: Sequence[Candidate]) -> bool:
    """Return whether the proxy's configuration mentions the name or the address of any broker."""
    names = []
    for broker in brokers:
        names += [broker.hostname, *broker.aliases, *broker.addresses.values()]
    return mentions(proxy.configuration, names)


def is_keepalived(service: Candidate) -> bool:
    """Return whether the service has keepalived or its files, alone or beside a proxy."""
    is_installed = "keepalived" in service.program or mentions(service.build_steps, ["keepalived"])
    return is_installed or any("keepalived" in target for target in service.targets)
