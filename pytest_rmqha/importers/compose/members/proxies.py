"""Prepares the proxies of a Compose project: HAProxy, HAProxy with keepalived, or an opaque TCP service."""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.base.text.advice import (
    Advice,
    Draft,
    advise,
)
from pytest_rmqha.deployment.deployment import Service, StandIn
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, ConfigFile, find_file
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.shell.shell_syntax import read_shell_call
from pytest_rmqha.importers.common.network import is_host_address, list_vips
from pytest_rmqha.importers.compose.candidate import Candidate, split_image
from pytest_rmqha.importers.compose.container_settings import ENGINE_SOCKETS, SHIPPED_IMAGE_PREFIX
from pytest_rmqha.importers.compose.members.mounts import EXECUTABLE_MODE
from pytest_rmqha.importers.compose.members.service import rename_files
from pytest_rmqha.importers.compose.roles import is_keepalived, names_a_broker
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import HAPROXY_VERSION, Overrides, StatedRole, draft_roles
from pytest_rmqha.model.haproxy_series import MOVING_TAGS, NEWEST_PACKAGED
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import AMQP, HAPROXY

AMQPS_PORT = 5671
OTHER_PORTS = (80, 443, 1883, 1936, 4369, 5552, 8404, 8883, 9000, 9090, 9901, 25672, 61613)
"""The usual ports of HTTP, of the proxies' own statistics, and of RabbitMQ's other protocols."""
HTTP_PORTS = range(8000, 8100)
WEB_PLUGIN_PORTS = range(15600, 15700)
NEARBY_PORT_DISTANCE = 100
"""A proxy that cannot use 5672 usually takes a port near it, such as 5670."""

_IMAGES_WITHOUT_CONFIG = (HAPROXY, "rmqha/balancer")
_HAPROXY_IMAGES = (HAPROXY, "haproxy-alpine", "haproxy-debian", "haproxy-ubuntu")
"""The images whose tag is HAProxy's version. That of another image may be the version of anything."""
_MOVING_TAG = re.compile(r"(latest|lts|(lts-)?(alpine|trixie))?")
"""Matches the tags that follow the current release of HAProxy, such as ``lts-alpine``. No tag means ``latest``."""
_FORMERLY_MOVING_TAG = re.compile(r"(lts-)?(alpine[\d.]+|bullseye|bookworm)")
"""Matches ``lts-alpine3.21``, which stays at some release once its base image is no longer used."""
_DEFAULT_CONFIG_PATHS = ("/usr/local/etc/haproxy/haproxy.cfg", BALANCER_TARGETS["haproxy.cfg"])
_PLAIN_COMMAND = re.compile(r"(?:exec )?(?P<command>(?:\S*/)?haproxy(?: [\w./-]+)*)")
"""Matches ``exec haproxy -f /etc/haproxy.cfg``: a shell command that works just as well without the shell."""
_CONFIG_OPTION = re.compile(r"-f\s+[\"']?(/[^\s\"';]+)")
"""Captures the path in ``-f /etc/lb.cfg``, because the main file may have any name."""


def reject_engine_discovery(proxy: Candidate, brokers: Sequence[Candidate]) -> None:
    """Raise UserInputError if the proxy learns its servers through the engine's socket, which a run does not mount."""
    has_engine_socket = any(str(mount.get("source")).endswith(ENGINE_SOCKETS) for mount in proxy.mounts)
    if has_engine_socket and not names_a_broker(proxy, brokers):
        got = "a proxy that asks the container engine for its servers"
        expected = "a proxy whose files name the brokers"
        raise UserInputError(
            f"proxy {proxy.name}",
            got,
            expected,
            _advise_ignoring(proxy),
            note="To test the proxy too, mount such a file",
        )


def _advise_ignoring(proxy: Candidate) -> list[Advice]:
    return [advise(draft_roles([proxy.name], StatedRole.IGNORE), when="to test the brokers without this proxy")]


def require_named_broker(proxy: Candidate, brokers: Sequence[Candidate]) -> None:
    """Raise UserInputError if the proxy has files, but names none of the brokers."""
    if proxy.files and not names_a_broker(proxy, brokers):
        expected = "the names or addresses of the brokers, because no port is published during a run"
        stated_proxy = advise(draft_roles([proxy.name], StatedRole.PROXY), when="if it finds them in another way")
        alternatives = [*_advise_ignoring(proxy), stated_proxy]
        note = "Otherwise, name the brokers' services in its files"
        what = f"servers of proxy {proxy.name}"
        raise UserInputError(what, "no broker of this project", expected, alternatives, note=note)


def prepare_proxy(proxy: Candidate, service: Service, notes: Notes) -> tuple[Service, str]:
    """Return the service and the name of its program.

    A run can inspect HAProxy only if it knows the configuration and can append options to the command. Any other proxy
    is *opaque*: it is tested only through its port.
    """
    if not proxy.is_haproxy:
        return service, proxy.program

    service = _name_haproxy_config(proxy, service)
    if find_file(service.files, "haproxy.cfg") is None:
        _reject_unconfigured_image(proxy)
        return _treat_as_opaque(proxy, service, notes)
    if command := _unwrap_shell_command(proxy.command_words):
        settings = {**service.settings, "entrypoint": [], "command": command}
        return replace(service, settings=settings), HAPROXY
    if _accepts_more_options(proxy):
        return service, HAPROXY
    return _treat_as_opaque(proxy, service, notes)


def _treat_as_opaque(proxy: Candidate, service: Service, notes: Notes) -> tuple[Service, str]:
    reason = "is started by a script" if proxy.start_script else "has its configuration in its image"
    notes.assume(f"HAProxy {reason}, so it is tested as an opaque TCP service.", proxy.name)
    return service, "custom HAProxy"


def _reject_unconfigured_image(proxy: Candidate) -> None:
    repository = split_image(proxy.image).repository.removeprefix("docker.io/library/")
    if repository in _IMAGES_WITHOUT_CONFIG and not proxy.start_script:
        what = f"configuration of proxy {proxy.name}"
        raise UserInputError(
            what, "no configuration file", "a haproxy.cfg", _advise_ignoring(proxy), note="To test it too, mount it"
        )


def _unwrap_shell_command(words: Sequence[str]) -> list[str]:
    """Return HAProxy's command in ``sh -c "haproxy ..."``, or nothing if the words are anything else."""
    plain = _PLAIN_COMMAND.fullmatch(read_shell_call(words).script.strip())
    return plain["command"].split() if plain else []


def _accepts_more_options(proxy: Candidate) -> bool:
    """Return whether words that are appended to the command reach HAProxy as options."""
    words = proxy.command_words
    runs_own_script = proxy.start_script.strip() != " ".join(words)  # start_script adds the text of any script
    if runs_own_script or "--" in words:  # HAProxy takes everything after "--" for files
        return False
    if not words:  # the image's own command runs HAProxy directly
        return True
    first_word = posixpath.basename(words[0])
    return first_word in (HAPROXY, "docker-entrypoint.sh") or first_word.startswith("-")


def _name_haproxy_config(proxy: Candidate, service: Service) -> Service:
    """Give the name haproxy.cfg to the first file that HAProxy reads. ``-f`` may name a file or a folder."""
    targets = [file.target for file in service.files]
    named_paths = _CONFIG_OPTION.findall(proxy.start_script)
    named_folders = {posixpath.normpath(path) for path in named_paths}
    in_named_folders = [path for path in targets if posixpath.dirname(path) in named_folders and path.endswith(".cfg")]
    for path in (*named_paths, *in_named_folders, *_DEFAULT_CONFIG_PATHS):
        if path in targets:
            return rename_files(service, {path: "haproxy.cfg"})
    return service


def find_sidecars(proxy: Candidate, services: Sequence[Candidate]) -> list[Candidate]:
    """Return the keepalived services that share a network namespace with the proxy."""
    sidecars = []
    for service in services:
        if is_keepalived(service) and (_uses_network_of(proxy, service) or _uses_network_of(service, proxy)):
            sidecars.append(service)
    return sidecars


def _uses_network_of(guest: Candidate, owner: Candidate) -> bool:
    modes = [f"container:{name}" for name in owner.aliases]
    modes.append(f"service:{owner.name}")
    return guest.body.get("network_mode") in modes


def inherit_networking(proxy: Candidate, sidecars: Sequence[Candidate]) -> Candidate:
    """Return the proxy with the network settings that only its sidecars state."""
    inherited = {}
    for sidecar in sidecars:
        for key in ("hostname", "networks", "sysctls"):
            if key in sidecar.body:
                inherited[key] = sidecar.body[key]
    if not inherited:
        return proxy
    return replace(proxy, body={**inherited, **proxy.body})


def note_missing_capability(proxy: Candidate, sidecars: Sequence[Candidate], notes: Notes) -> None:
    """Note if the project does not allow keepalived to add the VIP. The run always does."""
    for service in (proxy, *sidecars):
        capabilities = str(service.body.get("cap_add"))
        if "NET_ADMIN" in capabilities or "ALL" in capabilities or service.body.get("privileged"):
            return
    notes.assume("keepalived has NET_ADMIN, which it needs but the project does not grant.", proxy.name)


def combine_with_keepalived(proxy: Candidate, service: Service, sidecars: Sequence[Service], notes: Notes) -> Service:
    """Return a service for our balancer image, with the files and variables of HAProxy and of its sidecars."""
    files = list(_name_haproxy_config(proxy, service).files)
    environment = {}
    for sidecar in sidecars:
        files.extend(sidecar.files)
        environment.update(sidecar.settings.get("environment", {}))
    environment.update(service.settings.get("environment", {}))
    environment.update(proxy.environment)
    balancer_files = _arrange_balancer_files(proxy.name, files)

    settings = {key: value for key, value in service.settings.items() if key in ("ulimits", "depends_on")}
    settings["environment"] = environment
    notes.substitute(
        "HAProxy and keepalived run together from the balancer image, "
        "with the project's files but not its start command.",
        proxy.name,
    )
    return Service(settings=settings, files=balancer_files, restart=service.restart)


def list_stand_ins(keepalived: Candidate) -> frozenset[StandIn]:
    """Return what our balancer image gives the checks of this service, and its own image may not."""
    if keepalived.image.startswith(SHIPPED_IMAGE_PREFIX):
        return frozenset()
    if "curl" in keepalived.build_steps.split():
        return frozenset({StandIn.BALANCER_IMAGE})
    return frozenset({StandIn.BALANCER_IMAGE, StandIn.CURL})


def _arrange_balancer_files(name: str, files: Sequence[ConfigFile]) -> tuple[ConfigFile, ...]:
    """Move the two main files to the paths at which our image reads them. They replace whatever is there."""
    main_files = {kind: find_file(files, kind) for kind in BALANCER_TARGETS}
    missing = [f"no {kind}" for kind, file in main_files.items() if file is None]
    if missing:
        expected = "a haproxy.cfg and a keepalived.conf, mounted or copied by the Dockerfile"
        remedy = "mount the rendered file; a VIP is tested only with HAProxy and keepalived"
        raise UserInputError(f"files of proxy {name}", " and ".join(missing), expected, remedy)

    files_by_target = {file.target: file for file in files if file not in main_files.values()}
    for file in files:
        if file in main_files.values():
            files_by_target[BALANCER_TARGETS[file.name]] = file
    return tuple(_copy_to(target, file) for target, file in files_by_target.items())


def _copy_to(target: str, file: ConfigFile) -> ConfigFile:
    """Return a plain file even for an ``ImageFile``, because the image that holds it is not built."""
    mode = EXECUTABLE_MODE if file.is_script else file.mode
    return replace(ConfigFile.copy_of(file), target=target, mode=mode)


def find_vip(instances: Mapping[str, Sequence[Statement]], overrides: Overrides) -> str | None:
    """Return the VIP, if there is one. ``instances`` holds the VRRP statements of each proxy with keepalived."""
    statements = itertools.chain.from_iterable(instances.values())
    vips = sorted(vip for vip in list_vips(statements) if is_host_address(vip))
    if overrides.vip in vips:
        return overrides.vip
    if overrides.vip:
        choices = ", ".join(vips) or "there is none"
        expected = f"a virtual address in a proxy's keepalived.conf ({choices})"
        raise UserInputError(f"vip in {overrides.locate('vip')}", overrides.vip, expected, "correct or remove the key")

    if not instances:
        return None
    if len(vips) != 1:
        got = ", ".join(vips) or "no address"
        alternatives = [advise(Draft({"vip": vip}), when=f"if clients use {vip}") for vip in vips]
        what = "virtual addresses in keepalived.conf"
        raise UserInputError(what, got, "one IPv4 address", alternatives or "write it in keepalived.conf")
    return vips[0]


def choose_proxy_image(services: Mapping[str, Service]) -> str:
    """Return the image of all proxies, or an empty text for ours."""
    if not services:
        return ""
    description_by_image = {}
    image_by_service = {}
    for name, service in services.items():
        image = service.build.base if service.build else service.image
        image_by_service[name] = image
        label = image or "HAProxy with keepalived"
        description_by_image[image] = f"{label} ({name})"

    if len(description_by_image) > 1:
        got = ", ".join(description_by_image.values())
        alternatives = []
        for image, description in description_by_image.items():
            others = [name for name, other_image in image_by_service.items() if other_image != image]
            alternatives.append(advise(draft_roles(others, StatedRole.IGNORE), when=f"if clients use {description}"))
        raise UserInputError("images of the proxies", got, "one image for all proxies", alternatives)
    [image] = description_by_image
    return "" if image.startswith(SHIPPED_IMAGE_PREFIX) else image


def read_haproxy_version(proxies: Sequence[Candidate]) -> str:
    """Return the oldest version in the tags of the proxies' images or of their Dockerfiles' bases, or ""."""
    versions = []
    for proxy in proxies:
        image = split_image(proxy.image)
        version, _, _variant = image.tag.partition("-")
        if image.program not in _HAPROXY_IMAGES:
            continue
        if HAPROXY_VERSION.fullmatch(version):
            versions.append(version)
        elif _MOVING_TAG.fullmatch(image.tag):
            versions.append(MOVING_TAGS["lts" if version == "lts" else "latest"])
        elif _FORMERLY_MOVING_TAG.fullmatch(image.tag):
            versions.append(NEWEST_PACKAGED)
    return min(versions, key=parse_version, default="")


def guess_entry_port(proxy: Candidate, notes: Notes) -> int:
    """Return the port on which an opaque proxy most likely accepts AMQP."""
    excluded = {*OTHER_PORTS, *HTTP_PORTS, *WEB_PLUGIN_PORTS}
    ports = [port for port in proxy.ports if port not in excluded]
    entry_port = _choose_likeliest_port(ports)
    notes.assume(f"clients connect to port {entry_port}. If not, state 'entry_port:' in rmqha.yaml.", proxy.name)
    return entry_port


def _choose_likeliest_port(ports: Sequence[int]) -> int:
    """Prefer the AMQP port, then a port near it, then any other, and the TLS port last."""
    if not ports or AMQP.port in ports:
        return AMQP.port
    plain_ports = [port for port in ports if port != AMQPS_PORT]
    for port in plain_ports:
        if abs(port - AMQP.port) <= NEARBY_PORT_DISTANCE:
            return port
    return plain_ports[0] if plain_ports else AMQPS_PORT
