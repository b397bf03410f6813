"""Prepares the brokers of a Compose project: their image and version, their files, and how they form a cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.config.compose.container_settings import BITNAMI, FILE_VARIABLE
from pytest_rmqha.config.compose.reader import SHIPPED_IMAGE_PREFIX
from pytest_rmqha.config.deployment.compose.files import UNSET
from pytest_rmqha.config.deployment.compose.mounts import COOKIE, is_within
from pytest_rmqha.config.deployment.compose.roles import Candidate, join_text, rename_files, split_image
from pytest_rmqha.config.deployment.discovery import reject_external_discovery
from pytest_rmqha.config.deployment.generated import MANAGEMENT, PLUGINS, make_plugins_file
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.plugins import WITH_MANAGEMENT
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, MemberFiles, find_file
from pytest_rmqha.config.source.deployment import ImageFile, Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import SERIES, parse_version
from pytest_rmqha.topology import BY_DISCOVERY, BY_OPERATOR, BY_SCRIPT

_OFFICIAL = re.compile(r"(?:[\w-]+[.:][\w.:-]+/(?:.+/(?=library/))?)?(?:library/|amd64/|arm64v8/)?rabbitmq")
_TAG = re.compile(r"(?:latest|(\d[\d.]*(?:-(?:beta|rc)\.?\d*)?))?-?(management)?-?(alpine)?")
_PINNED = re.compile(r"v?(\d+\.\d+(?:\.\d+)?)")
"""The start of the tag ``4.2.5-management``."""
_NAMES = {"CONFIG": "rabbitmq.conf", "ADVANCED_CONFIG": "advanced.config", "CONF_ENV": "rabbitmq-env.conf"}
_DISCOVERY = re.compile(r"classic_config\.nodes|cluster_nodes|cluster_formation\.dns")


def is_official(image: str) -> bool:
    repository, tag = split_image(image)
    return bool(_OFFICIAL.fullmatch(repository) and _TAG.fullmatch(tag))


def reject_bitnami(brokers: Sequence[Candidate]) -> None:
    if found := [one for one in brokers if BITNAMI.search(one.image)]:
        raise UserInputError(
            f"image of {', '.join(one.name for one in found)}",
            "a Bitnami image, which is not supported",
            "the official image, or one that also reads its configuration from /etc/rabbitmq",
            "test the same settings with rabbitmq:VERSION-management and a rabbitmq.conf; 'rabbitmq-diagnostics "
            "status' on a running broker lists the configuration files to copy",
        )


def choose_image(brokers: Sequence[Candidate], stated: str, notes: Notes) -> tuple[str, str]:
    """Return the image of all brokers (empty for ours) and its version. ``stated`` is the version in rmqha.yaml."""
    images = {one.image: one.name for one in brokers}
    versions = {image: _read_version(image) for image in images}
    are_official = all(map(is_official, images))
    if all(image.startswith(SHIPPED_IMAGE_PREFIX) for image in images):
        return "", stated
    if len({parse_version(one) for one in versions.values()} if are_official else images) > 1 and not (
        stated and are_official
    ):
        got = ", ".join(f"{image} ({name})" for image, name in images.items())
        remedy = "use the same image in each service; mixed versions are not supported"
        raise UserInputError(
            "images of the brokers", got, "one image, or official images of one release series", remedy
        )
    image = max(images, key=lambda one: "management" in one)
    (repository, tag), version = split_image(image), versions[image]
    if not are_official or not (parts := _TAG.fullmatch(tag)):
        return image, stated or version
    number = parts[1] or ""
    if stated and not f"{number}.".startswith(f"{stated}."):
        number = version = stated
    elif "." not in number:
        notes.assume(f"{image} is RabbitMQ {version}. The tag floats; state 'version:' in rmqha.yaml to pin it.")
    chosen = f"{repository}:{'-'.join(filter(None, (number, 'management', parts[3])))}"
    chosen = image if chosen == image.partition("@")[0] else chosen
    for one in brokers:
        if one.image != chosen:
            reason = "" if "management" in one.image else ", because the checks read the management API"
            notes.substitute(f"{chosen} replaces {one.image}{reason}.", one.name)
    return chosen, version


def _read_version(image: str) -> str:
    tag = split_image(image)[1]
    pinned = _PINNED.match(tag)
    if not is_official(image):  # its tag may be a version of something else
        is_plausible = pinned and "rabbit" in image and pinned[1].startswith(("3.", "4."))
        return pinned[1] if pinned and is_plausible else ""
    if pinned:
        return pinned[1]
    major = tag[0] if tag[:1].isdecimal() else ""
    return next((name for name in reversed(SERIES) if name.startswith(major)), f"{major}.0")


def name_files(one: Candidate, service: Service, notes: Notes) -> Service:
    """Give the standard names to the files that the broker reads, or that a script may put in their place."""
    environment, scripts = one.environment, f"{one.start_script}\n{one.build_steps}"
    paths = dict(BROKER_TARGETS)
    for key, path in environment.items():
        if path and (found := FILE_VARIABLE.fullmatch(key)) and not key.endswith("S"):
            paths[_NAMES.get(found[1], PLUGINS)] = path
            if found[1] == "CONFIG":
                stem = re.sub(r"\.conf(ig)?$", "", path)
                paths |= {name: stem + name.removeprefix("rabbitmq") for name in ("rabbitmq.conf", "rabbitmq.config")}
    names = {path: name for name, path in paths.items()}
    service = rename_files(service, names, (name for name in BROKER_TARGETS if name not in scripts))
    stated = environment.get("RABBITMQ_CONFIG_FILE")
    if stated and not any(file.name in ("rabbitmq.conf", "rabbitmq.config") for file in service.files):
        notes.assume(f"no file of the project is at {stated}, which RABBITMQ_CONFIG_FILE names.", one.name)
    values = read_settings(MemberFiles(service.files, environment=environment)).values
    loaded = (
        setting.value for key, setting in values.items() if key.endswith(("load_definitions", "definitions.local.path"))
    )
    return rename_files(service, {path.strip("\"'"): "definitions.json" for path in loaded})


def enable_management(one: Candidate, service: Service, notes: Notes) -> Service:
    """Return the service with the management plugin, and with the plugins that it already has."""
    sentence = f"{MANAGEMENT} is added to the enabled plugins, because the checks read its API."
    listed = get_variable("ENABLED_PLUGINS", service.files, one.environment)[0]
    if listed:
        if listed == "ALL" or WITH_MANAGEMENT & {name.strip() for name in listed.split(",")}:
            return service
        notes.substitute(sentence, one.name)
        environment = {**service.settings.get("environment", {}), "RABBITMQ_ENABLED_PLUGINS": f"{listed},{MANAGEMENT}"}
        return replace(service, settings={**service.settings, "environment": environment})
    target = one.environment.get("RABBITMQ_ENABLED_PLUGINS_FILE") or BROKER_TARGETS[PLUGINS]
    file = next((file for file in service.files if file.target == target), None)
    is_mounted = is_within(target, service.hidden) or (file and not isinstance(file, ImageFile))
    steps = (
        "" if is_mounted else " ".join(re.findall(r"rabbitmq-plugins\s[^;&|\n]*?enable([^;&|\n]*)", one.build_steps))
    )
    built = re.findall(r"(?<![\w-])[a-z]\w+", steps)
    generated = make_plugins_file(target, file, built)
    is_installed = "rabbitmq-server" in one.build_steps and "rabbit" not in one.image
    has_image_list = not file and not is_mounted and target == BROKER_TARGETS[PLUGINS]
    if generated is None or (not file and WITH_MANAGEMENT & {*built}):
        return service
    if has_image_list and not is_installed and not one.image.startswith(SHIPPED_IMAGE_PREFIX):
        if not is_official(one.image):
            notes.assume(f"{one.image} enables the management plugin.", one.name)
        return service
    notes.substitute(sentence, one.name)
    others = (other for other in service.files if other is not file)
    return rename_files(replace(service, files=(*others, generated)), {target: PLUGINS})


def find_join_method(brokers: Sequence[Candidate], services: Mapping[str, Service], notes: Notes) -> str:
    """Return how the cluster forms. Raise UserInputError if that takes a service that the run does not have."""
    is_discovered = False
    for one in brokers:
        files = MemberFiles(services[one.name].files, environment=one.environment)
        reject_external_discovery(files)
        is_discovered |= any(map(_DISCOVERY.search, read_settings(files).values))
    if any("join_cluster" in one.start_script for one in brokers) and not is_discovered:
        return BY_SCRIPT
    written = "\n".join(f"{one.start_script}\n{one.build_steps}" for one in brokers)
    if is_discovered or len(brokers) == 1 or re.search("classic_config|cluster_nodes", written):
        return BY_DISCOVERY
    foreign = (one for one in brokers if not is_official(one.image) and not one.stage)
    if any(re.search("CLUSTER|JOIN", key) for one in foreign for key in one.environment):
        notes.assume("The brokers' image forms the cluster from its variables.")
        return BY_SCRIPT
    notes.assume("No broker joins the others by itself, so the run joins them as disc nodes, with join_cluster.")
    return BY_OPERATOR


def needs_cookie(brokers: Sequence[Candidate], services: Mapping[str, Service], joined_by: str, notes: Notes) -> bool:
    """Return whether the brokers state no cookie, but evidently get a common one from outside the project."""
    if len(brokers) == 1 or any(_states_cookie(one, services[one.name]) for one in brokers):
        return False
    homes = [
        mount for one in brokers for mount in one.body.get("volumes", ()) if mount["target"] == "/var/lib/rabbitmq"
    ]
    sources = [mount["source"] for mount in homes if mount.get("source")]
    is_kept_outside = len(set(sources)) < len(sources) or any(mount.get("type") == "bind" for mount in homes)
    keys = ("environment", "volumes", "configs", "secrets", "command", "entrypoint")
    declared = (str(body.get(key)) for body in brokers[0].project["services"].values() for key in keys)
    is_named = re.search(r"erlang[._-]cookie", " ".join([*declared, *brokers[0].project[UNSET]]), re.IGNORECASE)
    if is_named or is_kept_outside or joined_by == BY_OPERATOR:
        notes.assume("The Erlang cookie is supplied from outside the project, so the run generates one.")
        return True
    if all(is_official(one.image) for one in brokers):
        notes.assume(
            "No service states an Erlang cookie, so each broker makes its own, and they may not form a cluster."
        )
    return False


def _states_cookie(one: Candidate, service: Service) -> bool:
    variables = (value for key, value in one.environment.items() if "COOKIE" in key)
    settings = find_file(service.files, "rabbitmq-env.conf")
    text = "\n".join([*one.environment.values(), one.build_steps, join_text([settings] if settings else [])])
    is_written = COOKIE in one.start_script and not any("COOKIE" in key for key in one.environment)
    has_file = any("cookie" in file.name and file.content.strip() for file in service.files)
    return (
        any(variables)
        or has_file
        or is_written
        or bool(re.search(r"-setcookie\s+[^\s-]|\.erlang\.cookie|COOKIE=\S", text))
    )
