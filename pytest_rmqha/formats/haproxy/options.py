"""Splits the options of HAProxy's ``server`` and ``bind`` lines. Any word that is not listed here may be a secret."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

UNKNOWN_OPTION = "options"
"""The name under which unknown words are collected."""

_WITHOUT_VALUE = re.compile(
    r"(no-)?(check|backup|ssl|agent-check|check-ssl|tfo|send-proxy(-v2(-ssl(-cn)?)?)?|tls-tickets|ssl-reuse)"
    r"|disabled|enabled|stick|non-stick|check-(send-proxy|via-socks4)|(no|force)-(sslv3|tlsv1[0-3])|strict-sni"
    r"|accept-proxy|defer-accept|transparent|v4v6|v6only"
)
_WITH_VALUE = re.compile(
    r"addr|port|(fast|down)?inter|rise|fall|weight|track|observe|error-limit|on-(error|marked-(up|down))|slowstart"
    r"|agent-(addr|port|inter|send)|check-(sni|alpn|proto)|proxy-v2-options|socks4|mode|user|group|level|expose-fd"
    r"|maxconn|minconn|maxqueue|max-reuse|pool-(max-conn|low-conn|purge-delay)|backlog|tcp-ut|mss|nice|thread|process"
    r"|resolvers|resolve-(opts|prefer|net)|init-(addr|state)|source|usesrc|interface|namespace|redir|cookie|name|id"
    r"|crt|crt-list|ca-(file|verify-file|ignore-err)|crl-file|crt-ignore-err|verify|verifyhost|sni|alpn|proto"
    r"|ciphers|ciphersuites|curves|ssl-(min|max)-ver"
)
_OPPOSITES = {"enabled": "disabled", "disabled": "enabled", "stick": "non-stick", "non-stick": "stick"}


class Option(NamedTuple):
    name: str
    arguments: list[str]


def split_options(words: Sequence[str]) -> list[Option]:
    """Return each option with its value. Each run of unknown words is one ``UNKNOWN_OPTION``."""
    options: list[Option] = []
    remaining = list(words)
    while remaining:
        word = remaining.pop(0)
        if _WITH_VALUE.fullmatch(word):
            options.append(Option(word, [remaining.pop(0)] if remaining else []))
        elif _WITHOUT_VALUE.fullmatch(word):
            options.append(Option(word, []))
        elif options and options[-1].name == UNKNOWN_OPTION:
            options[-1].arguments.append(word)
        else:
            options.append(Option(UNKNOWN_OPTION, [word]))
    return options


def get_opposite(name: str) -> str:
    """Return the option that this one cancels, such as ``check`` for ``no-check``."""
    if name.startswith("no-"):
        return name.removeprefix("no-")
    return _OPPOSITES.get(name, f"no-{name}")
