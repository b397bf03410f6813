"""Finds secrets by the keyword that precedes them in a configuration file, a script or a message.

A secret after an unlisted keyword is not found, nor is one that a script reads from elsewhere.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping

MASKED = "***"

# The parts of the patterns. Only a secret is ever in a capturing group.

# db_password, default_pass, RABBITMQ_ERLANG_COOKIE, api-key
_NAME = (
    r"[\w.-]*(?:passw(?:or)?d(?!_hashing)|passphrase|erlang_cookie|secret_key|(?:api|access)[_-]?key)[\w.-]*"
    r"|[\w.-]*[_-](?:pass|secret|token)\b"
)
# Such a name, or a bare "pass", "secret" or "token" before "=" or ":"
_KEY = rf"(?<![\w.-])(?:{_NAME}|(?:pass|secret|token)(?=[\"']?\s*[=:]))"
# "SECRET" or 'SECRET'
_QUOTED = r'"((?:[^"\\]|\\.)*)"' + r"|'([^']*)'"
# The same, or a SECRET that ends at white space
_VALUE = rf"(?:{_QUOTED}|(\S+?)(?=[\"']*(?:\s|$)))"
# Authorization, X-Auth-Token; but not prose such as "its password: ...", or an error about the file .erlang.cookie
_FIELD = r"(?:[\w-]*authorization|\w+-(?:[\w-]*-)?(?:auth|token|key|secret|password)|api-?key|(?<!\.)cookie)"
# Authorization, token, password: for places at which only the name of a header can stand
_HEADER = r"(?:[\w-]*(?:auth(?:orization)?|token|api-?key|secret|passw(?:or)?d)|cookie)"
# "Basic ", "Bearer\ " or nothing
_SCHEME = r"(?:(?:Basic|Bearer|Token|Digest|ApiKey)(?:\\?\s)+)?"
# Basic SECRET, with or without quotes; but not an HAProxy expression such as %[var(txn.token)]
_CREDENTIALS = rf"""(?!["']?%)(?:"{_SCHEME}([^"]+)"|'{_SCHEME}([^']+)'|{_SCHEME}((?:\\.|[^\s\\"'])+))"""
# user:SECRET, with or without quotes
_LOGIN = r"""(?:"[^":]+:([^"]+)"|'[^':]+:([^']+)'|[a-z$][^\s:"'/]*:((?:\\.|[^\s"'\\])+))"""
# proxy_pass and similar directives, which name an upstream
_NGINX = r"(?-i:(?:proxy|grpc|fastcgi|uwsgi|scgi|memcached)_pass\s)"

_KEY_HINTS = ("pass", "secret", "token", "cookie", "key")


class _SecretSyntax:
    """One way to write a secret. The pattern is tried only on lines that contain one of the ``hints``, which few do."""

    def __init__(self, pattern: str, *, hints: Iterable[str] = _KEY_HINTS) -> None:
        self.pattern = re.compile(pattern, re.IGNORECASE)
        self.hints = frozenset(hints)

    def find_spans(self, line: str) -> set[tuple[int, int]]:
        return {match.span(match.lastindex) for match in self.pattern.finditer(line) if match.lastindex}


_SYNTAXES = (
    # rabbitmq.conf, where the value is the rest of the line: default_pass = SECRET
    _SecretSyntax(rf"{_KEY}(?:\s+=\s*|\s*=\s+)(?:{_QUOTED}|(\S.*?)\s*(?:\s#.*)?$)"),
    # Shell: DB_PASSWORD=SECRET
    _SecretSyntax(rf"{_KEY}[\"']?\s*=\s*{_VALUE}"),
    # JSON: "password": "SECRET"
    _SecretSyntax(rf"{_KEY}[\"']\s*:\s*(?:{_QUOTED})"),
    # YAML: - password: SECRET
    _SecretSyntax(rf"^\s*(?:-\s+)?{_KEY}\s*:\s+{_VALUE}"),
    # Erlang: {default_pass, <<"SECRET">>}
    _SecretSyntax(
        rf"(?:{_KEY}|(?<![\w.-])(?:cookie|encrypted|secret|token))[\"']?\s*,\s*(?:<<)?(?:{_QUOTED})",
        hints=[*_KEY_HINTS, "encrypted"],
    ),
    # HAProxy: user admin insecure-password SECRET
    _SecretSyntax(rf"(?:^|[{{;]|\buser\s+\S+|\b(?:pre)?setenv)\s*(?!{_NGINX}){_KEY}\s+(?!=){_VALUE}"),
    # HAProxy: http-request set-header Authorization "Basic SECRET"
    _SecretSyntax(rf"\b(?:hdr|(?:set|add)-header)\s+{_HEADER}\s+{_CREDENTIALS}", hints=["header", "hdr"]),
    # HTTP: X-Auth-Token: SECRET
    _SecretSyntax(rf"(?<![\w-]){_FIELD}:(?:\\?\s)+{_CREDENTIALS}", hints=[*_KEY_HINTS, "auth"]),
    # keepalived: auth_pass SECRET
    _SecretSyntax(rf"\bauth_pass\s+{_VALUE}", hints=["auth_pass"]),
    # Any command: --password SECRET
    _SecretSyntax(rf"(?=--)(?:{_KEY}|--(?:pass|secret|token))\s+{_VALUE}", hints=["--"]),
    # HAProxy: stats auth admin:SECRET
    _SecretSyntax(rf"\bstats\s+auth\s+{_LOGIN}", hints=["stats"]),
    # curl: -u admin:SECRET
    _SecretSyntax(rf"(?<!\S)(?:-u\s*|-\w+u\s+|--(?:proxy-)?user[=\s]\s*){_LOGIN}", hints=[" -", "\t-"]),
    # rabbitmqctl: add_user admin SECRET
    _SecretSyntax(rf"\b(?:authenticate_user|add_user|change_password)\s+\S+\s+{_VALUE}", hints=["_user", "_password"]),
    # The management CLI: rabbitmqadmin -p SECRET
    _SecretSyntax(rf"\brabbitmqadmin\b.*\s-p\s*{_VALUE}", hints=["rabbitmqadmin"]),
    # MySQL, whose -P is a port: mysqladmin -pSECRET
    _SecretSyntax(r"\bmysql\w*\b.*?\s-(?-i:p)([^\s\"']+)", hints=["mysql"]),
    # keepalived, unless it runs rabbitmqctl, whose -p names a vhost: script "/bin/check -p SECRET"
    _SecretSyntax(
        r"\b(?:script|notify\w*|misc_path)\s(?!.*\brabbitmq(?:ctl|-)).*?\s-p\s+(?![\d/]+\b)([^\s\"']+)",
        hints=["script", "notify", "misc_path"],
    ),
    # HAProxy conditions, except on a cookie, which usually names a server: hdr(X-Token) -m str SECRET
    _SecretSyntax(
        rf"\b(?:hdr(?:_(?:beg|end|sub))?|urlp)\((?!cookie){_HEADER}\)\s+"
        rf"(?:-i\s+|-m\s+(?:str|beg|end|sub)\s+)*(?![-}}]){_CREDENTIALS}",
        hints=["hdr(", "hdr_", "urlp("],
    ),
    # HAProxy's health check of Redis: tcp-check send AUTH\ SECRET
    _SecretSyntax(r"\btcp-check\s+send\s+[\"']?AUTH(?:\\?\s)+([^\s\\\"']+)", hints=["tcp-check"]),
    # A URL: amqp://admin:SECRET@broker
    _SecretSyntax(r"://[^\s:/@\"']*:([^\s/@\"']+)@", hints=["://"]),
    # A registry's login, unlike an image's tag and digest: admin:SECRET@registry.example
    _SecretSyntax(r"(?<![\w/:.@-])[a-z][\w.-]*:([^\s/:@\"']+)@(?!sha\d+:)[\w-]+[.:/]", hints=["@"]),
    # HTTP credentials without their header: Basic SECRET
    _SecretSyntax(r"\bBasic(?:\\?\s)+([\w+/]+=*)", hints=["basic"]),
    # The same for a token: Bearer SECRET-OF-16-OR-MORE
    _SecretSyntax(r"\bBearer(?:\\?\s)+([\w.~+/-]{16,}=*)", hints=["bearer"]),
    # Erlang's command line: -setcookie SECRET
    _SecretSyntax(rf"-setcookie\s+{_VALUE}", hints=["cookie"]),
    # RabbitMQ's tools: --erlang-cookie SECRET
    _SecretSyntax(rf"--erlang-cookie[\s=]+{_VALUE}", hints=["cookie"]),
)
_HINTS = frozenset(itertools.chain.from_iterable(syntax.hints for syntax in _SYNTAXES))

_SECRET_NAME = re.compile(_NAME + "|pass|secret|token|cookie", re.IGNORECASE)  # DB_PASSWORD, token
_PATH_SUFFIX = re.compile(r"[_-](?:file|dir|path|location)$", re.IGNORECASE)  # the end of DB_PASSWORD_FILE
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
"""Control characters, bidirectional overrides and code points that HTML forbids."""


def sanitise(line: str) -> str:
    """Return the line as it can be shown on a page or a terminal: without secrets or control characters."""
    return redact(_CONTROL.sub("\ufffd", line))


def redact(line: str) -> str:
    """Return the line with each secret replaced by ``***``."""
    kept = []
    position = 0
    for start, end in _find_spans(line):
        kept.append(line[position:start])
        position = end
    kept.append(line[position:])
    return MASKED.join(kept)


def find_secrets(line: str) -> Iterator[str]:
    """Yield each secret in the line, also without trailing punctuation and RabbitMQ's ``encrypted:`` prefix."""
    for start, end in _find_spans(line):
        secret = line[start:end]
        yield secret
        yield secret.rstrip("}]);,'\"").removeprefix("encrypted:")


def find_secrets_in_data(data: object) -> Iterator[str]:
    """Yield the secrets in JSON or YAML data: values under a secret's name, and secrets inside other strings."""
    if isinstance(data, Mapping):
        for name, value in data.items():
            if isinstance(value, str | int) and _names_secret(str(name)):
                yield str(value)
            else:
                yield from find_secrets_in_data(value)
    elif isinstance(data, str):
        name, equals, value = data.partition("=")
        if equals and _names_secret(name):
            yield value  # including any text after a space
        for line in data.splitlines():
            yield from find_secrets(line)
    elif isinstance(data, Iterable):
        for value in data:
            yield from find_secrets_in_data(value)


def _names_secret(name: str) -> bool:
    """Return whether the value under this name is a secret, and not just the path of one."""
    return _SECRET_NAME.fullmatch(name) is not None and _PATH_SUFFIX.search(name) is None


def _find_spans(line: str) -> Iterator[tuple[int, int]]:
    """Yield the non-overlapping (start, end) of each secret that is not masked yet."""
    lowered = f" {line.lower()}"  # with the space, the hint " -" also finds an option at the start of the line
    present_hints = {hint for hint in _HINTS if hint in lowered}
    if not present_hints:
        return

    spans: set[tuple[int, int]] = set()
    for syntax in _SYNTAXES:
        if syntax.hints & present_hints:
            spans |= syntax.find_spans(line)

    position = 0
    for start, end in sorted(spans, key=_leftmost_then_longest):
        if position <= start < end and not line.startswith(MASKED, start):
            yield start, end
            position = end


def _leftmost_then_longest(span: tuple[int, int]) -> tuple[int, int]:
    start, end = span
    return start, -end
