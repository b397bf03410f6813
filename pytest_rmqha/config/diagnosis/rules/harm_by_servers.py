"""Whether a line of haproxy.cfg about the brokers' servers and their checks can do the harm that its rule in ``measures`` speaks of.
Pure, and as ``harm``, which has the other lines.
"""

from __future__ import annotations

import re
import statistics

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.haproxy.binds import NO_TCP_PORT
from pytest_rmqha.config.haproxy.parser import Section, Server, seconds_of, words_of
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK

LATE = 20.0
"""Seconds after which a broker that is well again should be in service."""
USUAL_INTER, USUAL_FALL = 2.0, 3
"""haproxy's own: a broker is DOWN after 6 s."""
SLOWEST_CONNECT = 10.0
"""Seconds. Some 4 are enough for a lost packet (haproxy's manual, timeout connect)."""


def leads_past_the_brokers(line: str, context: Context) -> bool:
    """A server's port, where not one server for AMQP is at a port where brokers listen for it."""
    ports = {server.address.rpartition(":")[2] for server in context.amqp_servers}
    known = {str(port) for port in context.stack.amqp}
    own = "".join(line.split()[2:3]).rpartition(":")[2]
    return own.isdecimal() and all(map(str.isdecimal, ports)) and ports.isdisjoint(known)


def surprises_the_broker(line: str, context: Context) -> bool:
    return not context.stack.expects_proxy and is_a_brokers(line, context)


def gets_another_share(line: str, context: Context) -> bool:
    """A server's ``weight``: less than half or more than twice as much as most of those have that don't wait for others' death."""
    own = context.server_in(line)
    if own is None or own.waits:
        return False
    share = _weight(own)
    shares = [_weight(server) for server in context.amqp_servers if not server.waits and _weight(server)] or [0]
    usual = (statistics.median_low(shares), statistics.median_high(shares))
    return any(share > 2 * other or other > 2 * share for other in usual)


def _weight(server: Server) -> int:
    stated = server.value_of("weight")
    return int(stated) if stated.isdecimal() else 1


def checks_another_service(line: str, context: Context) -> bool:
    """The answer of another service shows a broker that works, too; that its port accepts shows nothing."""
    ports = {int(port) for port in re.findall(r"\bport\s+(\d+)", line)}
    return not (context.expects_an_answer and ports and ports <= context.stack.answering)


def trusts_a_connect(_: str, context: Context) -> bool:
    """A check that asks nothing; not where each server follows another one (``track``) that has to answer."""
    follows = {server.value_of("track").partition("/")[0] for server in context.amqp_servers}
    followed = [section for section in context.sections if section.name in follows]
    return not followed or "" in follows or not all(map(_wants_an_answer, followed))


def _wants_an_answer(section: Section) -> bool:
    return any(section.stated(*key) for key in (("option", "httpchk"), ("http-check",), ("tcp-check", "expect")))


def is_unchecked(line: str, context: Context) -> bool:
    """A broker's ``server`` that has no check, neither by itself nor by the ``default-server`` lines before it."""
    server = context.server_in(line)
    return server is not None and not server.is_checked and is_a_brokers(line, context)


def is_never_looked_at(line: str, context: Context) -> bool:
    """As ``is_unchecked``, of whatever the brokers serve; another service's server is nobody's here."""
    return any(not server.is_checked for server in _judged(line, context))


def leads_to_nobody(line: str, context: Context) -> bool:
    """A server whose own port, or the one that is checked for it, is none where a broker listens for anything."""
    ports = [server.value_of("port") or server.address.rpartition(":")[2] for server in _judged(line, context)]
    return any(port.isdecimal() and not _is_served(int(port), context) for port in ports)


def asks_nobody(line: str, context: Context) -> bool:
    """A ``tcp-check connect`` to such a port."""
    return any(not _is_served(int(port), context) for port in re.findall(r"\bport\s+(\d+)", line))


def _is_served(port: int, context: Context) -> bool:
    return port in context.stack.amqp or port in context.stack.answering


def _judged(line: str, context: Context) -> list[Server]:
    """The servers that the line stands for, without another service's."""
    words = words_of(line)
    return [
        server
        for section in context.sections
        for server in section.servers
        if server.words == words and not {f"{section.name}/{name}" for name in server.names} <= context.elsewhere
    ]


def keeps_sessions(line: str, context: Context) -> bool:
    """A broker's ``server`` whose clients stay when it is DOWN."""
    server = context.server_in(line)
    stays = server is not None and server.value_of("on-marked-down") != "shutdown-sessions"
    return stays and is_a_brokers(line, context)


def is_a_brokers(line: str, _: Context) -> bool:
    """A ``server``; what the balancer has itself is none, as a page that says sorry, or the next proxy of a chain."""
    address = "".join(line.split()[2:3])
    return line.split()[:1] != ["server"] or not (address.startswith(LOOPBACK) or NO_TCP_PORT.match(address))


def checks_slowly(line: str, _: Context) -> bool:
    """DOWN later than with haproxy's own ``inter 2s fall 3``."""
    said = dict(re.findall(r"\s(inter|fastinter|fall)\s+(\S+)", line))
    inter = seconds_of(said.get("inter", "2s"))
    fast = seconds_of(said["fastinter"]) if "fastinter" in said else inter
    fall = said.get("fall", str(USUAL_FALL))
    if inter is None or fast is None or not fall.isdecimal():
        return True
    return inter + fast * (int(fall) - 1) > USUAL_INTER * USUAL_FALL


def comes_up_slowly(line: str, _: Context) -> bool:
    """A server that was DOWN needs ``rise`` good checks, ``downinter`` apart; haproxy's own values take 4 s."""
    said = dict(re.findall(r"\s(inter|downinter|rise)\s+(\S+)", line))
    apart = seconds_of(said.get("downinter") or said.get("inter") or "2s")
    rise = said.get("rise", "2")
    return apart is not None and rise.isdecimal() and apart * int(rise) > LATE


def connects_slowly(line: str, _: Context) -> bool:
    """A ``timeout connect``: a broker that is cut off neither accepts nor refuses."""
    limit = seconds_of("".join(line.split()[2:3]))
    return limit is None or limit == 0 or limit > SLOWEST_CONNECT


def waits_for_a_check(line: str, _: Context) -> bool:
    limit = seconds_of("".join(line.split()[2:3]))
    return limit is None or limit > USUAL_INTER
