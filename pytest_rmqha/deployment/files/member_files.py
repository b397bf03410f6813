"""Selects a member's files from layered folders, by following what its programs read and what those files refer to.

A member is a broker or a balancer. The folders hold the *reference* configuration, which ships with the plugin, and
the user's own. A *layer* maps relative paths to files, and hides the same paths in earlier layers.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.deployment.files.collector import Collector
from pytest_rmqha.deployment.files.tree import Tree, list_files, select_subfolder
from pytest_rmqha.formats.config_file import BROKER_TARGETS, DROP_INS, ConfigFile, read_file
from pytest_rmqha.formats.references import ConfLanguage, detect_language


def load_member_files(
    folders: Sequence[Path],
    member: str,
    role: str,
    hostname: str = "",
    own: Path | None = None,
    members: Collection[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Mapping[str, ConfigFile]:
    """Return the files of a "broker" or "balancer" by name, or by container path where names collide.

    A later folder wins, and within a folder the member's own file wins over a shared one. ``members`` holds the names
    of all members, whose sub-folders are private; ``environment`` holds this member's variables.

    Broker settings in the user's folder ``own`` are never mixed with the reference's, which could hide slow failure
    detection or a missing setting. Other reference files fill gaps, but never satisfy a path in a user's file.
    """
    listings = {folder: list_files(folder) for folder in folders}
    tested_listings = list(listings.values())
    if own is not None and own in listings:
        tested_listings = [listings[own]]
    other_languages = _find_other_languages(role, tested_listings)

    layers: list[dict[str, Path]] = []
    for folder, files in listings.items():
        folder_layers = _split_layers(files, member, hostname, members)
        if folder == own and role == "broker":
            replaced_names = _find_replaced_files(Tree(folder_layers), other_languages)
            layers = [_omit_files(layer, replaced_names) for layer in layers]
        layers += folder_layers

    collector = Collector(
        Tree(layers), role, user_folder=own, other_languages=other_languages, environment=environment or {}
    )
    return collector.collect(host=hostname.partition(".")[0])


def _omit_files(layer: Mapping[str, Path], names: Collection[str]) -> dict[str, Path]:
    return {name: path for name, path in layer.items() if name not in names}


def _find_other_languages(role: str, listings: Iterable[Mapping[str, Path]]) -> set[ConfLanguage]:
    """Return the syntaxes of the files in a shared ``conf.d`` that this role must skip.

    A broker skips keepalived's files there, and a balancer skips RabbitMQ's.
    """
    if role == "balancer":
        return {ConfLanguage.RABBITMQ}
    for listing in listings:
        if any(name.endswith("keepalived.conf") for name in listing):
            # An unclear file is then taken for a fragment of a keepalived block, such as auth_pass.
            return {ConfLanguage.KEEPALIVED, ConfLanguage.UNCLEAR}
    return {ConfLanguage.KEEPALIVED}


def _split_layers(
    files: Mapping[str, Path], member: str, hostname: str, members: Collection[str]
) -> list[dict[str, Path]]:
    """Return a folder's layers: the shared files, then those under the member's host name and service name."""
    own_names = dict.fromkeys(name for name in (hostname, member) if name)
    private_names = {*members, *own_names}
    shared = {key: path for key, path in files.items() if key.partition("/")[0] not in private_names}
    return [shared] + [select_subfolder(files, name) for name in own_names]


def _find_replaced_files(user_files: Tree, other_languages: Collection[ConfLanguage]) -> tuple[str, ...]:
    """Return the reference settings files that the user's files replace."""
    if user_files.at(BROKER_TARGETS["rabbitmq.config"]) or _has_broker_drop_ins(user_files, other_languages):
        return ("rabbitmq.conf", "advanced.config")
    if user_files.at(BROKER_TARGETS["rabbitmq.conf"]):
        return ("advanced.config",)
    return ()


def _has_broker_drop_ins(tree: Tree, other_languages: Collection[ConfLanguage]) -> bool:
    for target, path in tree.matching(DROP_INS["broker"]).items():
        language = detect_language(read_file(path, target))
        if language != ConfLanguage.EMPTY and language not in other_languages:
            return True
    return False
