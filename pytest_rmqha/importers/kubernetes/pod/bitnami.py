"""Translates the pod of Bitnami's chart for the official image.

Bitnami's start script copies the files that are mounted at ``/bitnami/rabbitmq/conf``. If they include a
``rabbitmq.conf``, as the chart's do, the script generates no settings, and only the node name and the plugins come
from variables.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.importers.common.generated import PLUGINS_FILE, make_file

MOUNTED_SETTINGS = PurePosixPath("/bitnami/rabbitmq/conf")
INSTALLATION = "/opt/bitnami/rabbitmq"
DEFAULT_DATA = "/bitnami/rabbitmq/mnesia"
ALWAYS_ENABLED = ("rabbitmq_management_agent", "rabbitmq_prometheus")
SUBSTITUTION = "Bitnami's scripts do not run, so the copy lacks the users and virtual hosts that they add."
_SCRIPT_VARIABLE = re.compile(
    r"BITNAMI_\w+|RABBITMQ_(?:NODE_NAME|ERL_COOKIE|USERNAME|\w*PASSWORD|(?:COMMUNITY_)?PLUGINS|LDAP_\w+|ULIMIT_NOFILES"
    r"|LOAD_DEFINITIONS|DEFINITIONS_FILE|FORCE_BOOT|CLUSTER_REBALANCE)"
)
"""Matches the variables that only Bitnami's scripts read."""


def states_settings(files: Mapping[PurePosixPath, ConfigFile]) -> bool:
    """Return whether the mounted files are all of the settings. The script merges a custom.conf into them."""
    return MOUNTED_SETTINGS / "rabbitmq.conf" in files and MOUNTED_SETTINGS / "custom.conf" not in files


def format_plugins(variables: Mapping[str, str]) -> str:
    """Return the enabled_plugins that the script would write."""
    plugins = variables.get("RABBITMQ_PLUGINS", "").replace(",", " ").replace(";", " ").split()
    enabled = [*ALWAYS_ENABLED, *plugins] if plugins else ["rabbitmq_management"]
    return f"[{','.join(dict.fromkeys(enabled))}].\n"


def translate_files(
    files: Mapping[PurePosixPath, ConfigFile], variables: Mapping[str, str]
) -> dict[PurePosixPath, ConfigFile]:
    """Return the files at the paths of the official image, with the list of plugins that the script would write."""
    plugins_target = BROKER_TARGETS[PLUGINS_FILE]
    translated = {PurePosixPath(plugins_target): make_file(plugins_target, format_plugins(variables))}
    for path, file in files.items():
        target = path
        for folder in (MOUNTED_SETTINGS, PurePosixPath(INSTALLATION, "etc/rabbitmq")):
            if path.is_relative_to(folder):
                target = "/etc/rabbitmq" / path.relative_to(folder)
        translated[target] = replace(file, target=str(target))
    return translated


def translate_variables(variables: Mapping[str, str]) -> dict[str, str]:
    translated = {name: value for name, value in variables.items() if not _SCRIPT_VARIABLE.fullmatch(name)}
    if node_name := variables.get("RABBITMQ_NODE_NAME"):
        translated["RABBITMQ_NODENAME"] = node_name
    if "RABBITMQ_MNESIA_DIR" not in variables:
        translated.setdefault("RABBITMQ_MNESIA_BASE", DEFAULT_DATA)
    return translated
