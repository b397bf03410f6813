"""Prepares the brokers of a Compose project: their image and version, their files, and how they form a cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from pytest_rmqha.config.compose.container_settings import BITNAMI
from pytest_rmqha.config.compose.reader import SHIPPED_IMAGE_PREFIX
from pytest_rmqha.config.deployment.compose.candidate import Candidate, join_text, split_image
from pytest_rmqha.config.deployment.compose.files import UNSET
from pytest_rmqha.config.deployment.compose.mounts import COOKIE_FILE, is_within
from pytest_rmqha.config.deployment.compose.service import rename_files
from pytest_rmqha.config.deployment.discovery import reject_external_discovery
from pytest_rmqha.config.deployment.generated import MANAGEMENT_PLUGIN, PLUGINS_FILE, make_plugins_file
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.plugins import WITH_MANAGEMENT
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, ConfigFile, MemberFiles, find_file
from pytest_rmqha.config.source.deployment import ImageFile, Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.series import SERIES, parse_version
from pytest_rmqha.topology import BY_DISCOVERY, BY_OPERATOR, BY_SCRIPT

BROKER_HOME = "/var/lib/rabbitmq"
_MAIN_CONFIGS = ("rabbitmq.conf", "rabbitmq.config")
_FILE_BY_VARIABLE = {
    "RABBITMQ_ADVANCED_CONFIG_FILE": "advanced.config",
    "RABBITMQ_CONF_ENV_FILE": "rabbitmq-env.conf",
    "RABBITMQ_ENABLED_PLUGINS_FILE": PLUGINS_FILE,
}
_MANAGEMENT_NOTE = f"{MANAGEMENT_PLUGIN} is added to the enabled plugins, because the checks read its API."

_OFFICIAL_REPOSITORY = re.compile(
    r"(?:[\w-]+[.:][\w.:-]+/(?:.+/(?=library/))?)?"  # a registry, and the path of a mirror in it
    r"(?:library/|amd64/|arm64v8/)?rabbitmq"
)
"""Matches ``rabbitmq`` or ``public.ecr.aws/docker/library/rabbitmq``, where every version has a management tag."""
_OFFICIAL_TAG = re.compile(
    r"(?:latest|(?P<number>\d[\d.]*(?:-(?:beta|rc)\.?\d*)?))?"  # latest, 4.2 or 4.3.0-rc.1
    r"-?(?:management)?"
    r"-?(?P<alpine>alpine)?"
)
"""Matches ``4.2-management-alpine``, in which each part is optional. The groups carry over to a replacement."""
_PINNED_VERSION = re.compile(r"v?(\d+\.\d+(?:\.\d+)?)")
"""Matches the start of the tag ``4.2.5-management``, but not of ``4-management``, which names no release series."""
_CONFIG_SUFFIX = re.compile(r"\.conf(ig)?$")
"""Matches ``.conf`` or ``.config``, which RABBITMQ_CONFIG_FILE may omit."""
_ENABLE_COMMAND = re.compile(r"rabbitmq-plugins\s[^;&|\n]*?enable([^;&|\n]*)")
"""Captures the arguments of ``rabbitmq-plugins enable --offline rabbitmq_shovel``, to keep these plugins enabled."""
_PLUGIN_NAME = re.compile(r"(?<![\w-])[a-z]\w+")
"""Matches ``rabbitmq_shovel`` among those arguments, but not ``--offline``."""
_LISTENER_PORT = re.compile(r"\d{1,5}$")
"""Matches the port in ``5673`` or in ``0.0.0.0:5673``. A listener may be stated either way."""
_DISCOVERY_KEY = re.compile(r"classic_config\.nodes|cluster_nodes|cluster_formation\.dns")
"""Matches ``cluster_formation.classic_config.nodes.1`` and the other settings by which a broker finds its peers."""
_DISCOVERY_IN_SCRIPT = re.compile("classic_config|cluster_nodes")
"""Matches ``classic_config`` in a script or a build step, which then presumably writes such settings."""
_COOKIE_MENTION = re.compile(r"erlang[._-]cookie", re.IGNORECASE)
"""Matches ``RABBITMQ_ERLANG_COOKIE`` or ``.erlang.cookie``, a sign that the project expects to be given a cookie."""
_COOKIE_VALUE = re.compile(r"-setcookie\s+[^\s-]|\.erlang\.cookie|COOKIE=\S")
"""Matches ``-setcookie abc``, ``> .erlang.cookie`` or ``COOKIE=abc``, by which a broker gets its cookie."""


class BrokerImageChoice(NamedTuple):
    """What all brokers run."""

    image: str  # empty for the image that this package ships
    version: str  # of RabbitMQ; empty if it is not known


def is_official(image: str) -> bool:
    """Return whether this is Docker's official RabbitMQ image, from any registry."""
    repository, tag = split_image(image)
    return bool(_OFFICIAL_REPOSITORY.fullmatch(repository) and _OFFICIAL_TAG.fullmatch(tag))


def reject_bitnami(brokers: Sequence[Candidate]) -> None:
    """Raise UserInputError for Bitnami's images, which do not read /etc/rabbitmq."""
    names = [broker.name for broker in brokers if BITNAMI.search(broker.image)]
    if names:
        raise UserInputError(
            f"image of {', '.join(names)}",
            "a Bitnami image, which is not supported",
            "the official image, or one that also reads its configuration from /etc/rabbitmq",
            "test the same settings with rabbitmq:VERSION-management and a rabbitmq.conf; 'rabbitmq-diagnostics "
            "status' on a running broker lists the configuration files to copy",
        )


def choose_broker_image(brokers: Sequence[Candidate], stated_version: str, notes: Notes) -> BrokerImageChoice:
    """Return the image of all brokers and its version. ``stated_version`` is that in rmqha.yaml."""
    images = [broker.image for broker in brokers]
    if all(image.startswith(SHIPPED_IMAGE_PREFIX) for image in images):
        return BrokerImageChoice(image="", version=stated_version)
    _reject_mixed_images(brokers, stated_version)

    management_images = [image for image in images if "management" in image]
    image = management_images[0] if management_images else images[0]
    if not is_official(image):
        return BrokerImageChoice(image, stated_version or _read_version(image))

    image, version = _choose_management_image(image, stated_version, notes)
    for broker in brokers:
        if broker.image != image:
            reason = "" if "management" in broker.image else ", because the checks read the management API"
            notes.substitute(f"{image} replaces {broker.image}{reason}.", broker.name)
    return BrokerImageChoice(image, version)


def _reject_mixed_images(brokers: Sequence[Candidate], stated_version: str) -> None:
    service_by_image = {broker.image: broker.name for broker in brokers}
    if all(is_official(image) for image in service_by_image):
        series = {parse_version(_read_version(image)) for image in service_by_image}
        are_mixed = len(series) > 1 and not stated_version
    else:
        are_mixed = len(service_by_image) > 1
    if are_mixed:
        got = ", ".join(f"{image} ({service})" for image, service in service_by_image.items())
        expected = "one image, or official images of one release series"
        remedy = "use the same image in each service; mixed versions are not supported"
        raise UserInputError("images of the brokers", got, expected, remedy)


def _choose_management_image(official_image: str, stated_version: str, notes: Notes) -> BrokerImageChoice:
    """Return the image's variant with the management plugin and of the stated version, and its version."""
    repository, tag = split_image(official_image)
    tag_parts = _OFFICIAL_TAG.fullmatch(tag)
    assert tag_parts is not None
    number = tag_parts["number"] or ""
    version = _read_version(official_image)

    is_floating_tag = "." not in number  # "4" or "latest"
    tag_has_stated_version = number == stated_version or number.startswith(f"{stated_version}.")
    if stated_version and not tag_has_stated_version:
        number = stated_version
        version = stated_version
    elif is_floating_tag:
        notes.assume(
            f"{official_image} is RabbitMQ {version}. The tag floats; state 'version:' in rmqha.yaml to pin it."
        )

    new_tag = "-".join(part for part in (number, "management", tag_parts["alpine"]) if part)
    if new_tag == tag:
        return BrokerImageChoice(official_image, version)  # with its digest, if it has one
    return BrokerImageChoice(f"{repository}:{new_tag}", version)


def _read_version(image: str) -> str:
    """Return the RabbitMQ version of an image, or ""."""
    tag = split_image(image).tag
    match = _PINNED_VERSION.match(tag)
    pinned_version = match[1] if match else ""
    if not is_official(image):  # its tag may be a version of something else
        is_plausible = "rabbit" in image and pinned_version.startswith(("3.", "4."))
        return pinned_version if is_plausible else ""
    return pinned_version or _resolve_floating_tag(tag)


def _resolve_floating_tag(tag: str) -> str:
    """Return the newest release series that fits: 3.13 for ``3-management``, and the newest of all for ``latest``."""
    major = tag[0] if tag and tag[0].isdecimal() else ""
    for series in reversed(SERIES):
        if series.startswith(major):
            return series
    return f"{major}.0"


def name_broker_files(broker: Candidate, service: Service, notes: Notes) -> Service:
    """Give the standard names to the files that the broker reads, or that a script may put in their place.

    The parsers select files by name. With RABBITMQ_CONFIG_FILE=/config/prod, /config/prod.conf is therefore named
    rabbitmq.conf, and any other rabbitmq.conf loses that name. No path in the container changes.
    """
    environment = broker.environment
    name_by_path = {path: name for name, path in _locate_standard_files(environment).items()}
    unmentioned_names = [name for name in BROKER_TARGETS if name not in broker.scripts]
    service = rename_files(service, name_by_path, unused=unmentioned_names)

    stated_path = environment.get("RABBITMQ_CONFIG_FILE")
    if stated_path and not any(file.name in _MAIN_CONFIGS for file in service.files):
        notes.assume(f"no file of the project is at {stated_path}, which RABBITMQ_CONFIG_FILE names.", broker.name)
    return _name_definitions(service, environment)


def _name_definitions(service: Service, environment: Mapping[str, str]) -> Service:
    """Give the name definitions.json to the files that the settings load at boot."""
    definitions_paths = []
    for key, setting in read_settings(MemberFiles(service.files, environment=environment)).values.items():
        if key.endswith(("load_definitions", "definitions.local.path")):
            definitions_paths.append(setting.value.strip("\"'"))
    return rename_files(service, dict.fromkeys(definitions_paths, "definitions.json"))


def _locate_standard_files(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the path from which a broker with these variables reads each standard file."""
    paths = dict(BROKER_TARGETS)
    for variable, name in _FILE_BY_VARIABLE.items():
        if environment.get(variable):
            paths[name] = environment[variable]
    if main_path := environment.get("RABBITMQ_CONFIG_FILE"):
        stem = _CONFIG_SUFFIX.sub("", main_path)
        paths["rabbitmq.conf"] = f"{stem}.conf"
        paths["rabbitmq.config"] = f"{stem}.config"
    return paths


def enable_management(broker: Candidate, service: Service, notes: Notes) -> Service:
    """Return the service with the management plugin, and with the plugins that it already has."""
    plugin_list, _ = get_variable("ENABLED_PLUGINS", service.files, broker.environment)
    if not plugin_list:
        return _enable_management_in_file(broker, service, notes)

    plugins = {name.strip() for name in plugin_list.split(",")}
    if plugin_list == "ALL" or WITH_MANAGEMENT.intersection(plugins):
        return service
    notes.substitute(_MANAGEMENT_NOTE, broker.name)
    environment = dict(service.settings.get("environment", {}))
    environment["RABBITMQ_ENABLED_PLUGINS"] = f"{plugin_list},{MANAGEMENT_PLUGIN}"
    return replace(service, settings={**service.settings, "environment": environment})


def _enable_management_in_file(broker: Candidate, service: Service, notes: Notes) -> Service:
    """Give the service a generated enabled_plugins, unless its build, its image or its own file has the plugin."""
    standard_target = BROKER_TARGETS[PLUGINS_FILE]
    target = broker.environment.get("RABBITMQ_ENABLED_PLUGINS_FILE") or standard_target
    original = _find_file_at(target, service.files)

    # A mount hides the plugins that the image and its build enable.
    is_file_mounted = original is not None and not isinstance(original, ImageFile)
    is_mounted = is_file_mounted or is_within(target, service.hidden)
    built_plugins = [] if is_mounted else _list_plugins_enabled_by(broker.build_steps)
    if original is None and WITH_MANAGEMENT.intersection(built_plugins):
        return service

    uses_plugins_of_image = original is None and not is_mounted and target == standard_target
    if uses_plugins_of_image and _image_enables_plugins(broker):
        if not is_official(broker.image):
            notes.assume(f"{broker.image} enables the management plugin.", broker.name)
        return service

    generated = make_plugins_file(target, original, built_plugins)
    if generated is None:
        return service
    notes.substitute(_MANAGEMENT_NOTE, broker.name)
    other_files = [file for file in service.files if file is not original]
    return rename_files(replace(service, files=(*other_files, generated)), {target: PLUGINS_FILE})


def _find_file_at(target: str, files: Sequence[ConfigFile]) -> ConfigFile | None:
    for file in files:
        if file.target == target:
            return file
    return None


def _list_plugins_enabled_by(script: str) -> list[str]:
    arguments = " ".join(_ENABLE_COMMAND.findall(script))
    return _PLUGIN_NAME.findall(arguments)


def _image_enables_plugins(broker: Candidate) -> bool:
    """Return whether the image brings a list of plugins, unlike ours and one that installs the package."""
    installs_package = "rabbitmq-server" in broker.build_steps and "rabbit" not in broker.image
    return not installs_package and not broker.image.startswith(SHIPPED_IMAGE_PREFIX)


def list_amqp_ports(brokers: Sequence[Candidate], services: Mapping[str, Service]) -> set[int]:
    """Return the default AMQP ports, and those of the brokers' listeners."""
    ports = set(DEFAULT_AMQP_PORTS)
    for broker in brokers:
        files = MemberFiles(services[broker.name].files, environment=broker.environment)
        for key, setting in read_settings(files).values.items():
            if not key.startswith("listeners."):
                continue
            if port := _LISTENER_PORT.search(setting.value):
                ports.add(int(port[0]))
    return ports


def find_join_method(brokers: Sequence[Candidate], services: Mapping[str, Service], notes: Notes) -> str:
    """Return how the cluster forms. Raise UserInputError if that takes a service that the run does not have."""
    setting_keys: list[str] = []
    for broker in brokers:
        files = MemberFiles(services[broker.name].files, environment=broker.environment)
        reject_external_discovery(files)
        setting_keys.extend(read_settings(files).values)

    if any(_DISCOVERY_KEY.search(key) for key in setting_keys):
        return BY_DISCOVERY
    if any("join_cluster" in broker.start_script for broker in brokers):
        return BY_SCRIPT
    if len(brokers) == 1:  # there is nothing to join
        return BY_DISCOVERY
    if any(_DISCOVERY_IN_SCRIPT.search(broker.scripts) for broker in brokers):
        return BY_DISCOVERY
    if any(_joins_by_variables(broker) for broker in brokers):
        notes.assume("The brokers' image forms the cluster from its variables.")
        return BY_SCRIPT
    notes.assume("No broker joins the others by itself, so the run joins them as disc nodes, with join_cluster.")
    return BY_OPERATOR


def _joins_by_variables(broker: Candidate) -> bool:
    """Return whether a third-party image, whose start script cannot be read, gets a variable such as CLUSTER_WITH."""
    if is_official(broker.image) or broker.stage:
        return False
    return any("CLUSTER" in variable or "JOIN" in variable for variable in broker.environment)


def needs_cookie(brokers: Sequence[Candidate], services: Mapping[str, Service], joined_by: str, notes: Notes) -> bool:
    """Return whether the brokers state no cookie, but evidently get a common one from outside the project."""
    if len(brokers) == 1 or any(_states_cookie(broker, services[broker.name]) for broker in brokers):
        return False

    project = brokers[0].project
    expects_external_cookie = _mentions_cookie(project) or _have_external_home(brokers)
    if expects_external_cookie or joined_by == BY_OPERATOR:  # an operator who joins brokers also copies the cookie
        notes.assume("The Erlang cookie is supplied from outside the project, so the run generates one.")
        return True
    if all(is_official(broker.image) for broker in brokers):
        notes.assume(
            "No service states an Erlang cookie, so each broker makes its own, and they may not form a cluster."
        )
    return False


def _states_cookie(broker: Candidate, service: Service) -> bool:
    """Return whether a variable, a file, a script or a build step gives the broker its Erlang cookie."""
    variable_values = [value for variable, value in broker.environment.items() if "COOKIE" in variable]
    if any(variable_values):
        return True
    if any("cookie" in file.name and file.content.strip() for file in service.files):
        return True
    # A script such as "echo $COOKIE > .erlang.cookie" supplies nothing if its variable is empty.
    has_empty_variable = bool(variable_values)
    if COOKIE_FILE in broker.start_script and not has_empty_variable:
        return True

    texts = [*broker.environment.values(), broker.build_steps]
    if env_conf := find_file(service.files, "rabbitmq-env.conf"):
        texts.append(join_text([env_conf]))
    return _COOKIE_VALUE.search("\n".join(texts)) is not None


def _mentions_cookie(project: Mapping[str, Any]) -> bool:
    """Return whether an unset variable, or any part of these keys of any service, refers to the Erlang cookie."""
    texts = list(project[UNSET])
    for body in project["services"].values():
        for key in ("environment", "volumes", "configs", "secrets", "command", "entrypoint"):
            texts.append(str(body.get(key)))
    return any(_COOKIE_MENTION.search(text) for text in texts)


def _have_external_home(brokers: Sequence[Candidate]) -> bool:
    """Return whether the folder that holds the cookie is on the host, or is a volume that brokers share."""
    homes = []
    for broker in brokers:
        homes += [mount for mount in broker.mounts if mount["target"] == BROKER_HOME]
    sources = [mount["source"] for mount in homes if mount.get("source")]
    is_shared = len(set(sources)) < len(sources)
    return is_shared or any(mount.get("type") == "bind" for mount in homes)
