"""Whether the value of a line of keepalived.conf, or of a check that it calls, can do the harm that its rule in ``measures`` speaks of.
Pure, and as ``harm``, which has the other files' lines.
"""

from __future__ import annotations

import re
from typing import Any

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.keepalived.vrrp import VrrpInstance, address_of
from pytest_rmqha.config.source.config_file import member_of

NOTICED = 10.0
"""Seconds: ``failover`` of a balancer in ``objectives``."""
FINDS_A_PROCESS = re.compile(
    r"\b(?:(?:kill|killall|pkill)\s(?:.*\s)?(?:-0|-s\s*0|--signal[\s=]0)\b|(?:pidof|pgrep)\b|ps\s+(?:-\w|a?u?x)"
    r"|systemctl\s(?:.*\s)?(?:is-active|status)\b|(?:service\s+|/init\.d/)\S+\s+status\b|(?:ss|netstat|lsof)\s+-|test\s+-[edfsS]\s)"
    r"|\[\s+-[edfsS]\s"
)
"""Looks into a table of the system, where a frozen program stands, too; a ``killall`` that ends one is no look."""
CONNECTS = re.compile(
    r"/dev/tcp/|\b(?:nc|ncat|netcat)\s(?:.*\s)?-\w*z|\b(?:telnet|nmap)\s|\bcheck_tcp\b(?!.*\s-e)"
    r"|\bcreate_connection\(|\.connect(?:_ex)?\("
)
_SPARES = r"(?![^;&|]*\s-(?:s\s*|-signal[\s=])?(?:SIG)?(?:0|HUP|1|USR2|12)\b)"
"""Signals that leave haproxy running."""
STOPS_HAPROXY = re.compile(
    rf"\b(?:(?:pkill|killall|kill)\b{_SPARES}|(?:systemctl|docker|podman)\s(?:[^;&|]*\s)?(?:stop|kill|mask)\b)"
    r"[^;&|]*\bhaproxy(?![\w-])|(?:\bservice\s+|/init\.d/)haproxy\s+stop\b"
)
_ASKS = re.compile(r"\b(?:curl|wget|socat)\b|\b(?:nc|ncat|netcat)\b(?!.*\s-\w*z)")
_READS = re.compile(r"\bread\b|<&\s*\d|\brecv\w*\(")


def deafens_the_holder(line: str, context: Context) -> bool:
    return any(one.deaf is not None and one.deaf.text == line for one in context.instances)


def leaves_a_check_out(line: str, context: Context) -> bool:
    return any(at.text == line for one in context.instances for at, _ in one.tracked.left_out.values())


def tracks_an_unknown_check(line: str, context: Context) -> bool:
    return any(at.text == line for one in context.instances for at in one.tracked.unknown.values())


def is_not_executable(line: str, context: Context) -> bool:
    """The program of a ``script`` line; what is handed to a shell need not be."""
    program = re.findall(r"""[^\s"']+""", line)[1:2]
    return any([file.target] == program and not file.mode & 0o100 for file in context.own)


def has_no_heir(line: str, context: Context) -> bool:
    """A block of addresses, of an instance that has no partner."""
    listed = {address_of(word) for word in line.split()}
    alone = (one for one in context.instances if not context.partners(one))
    return len(context.stack.balancers) > 1 and any(one.vips & listed for one in alone)


def is_outweighed(line: str, context: Context) -> bool:
    """The weight of a check that does not exceed the gap between the priorities, where a larger one would help."""
    found = re.search(r"weight\s+([+-]?\d+)", line)
    tracking = [one for one in _weighed_by(line, context) if _may_be_outbid(one, context)]
    gaps = [abs(_priority(one) - _priority(other)) for one in tracking for other, _ in context.partners(one)]
    return bool(tracking) and (not gaps or found is None or abs(int(found[1])) <= max(gaps))


def moves_nothing(line: str, context: Context) -> bool:
    """A weight, however large."""
    return any(one.keeps_the_vip([other for other, _ in context.partners(one)]) for one in _weighed_by(line, context))


def _weighed_by(line: str, context: Context) -> list[VrrpInstance]:
    return [one for one in context.instances if any(at.text == line for at, _ in one.weights.values())]


def _may_be_outbid(one: VrrpInstance, context: Context) -> bool:
    """Not one that never preempts beside a partner of a higher priority: it gets no VIP by a weight, so it has none to lose."""
    partners = [other for other, _ in context.partners(one)]
    is_second = one.never_preempts and any(_priority(other) > _priority(one) for other in partners)
    return not is_second and not one.keeps_the_vip(partners)


def _priority(instance: Any) -> int:
    stated = instance.values.get("priority", (None, ""))[1]
    return int(stated) if stated.isdecimal() else 100


def only_finds_a_process(line: str, context: Context) -> bool:
    """Not where haproxy has to answer a request, too: in the same line, or in another one of the script."""
    others = [text for text in _script_with(line, context) if not FINDS_A_PROCESS.search(text)]
    asks_too = _ASKS.search(line) and "||" not in re.sub(r"\|\|\s*exit\b", "", line)
    return not asks_too and not any(map(_ASKS.search, others))


def only_connects(line: str, context: Context) -> bool:
    """Not where an answer is read, in whatever line of the script."""
    return not any(_ASKS.search(text) or _READS.search(text) for text in (line, *_script_with(line, context)))


def _script_with(line: str, context: Context) -> list[str]:
    scripts = [[text for _, text in file.bare_lines] for file in context.own if file.is_script]
    return [text for script in scripts if line in script for text in script]


def looks_seldom(line: str, context: Context) -> bool:
    """The pace of the quickest check, if even by that one a frozen haproxy is noticed too late for its clients."""
    lines, late = min(context.paces, key=lambda one: one[1], default=(frozenset(), 0.0))
    return line in lines and late > NOTICED


def differs_between_balancers(line: str, context: Context) -> bool:
    """What an instance states there and its partner has otherwise. A block's heading comes with the addresses in it."""
    key = re.split(r"[\s{]", line.strip())[0]
    words = {address_of(word) for word in line.split()}

    def is_stated_by(one: VrrpInstance) -> bool:
        block = {"unicast_peer": one.peers, "virtual_ipaddress": one.advertised}.get(key)
        if block is not None:
            return bool(block) and block <= words
        return key in one.values and one.values[key][0].text == line

    mine = [one for one in context.instances if is_stated_by(one)] or context.instances
    pairs = [(one, other, files) for one in mine for other, files in context.partners(one)]
    if key == "unicast_src_ip":
        return any(one.source == address_of(files.address) for one, _, files in pairs)
    if key == "unicast_peer":
        own = [member_of(context.own).address]
        speaks_from = [(one, other.speaks_from(address_of(files.address), own)) for one, other, files in pairs]
        return not pairs or any(not address or address not in one.peers for one, address in speaks_from)
    if key == "virtual_ipaddress":
        return any(one.advertised != other.advertised for one, other, _ in pairs)
    found = [[_agreed(one.values.get(key, (None, ""))[1]) for one in pair[:2]] for pair in pairs]
    return not any(any(both) for both in found) or any(mine != its for mine, its in found)


def advertises_at_its_own_pace(line: str, context: Context) -> bool:
    """Neither the default nor its partner's, in VRRP 2, which hears no such peer."""

    def pace(one: VrrpInstance) -> str:
        return re.sub(r"^0+|\.0*$", "", one.values.get("advert_int", (None, "1"))[1])

    mine = [one for one in context.instances if "advert_int" in one.values and one.values["advert_int"][0].text == line]
    return any(
        one.version == "2" and pace(one) not in ("1", pace(other)) for one in mine for other, _ in context.partners(one)
    )


def _agreed(value: str) -> str:
    """As much of a password as counts, and ``051`` is 51."""
    return str(int(value)) if value.isdecimal() and len(value) < 4 else value[:8]


def cancels_nopreempt(_: str, context: Context) -> bool:
    return any("nopreempt" in one.values and not one.never_preempts for one in context.instances)
