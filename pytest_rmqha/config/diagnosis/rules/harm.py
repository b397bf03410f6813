"""Whether the value of a line can do the harm that its rule in ``measures`` speaks of. Pure.

Each takes the line, or a JSON file's key and value, and what the other files say. A value that can't be told does harm.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import Any

from pytest_rmqha.config.diagnosis.context import GUEST, Context
from pytest_rmqha.config.haproxy.binds import addresses_of
from pytest_rmqha.config.haproxy.conditions import Client, is_met
from pytest_rmqha.config.haproxy.parser import PROXIES, Section, seconds_of, words_of
from pytest_rmqha.config.lint.definitions import RAFT, declares_alone
from pytest_rmqha.config.lint.peers import CLASSIC
from pytest_rmqha.config.loading.origin import boot_definitions
from pytest_rmqha.config.rabbitmq.definitions import Entry, from_text, mirrors, reaches
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, amqp_ports, management_ports
from pytest_rmqha.config.source.config_file import member_of
from pytest_rmqha.objectives import SHORT_TICK, Objectives
from pytest_rmqha.topology import AMQP

Harms = Callable[[str, Context], bool]

SHORT_HEARTBEAT, QUICKEST_HEARTBEAT = 20, 5
"""Seconds: what notices a silent client soon enough for anybody, and below which a busy one is cut off (rabbitmq.com/docs/heartbeats)."""
LOADS_FOR = {"mnesia_table_loading_retry_limit": 10, "mnesia_table_loading_retry_timeout": 30_000}
"""RabbitMQ's own: 10 times 30 s."""
FAILOVER, MESSAGES = 1000 * Objectives().longest_absence[0], 100
"""How many ms, and how many messages, a queue has to keep for its consumers while they come back."""
_NOBODYS = r"\(?(?:amq\\\.|(?:\.\*)?_fanout_|reply_)(?:\.\*)?\)?"
REACHES_ALL = re.compile(rf"\^?(?:\(\?!\(?{_NOBODYS}(?:\|{_NOBODYS})*\)?\))?(?:\.[*+]\$?)?")
"""A policy's pattern that leaves out nothing, or only what no application declares by name: ``amq.*``, and the replies and
fan-outs of OpenStack, each of which is one client's own."""


def cuts_idle_clients(line: str, context: Context) -> bool:
    """A time-out of haproxy, below two heartbeats; 0 is for ever."""
    limit = seconds_of("".join(line.split()[2:3]))
    return limit is None or 0 < limit < 2 * context.stack.heartbeat


def beats_wrongly_for_idle_clients(line: str, context: Context) -> bool:
    every = _number(line)
    return every is None or every < QUICKEST_HEARTBEAT or context.stack.idle_limit < 2 * every


def notices_late(line: str, _: Context) -> bool:
    every = _number(line)
    return every is None or not 0 < every <= SHORT_HEARTBEAT


def decides_who_is_let_in(line: str, context: Context) -> bool:
    """Not a listener for the broker's own host beside one that others reach: nobody else comes in there (``listeners_of``)."""
    kind = line.partition("=")[0].strip().rpartition(".")[0]
    if kind not in ("listeners.tcp", "listeners.ssl") or not _value(line).startswith(LOOPBACK):
        return True
    stated = {key: one.value for key, one in context.settings.values.items()}
    in_the_clear = [value for key, value in stated.items() if key.startswith("listeners.tcp.")] or [str(AMQP.port)]
    by_tls = [value for key, value in stated.items() if key.startswith("listeners.ssl.")]
    others = [] if stated.get("listeners.tcp") == "none" else in_the_clear
    others += by_tls if kind == "listeners.ssl" else []
    return all(value.startswith(LOOPBACK) for value in others)


def is_another_port(line: str, context: Context) -> bool:
    """Not one where every other broker listens, too."""
    if not decides_who_is_let_in(line, context):
        return False
    others = [files for files in context.stack.members if files is not context.own]
    ports = management_ports if line.lstrip().startswith("management.") else amqp_ports
    return not others or any(_int(_value(line).rpartition(":")[2]) not in ports([files]) for files in others)


def listens_elsewhere(line: str, context: Context) -> bool:
    """On an address that is neither the broker's own nor every one."""
    if not decides_who_is_let_in(line, context):
        return False
    host = _value(line).rpartition(":")[0] if not line.startswith("management") else _value(line)
    return host.strip("[]") not in ("", "0.0.0.0", "::", member_of(context.own).address)  # noqa: S104


def surprises_the_balancer(_: str, context: Context) -> bool:
    return not context.stack.sends_proxy


def misses_the_vip(line: str, context: Context) -> bool:
    """A ``bind`` whose port no other line opens to clients of the VIP."""
    ports = [address.rpartition(":")[2] for address in line.split()[1].split(",")]
    return any(_int(port) not in context.reached_ports for port in ports)


def turns_clients_away(line: str, context: Context) -> bool:
    """A ``tcp-request``: not where an earlier one has let the run's clients in, or the condition is about others."""
    own, asked = member_of(context.own), words_of(line)
    for section in context.passed_sections:
        stated = [words for _, words in section.all_stated("tcp-request") if len(words) > 2]
        for words in stated if asked in stated else ():
            met = is_met(words, section, Client(own.address))
            if words == asked or (met and words[2] in ("accept", "reject")):
                return words == asked and met is not False
    return False


def lets_a_minority_serve(line: str, context: Context) -> bool:
    """Of two brokers pause_minority stops both."""
    return _value(line) != "pause_minority" or len(context.stack.brokers) == 2


def notices_a_cut_late(line: str, _: Context) -> bool:
    ticks = _number(line)
    return ticks is None or ticks > SHORT_TICK


def hangs_long(line: str, _: Context) -> bool:
    limit = _number(line)
    return limit is None or limit > SHORT_TICK * 1000


def gives_up_early(line: str, context: Context) -> bool:
    """One of two settings whose product is how long a broker waits for its peers."""
    stated = {key: context.settings.values.get(key) for key in LOADS_FOR}
    found = {key: _int(one.value) if one else LOADS_FOR[key] for key, one in stated.items()}
    key, own = line.partition("=")[0].strip(), _number(line)
    if own is None or None in found.values():
        return True
    waited = math.prod(value for value in found.values() if value is not None)
    return own < LOADS_FOR.get(key, math.inf) and waited < math.prod(LOADS_FOR.values())


def looks_for_strangers(line: str, context: Context) -> bool:
    key, value = line.partition("=")[0].strip(), _value(line)
    if ".nodes." in key:
        return value not in context.stack.node_names
    usual = {
        "peer_discovery_backend": (*CLASSIC, "rabbit_peer_discovery_classic_config"),
        "node_type": ("disc", "disk"),
    }
    return value not in usual.get(key.rpartition(".")[2], (value,))


def keeps_one_copy(entry: str, _: Context) -> bool:
    """``exactly`` leaves it to ha-params."""
    key, value = _entry(entry)
    return value not in ("all", "exactly") if key == "ha-mode" else not isinstance(value, int) or value < 2


def has_few_members(entry: str, _: Context) -> bool:
    value = _entry(entry)[1]
    return not isinstance(value, int) or value < 3


def is_declared_alone(entry: str, context: Context) -> bool:
    """The type of a queue that is in the definitions which a broker loads when it boots."""
    brokers = context.stack.brokers
    at_boot = bool(boot_definitions(context.own))
    return at_boot and _entry(entry)[1] in RAFT and any(declares_alone(broker, len(brokers)) for broker in brokers)


def leaves_out_a_queue(entry: str, context: Context) -> bool:
    """A policy's pattern or apply-to, by which a queue has no mirror, or gets another policy than the one that makes it.

    What no policy says is an operator policy's: it makes no mirrors, and takes none.
    """
    key, value = _entry(entry)
    same = context.stack.defined.policies_with(key, value)
    if value is not None and not same:
        return False
    if context.stack.defined.unmirrored is None:
        if key == "pattern":
            return not REACHES_ALL.fullmatch(str(value))
        return value not in ("all", "queues", "classic_queues")
    if key == "apply-to":
        return bool(context.stack.defined.unmirrored) and value not in ("all", "queues", "classic_queues")
    makers = [one for one in same if mirrors(one)]
    return any(
        policy in same if policy is not None else makers and not any(reaches(one, queue) for one in makers)
        for queue, policy in context.stack.defined.unmirrored
    )


def is_in_another_vhost(policy: Entry, context: Context) -> bool:
    """A policy that would make the mirrors of a queue without any, whose own vhost has no policy that makes some."""
    defined = context.stack.defined
    served = {str(one.get("vhost")) for one in defined.policies if mirrors(one)}
    left = (queue for queue, _ in defined.unmirrored or () if str(queue.get("vhost")) not in served)
    return mirrors(policy) and any(reaches({**policy, "vhost": queue.get("vhost")}, queue) for queue in left)


def lets_nobody_in(_: str, context: Context) -> bool:
    """Nobody but guest has permissions."""
    return all(one.get("user") == GUEST for one in context.stack.defined.every("permissions"))


def drops_early(entry: str, _: Context) -> bool:
    """Before a consumer is back from a fail-over."""
    key, value = _entry(entry)
    least = {"max-length": MESSAGES, "max-length-bytes": MESSAGES * 1024}.get(key.removeprefix("x-"), FAILOVER)
    return not isinstance(value, int) or value < least


def lets_guest_in(line: str, context: Context) -> bool:
    """Not where no broker has such a user: neither its definitions nor its settings make one."""
    if not context.stack.has_guest:
        return False
    key, value = line.partition("=")[0].strip(), _value(line)
    if key.startswith("loopback_users"):
        return value in ("none", "false")
    return value == "guest"


def is_open_to_all(line: str, context: Context) -> bool:
    """A page that others than the balancer itself reach, and that asks for no password. There is none in mode tcp."""
    page = words_of(line)
    stated = [(s, s.stated("stats", "uri")) for s in context.sections if s.kind in PROXIES and s.is_http]
    pages = [section for section, said in stated if said and said[1] == page]
    if page[1] == "auth":
        return False
    return not all(_asks(section) or _is_inside(section) for section in pages)


def _asks(section: Section) -> bool:
    asks = (("stats", "auth"), ("stats", "http-request"), ("http-request", "auth"), ("http-request", "deny"))
    return any(section.stated(*key) for key in asks)


def _is_inside(section: Section) -> bool:
    addresses = [address for _, _, address in addresses_of(section)]
    return bool(addresses) and all(address.startswith(LOOPBACK) for address in addresses)


def _value(line: str) -> str:
    return line.partition("=")[2].strip()


def _int(text: str) -> int | None:
    return int(text) if text.isdecimal() else None


def _number(line: str) -> int | None:
    return _int(_value(line))


def _entry(text: str) -> tuple[str, Any]:
    """Key and value of a piece of JSON; None where the value is more than a word."""
    try:
        ((key, value),) = from_text(f"{{{text}}}").items()
    except ValueError:
        return text.strip('" :'), None
    return key, value
