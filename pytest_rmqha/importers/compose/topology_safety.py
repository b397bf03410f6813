"""Refuses the settings of a topology that would change data outside the run, or bypass the files under test.

A deployment needs none of this, because its copy has other mounts and reads the project's own files.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS, DROP_INS
from pytest_rmqha.formats.rabbitmq.removed_variables import list_removed_variables
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.container_settings import BITNAMI, ENGINE_SOCKETS, PROJECT, get_nested
from pytest_rmqha.importers.compose.members.mounts import classify_mounts, is_within, list_volumes

CONFIG_FILES = (*BROKER_TARGETS.values(), *BALANCER_TARGETS.values())
DROP_IN_FOLDERS = tuple(posixpath.dirname(pattern) for pattern in DROP_INS.values())
"""Folders from which every file is read, so a mount inside them also changes the configuration."""
STANDARD_PATHS = (*CONFIG_FILES, DROP_INS["broker"], posixpath.dirname(DROP_INS["broker"]))
PER_RUN_DATA = ("/var/lib/rabbitmq/mnesia", "/var/lib/rabbitmq/.erlang.cookie")
MAX_PATHS_SHOWN = 3

FILE_VARIABLE = re.compile(r"RABBITMQ_(CONFIG|ADVANCED_CONFIG|CONF_ENV|ENABLED_PLUGINS)_FILES?")
"""Matches ``RABBITMQ_CONFIG_FILE``. Such a variable changes the path from which the broker reads a file."""


def reject_external_data(service: Candidate) -> None:
    """Raise UserInputError if the service could change data that exists outside the run."""
    for mount in list_volumes(service.body, service.project):
        if external_data := _describe_external_data(mount, service.project):
            raise _explain_external_data(service, f"{external_data}, writable at {mount['target']}")

    for entry in service.body.get("volumes_from", ()):
        match str(entry).split(":"):
            case ["container", name, *options] if "ro" not in options:  # its mounts are unknown
                got = f"volumes of container {name} on the host, writable at their original paths"
                raise _explain_external_data(service, got)


def _explain_external_data(service: Candidate, got: str) -> UserInputError:
    expected = "no writable mount of data that exists outside the run"
    remedy = (
        "remove the mount, make it read-only (:ro), or use a plain volume without 'name:', 'external:' "
        "or 'driver_opts:', which is created and removed with the run"
    )
    return UserInputError(f"mounts of service {service.name}", got, expected, remedy)


def _describe_external_data(mount: Mapping[str, Any], project: Mapping[str, Any]) -> str | None:
    """Describe the data outside the run that the mount could change. Return None if the mount is safe."""
    kind = mount.get("type")
    source = str(mount.get("source") or "")
    if kind == "bind" and source.endswith(ENGINE_SOCKETS):
        return f"the container engine's socket ({source})"
    if mount.get("read_only") or kind in ("tmpfs", "image"):
        return None
    if kind != "volume":
        return f"{source or kind} on the host"
    return _describe_external_volume(source, get_nested(project, "volumes", source) or {})


def _describe_external_volume(key: str, volume: Mapping[str, Any]) -> str | None:
    """Describe a volume whose data outlives the run. Return None for a plain one."""
    if volume.get("external"):
        name = volume.get("name") or key
        return f"external volume {name}"
    generated_name = f"{PROJECT}_{key}"
    if volume.get("name") not in (None, generated_name):
        return f"volume {volume['name']}, which has a fixed name"

    driver = volume.get("driver")
    options = volume.get("driver_opts") or {}
    mounts_device = bool(options) and options.get("type") != "tmpfs"
    if driver not in (None, "local") or mounts_device:
        place = options.get("device") or f"driver {driver}"
        return f"volume {key}, whose data is stored elsewhere ({place})"
    return None


def reject_hiding_mounts(member: Candidate) -> None:
    """Raise UserInputError if a mount hides the files or the data that the run gives to the member."""
    what = f"mounts of service {member.name}"
    for target in classify_mounts(member.body, member.project):
        _reject_mount_over_configuration(what, target)
    for section in ("configs", "secrets"):
        for reference in member.body.get(section, ()):
            _reject_mount_over_configuration(what, str(reference["target"]))
    for mount in list_volumes(member.body, member.project):
        if mount.get("type") == "bind":
            _reject_mount_over_run_data(what, mount["source"], mount["target"])


def _reject_mount_over_configuration(what: str, target: str) -> None:
    remedy = "supply these files with --rmq-config, and remove the mount"
    hidden_paths = [path for path in (*CONFIG_FILES, *DROP_IN_FOLDERS) if is_within(path, [target])]
    if hidden_paths:
        examples = ", ".join(hidden_paths[:MAX_PATHS_SHOWN])
        raise UserInputError(what, target, f"no mount that hides {examples}", remedy)
    for folder in DROP_IN_FOLDERS:
        if is_within(target, [folder]):
            raise UserInputError(what, target, f"no mount inside {folder}", remedy)


def _reject_mount_over_run_data(what: str, source: str, target: str) -> None:
    covers_data = any(is_within(path, [target]) for path in PER_RUN_DATA)
    if covers_data or is_within(target, PER_RUN_DATA):
        expected = "no host path there, because each run starts with empty disks and a new Erlang cookie"
        remedy = "remove the mount, or use a plain volume if the broker needs a separate disk"
        raise UserInputError(what, f"host path {source} mounted at {target}", expected, remedy)


def reject_config_overrides(member: Candidate) -> None:
    """Raise UserInputError if an image or a variable would make a broker ignore the configuration under test."""
    if BITNAMI.search(member.image):
        expected = "an image that reads its configuration from /etc/rabbitmq, which Bitnami's does not"
        remedy = "use an official image such as rabbitmq:4.2-management, and set its options in rabbitmq.conf"
        raise UserInputError(f"image of service {member.name}", member.image, expected, remedy)

    what = f"environment of service {member.name}"
    for variable, value in member.environment.items():
        if value and FILE_VARIABLE.fullmatch(variable) and not _is_standard_path(value):
            expected = "no variable that makes the broker read configuration files other than the standard ones"
            raise UserInputError(what, variable, expected, "supply the file with --rmq-config, and remove the variable")
    if removed := list_removed_variables(member.environment):
        expected = "no obsolete variable: RabbitMQ ignores this one, and official images since 3.9 exit if it is set"
        raise UserInputError(what, removed[0], expected, "move the setting to rabbitmq.conf, and remove the variable")


def _is_standard_path(path: str) -> bool:
    spellings = (path, f"{path}.conf", f"{path}.config", path.rstrip("/"))
    return any(spelling in STANDARD_PATHS for spelling in spellings)
