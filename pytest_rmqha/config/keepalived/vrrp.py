"""Reads a balancer's VRRP instances and the checks that they track, directly or through a sync group.

The rules follow vrrp_complete_instance, sync_group_tracking_init and vrrp_complete_init in keepalived's vrrp.c.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.config.keepalived.parser import ReadLine, Statement, parse_statements, read
from pytest_rmqha.config.source.config_file import ConfigFile

MASTER = "MASTER"
"""keepalived treats any other spelling as BACKUP."""
SCRIPTS = ("vrrp_script", "vrrp_track_process")
TRACKED = ("track_script", "track_process")
OWNER = "255"
"""The priority of the address owner, which weights do not change."""


@dataclass(frozen=True)
class TrackedChecks:
    """The checks that an instance tracks, by name.

    ``weights`` holds (line, weight). ``left_out`` holds (line, reason) for checks that keepalived ignores because of
    their weight. ``unknown`` holds the line of checks that are tracked before they are defined.
    """

    weights: Mapping[str, tuple[ReadLine, int]] = field(default_factory=dict)
    left_out: Mapping[str, tuple[ReadLine, str]] = field(default_factory=dict)
    unknown: Mapping[str, ReadLine] = field(default_factory=dict)


@dataclass(frozen=True)
class VrrpInstance:
    """A VRRP instance. ``values`` maps keywords to (line, value); addresses have no prefix length.

    ``advertised`` holds the VIPs in its advertisements. ``no_accept_line`` is the line, if any, that makes the holder drop
    packets sent to the VIP. ``is_complete`` is set if all included files are available.
    """

    name: str
    line: ReadLine
    values: Mapping[str, tuple[ReadLine, str]]
    peers: frozenset[str]
    vips: frozenset[str]
    tracked: TrackedChecks = field(default_factory=TrackedChecks)
    version: str = "2"
    advertised: frozenset[str] = frozenset()
    no_accept_line: ReadLine | None = None
    is_complete: bool = True

    @property
    def source(self) -> str:
        """Return the ``unicast_src_ip``, if set."""
        return normalise_address(self.values["unicast_src_ip"][1]) if "unicast_src_ip" in self.values else ""

    def expected_source(self, own: str, others: Collection[str]) -> str:
        """Return the source address that peers should expect: ``own``, unless one outside ``others`` is configured."""
        return self.source if self.source and self.source not in others else own

    @property
    def never_preempts(self) -> bool:
        """Return whether ``nopreempt`` applies. It is ignored if the initial state is MASTER (keepalived.conf(5))."""
        return "nopreempt" in self.values and self.values.get("state", (self.line, ""))[1] != MASTER

    def keeps_the_vip(self, partners: Sequence[VrrpInstance]) -> bool:
        """Return whether it keeps the VIP at any priority, because no backup preempts (vrrp_state_backup in vrrp.c).

        If no partner is known, the partner is assumed to be configured like this instance.
        """
        return all(one.never_preempts for one in partners or (self,))


@dataclass(frozen=True)
class Vrrp:
    """A balancer's VRRP configuration. ``security`` is the line that enables script security, if any.

    ``unparsed`` holds lines that could not be parsed, ``skipped`` those that keepalived ignores (with the reason),
    and ``unused`` the lines of checks that no instance tracks.
    """

    security: ReadLine | None
    script_user: bool
    instances: tuple[VrrpInstance, ...]
    unparsed: tuple[ReadLine, ...]
    skipped: tuple[tuple[ReadLine, str], ...] = ()
    unused: frozenset[ReadLine] = frozenset()


def read_vrrp(files: Sequence[ConfigFile], host: str | None = None) -> Vrrp | None:
    """Return a balancer's VRRP configuration on this host, or None if it has no keepalived.conf."""
    reading = read(files, host)
    if not reading.files:
        return None
    known = list(parse_statements(reading.lines))
    security = next((s.line for s in known if s.words[0] == "enable_script_security"), None)
    user = any(
        s.words[0] == "script_user" or (s.words[0] == "user" and s.block and s.block[0].startswith("vrrp_script"))
        for s in known
    )
    first, duplicates = _find_headings(known)
    instances = []
    for name, line in first.items():
        inside = [s for s in known if s.heading == line and s.block[:1] == (name,)]
        instances.append(_build_instance(name.partition(" ")[2], line, inside, known, reading.is_complete))
    ignored = [(line, f"{name} is already defined, so keepalived ignores this block") for name, line in duplicates]
    skipped = (*reading.skipped, *ignored)
    unread, unused = tuple(reading.unparsed), find_unused_check_lines(known)
    return Vrrp(security, user, tuple(instances), unread, skipped, unused)


def find_other_vips(
    vip: str, balancers: Mapping[str, Sequence[ConfigFile]], hosts: Mapping[str, str] | None = None
) -> tuple[str, ...]:
    """Return the other IPv4 addresses that keepalived manages. A host name missing from ``hosts`` is the service name."""
    configs = (read_vrrp(files, (hosts or {}).get(name, name).partition(".")[0]) for name, files in balancers.items())
    found = {address for vrrp in configs if vrrp for instance in vrrp.instances for address in instance.vips}
    return tuple(sorted(address for address in found - {vip} if is_ipv4(address)))


def is_ipv4(address: str) -> bool:
    """Return whether a run can observe who holds the address, which requires IPv4."""
    try:
        return isinstance(ipaddress.ip_address(address), ipaddress.IPv4Address)
    except ValueError:
        return False


def _find_headings(known: Sequence[Statement]) -> tuple[Mapping[str, ReadLine], list[tuple[str, ReadLine]]]:
    """Return the first heading of each instance, and the duplicates (vrrp_handler in vrrp_parser.c)."""
    found = dict.fromkeys(
        (s.block[0], s.heading) for s in known if s.block and s.block[0].split()[:1] == ["vrrp_instance"]
    )
    first: dict[str, ReadLine] = {}
    return first, [(name, line) for name, line in found if first.setdefault(name, line) != line]


def _build_instance(
    name: str, heading: ReadLine, inside: Sequence[Statement], known: Sequence[Statement], is_complete: bool
) -> VrrpInstance:
    def list_addresses(block: str) -> list[str]:
        return [normalise_address(s.words[0]) for s in inside if s.block[1:] == (block,)]

    version = next((s.words[1] for s in known if s.words[0] == "vrrp_version" and len(s.words) > 1), "")
    strict = next((s.line for s in known if s.words[0] == "vrrp_strict"), None)
    own = [s for s in inside if s.block[1:] in ((), ("authentication",))]
    values = {s.words[0]: (s.line, s.words[1] if len(s.words) > 1 else "") for s in own}
    listed = list_addresses("virtual_ipaddress")
    is_v6 = ":" in "".join(listed[:1])  # the first address sets the family; others are ignored
    advertised = frozenset(address for address in listed if (":" in address) is is_v6)
    version = values["version"][1] if "version" in values else version or ("3" if is_v6 else "2")  # IPv6 needs 3
    return VrrpInstance(
        name,
        heading,
        values,
        frozenset(list_addresses("unicast_peer")),
        advertised.union(list_addresses("virtual_ipaddress_excluded")),
        _find_tracked_checks(name, inside, known, is_complete),
        version,
        advertised,
        _find_no_accept(values, strict, version),
        is_complete,
    )


def _find_no_accept(
    values: Mapping[str, tuple[ReadLine, str]], strict: ReadLine | None, version: str
) -> ReadLine | None:
    """Return the ``no_accept`` or strict mode line that makes a non-owner drop packets (vrrp_complete_instance)."""
    priority = values["priority"][1] if "priority" in values else ""
    is_master = "state" in values and values["state"][1] == MASTER
    if priority == OWNER or (is_master and not priority):
        return None
    if "strict_mode" in values:
        strict = None if values["strict_mode"][1].lower() in ("off", "no", "false") else values["strict_mode"][0]
    if strict and not ("accept" in values and version == "3"):
        return strict
    return values["no_accept"][0] if "no_accept" in values else None


def normalise_address(word: str) -> str:
    """Strip the prefix length, and normalise an IPv6 address."""
    host = word.partition("/")[0]
    try:
        return str(ipaddress.ip_address(host))
    except ValueError:
        return host


def _find_tracked_checks(
    name: str, inside: Sequence[Statement], known: Sequence[Statement], is_complete: bool
) -> TrackedChecks:
    """Return an instance's checks. ``inside`` holds its own statements, and ``known`` those of the entire file."""
    group = _find_sync_group(name, known)
    unknown = {s.words[0]: s.line for s in _find_undefined_checks((*inside, *group), known) if is_complete}
    own = {check: one for check, one in _find_weights(inside, known) if check not in unknown}
    from_group = {check: one for check, one in _find_weights(group, known) if check not in unknown}
    priorities = [s.words[1] for s in inside if s.words[0] == "priority" and len(s.block) == 1 and len(s.words) > 1]
    if priorities[-1:] == [OWNER]:
        reason = f"it has a weight, and {name} has priority {OWNER}"
    elif group and not any(s.words[0] in ("sync_group_tracking_weight", "global_tracking") for s in group):
        reason = f"it has a weight, and {name} is in a sync group"
    else:
        return TrackedChecks({**from_group, **own}, {}, unknown)
    left_out = {check: (line, reason) for check, (line, weight) in own.items() if weight}
    kept = {check: one for check, one in own.items() if check not in left_out}
    return TrackedChecks({**from_group, **kept}, left_out, unknown)


def find_unused_check_lines(known: Sequence[Statement]) -> frozenset[ReadLine]:
    """Return the lines of checks that are not tracked, and so never run."""
    used = {s.words[0] for s in known if s.block and s.block[-1] in TRACKED}
    checks = [(s, s.block[0].partition(" ")) for s in known if len(s.block) == 1]
    return frozenset(s.line for s, (kind, _, name) in checks if kind in SCRIPTS and name not in used)


def _find_undefined_checks(inside: Iterable[Statement], known: Iterable[Statement]) -> Iterator[Statement]:
    """Yield the statements that track a check before its definition (alloc_track_script in vrrp_track.c)."""
    own, defined = {id(s) for s in inside}, set()
    for s in (s for s in known if s.block):
        kind, _, name = s.block[0].partition(" ")
        if kind in SCRIPTS:
            defined.add(name)
        elif id(s) in own and s.block[1:2] and s.block[1] in TRACKED and s.words[0] not in defined:
            yield s


def list_sync_partners(name: str, known: Iterable[Statement]) -> set[str]:
    """Return the other instances of the instance's sync group."""
    members = [statement for statement in _find_sync_group(name, known) if statement.block[1:] == ("group",)]
    return {word for statement in members for word in statement.words} - {name}


def _find_sync_group(name: str, known: Iterable[Statement]) -> list[Statement]:
    """Return the statements of the first sync group that names the instance."""
    groups: dict[str, list[Statement]] = {}
    for s in known:
        if s.block and s.block[0].split()[:1] == ["vrrp_sync_group"]:
            groups.setdefault(s.block[0], []).append(s)
    return next((g for g in groups.values() if any(s.block[1:] == ("group",) and name in s.words for s in g)), [])


def _find_weights(
    inside: Iterable[Statement], known: Iterable[Statement]
) -> Iterator[tuple[str, tuple[ReadLine, int]]]:
    """Yield each check's weight: the one given where it is tracked, or else the one in its definition."""
    defaults = {}
    for s in known:
        heading = s.block[0].split() if len(s.block) == 1 else []
        if len(heading) > 1 and heading[0] in SCRIPTS and s.words[0] == "weight" and _is_number(s, at=1):
            defaults[" ".join(heading[1:])] = (s.line, int(s.words[1]))
    for s in (s for s in inside if s.block[1:2] and s.block[1] in TRACKED):
        if s.words[1:2] == ("weight",) and _is_number(s, at=2):
            yield s.words[0], (s.line, int(s.words[2]))
        elif s.words[0] in defaults:
            yield s.words[0], defaults[s.words[0]]


def _is_number(statement: Statement, at: int) -> bool:
    return len(statement.words) > at and statement.words[at].lstrip("+-").isdecimal()
