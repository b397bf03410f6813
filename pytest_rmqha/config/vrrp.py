"""The VRRP instances of one balancer, as its keepalived.conf states them. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.config.config_file import ConfigFile
from pytest_rmqha.config.keepalived_conf import ReadLine, Statement, read, statements
from pytest_rmqha.config.tracked import OWNER, Tracked, Weights, of_unused_checks, tracked_by

MASTER = "MASTER"
"""keepalived takes any other spelling for BACKUP."""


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
