"""Reads a balancer's VRRP instances and the checks that they track, directly or through a sync group.

An instance manages a set of VIPs, and the balancer with the highest priority holds them. A failed check without a
weight releases the VIPs; a check with a weight only changes the priority. Instances in a sync group move together.

The rules follow vrrp_complete_instance, sync_group_tracking_init and vrrp_complete_init in keepalived's vrrp.c.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.keepalived.parser import LoadedFiles, Statement, read

MASTER = "MASTER"
"""keepalived treats any other spelling as BACKUP."""
CHECK_BLOCKS = ("vrrp_script", "vrrp_track_process")
TRACKING_BLOCKS = ("track_script", "track_process")
DEFAULT_PRIORITY = 100
OWNER_PRIORITY = "255"
"""The priority of the address owner, which weights do not change. It is the default with ``state MASTER``."""
DEFAULT_MISSED_ADVERTISEMENTS = 3
"""A backup waits for this many intervals, and for a skew of up to one more (RFC 5798, Master_Down_Interval)."""
DOWN_TIMER = "down_timer_adverts"
GARP_REFRESH = "garp_master_refresh"
OFF = ("off", "no", "false")
SIGNED_NUMBER = re.compile(r"[+-]?\d+")  # -20
SCRIPT_ACCOUNT = "keepalived_script"
"""The user as whom keepalived runs its scripts if none is set, provided that the host has it."""
PASSWORD_LENGTH = 8
"""keepalived uses only this many characters of ``auth_pass``."""


class VrrpSetting(NamedTuple):
    line: SourceLine
    value: str


class CheckWeight(NamedTuple):
    """The amount by which a check changes the priority, and the line that sets it."""

    line: SourceLine
    value: int


class IgnoredCheck(NamedTuple):
    """The line with the weight that makes keepalived ignore a check, and the reason."""

    line: SourceLine
    reason: str


@dataclass(frozen=True)
class TrackedChecks:
    """The checks that an instance tracks, by name."""

    weights: Mapping[str, CheckWeight] = field(default_factory=dict)
    ignored: Mapping[str, IgnoredCheck] = field(default_factory=dict)
    unknown: Mapping[str, SourceLine] = field(default_factory=dict)
    """The checks that are tracked before they are defined, each with the line that tracks it."""
    names: frozenset[str] = frozenset()
    """All tracked checks, with a weight or without."""
    is_in_sync_group: bool = False
    """If so, the instance also follows the checks of the group's other instances."""


@dataclass(frozen=True)
class VrrpInstance:
    """A ``vrrp_instance`` block. Its addresses have no prefix length."""

    name: str
    line: SourceLine
    values: Mapping[str, VrrpSetting]
    """The settings by keyword, including those of the ``authentication`` block."""
    peers: frozenset[str]
    vips: frozenset[str]
    tracked: TrackedChecks = field(default_factory=TrackedChecks)
    version: str = "2"
    advertised: frozenset[str] = frozenset()
    """The VIPs in its advertisements."""
    no_accept_line: SourceLine | None = None
    """The line, if any, that makes the holder drop packets sent to the VIP."""
    is_complete: bool = True
    """Whether all included files are available."""
    is_strict: bool = False
    garp_refresh: VrrpSetting | None = None
    """Its own ``garp_master_refresh``, or else the global one that applies to it."""

    def get_value(self, keyword: str, default: str = "") -> str:
        return self.values[keyword].value if keyword in self.values else default

    @property
    def priority(self) -> int:
        if _is_address_owner(self.values):
            return int(OWNER_PRIORITY)
        value = self.get_value("priority")
        return int(value) if value.isdecimal() else DEFAULT_PRIORITY

    @property
    def missed_advertisements(self) -> int:
        """Return how many advertisements it must miss before it takes over. Strict mode allows only the default."""
        value = self.get_value(DOWN_TIMER)
        return int(value) if value.isdecimal() and not self.is_strict else DEFAULT_MISSED_ADVERTISEMENTS

    @property
    def can_delay_preemption(self) -> bool:
        """Return whether ``preempt_delay`` applies. keepalived clears it in strict mode and with ``state MASTER``."""
        return not self.is_strict and not self.starts_as_master

    @property
    def starts_as_master(self) -> bool:
        """Return whether ``state MASTER`` holds. Strict mode and AH leave it only to the address owner."""
        if self.get_value("state") != MASTER:
            return False
        has_password = bool(self.get_value("auth_pass")) or not self.is_complete
        uses_ah = self.get_value("auth_type") == "AH" and has_password and self.version == "2"
        return _is_address_owner(self.values) or not (self.is_strict or uses_ah)

    @property
    def source(self) -> str:
        """Return the ``unicast_src_ip``, or "" if it is not set."""
        return normalise_address(self.get_value("unicast_src_ip"))

    def expected_source(self, own_address: str, taken_addresses: Collection[str]) -> str:
        """Return the address from which peers should expect advertisements.

        That is the ``unicast_src_ip``, unless it is missing or already belongs to a balancer.
        """
        if self.source and self.source not in taken_addresses:
            return self.source
        return own_address

    @property
    def never_preempts(self) -> bool:
        """Return whether ``nopreempt`` applies. It is ignored if the initial state is MASTER (keepalived.conf(5))."""
        return "nopreempt" in self.values and not self.starts_as_master

    @property
    def ignores_nopreempt(self) -> bool:
        return "nopreempt" in self.values and not self.never_preempts

    @property
    def healthy_priority(self) -> int:
        """Return the priority while every check passes, which adds each positive weight."""
        return self.priority + sum(weight.value for weight in self.tracked.weights.values() if weight.value > 0)

    def preempts(self, holder: VrrpInstance) -> bool:
        """Return whether it takes the VIP from this holder while both are healthy."""
        return self.healthy_priority > holder.healthy_priority and not self.never_preempts

    def keeps_the_vip(self, partners: Sequence[VrrpInstance]) -> bool:
        """Return whether it keeps the VIP at any priority, because no backup preempts (vrrp_state_backup in vrrp.c).

        If no partner is known, the partner is assumed to be configured like this instance.
        """
        if not partners:
            return self.never_preempts
        return all(partner.never_preempts for partner in partners)


@dataclass(frozen=True)
class Vrrp:
    """A balancer's VRRP configuration."""

    script_security_line: SourceLine | None
    """The line that enables script security, if any."""
    has_script_user: bool
    """Whether a user is set for any script."""
    instances: tuple[VrrpInstance, ...]
    unparsed: tuple[SourceLine, ...]
    """The lines that could not be parsed."""
    skipped: tuple[tuple[SourceLine, str], ...] = ()
    """The lines that keepalived ignores, each with the reason."""
    unused: frozenset[SourceLine] = frozenset()
    """The lines of checks that no instance tracks."""

    @property
    def relies_on_default_user(self) -> bool:
        """Whether keepalived runs the checks as its default user or not at all."""
        return self.script_security_line is not None and not self.has_script_user


def read_vrrp(files: Sequence[ConfigFile], host: str | None = None) -> Vrrp | None:
    """Return a balancer's VRRP configuration on this host, or None if it has no keepalived.conf."""
    loaded = read(files, host)
    return _build_vrrp(loaded) if loaded.files else None


@derived_once
def _build_vrrp(loaded: LoadedFiles) -> Vrrp:
    statements = loaded.statements

    instances: dict[str, VrrpInstance] = {}
    skipped = list(loaded.skipped)
    for (title, heading), body in _group_instance_blocks(statements).items():
        if title in instances:  # vrrp_handler in vrrp_parser.c
            skipped.append((heading, f"{title} is already defined, so keepalived ignores this block"))
        else:
            instances[title] = _build_instance(body, loaded.select_for_instance(heading), loaded.is_complete)

    return Vrrp(
        script_security_line=_find_line("enable_script_security", statements),
        has_script_user=any(_sets_script_user(statement) for statement in statements),
        instances=tuple(instances.values()),
        unparsed=loaded.unparsed,
        skipped=tuple(skipped),
        unused=find_unused_check_lines(statements),
    )


def read_balancers(balancers: Mapping[str, Sequence[ConfigFile]], hosts: Mapping[str, str]) -> dict[str, Vrrp]:
    """Return the VRRP configuration of each service that has one. A host name defaults to the service name."""
    configs = {}
    for service, files in balancers.items():
        short_hostname = hosts.get(service, service).partition(".")[0]
        if vrrp := read_vrrp(files, short_hostname):
            configs[service] = vrrp
    return configs


def find_other_vips(
    vip: str, balancers: Mapping[str, Sequence[ConfigFile]], hosts: Mapping[str, str] | None = None
) -> tuple[str, ...]:
    """Return the IPv4 addresses that keepalived manages besides ``vip``."""
    addresses: set[str] = set()
    for vrrp in read_balancers(balancers, hosts or {}).values():
        for instance in vrrp.instances:
            addresses.update(instance.vips)
    addresses.discard(vip)
    return tuple(sorted(address for address in addresses if is_ipv4(address)))


@lru_cache(maxsize=1024)
def is_ipv4(address: str) -> bool:
    """Return whether a run can observe who holds the address, which requires IPv4."""
    try:
        ipaddress.IPv4Address(address)
    except ValueError:
        return False
    return True


def _find_line(keyword: str, statements: Iterable[Statement]) -> SourceLine | None:
    for statement in statements:
        if statement.keyword == keyword:
            return statement.line
    return None


def _sets_script_user(statement: Statement) -> bool:
    if statement.keyword == "user":
        return statement.outer_kind.startswith("vrrp_script")
    return statement.keyword == "script_user"


def _group_instance_blocks(statements: Iterable[Statement]) -> dict[tuple[str, SourceLine], list[Statement]]:
    """Return the statements of each instance, by its title, such as "vrrp_instance VI_1", and its first line."""
    blocks: dict[tuple[str, SourceLine], list[Statement]] = {}
    for statement in statements:
        if statement.outer_kind == "vrrp_instance":
            blocks.setdefault((statement.block[0], statement.heading), []).append(statement)
    return blocks


def _build_instance(body: Sequence[Statement], statements: Sequence[Statement], is_complete: bool) -> VrrpInstance:
    """Build an instance. ``body`` holds its own statements, and ``statements`` also the global ones."""
    name = body[0].outer_name
    values = {}
    for statement in body:
        if not statement.inner_blocks or statement.inner_blocks == ("authentication",):
            values[statement.keyword] = VrrpSetting(statement.line, statement.argument)

    for statement in statements:
        if statement.keyword == f"vrrp_{DOWN_TIMER}":
            values.setdefault(DOWN_TIMER, VrrpSetting(statement.line, statement.argument))
    strict_line = _find_strict_line(values, statements)

    advertised = _keep_first_family(_list_addresses(body, "virtual_ipaddress"))
    is_ipv6 = any(_is_ipv6(address) for address in advertised)
    version = values["version"].value if "version" in values else _find_default_version(statements, is_ipv6)
    return VrrpInstance(
        name=name,
        line=body[0].heading,
        values=values,
        peers=frozenset(_list_addresses(body, "unicast_peer")),
        vips=advertised.union(_list_addresses(body, "virtual_ipaddress_excluded")),
        tracked=_find_tracked_checks(name, body, statements, is_complete, is_owner=_is_address_owner(values)),
        version=version,
        advertised=advertised,
        no_accept_line=_find_no_accept(values, strict_line, version),
        is_complete=is_complete,
        is_strict=strict_line is not None and not is_off_in_newer_versions(strict_line),
        garp_refresh=values.get(GARP_REFRESH) or _find_default_garp_refresh(body[0], statements),
    )


def _find_default_garp_refresh(first_of_instance: Statement, statements: Iterable[Statement]) -> VrrpSetting | None:
    """Return the global setting. An instance copies it where it is defined, so a later one has no effect on it."""
    default = None
    for statement in statements:
        if statement is first_of_instance:
            break
        if statement.outer_kind == "global_defs" and statement.keyword == f"vrrp_{GARP_REFRESH}":
            default = VrrpSetting(statement.line, statement.argument)
    return default


def _keep_first_family(addresses: Sequence[str]) -> frozenset[str]:
    """Return the addresses with the same IP version as the first. keepalived ignores the others."""
    return frozenset(address for address in addresses if _is_ipv6(address) == _is_ipv6(addresses[0]))


def _is_ipv6(address: str) -> bool:
    return ":" in address


def _list_addresses(body: Iterable[Statement], block: str) -> list[str]:
    return [normalise_address(statement.words[0]) for statement in body if statement.inner_blocks == (block,)]


def _find_default_version(statements: Iterable[Statement], is_ipv6: bool) -> str:
    family_default = "3" if is_ipv6 else "2"  # IPv6 needs VRRP 3
    for statement in statements:
        if statement.keyword == "vrrp_version" and len(statement.words) > 1:
            return statement.argument or family_default
    return family_default


def _find_strict_line(values: Mapping[str, VrrpSetting], statements: Iterable[Statement]) -> SourceLine | None:
    """Return the line that puts the instance in strict mode, in at least some versions of keepalived."""
    if strict_mode := values.get("strict_mode"):  # overrides the global vrrp_strict
        return None if strict_mode.value.lower() in OFF else strict_mode.line
    return _find_line("vrrp_strict", statements)


def is_off_in_newer_versions(line: SourceLine) -> bool:
    """Return whether the line is ``vrrp_strict false``. Before 2.3.0, keepalived ignores the value."""
    words = line.text.replace("{", " ").replace("}", " ").lower().split()
    return any(keyword == "vrrp_strict" and value in OFF for keyword, value in pairwise(words))


def _find_no_accept(
    values: Mapping[str, VrrpSetting], strict_line: SourceLine | None, version: str
) -> SourceLine | None:
    """Return the ``no_accept`` or strict mode line that makes a non-owner drop packets (vrrp_complete_instance)."""
    if _is_address_owner(values):
        return None

    if strict_line and is_off_in_newer_versions(strict_line) and "no_accept" in values:
        return values["no_accept"].line
    accepts_despite_strict_mode = "accept" in values and version == "3"
    if strict_line and not accepts_despite_strict_mode:
        return strict_line
    return values["no_accept"].line if "no_accept" in values else None


def _is_address_owner(values: Mapping[str, VrrpSetting]) -> bool:
    """Return whether the instance has priority 255."""
    priority = values.get("priority")
    if priority and priority.value:
        return priority.value == OWNER_PRIORITY
    return "state" in values and values["state"].value == MASTER


@lru_cache(maxsize=1024)
def normalise_address(word: str) -> str:
    """Strip the prefix length, and normalise an IPv6 address."""
    host = word.partition("/")[0]
    try:
        return str(ipaddress.ip_address(host))
    except ValueError:
        return host


def _find_tracked_checks(
    name: str, body: Sequence[Statement], statements: Sequence[Statement], is_complete: bool, *, is_owner: bool
) -> TrackedChecks:
    """Return an instance's checks. ``body`` holds its own statements, and ``statements`` also the global ones."""
    group = find_sync_group(name, statements)
    # An included file that is not available might define any check.
    unknown = _find_undefined_checks((*body, *group), statements)
    if not is_complete:  # but hardly one that a later block defines, because a name must be unique
        defined = {statement.outer_name for statement in statements if statement.outer_kind in CHECK_BLOCKS}
        unknown = {check: line for check, line in unknown.items() if check in defined}
    reason = _explain_ignored_weights(name, group, is_owner=is_owner)

    weights = _find_weights(group, statements, skip=unknown)
    ignored = {}
    for check, weight in _find_weights(body, statements, skip=unknown).items():
        if reason is not None and weight.value != 0:
            ignored[check] = IgnoredCheck(weight.line, reason)
        else:
            weights[check] = weight
    names = frozenset(statement.words[0] for statement in (*body, *group) if _tracks_check(statement))
    return TrackedChecks(weights=weights, ignored=ignored, unknown=unknown, names=names, is_in_sync_group=bool(group))


def _explain_ignored_weights(name: str, group: Sequence[Statement], *, is_owner: bool) -> str | None:
    """Return why keepalived ignores the instance's weighted checks, or None if it uses them."""
    if is_owner:
        return f"it has a weight, and {name} has priority {OWNER_PRIORITY}"

    allows_weights = any(statement.keyword in ("sync_group_tracking_weight", "global_tracking") for statement in group)
    if group and not allows_weights:
        return f"it has a weight, and {name} is in a sync group"
    return None


def _configures_check(statement: Statement) -> bool:
    return statement.outer_kind in CHECK_BLOCKS and not statement.inner_blocks


def _tracks_check(statement: Statement) -> bool:
    """Return whether the statement is in a block such as ``track_script``. Its first word then names a check."""
    return bool(statement.inner_blocks) and statement.inner_blocks[0] in TRACKING_BLOCKS


def find_unused_check_lines(statements: Sequence[Statement]) -> frozenset[SourceLine]:
    """Return the lines of checks that are not tracked, and so never run."""
    tracked_names = set()
    for statement in statements:
        if statement.block and statement.block[-1] in TRACKING_BLOCKS:
            tracked_names.add(statement.words[0])
    check_settings = filter(_configures_check, statements)
    return frozenset(setting.line for setting in check_settings if setting.outer_name not in tracked_names)


def _find_undefined_checks(body: Iterable[Statement], statements: Iterable[Statement]) -> dict[str, SourceLine]:
    """Return the checks that ``body`` tracks before their definition (alloc_track_script in vrrp_track.c)."""
    body_ids = {id(statement) for statement in body}  # a file that is included twice yields equal statements
    defined = set()  # track_script finds only scripts, and track_process only processes
    undefined = {}
    for statement in statements:
        if statement.outer_kind in CHECK_BLOCKS:
            tracking_block = TRACKING_BLOCKS[CHECK_BLOCKS.index(statement.outer_kind)]
            defined.add((tracking_block, statement.outer_name))
        elif id(statement) in body_ids and _tracks_check(statement):
            check = statement.words[0]
            if (statement.inner_blocks[0], check) not in defined:
                undefined[check] = statement.line
    return undefined


def list_sync_partners(name: str, statements: Iterable[Statement]) -> set[str]:
    """Return the other instances of the instance's sync group."""
    return _list_group_members(find_sync_group(name, statements)) - {name}


def _list_group_members(group: Iterable[Statement]) -> set[str]:
    names: set[str] = set()
    for statement in group:
        if statement.inner_blocks == ("group",):
            names.update(statement.words)
    return names


def find_sync_group(name: str, statements: Iterable[Statement]) -> list[Statement]:
    """Return the statements of the first sync group that names the instance."""
    groups: dict[str, list[Statement]] = {}
    for statement in statements:
        if statement.outer_kind == "vrrp_sync_group":
            groups.setdefault(statement.block[0], []).append(statement)
    for group in groups.values():
        if name in _list_group_members(group):
            return group
    return []


def _find_weights(
    body: Iterable[Statement], statements: Iterable[Statement], skip: Collection[str]
) -> dict[str, CheckWeight]:
    """Return each check's weight: the one given where ``body`` tracks it, or else the one in its definition."""
    defaults = _find_default_weights(statements)
    weights = {}
    for statement in filter(_tracks_check, body):
        check, *options = statement.words
        if check in skip:
            continue
        weight = _parse_weight(options)
        if weight is not None:
            weights[check] = CheckWeight(statement.line, weight)
        elif check in defaults:
            weights[check] = defaults[check]
    return weights


def _find_default_weights(statements: Iterable[Statement]) -> dict[str, CheckWeight]:
    """Return the weights in the checks' definitions, as in ``vrrp_script chk { weight -20 }``."""
    weights = {}
    for statement in filter(_configures_check, statements):
        check = " ".join(statement.outer_name.split())
        weight = _parse_weight(statement.words)
        if check and weight is not None:
            weights[check] = CheckWeight(statement.line, weight)
    return weights


def _parse_weight(words: Sequence[str]) -> int | None:
    match words:
        case ["weight", number, *_] if SIGNED_NUMBER.fullmatch(number):
            return int(number)
    return None
