"""Quotes a setting for a lead: its name, and only as much of its value as is known to be harmless.

Any value can be a secret, even a number. A word is therefore quoted only if it is a listed keyword, or a number that
follows the name of a quantity. What these lists lack costs a reader one look at the file, and reveals nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.leads import Lead, LeadBasis

OMITTED = "..."
MAX_QUOTE = 120

_NAME = re.compile(r"[\w.-]+(?: [\w.-]+)*")
"""Matches "http-request set-var" at the start of "http-request set-var(txn.key)"."""
_NUMBER = re.compile(r"-?\d+(\.\d+)?(us|ms|[smhdDMY%]|[kKmMgGtT](i?B)?)?")  # "60", "0.4", "500ms" or "2GiB"
_QUANTITY_NOUNS = (
    r"timeout|time|net_ticktime|heartbeat|interval|period|delay|after|age|ttl|expires?|grace|slowstart|tcp-ut",
    r"(fast|down)?inter|advert_int|refresh|repeat|adverts|rise|fall|retries|weight|port|version|status",
    r"limit|max|min|size|size_hint|length|bytes|count|threshold|ratio|factor|relative|absolute|backlog|ha-params",
    r"(max|min|full)conn|max(queue|connrate|sessrate)|nb(thread|proc)|connections|sessions|acceptors|(snd|rec)buf",
)
_QUANTITY = re.compile(rf"timeout \S+|tune\.\S+|(.*[ ._-])?({'|'.join(_QUANTITY_NOUNS)})")
"""Matches a name that ends in one of these nouns, such as "garp_master_refresh", but not "refresh_token"."""

_SWITCHES = "true false on off yes no none all any infinity undefined default enabled disabled"
_RABBITMQ_KEYWORDS = """
    ignore autoheal pause_minority pause_if_all_down classic quorum stream classic_config dns k8s consul etcd disc ram
    balanced client-local min-masters random verify_peer verify_none internal ldap PLAIN AMQPLAIN EXTERNAL ANONYMOUS
"""
_POLICY_KEYWORDS = """
    exactly nodes automatic manual always when-synced lazy drop-head reject-publish reject-publish-dlx
    at-most-once at-least-once
"""
_HAPROXY_KEYWORDS = """
    tcp http roundrobin static-rr leastconn first source consistent map-based layer4 layer7 required optional
    shutdown-sessions shutdown-backup-sessions fastinter fail-check sudden-death mark-down
    sessions type ip size expire src status port ssl accept reject
"""
_KEEPALIVED_KEYWORDS = "MASTER BACKUP reverse noreverse"
_KEYWORDS = frozenset(
    " ".join([_SWITCHES, _RABBITMQ_KEYWORDS, _POLICY_KEYWORDS, _HAPROXY_KEYWORDS, _KEEPALIVED_KEYWORDS]).split()
)


def quote_setting(name: str, arguments: Iterable[str], separator: str = " ") -> str:
    """Return the name with the harmless start of its arguments. "..." stands for the rest."""
    plain_name = _NAME.match(name)
    if plain_name is None:
        return OMITTED
    if plain_name[0] != name:  # the name has arguments of its own
        return f"{plain_name[0]} {OMITTED}"
    value = quote_value(name, arguments)
    return f"{name}{separator}{value}" if value else name


def quote_value(name: str, arguments: Iterable[str]) -> str:
    return " ".join(_list_harmless_start(name, arguments))


def is_quantity(name: str) -> bool:
    return bool(_QUANTITY.fullmatch(name))


def _list_harmless_start(name: str, arguments: Iterable[str]) -> Iterator[str]:
    """Yield the words up to the first unknown one. That may be a program, whose arguments can look harmless."""
    previous = name
    for word in arguments:
        is_amount = is_quantity(previous) and _NUMBER.fullmatch(word)
        if not (is_amount or word in _KEYWORDS):
            yield OMITTED
            return
        yield word
        previous = word


def make_lead(file: ConfigFile, number: int, quote: str, basis: LeadBasis) -> Lead:
    """Return the lead for a line, or for the whole file with 0. ``quote`` must have only what is harmless."""
    source, line = file.place(number)
    return Lead(file=source.shown_path, line=line or None, text=truncate(clean(quote), MAX_QUOTE), basis=basis)
