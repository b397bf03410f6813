"""Finds secrets by the keyword that precedes them in a configuration file, a script or a message.

A secret after an unlisted keyword is not found, nor is one that a script reads from elsewhere.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

MASKED = "***"
_NAME = (
    r"[\w.-]*(?:passw(?:or)?d(?!_hashing)|passphrase|erlang_cookie|secret_key|(?:api|access)[_-]?key)[\w.-]*"
    r"|[\w.-]*[_-](?:pass|secret|token)\b"
)
_KEY = rf"(?<![\w.-])(?:{_NAME}|(?:pass|secret|token)(?=[\"']?\s*[=:]))"
_QUOTED = r'"((?:[^"\\]|\\.)*)"' + r"|'([^']*)'"
_VALUE = rf"(?:{_QUOTED}|(\S+?)(?=[\"']*(?:\s|$)))"
_FIELD = r"(?:[\w-]*authorization|\w+-(?:[\w-]*-)?(?:auth|token|key|secret|password)|api-?key|(?<!\.)cookie)"
"""These header names do not match prose such as ``its password: ...``, or an error about the file .erlang.cookie."""
_SCHEME = r"(?:(?:Basic|Bearer|Token|Digest|ApiKey)(?:\\?\s)+)?"
_CREDENTIALS = rf"""(?!["']?%)(?:"{_SCHEME}([^"]+)"|'{_SCHEME}([^']+)'|{_SCHEME}((?:\\.|[^\s\\"'])+))"""
_LOGIN = r"""(?:"[^":]+:([^"]+)"|'[^':]+:([^']+)'|[a-z$][^\s:"'/]*:((?:\\.|[^\s"'\\])+))"""
_HEADER = r"(?:[\w-]*(?:auth(?:orization)?|token|api-?key|secret|passw(?:or)?d)|cookie)"
_NGINX = r"(?-i:(?:proxy|grpc|fastcgi|uwsgi|scgi|memcached)_pass\s)"
"""These directives name an upstream."""
_KEYS = ("pass", "secret", "token", "cookie", "key")
_PATTERNS: tuple[tuple[tuple[str, ...], re.Pattern[str]], ...] = tuple(
    (hints, re.compile(pattern, re.IGNORECASE))
    for hints, pattern in (
        (_KEYS, rf"{_KEY}(?:\s+=\s*|\s*=\s+)(?:{_QUOTED}|(\S.*?)\s*(?:\s#.*)?$)"),  # rabbitmq.conf: all that follows
        (_KEYS, rf"{_KEY}[\"']?\s*=\s*{_VALUE}"),
        (_KEYS, rf"{_KEY}[\"']\s*:\s*(?:{_QUOTED})"),  # JSON
        (_KEYS, rf"^\s*(?:-\s+)?{_KEY}\s*:\s+{_VALUE}"),  # YAML
        (
            (*_KEYS, "encrypted"),  # Erlang
            rf"(?:{_KEY}|(?<![\w.-])(?:cookie|encrypted|secret|token))[\"']?\s*,\s*(?:<<)?(?:{_QUOTED})",
        ),
        (_KEYS, rf"(?:^|[{{;]|\buser\s+\S+|\b(?:pre)?setenv)\s*(?!{_NGINX}){_KEY}\s+(?!=){_VALUE}"),  # haproxy
        (("header", "hdr"), rf"\b(?:hdr|(?:set|add)-header)\s+{_HEADER}\s+{_CREDENTIALS}"),
        ((*_KEYS, "auth"), rf"(?<![\w-]){_FIELD}:(?:\\?\s)+{_CREDENTIALS}"),
        (("auth_pass",), rf"\bauth_pass\s+{_VALUE}"),
        (("--",), rf"(?=--)(?:{_KEY}|--(?:pass|secret|token))\s+{_VALUE}"),
        (("stats",), rf"\bstats\s+auth\s+{_LOGIN}"),
        ((" -", "\t-"), rf"(?<!\S)(?:-u\s*|-\w+u\s+|--(?:proxy-)?user[=\s]\s*){_LOGIN}"),  # curl
        (("_user", "_password"), rf"\b(?:authenticate_user|add_user|change_password)\s+\S+\s+{_VALUE}"),
        (("rabbitmqadmin",), rf"\brabbitmqadmin\b.*\s-p\s*{_VALUE}"),
        (("mysql",), r"\bmysql\w*\b.*?\s-(?-i:p)([^\s\"']+)"),  # -P is a port
        (
            ("script", "notify", "misc_path"),  # keepalived; rabbitmqctl's -p names a vhost
            r"\b(?:script|notify\w*|misc_path)\s(?!.*\brabbitmq(?:ctl|-)).*?\s-p\s+(?![\d/]+\b)([^\s\"']+)",
        ),
        (
            ("hdr(", "hdr_", "urlp("),  # HAProxy conditions; a cookie usually names a server
            rf"\b(?:hdr(?:_(?:beg|end|sub))?|urlp)\((?!cookie){_HEADER}\)\s+(?:-i\s+|-m\s+(?:str|beg|end|sub)\s+)*(?![-}}]){_CREDENTIALS}",
        ),
        (("tcp-check",), r"\btcp-check\s+send\s+[\"']?AUTH(?:\\?\s)+([^\s\\\"']+)"),  # Redis health check
        (("://",), r"://[^\s:/@\"']*:([^\s/@\"']+)@"),
        (("@",), r"(?<![\w/:.@-])[a-z][\w.-]*:([^\s/:@\"']+)@(?!sha\d+:)[\w-]+[.:/]"),  # a registry's login
        (("basic",), r"\bBasic(?:\\?\s)+([\w+/]+=*)"),
        (("bearer",), r"\bBearer(?:\\?\s)+([\w.~+/-]{16,}=*)"),
        (("cookie",), rf"-setcookie\s+{_VALUE}"),
    )
)
"""Each pattern is tried only on lines that contain one of its hint words, which most lines do not."""
_HINTS = tuple(dict.fromkeys(hint for hints, _ in _PATTERNS for hint in hints))
_IS_NAME = re.compile(_NAME + "|pass|secret|token|cookie", re.IGNORECASE)
_IS_PATH = re.compile(r"[_-](?:file|dir|path|location)$", re.IGNORECASE)  # names whose value locates a secret
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
"""Control characters, bidirectional overrides and code points that HTML forbids."""


def sanitise(line: str) -> str:
    """Return the line as it can be shown on a page or a terminal: without secrets or control characters."""
    return redact(_CONTROL.sub("\ufffd", line))


def redact(line: str) -> str:
    """Return the line with each secret replaced by ``***``."""
    kept, end = [], 0
    for start, after in _find_spans(line):
        kept.append(line[end:start])
        end = after
    return MASKED.join([*kept, line[end:]])


def find_secrets(line: str) -> Iterator[str]:
    """Yield each secret in the line, also without trailing punctuation and RabbitMQ's ``encrypted:`` prefix."""
    for start, end in _find_spans(line):
        yield (found := line[start:end])
        yield found.rstrip("}]);,'\"").removeprefix("encrypted:")


def find_secrets_in_data(data: object) -> Iterator[str]:
    """Yield the secrets in JSON or YAML data: values under a secret's name, and secrets inside other strings."""
    if isinstance(data, Mapping):
        for name, value in data.items():
            if isinstance(value, str | int) and _IS_NAME.fullmatch(str(name)) and not _IS_PATH.search(str(name)):
                yield str(value)
            else:
                yield from find_secrets_in_data(value)
    elif isinstance(data, str):
        name, equals, value = data.partition("=")
        if equals and _IS_NAME.fullmatch(name) and not _IS_PATH.search(name):
            yield value  # including any text after a space
        for line in data.splitlines():
            yield from find_secrets(line)
    elif isinstance(data, Iterable):
        for value in data:
            yield from find_secrets_in_data(value)


def _find_spans(line: str) -> Iterator[tuple[int, int]]:
    """Yield the non-overlapping (start, end) of each secret that is not masked yet."""
    end, lowered = 0, f" {line.lower()}"
    present = {hint for hint in _HINTS if hint in lowered}
    if not present:
        return
    patterns = [pattern for hints, pattern in _PATTERNS if not present.isdisjoint(hints)]
    found = {m.span(m.lastindex) for pattern in patterns for m in pattern.finditer(line) if m.lastindex}
    for span in sorted(found, key=lambda s: (s[0], -s[1])):
        if span[0] >= end and span[1] > span[0] and not line.startswith(MASKED, span[0]):
            yield span
            end = span[1]
