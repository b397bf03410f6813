"""Translates the services that run Bitnami's image for the official image.

Bitnami's start script copies the files that are mounted at ``/bitnami/rabbitmq/conf``, generates a ``rabbitmq.conf``
from variables if they include none, and merges a ``custom.conf`` into it. At its first start, a node joins the one that
``RABBITMQ_CLUSTER_NODE_NAME`` names (librabbitmq.sh in the image of RabbitMQ 4.1).
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.text.advice import Command, advise, quote_path, quote_word
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BROKER_TARGETS
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.common.generated import PLUGINS_FILE
from pytest_rmqha.importers.compose.candidate import Candidate, join_names, split_image
from pytest_rmqha.importers.compose.container_settings import BITNAMI
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.broker_image import COPIED_FOLDER, read_version
from pytest_rmqha.importers.compose.members.mounts import COOKIE_FILE, Copier, is_within
from pytest_rmqha.importers.compose.network.overlay import Overlay
from pytest_rmqha.importers.compose.network.peers import list_configured_peers
from pytest_rmqha.importers.kubernetes.pod.bitnami import (
    DEFAULT_DATA,
    INSTALLATION,
    MOUNTED_SETTINGS,
    SUBSTITUTION,
    format_plugins,
)
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.queues.effective import has_reached

GENERATED_SETTINGS = f"{INSTALLATION}/etc/rabbitmq/rabbitmq.conf"
LAST_PUBLIC_SERIES = "4.1"
SEED_VARIABLE = "RABBITMQ_CLUSTER_NODE_NAME"
TYPE_VARIABLE = "RABBITMQ_NODE_TYPE"
JOINING_TYPES = ("queue-disc", "queue-ram")

_OFFICIAL_SETTINGS = "/etc/rabbitmq"
_SETTINGS_FOLDERS = (MOUNTED_SETTINGS, f"{INSTALLATION}/etc/rabbitmq")
_DOUBTFUL_FOLDERS = (_OFFICIAL_SETTINGS, f"{INSTALLATION}/plugins")
"""It is not known whether every release of the image reads the first. The official image has its plugins elsewhere."""
_UNREAD_FOLDER = "/bitnami/conf"
"""Projects mount settings here, but the scripts do not look for them."""
_INIT_SCRIPTS_FOLDER = "/docker-entrypoint-initdb.d"
_TMPFS_ENTRY = "tmpfs entry"
"""The type of a mount that stands for an entry under the service's key ``tmpfs``."""
_CUSTOM_TARGET = f"{_OFFICIAL_SETTINGS}/conf.d/90-custom.conf"
"""RabbitMQ reads this file after rabbitmq.conf, which has the effect of Bitnami's merge."""
_YES = ("yes", "true", "1")
_UNTRANSLATED_VARIABLE = re.compile(
    r"RABBITMQ_(?:\w*SSL_\w+|ENABLE_LDAP|COMMUNITY_PLUGINS|DISK_FREE_LIMIT|(?!DEFINITIONS_FILE)\w+_FILE)"
)
"""Matches ``RABBITMQ_SSL_CERTFILE`` or ``RABBITMQ_PASSWORD_FILE``, whose effect is not reproduced."""
_LOCAL_USER_SINCE = "3.12.9"
"""From this image on, the default user is in loopback_users by default (bitnami/containers 53114 and 53771)."""
_SCRIPT_VARIABLE = re.compile(
    r"BITNAMI_\w+|RABBITMQ_(?:NODE_(?:NAME|PORT_NUMBER)|ERL_COOKIE|USERNAME|\w*PASSWORD|VHOSTS?|PLUGINS"
    r"|LOAD_DEFINITIONS|DEFINITIONS_FILE|FORCE_BOOT|CLUSTER_(?:PARTITION_HANDLING|REBALANCE\w*)"
    r"|DISK_FREE_\w+|SSL_\w+|VM_MEMORY_HIGH_WATERMARK|MANAGE(?:MENT|R)_\w+)"
)
"""Matches the variables of Bitnami's scripts, some of which the official image rejects.

The node type and the node to join stay, because later steps of the import read them.
"""
_ACTION_VARIABLES = ("RABBITMQ_FORCE_BOOT", "RABBITMQ_CLUSTER_REBALANCE")
"""With these, the script runs a command at each start."""
_PERCENTAGE = re.compile(r"(?P<number>\d+(?:\.\d+)?)%")
"""Matches ``50%``."""

Mount = Mapping[str, Any]


def translate_bitnami(context: ImportContext, brokers: Sequence[Candidate]) -> list[Candidate]:
    """Return the brokers with the official image in place of Bitnami's. Raise UserInputError if they would differ."""
    originals = [broker for broker in brokers if BITNAMI.search(broker.image)]
    if not originals:
        return list(brokers)

    for broker in originals:
        if obstacle := _find_obstacle(broker):
            raise _explain_obstacle(context, originals, obstacle)

    translated = [_translate(context, broker) if broker in originals else broker for broker in brokers]
    without_peer_list = [broker.name for broker in translated if not list_configured_peers(broker)]
    _reject_ignored_seeds(context, [broker for broker in originals if broker.name in without_peer_list])
    _reject_unusable_node_names(translated)
    if len(brokers) > 1:
        _note_missing_cookies(context, [broker for broker in translated if broker.replaced_image])
    context.notes.substitute(SUBSTITUTION)
    return translated


def _find_obstacle(broker: Candidate) -> str:
    """Return what keeps the service from being translated, or ""."""
    if broker.stage:
        return "a Dockerfile"
    if broker.command_words:
        return "a command of its own"
    for name, value in broker.environment.items():
        if _UNTRANSLATED_VARIABLE.fullmatch(name) and value.lower() not in ("", "no", "false"):
            return name
    for target in broker.targets:
        if is_within(target, _DOUBTFUL_FOLDERS):
            return f"a mount at {target}"
    for mount in broker.mounts:
        is_named_volume = mount.get("type") != "bind" and mount.get("source")
        if is_named_volume and is_within(mount["target"], _SETTINGS_FOLDERS):
            return f"a named volume at {mount['target']}"
    return ""


def _explain_obstacle(context: ImportContext, brokers: Sequence[Candidate], obstacle: str) -> UserInputError:
    compose = " ".join(["docker compose", *(f"-f {quote_path(file)}" for file in context.compose_files)])
    lines = []
    for broker in brokers:
        folder = quote_word(f"{COPIED_FOLDER}/{strip_domain(broker.hostname)}")
        lines.append(f"mkdir -p {folder} && {compose} cp {broker.name}:{GENERATED_SETTINGS} {folder}/")
    version = read_version(brokers[0].image) or "SERIES"
    lines.append(f"rmqha verify {COPIED_FOLDER} --version={version}")
    when = "to test the settings that the image has generated in the running containers"
    return UserInputError(
        f"image of {join_names(brokers)}",
        f"Bitnami's image with {obstacle}",
        "only variables and mounts that can be translated for the official image",
        [advise(Command("\n".join(lines)), when=when)],
        note="To test a proxy too, copy its files into a further sub-folder",
    )


def _reject_ignored_seeds(context: ImportContext, brokers: Sequence[Candidate]) -> None:
    """Raise UserInputError for a broker that names a node to join, but whose type keeps it from joining."""
    overlay = Overlay(context, "node-types")
    alone = []
    for broker in brokers:
        variables = broker.environment
        names_other_node = variables.get(SEED_VARIABLE, "") not in ("", variables.get("RABBITMQ_NODE_NAME"))
        if names_other_node and variables.get(TYPE_VARIABLE) not in JOINING_TYPES:
            alone.append(broker)
            overlay.amend(broker.name, environment=f"{{{TYPE_VARIABLE}: queue-disc}}")
    if alone:
        got = f"a type with which Bitnami's image ignores {SEED_VARIABLE}, so that the brokers form no cluster"
        advice = advise(*overlay.list_steps(), when="to test the cluster that is meant")
        raise UserInputError(f"{TYPE_VARIABLE} of {join_names(alone)}", got, " or ".join(JOINING_TYPES), [advice])


def _reject_unusable_node_names(brokers: Sequence[Candidate]) -> None:
    if len(brokers) == 1:
        return
    names = [broker.environment.get("RABBITMQ_NODENAME", "") for broker in brokers]
    for broker, name in zip(brokers, names, strict=True):
        is_shared = "@" in name and names.count(name) > 1
        if name.endswith("@localhost") or is_shared:
            what = f"node name of {broker.name}"
            remedy = f"set RABBITMQ_NODE_NAME to rabbit@{broker.hostname}"
            raise UserInputError(what, name, "a name of its own at which the other brokers reach it", remedy)


def _note_missing_cookies(context: ImportContext, brokers: Sequence[Candidate]) -> None:
    for broker in brokers:
        has_cookie_file = f"{BROKER_HOME}/{COOKIE_FILE}" in broker.targets
        if "RABBITMQ_ERLANG_COOKIE" not in broker.environment and not has_cookie_file:
            sentence = "RABBITMQ_ERL_COOKIE is set outside the project; without it, no join succeeds."
            context.notes.assume(sentence, broker.name)


def _translate(context: ImportContext, broker: Candidate) -> Candidate:
    variables = {name: value for name, value in broker.environment.items() if value}
    for name in _ACTION_VARIABLES:
        if _is_set(variables, name):
            context.notes.substitute(
                f"{name} has no effect in the copy, and is NOT TESTED.", broker.name, effect=Effect.UNTESTED
            )

    if any(is_within(target, [_UNREAD_FOLDER]) for target in broker.targets):
        sentence = f"the files in {_UNREAD_FOLDER} have no effect, because the image reads {MOUNTED_SETTINGS}."
        context.notes.assume(sentence, broker.name)

    if any(is_within(target, [_INIT_SCRIPTS_FOLDER]) for target in broker.targets):
        sentence = f"the scripts in {_INIT_SCRIPTS_FOLDER} do not run, so any settings that they write are NOT TESTED."
        context.notes.substitute(sentence, broker.name, effect=Effect.UNTESTED)

    moved = _move_mounts(context, broker)
    version = _choose_version(context, broker.image)
    if BROKER_TARGETS["rabbitmq.conf"] not in moved.targets:
        moved = _add_file(moved, BROKER_TARGETS["rabbitmq.conf"], _format_settings(variables, version))
    if "RABBITMQ_PLUGINS" in variables and BROKER_TARGETS[PLUGINS_FILE] not in moved.targets:
        moved = _add_file(moved, BROKER_TARGETS[PLUGINS_FILE], format_plugins(variables))

    has_env_conf = BROKER_TARGETS["rabbitmq-env.conf"] in moved.targets
    moved = moved.replace_keys(environment=_translate_variables(variables, has_env_conf=has_env_conf))
    return moved.replace_image(version)


def _choose_version(context: ImportContext, image: str) -> str:
    if version := context.overrides.version or read_version(image):
        return version
    series = "3.13" if split_image(image).tag.startswith("3") else LAST_PUBLIC_SERIES
    context.notes.assume(f"{image} is RabbitMQ {series}. The tag floats; state 'version:' in rmqha.yaml to pin it.")
    return series


def _move_mounts(context: ImportContext, broker: Candidate) -> Candidate:
    """Return the service with its volumes, tmpfs entries, configs and secrets at the paths of the official image."""
    mounts = broker.mounts
    for entry in broker.body.get("tmpfs", ()):  # TARGET[:OPTIONS]
        target, colon, options = str(entry).partition(":")
        mounts.append({"type": _TMPFS_ENTRY, "target": target, "suffix": colon + options})

    volumes = []
    tmpfs = []
    for mount in _move_volumes(mounts, Copier(broker.name, context.absolute_folder, context.notes)):
        if mount.get("type") == _TMPFS_ENTRY:
            tmpfs.append(mount["target"] + mount["suffix"])
        else:
            volumes.append(mount)

    moved = broker.replace_keys(
        volumes=volumes,
        configs=[_move_file(mount) for mount in broker.body.get("configs", ())],
        secrets=[_move_file(mount) for mount in broker.body.get("secrets", ())],
    )
    return moved.replace_keys(tmpfs=tmpfs) if "tmpfs" in broker.body else moved


def _move_volumes(mounts: Sequence[Mount], copier: Copier) -> Iterator[Mount]:
    """Yield the mounts at the paths of the official image. A folder of settings becomes a mount for each file."""
    has_data_mount = False
    for mount in sorted(mounts, key=lambda mount: str(mount["target"]), reverse=True):  # the innermost first
        target = PurePosixPath(mount["target"])
        yield from _list_settings_within(mount, copier)
        if is_within(DEFAULT_DATA, [target]):
            if not has_data_mount:
                yield {**mount, "target": BROKER_HOME}
            has_data_mount = True
        elif target.name == COOKIE_FILE:
            yield {**mount, "target": f"{BROKER_HOME}/{COOKIE_FILE}"}
        elif is_within(target, _SETTINGS_FOLDERS):
            if mount.get("type") == "bind" and not Path(mount["source"]).is_dir():
                yield _move_file(mount)
        elif not is_within(target, [BROKER_HOME, _UNREAD_FOLDER]):  # Bitnami's image uses neither
            yield mount


def _list_settings_within(mount: Mount, copier: Copier) -> Iterator[Mount]:
    """Yield a mount for each file that a folder of the host puts into one of Bitnami's folders of settings."""
    if mount.get("type") != "bind":
        return
    source = Path(mount["source"])
    target = PurePosixPath(mount["target"])
    folders = [source] if is_within(target, _SETTINGS_FOLDERS) else []
    if target in MOUNTED_SETTINGS.parents:
        folders.append(source / MOUNTED_SETTINGS.relative_to(target))
    roots = (source.resolve(), copier.project_folder.resolve())
    for folder in folders:
        for path in sorted(folder.rglob("*")):
            if not is_within(os.path.realpath(path), roots):
                copier.note_outside_link(path)
            elif path.is_file():
                yield _move_file({**mount, "source": str(path), "target": str(target / path.relative_to(source))})


def _move_file(mount: Mount) -> Mount:
    for folder in _SETTINGS_FOLDERS:
        if is_within(mount["target"], [folder]):
            name = posixpath.relpath(mount["target"], folder)
            target = _CUSTOM_TARGET if name == "custom.conf" else f"{_OFFICIAL_SETTINGS}/{name}"
            return {**mount, "target": target}
    return mount


def _add_file(broker: Candidate, target: str, text: str) -> Candidate:
    """Return the service with a generated file, which its own view of the project declares as an inline config."""
    declared = {**(broker.project.get("configs") or {}), target: {"content": text}}
    configs = [*broker.body["configs"], {"source": target, "target": target}]
    return replace(broker, project={**broker.project, "configs": declared}).replace_keys(configs=configs)


def _format_settings(variables: Mapping[str, str], version: str) -> str:
    """Return the rabbitmq.conf that Bitnami's script generates, without the lines that repeat RabbitMQ's defaults."""
    user = _get_first(variables, "USERNAME", "DEFAULT_USER") or "user"
    settings = {"cluster_partition_handling": _get_first(variables, "CLUSTER_PARTITION_HANDLING") or "ignore"}
    if _is_set(variables, "RABBITMQ_LOAD_DEFINITIONS"):
        definitions = _get_first(variables, "DEFINITIONS_FILE") or "/app/load_definition.json"
        settings["load_definitions"] = _move_file({"target": definitions})["target"]
    else:
        settings["default_vhost"] = _get_first(variables, "VHOST", "DEFAULT_VHOST")
        settings["default_user"] = user
        settings["default_pass"] = _get_first(variables, "PASSWORD", "DEFAULT_PASS") or "bitnami"

    settings["listeners.tcp.default"] = _get_first(variables, "NODE_PORT_NUMBER")
    settings["management.tcp.ip"] = _get_first(variables, "MANAGEMENT_BIND_IP", "MANAGER_BIND_IP")
    settings["management.tcp.port"] = _get_first(variables, "MANAGEMENT_PORT_NUMBER", "MANAGER_PORT_NUMBER")
    web_access = _get_first(variables, "MANAGEMENT_ALLOW_WEB_ACCESS")
    if web_access or has_reached(version, _LOCAL_USER_SINCE):
        settings[f"loopback_users.{user}"] = "false" if web_access.lower() in _YES else "true"

    watermark = _get_first(variables, "VM_MEMORY_HIGH_WATERMARK")
    if percentage := _PERCENTAGE.fullmatch(watermark):
        settings["vm_memory_high_watermark.relative"] = f"{float(percentage['number']) / 100:.3f}"
    elif watermark.startswith("0."):
        settings["vm_memory_high_watermark.relative"] = watermark
    else:
        settings["vm_memory_high_watermark.absolute"] = watermark

    if disk_limit := _get_first(variables, "DISK_FREE_ABSOLUTE_LIMIT"):
        settings["disk_free_limit.absolute"] = disk_limit
    else:
        settings["disk_free_limit.relative"] = _get_first(variables, "DISK_FREE_RELATIVE_LIMIT") or "1.0"
    return "".join(f"{key} = {value}\n" for key, value in settings.items() if value)


def _translate_variables(variables: Mapping[str, str], *, has_env_conf: bool) -> dict[str, str]:
    translated = {name: value for name, value in variables.items() if not _SCRIPT_VARIABLE.fullmatch(name)}
    if cookie := _get_first(variables, "ERL_COOKIE", "ERLANG_COOKIE"):
        learn([cookie])
        translated["RABBITMQ_ERLANG_COOKIE"] = cookie
    if not has_env_conf:  # the script passes the name on in a generated rabbitmq-env.conf
        translated.setdefault("RABBITMQ_NODENAME", _get_first(variables, "NODE_NAME") or "rabbit@localhost")
    return translated


def _get_first(variables: Mapping[str, str], *names: str) -> str:
    """Return the value of the first variable that is set, or "". The names lack the prefix ``RABBITMQ_``."""
    for name in names:
        if value := variables.get(f"RABBITMQ_{name}"):
            return value
    return ""


def _is_set(variables: Mapping[str, str], name: str) -> bool:
    return variables.get(name, "").lower() in _YES
