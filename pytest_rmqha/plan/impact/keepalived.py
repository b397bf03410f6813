"""Places the changes of a balancer's keepalived.conf."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.keepalived.parser import LoadedFiles, Statement, read
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.plan.impact.placing import Placement, list_changed_keys, mentions, place

SETTINGS: Placement = {
    r"global_defs (router_id|smtp_\w+|notification_email\w*)|\w+ smtp_alert": [Area.MONITORING],
    r"global_defs vrrp_garp_\w+|vrrp_instance garp_\w+": [Area.VRRP],
    r"vrrp_instance (advert_int|state|nopreempt|preempt|preempt_delay|authentication)": [Area.VRRP],
    r"vrrp_instance (unicast_peer|unicast_src_ip)": [Area.VRRP],
    r"vrrp_instance priority|vrrp_script (interval|timeout|rise|fall|weight)": [Area.TRACKING],
}
"""A key is the kind of the outer block, and the keyword or the inner block."""
_IDENTIFYING_KEYWORDS = {"vrrp_instance": "virtual_router_id", "vrrp_script": "script"}
_UNORDERED_BLOCKS = ("unicast_peer", "track_script", "authentication", "notification_email")


class _Setting(NamedTuple):
    block: str
    """What identifies the outer block."""
    key: str


def compare_keepalived(old: Sequence[ConfigFile], new: Sequence[ConfigFile]) -> set[Area]:
    areas: set[Area] = set()
    for setting in list_changed_keys(_read_settings(old), _read_settings(new)):
        areas |= place(setting.key, SETTINGS, otherwise=Area.OTHER_KEEPALIVED)
    return areas


def list_parsed_files(balancer: Sequence[ConfigFile]) -> Sequence[ConfigFile]:
    """Return the files of which ``compare_keepalived`` sees every setting."""
    loaded = _load(balancer)
    return loaded.files if loaded.is_complete else ()


def read_commands(balancer: Sequence[ConfigFile]) -> str:
    """Return the text of all that keepalived may run: its commands, and the balancer's scripts."""
    statements = _load(balancer).statements
    commands = [statement.command for statement in statements if statement.keyword.startswith(("script", "notify"))]
    scripts = [file.bare_text for file in balancer if file.is_script]
    return "\n".join([*commands, *scripts])


def _load(balancer: Sequence[ConfigFile]) -> LoadedFiles:
    return read(balancer, get_member(balancer).host)


def _read_settings(balancer: Sequence[ConfigFile]) -> dict[_Setting, list[tuple[str, ...]]]:
    statements = _load(balancer).statements
    identities = _identify_blocks(statements, read_commands(balancer))
    settings: dict[_Setting, list[tuple[str, ...]]] = {}
    for statement in statements:
        name = statement.inner_blocks[0] if statement.inner_blocks else statement.keyword
        words = statement.words
        if name in ("track_script", "group"):  # their entries begin with the name of a block
            words = (identities.get(statement.keyword, statement.keyword), *words[1:])
        block = identities.get(statement.outer_name, statement.outer_name)
        setting = _Setting(block, f"{statement.outer_kind} {name}")
        settings.setdefault(setting, []).append((*statement.inner_blocks, *words))

    for setting, values in settings.items():
        if setting.key.endswith(_UNORDERED_BLOCKS):
            values.sort()
    return settings


def _identify_blocks(statements: Sequence[Statement], commands: str) -> dict[str, str]:
    """Return by name what identifies an instance or a script, unless a command may depend on the name itself."""
    identifying = [
        statement for statement in statements if _IDENTIFYING_KEYWORDS.get(statement.outer_kind) == statement.keyword
    ]
    name_counts = Counter(statement.outer_name for statement in identifying)
    word_counts = Counter(statement.words for statement in identifying)
    identities = {}
    for statement in identifying:
        is_unique = name_counts[statement.outer_name] == 1 and word_counts[statement.words] == 1
        if is_unique and not mentions(commands, statement.outer_name):
            identities[statement.outer_name] = " ".join(statement.words)
    return identities
