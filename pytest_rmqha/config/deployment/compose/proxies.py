"""Prepares the proxies of a Compose project: HAProxy, HAProxy with keepalived, or an opaque TCP service."""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.config.compose.reader import SHIPPED_IMAGE_PREFIX
from pytest_rmqha.config.deployment.compose.roles import Candidate, rename_files, split_image
from pytest_rmqha.config.deployment.network import is_host_address, list_vips
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import Overrides
from pytest_rmqha.config.keepalived.parser import Statement
from pytest_rmqha.config.source.config_file import BALANCER_TARGETS, ConfigFile, find_file
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import AMQP, HAPROXY

OTHER_PORTS = (80, 443, 1883, 1936, 4369, 5552, 8404, 8883, 9000, 9090, 9901, 25672, 61613)
"""With the ranges in ``choose_entry_port``, the usual ports of HTTP and of RabbitMQ's other protocols."""
_PLAIN_COMMAND = re.compile(r"(?:exec )?((?:\S*/)?haproxy(?: [\w./-]+)*)")


def prepare_proxy(one: Candidate, service: Service, notes: Notes) -> tuple[Service, str]:
    """Return the service and its program, which is HAProxy only if options can be appended to its command."""
    if not one.is_haproxy:
        return service, one.program
    service, words = _name_haproxy_config(one, service), one.words
    if find_file(service.files, "haproxy.cfg") is None:
        if (
            split_image(one.image)[0].removeprefix("docker.io/library/") in (HAPROXY, "rmqha/balancer")
            and not one.start_script
        ):
            remedy = "mount it, or set the service's role to ignore under 'roles:' in rmqha.yaml"
            raise UserInputError(f"configuration of proxy {one.name}", "none", "a haproxy.cfg", remedy)
    elif words[1:2] == ["-c"] and len(words) == 3 and (plain := _PLAIN_COMMAND.fullmatch(words[2].strip())):
        return replace(service, settings={**service.settings, "entrypoint": [], "command": plain[1].split()}), HAPROXY
    elif one.start_script.strip() == " ".join(words) and "--" not in words:
        first = posixpath.basename(words[0]) if words else HAPROXY
        if first in (HAPROXY, "docker-entrypoint.sh") or first.startswith("-"):
            return service, HAPROXY
    reason = "is started by a script" if one.start_script else "has its configuration in its image"
    notes.assume(f"HAProxy {reason}, so it is tested as an opaque TCP service.", one.name)
    return service, "custom HAProxy"


def _name_haproxy_config(one: Candidate, service: Service) -> Service:
    targets = [file.target for file in service.files]
    named = re.findall(r"-f\s+[\"']?(/[^\s\"';]+)", one.start_script)
    inside = [at for at in targets if posixpath.dirname(at) in map(posixpath.normpath, named) and at.endswith(".cfg")]
    usual = ("/usr/local/etc/haproxy/haproxy.cfg", BALANCER_TARGETS["haproxy.cfg"])
    main = next((path for path in (*named, *inside, *usual) if path in targets), "")
    return rename_files(service, {main: "haproxy.cfg"})


def combine_with_keepalived(one: Candidate, service: Service, beside: Sequence[Service], notes: Notes) -> Service:
    """Return a service for our balancer image, with the files of HAProxy and of the keepalived ``beside`` it."""
    files = [file for part in (_name_haproxy_config(one, service), *beside) for file in part.files]
    main = {name: find_file(files, name) for name in BALANCER_TARGETS}
    if missing := [name for name, file in main.items() if file is None]:
        expected = "a haproxy.cfg and a keepalived.conf, mounted or copied by the Dockerfile"
        remedy = "mount the rendered file; a VIP is tested only with HAProxy and keepalived"
        raise UserInputError(f"files of proxy {one.name}", f"no {' and no '.join(missing)}", expected, remedy)
    copies: dict[str, ConfigFile] = {}
    for file in sorted(files, key=lambda file: file in main.values()):
        target = BALANCER_TARGETS[file.name] if file in main.values() else file.target
        copies[target] = ConfigFile(
            file.name, file.origin, target, file.content, 0o755 if file.is_script else file.mode
        )
    settings = {key: value for key, value in service.settings.items() if key in ("ulimits", "depends_on")}
    environment = {
        key: text for part in (*beside, service) for key, text in part.settings.get("environment", {}).items()
    }
    sentence = "HAProxy and keepalived run together from the balancer image, with the project's files but not its start command."
    notes.substitute(sentence, one.name)
    settings["environment"] = {**environment, **one.environment}
    return Service(settings=settings, files=tuple(copies.values()), restart=service.restart)


def find_vip(instances: Mapping[str, Sequence[Statement]], overrides: Overrides) -> str | None:
    """Return the VIP, if there is one. ``instances`` holds the VRRP statements of each proxy with keepalived."""
    stated = overrides.vip
    statements = [one for own in instances.values() for one in own]
    vips = sorted(filter(is_host_address, list_vips(statements)))
    if not instances and not stated:
        return None
    vip = stated or (vips[0] if len(vips) == 1 else "")
    if stated and vip not in vips:
        expected = f"a virtual address in a proxy's keepalived.conf ({', '.join(vips) or 'there is none'})"
        raise UserInputError(f"vip in {overrides.locate('vip')}", stated, expected, "correct or remove the key")
    if vip not in vips:
        remedy = "name the one that clients use with 'vip:' in rmqha.yaml" if vips else "write it in keepalived.conf"
        got = ", ".join(vips) or "none"
        raise UserInputError("virtual addresses in keepalived.conf", got, "one IPv4 address", remedy)
    return vip


def choose_proxy_image(services: Mapping[str, Service]) -> str:
    """Return the image of all proxies, or an empty text for ours."""
    images = {one.build.base if one.build else one.image: name for name, one in services.items()}
    if len(images) > 1:
        got = ", ".join(f"{image or 'HAProxy with keepalived'} ({name})" for image, name in images.items())
        remedy = "set the role of those that clients do not use to ignore, under 'roles:' in rmqha.yaml"
        raise UserInputError("images of the proxies", got, "one image for all proxies", remedy)
    return next((image for image in images if not image.startswith(SHIPPED_IMAGE_PREFIX)), "")


def choose_entry_port(one: Candidate, notes: Notes) -> int:
    """Return the port on which an opaque proxy most likely accepts AMQP."""
    excluded = {*OTHER_PORTS, *itertools.chain(range(8000, 8100), range(15600, 15700))}
    ports = [port for port in one.ports if port not in excluded]
    port = min(
        ports, key=lambda port: (port != AMQP.port, port == 5671, abs(port - AMQP.port) > 100), default=AMQP.port
    )
    notes.assume(f"clients connect to port {port}. If not, state 'entry_port:' in rmqha.yaml.", one.name)
    return port
