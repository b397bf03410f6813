"""Identifies the files that a broker of a Compose project reads, and enables the management plugin in them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.deployment import ImageFile, Service, StandIn
from pytest_rmqha.formats.config_file import BROKER_TARGETS, MemberFiles, find_file_at
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.plugins import WITH_MANAGEMENT
from pytest_rmqha.importers.common.generated import MANAGEMENT_PLUGIN, PLUGINS_FILE, make_plugins_file
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.container_settings import SHIPPED_IMAGE_PREFIX
from pytest_rmqha.importers.compose.images.broker_image import (
    is_official,
)
from pytest_rmqha.importers.compose.members.mounts import is_within
from pytest_rmqha.importers.compose.members.service import rename_files
from pytest_rmqha.importers.notes import Notes

_MAIN_CONFIGS = ("rabbitmq.conf", "rabbitmq.config")
_FILE_BY_VARIABLE = {
    "RABBITMQ_ADVANCED_CONFIG_FILE": "advanced.config",
    "RABBITMQ_CONF_ENV_FILE": "rabbitmq-env.conf",
    "RABBITMQ_ENABLED_PLUGINS_FILE": PLUGINS_FILE,
}
_MANAGEMENT_NOTE = f"{MANAGEMENT_PLUGIN} is added to the enabled plugins, because the checks read its API."

_CONFIG_SUFFIX = re.compile(r"\.conf(ig)?$")
"""Matches ``.conf`` or ``.config``, which RABBITMQ_CONFIG_FILE may omit."""
_ENABLE_COMMAND = re.compile(r"rabbitmq-plugins\s[^;&|\n]*?enable([^;&|\n]*)")
"""Captures the arguments of ``rabbitmq-plugins enable --offline rabbitmq_shovel``, to keep these plugins enabled."""
_PLUGIN_NAME = re.compile(r"(?<![\w-])[a-z]\w+")
"""Matches ``rabbitmq_shovel`` among those arguments, but not ``--offline``."""
_LISTENER_PORT = re.compile(r"\d{1,5}$")
"""Matches the port in ``5673`` or in ``0.0.0.0:5673``. A listener may be stated either way."""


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
    return _mark_plugin_as_stand_in(replace(service, settings={**service.settings, "environment": environment}))


def _mark_plugin_as_stand_in(service: Service) -> Service:
    return replace(service, stand_ins=service.stand_ins | {StandIn.MANAGEMENT_PLUGIN})


def _enable_management_in_file(broker: Candidate, service: Service, notes: Notes) -> Service:
    """Give the service a generated enabled_plugins, unless its build, its image or its own file has the plugin."""
    standard_target = BROKER_TARGETS[PLUGINS_FILE]
    target = broker.environment.get("RABBITMQ_ENABLED_PLUGINS_FILE") or standard_target
    original = find_file_at(service.files, target)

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
        has_own_plugin = "management" in broker.image and not broker.replaced_image
        return service if has_own_plugin else _mark_plugin_as_stand_in(service)

    generated = make_plugins_file(target, original, built_plugins)
    if generated is None:
        return service
    notes.substitute(_MANAGEMENT_NOTE, broker.name)
    other_files = [file for file in service.files if file is not original]
    return rename_files(replace(service, files=(*other_files, generated)), {target: PLUGINS_FILE})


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
        for setting in read_settings(files).with_prefix("listeners."):
            if port := _LISTENER_PORT.search(setting.value):
                ports.add(int(port[0]))
    return ports
