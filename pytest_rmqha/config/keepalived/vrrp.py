"""The VRRP instances of one balancer, as its keepalived.conf states them. Pure.

The checks that VRRP instances track, by themselves or through their sync group. Pure.

Rules: vrrp_complete_instance, sync_group_tracking_init and vrrp_complete_init in keepalived's vrrp.c.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.config.keepalived.parser import ReadLine, Statement, read, statements
from pytest_rmqha.config.source.config_file import ConfigFile

MASTER = "MASTER"
"""keepalived takes any other spelling for BACKUP."""


@dataclass(frozen=True)
class Tracked:
    """``weights``: check -> (line, weight), of those that have one.

    ``left_out``: check -> (line of its weight, why): keepalived drops the check, not only its weight. ``unknown``: check ->
    line of those that are tracked and not defined before.
    """

    weights: Weights = field(default_factory=dict)
    left_out: Mapping[str, tuple[ReadLine, str]] = field(default_factory=dict)
    unknown: Mapping[str, ReadLine] = field(default_factory=dict)


@dataclass(frozen=True)
class VrrpInstance:
    """``values``: keyword -> (line, value), an empty one for a keyword that stands alone; addresses without prefix length.

    ``version``: of VRRP. ``advertised``: the VIPs that its adverts name. ``deaf``: the line by which the VIP's holder drops
    what clients send there, if any. ``is_whole``: whether all that its file includes is here.
    """

    name: str
    line: ReadLine
    values: Mapping[str, tuple[ReadLine, str]]
    peers: frozenset[str]
    vips: frozenset[str]
    tracked: Tracked = field(default_factory=Tracked)
    version: str = "2"
    advertised: frozenset[str] = frozenset()
    deaf: ReadLine | None = None
    is_whole: bool = True

    @property
    def weights(self) -> Weights:
        return self.tracked.weights

    @property
    def source(self) -> str:
        """The address that it is told to speak from, if any."""
        return address_of(self.values["unicast_src_ip"][1]) if "unicast_src_ip" in self.values else ""

    def speaks_from(self, own: str, others: Collection[str]) -> str:
        """``own``: its host's address, which is expected also where it is told to speak from one of the ``others``."""
        return self.source if self.source and self.source not in others else own

    @property
    def never_preempts(self) -> bool:
        """``nopreempt`` is dropped where the initial state is MASTER (keepalived.conf(5))."""
        return "nopreempt" in self.values and self.values.get("state", (self.line, ""))[1] != MASTER

    def keeps_the_vip(self, partners: Sequence[VrrpInstance]) -> bool:
        """However low its priority falls: a backup that never preempts ignores that (vrrp_state_backup in vrrp.c).

        Where no partner is known, it is taken to be like this one.
        """
        return all(one.never_preempts for one in partners or (self,))


@dataclass(frozen=True)
class Vrrp:
    """``security``: the line that switches script security on, if any. ``unread``: lines that are not understood here;
    ``passed_over``: lines that keepalived leaves aside, and why; ``unused``: those of checks that nobody tracks.
    """

    file: ConfigFile
    security: ReadLine | None
    script_user: bool
    instances: tuple[VrrpInstance, ...]
    unread: tuple[ReadLine, ...]
    passed_over: tuple[tuple[ReadLine, str], ...] = ()
    unused: frozenset[ReadLine] = frozenset()


def vrrp_of(files: Sequence[ConfigFile], host: str | None = None) -> Vrrp | None:
    """A balancer's instances on the host of that name; None if it has no keepalived.conf."""
    reading = read(files, host)
    if not reading.files:
        return None
    known = list(statements(reading.lines))
    security = next((s.line for s in known if s.words[0] == "enable_script_security"), None)
    user = any(
        s.words[0] == "script_user" or (s.words[0] == "user" and s.block and s.block[0].startswith("vrrp_script"))
        for s in known
    )
    version = next((s.words[1] for s in known if s.words[0] == "vrrp_version" and len(s.words) > 1), "")
    strict = next((s.line for s in known if s.words[0] == "vrrp_strict"), None)
    first, again = _headings(known)
    instances = []
    for name, line in first.items():
        inside = [s for s in known if s.heading == line and s.block[:1] == (name,)]
        tracked = tracked_by(name.partition(" ")[2], inside, known, reading.is_whole)
        instance = _instance(name, line, inside, tracked, version, strict)
        instances.append(replace(instance, is_whole=reading.is_whole))
    passed_over = (
        *reading.passed_over,
        *((line, f"there is another {name} before it, and keepalived leaves this block out") for name, line in again),
    )
    unread, unused = tuple(reading.unread), of_unused_checks(known)
    return Vrrp(reading.files[0], security, user, tuple(instances), unread, passed_over, unused)


def vips_beside(
    vip: str, balancers: Mapping[str, Sequence[ConfigFile]], hosts: Mapping[str, str] | None = None
) -> tuple[str, ...]:
    """The other IPv4 addresses that the balancers' keepalived moves. ``hosts``: balancer -> host name, else its service."""
    read_by = (vrrp_of(files, (hosts or {}).get(name, name).partition(".")[0]) for name, files in balancers.items())
    found = {address for vrrp in read_by if vrrp for instance in vrrp.instances for address in instance.vips}
    return tuple(sorted(address for address in found - {vip} if is_watched(address)))


def is_watched(address: str) -> bool:
    """Holders are asked for their IPv4 addresses."""
    try:
        return isinstance(ipaddress.ip_address(address), ipaddress.IPv4Address)
    except ValueError:
        return False


def _headings(known: Sequence[Statement]) -> tuple[Mapping[str, ReadLine], list[tuple[str, ReadLine]]]:
    """Heading -> line of each instance, and those whose name another one has before them (vrrp_handler in vrrp_parser.c)."""
    found = dict.fromkeys(
        (s.block[0], s.heading) for s in known if s.block and s.block[0].split()[:1] == ["vrrp_instance"]
    )
    first: dict[str, ReadLine] = {}
    return first, [(name, line) for name, line in found if first.setdefault(name, line) != line]


def _instance(
    name: str,
    heading: ReadLine,
    inside: Sequence[Statement],
    tracked: Tracked,
    version: str,
    strict: ReadLine | None,
) -> VrrpInstance:
    own = [s for s in inside if s.block[1:] in ((), ("authentication",))]
    values = {s.words[0]: (s.line, s.words[1] if len(s.words) > 1 else "") for s in own}
    listed = [address_of(s.words[0]) for s in inside if s.block[1:] == ("virtual_ipaddress",)]
    is_v6 = ":" in "".join(listed[:1])  # the first one decides, and those of the other family are ignored
    advertised = frozenset(address for address in listed if (":" in address) is is_v6)
    besides = frozenset(address_of(s.words[0]) for s in inside if s.block[1:] == ("virtual_ipaddress_excluded",))
    usual = version or ("3" if is_v6 else "2")  # IPv6 has no other one
    return VrrpInstance(
        name.partition(" ")[2],
        heading,
        values,
        frozenset(address_of(s.words[0]) for s in inside if s.block[1:] == ("unicast_peer",)),
        advertised | besides,
        tracked,
        values["version"][1] if "version" in values else usual,
        advertised,
        _deafens(values, strict, values["version"][1] if "version" in values else usual),
    )


def _deafens(values: Mapping[str, tuple[ReadLine, str]], strict: ReadLine | None, version: str) -> ReadLine | None:
    """``no_accept``, or strict mode, which implies it; not of the addresses' owner (vrrp_complete_instance in vrrp.c)."""
    priority = values["priority"][1] if "priority" in values else ""
    is_master = "state" in values and values["state"][1] == MASTER
    if priority == OWNER or (is_master and not priority):
        return None
    if "strict_mode" in values:
        strict = None if values["strict_mode"][1].lower() in ("off", "no", "false") else values["strict_mode"][0]
    if strict and not ("accept" in values and version == "3"):
        return strict
    return values["no_accept"][0] if "no_accept" in values else None


def address_of(word: str) -> str:
    """Without its prefix length, and an IPv6 address in its one short form."""
    host = word.partition("/")[0]
    try:
        return str(ipaddress.ip_address(host))
    except ValueError:
        return host


SCRIPTS = ("vrrp_script", "vrrp_track_process")
TRACKED = ("track_script", "track_process")
OWNER = "255"
"""The priority of the addresses' owner, which no weight changes."""
Weights = Mapping[str, tuple[ReadLine, int]]


def tracked_by(name: str, inside: Sequence[Statement], known: Sequence[Statement], is_whole: bool = True) -> Tracked:
    """``inside``: the instance's own statements; ``known``: those of the whole configuration, if ``is_whole``."""
    group = _group_of(name, known)
    unknown = {s.words[0]: s.line for s in _unknown((*inside, *group), known) if is_whole}
    own, of_group = ({c: one for c, one in _weights_of(where, known) if c not in unknown} for where in (inside, group))
    priorities = [s.words[1] for s in inside if s.words[0] == "priority" and len(s.block) == 1 and len(s.words) > 1]
    if priorities[-1:] == [OWNER]:
        why = f"it has a weight, and {name} the priority {OWNER}"
    elif group and not any(s.words[0] in ("sync_group_tracking_weight", "global_tracking") for s in group):
        why = f"it has a weight, and {name} is in a sync group"
    else:
        return Tracked({**of_group, **own}, {}, unknown)
    left_out = {check: (line, why) for check, (line, weight) in own.items() if weight}
    return Tracked(
        {**of_group, **{check: one for check, one in own.items() if check not in left_out}}, left_out, unknown
    )


def of_unused_checks(known: Sequence[Statement]) -> frozenset[ReadLine]:
    """The lines of checks that nobody tracks: keepalived never runs them."""
    used = {s.words[0] for s in known if s.block and s.block[-1] in TRACKED}
    checks = [(s, s.block[0].partition(" ")) for s in known if len(s.block) == 1]
    return frozenset(s.line for s, (kind, _, name) in checks if kind in SCRIPTS and name not in used)


def _unknown(inside: Iterable[Statement], known: Iterable[Statement]) -> Iterator[Statement]:
    """Each check has to be defined before it is tracked (alloc_track_script in keepalived's vrrp_track.c)."""
    own, defined = {id(s) for s in inside}, set()
    for s in (s for s in known if s.block):
        kind, _, name = s.block[0].partition(" ")
        if kind in SCRIPTS:
            defined.add(name)
        elif id(s) in own and s.block[1:2] and s.block[1] in TRACKED and s.words[0] not in defined:
            yield s


def _group_of(name: str, known: Iterable[Statement]) -> list[Statement]:
    """The statements of the sync group that an instance is in: the first one that names it."""
    groups: dict[str, list[Statement]] = {}
    for s in known:
        if s.block and s.block[0].split()[:1] == ["vrrp_sync_group"]:
            groups.setdefault(s.block[0], []).append(s)
    return next((of for of in groups.values() if any(s.block[1:] == ("group",) and name in s.words for s in of)), [])


def _weights_of(inside: Iterable[Statement], known: Iterable[Statement]) -> Iterator[tuple[str, tuple[ReadLine, int]]]:
    """By the weight that a check has itself, or by the one that stands where it is tracked."""
    usual = dict(_usual_weights(known))
    for s in (s for s in inside if s.block[1:2] and s.block[1] in TRACKED):
        if s.words[1:2] == ("weight",) and _is_number(s, at=2):
            yield s.words[0], (s.line, int(s.words[2]))
        elif s.words[0] in usual:
            yield s.words[0], usual[s.words[0]]


def _usual_weights(known: Iterable[Statement]) -> Iterator[tuple[str, tuple[ReadLine, int]]]:
    for s in known:
        heading = s.block[0].split() if len(s.block) == 1 else []
        if len(heading) > 1 and heading[0] in SCRIPTS and s.words[0] == "weight" and _is_number(s, at=1):
            yield " ".join(heading[1:]), (s.line, int(s.words[1]))


def _is_number(statement: Statement, at: int) -> bool:
    return len(statement.words) > at and statement.words[at].lstrip("+-").isdecimal()
