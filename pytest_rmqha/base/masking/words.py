"""Finds secrets by the keyword that precedes them in a configuration file, a script or a message.

A secret without a listed keyword is masked as opaque text instead; see ``deployment/files/opaque.py``.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache

MASKED = "***"
SUBSTITUTE = "rmqha-substitute"
"""Stands for a secret that the copy does not have. It is never masked, so a draft that has it can be copied."""
PLACEHOLDER = "VALUE"
"""Stands in advice for a value that the user supplies, as in ``export DB_PASSWORD=VALUE``. It is never masked."""

# The parts of the patterns. All are compiled with re.VERBOSE, and only a secret is ever in a capturing group.

_NAME = r"""
    [\w.-]*
    (?: passw(?:or)?d (?!_hashing)          # db_password, but not password_hashing_module
      | passphrase
      | erlang_cookie                       # RABBITMQ_ERLANG_COOKIE
      | secret_key
      | (?:api|access) [_-]? key            # api-key
    )
    [\w.-]{0,200}                           # bounded, because a long word would take quadratic time
  | [\w.-]* [_-] (?:pass|secret|token) \b   # these words count only as a suffix: default_pass
"""
_KEY = rf"""
    (?<![\w.-])                                       # not in the middle of a name
    (?: {_NAME}
      | (?:pass|secret|token) (?= ["']? \s* [=:] )    # a bare word counts only before = or :
    )
"""
_QUOTED = r"""
    " ( (?: [^"\\] | \\. )* ) "   # "SECRET", with backslash escapes
  | ' ( [^']* ) '                 # 'SECRET'
"""
_VALUE = rf"""
    (?: {_QUOTED}
      | (\S+?) (?= ["']* (?:\s|$) )   # up to white space, without the closing quote of an enclosing string
    )
"""
# The name of a header in free text. It is strict, so that prose such as "its password: ..." does not match.
_HEADER_IN_TEXT = r"""
    (?: [\w-]* authorization                                   # Proxy-Authorization
      | \w+- (?:[\w-]*-)? (?:auth|token|key|secret|password)   # X-Auth-Token
      | api-?key
      | (?<!\.) cookie                                         # but not the file .erlang.cookie
    )
"""
# The name of a header where nothing else can stand, so that a bare "token" or "password" counts too.
_HEADER = r"""
    (?: [\w-]* (?: auth(?:orization)? | token | api-?key | secret | passw(?:or)?d )
      | cookie
    )
"""
# White space, which HAProxy escapes with a backslash
_SPACES = r"(?:\\?\s)+"
_LOGIN_OF_CHECK = "${BROKER_CHECK}"
"""Stands for the login in the health check that reports offer for pasting, so it must stay readable."""
_OPTIONAL_SCHEME = r"(?: (?:Basic|Bearer|Token|Digest|ApiKey) (?:\\?\s)+ )?"
_CREDENTIALS = rf"""
    (?! ["']? % )                                       # not an HAProxy expression such as %[var(txn.token)]
    (?: " {_OPTIONAL_SCHEME} ([^"]+) "                  # "Basic SECRET"
      | ' {_OPTIONAL_SCHEME} ([^']+) '                  # 'Basic SECRET'
      | {_OPTIONAL_SCHEME} ( (?: \\. | [^\s\\"'] )+ )   # Basic SECRET
    )
"""
_LOGIN = r"""
    (?: " [^":]+ : ([^"]+) "                             # "user:SECRET"
      | ' [^':]+ : ([^']+) '                             # 'user:SECRET'
      | [a-z$] [^\s:"'/]* : ( (?: \\. | [^\s"'\\] )+ )   # user:SECRET, but not the ids 1000:1000
    )
"""
# nginx's proxy_pass and similar directives, in lower case only. They name an upstream, not a password.
_NGINX_UPSTREAM = r"(?-i: (?:proxy|grpc|fastcgi|uwsgi|scgi|memcached) _pass \s )"

_DIGEST_OF_SECRETS = r"(?<=credentials[ ]replaced[ ]\[)([0-9a-f]{6})(?=\])"
"""Stored agreements and runs have this digest of an old and a new password, with which a reader could test a guess."""

_KEY_HINTS = ("pass", "secret", "token", "cookie", "key")
_HTTP_LINE_END = r"\r\n"  # as it is written in a health check


class _SecretSyntax:
    """One way to write a secret. The pattern is tried only on lines that contain one of the ``hints``, which few do."""

    def __init__(self, pattern: str, *, hints: Iterable[str] = _KEY_HINTS) -> None:
        self.pattern = re.compile(pattern, re.IGNORECASE | re.VERBOSE)
        self.hints = frozenset(hints)

    def find_spans(self, line: str) -> set[tuple[int, int]]:
        """Return the (start, end) of each secret. Only one group takes part in a match, so it is the last."""
        return {match.span(match.lastindex) for match in self.pattern.finditer(line) if match.lastindex}


_SYNTAXES = (
    # rabbitmq.conf, where the value is the rest of the line: default_pass = SECRET
    _SecretSyntax(
        rf"""
        {_KEY}
        (?: \s+=\s* | \s*=\s+ )         # unlike in a shell, there is a space on at least one side
        (?: {_QUOTED}
          | (\S.*?) \s* (?:\s\#.*)? $   # up to a comment or the end of the line
        )
        """,
    ),
    # Shell: DB_PASSWORD=SECRET
    _SecretSyntax(rf"{_KEY} [\"']? \s* = \s* {_VALUE}"),
    # JSON: "password": "SECRET"
    _SecretSyntax(rf"{_KEY} [\"'] \s* : \s* (?:{_QUOTED})"),
    # YAML: - password: SECRET
    _SecretSyntax(rf"^ \s* (?:-\s+)? {_KEY} \s* : \s+ {_VALUE}"),
    # Erlang: {default_pass, <<"SECRET">>}
    _SecretSyntax(
        rf"""
        (?: {_KEY} | (?<![\w.-]) (?:cookie|encrypted|secret|token) )
        ["']? \s* , \s*           # the key may be quoted
        (?!'insecure-password')   # not HAProxy's list of its keywords
        (?:<<)?                   # the value may be a binary
        (?:{_QUOTED})
        """,
        hints=[*_KEY_HINTS, "encrypted"],
    ),
    # The LDAP plugin: {other_bind, {"cn=admin", "SECRET"}}
    _SecretSyntax(rf'\b (?:other|dn_lookup)_bind [\s,=:]* \{{ \s* "[^"]*" \s* , \s* (?:{_QUOTED})', hints=["_bind"]),
    # HAProxy: user admin insecure-password SECRET
    _SecretSyntax(
        rf"""
        (?: ^ | [{{;]           # at the start of a statement,
          | \b user \s+ \S+     # after the name of a user,
          | \b (?:pre)?setenv   # or as a variable
        ) \s*
        (?!{_NGINX_UPSTREAM}) {_KEY} \s+
        (?! (?:in|is|of|for) [ ] \w )   # not a sentence about the name: DB_PASSWORD in Compose file ...
        (?!=) {_VALUE}                  # assignments are matched above
        """,
    ),
    # HAProxy: http-request set-header Authorization "Basic SECRET"
    _SecretSyntax(rf"\b (?: hdr | (?:set|add)-header ) \s+ {_HEADER} \s+ {_CREDENTIALS}", hints=["header", "hdr"]),
    # HTTP: X-Auth-Token: SECRET
    _SecretSyntax(rf"(?<![\w-]) {_HEADER_IN_TEXT} : {_SPACES} {_CREDENTIALS}", hints=[*_KEY_HINTS, "auth"]),
    # The same within a request on one line, where the previous match may include the name: \r\nCookie: SECRET
    _SecretSyntax(rf"\\r\\n {_HEADER_IN_TEXT} : [ ]+ (?={_CREDENTIALS})", hints=[_HTTP_LINE_END]),
    # keepalived: auth_pass SECRET, but not its warning "Truncating auth_pass to 8 characters"
    _SecretSyntax(rf"(?<!Truncating[ ]) \b auth_pass \s+ {_VALUE}", hints=["auth_pass"]),
    # keepalived's auth_hmac: key 1 SECRET, but not the name of a file that has it
    _SecretSyntax(rf"(?: ^ | \{{ ) \s* (?: @\S+ \s+ )? key \s+ \d+ \s+ (?!file:) {_VALUE}", hints=["key"]),
    # Any command: --password SECRET
    _SecretSyntax(rf"(?=--) (?: {_KEY} | --(?:pass|secret|token) ) \s+ {_VALUE}", hints=["--"]),
    # HAProxy: stats auth admin:SECRET
    _SecretSyntax(rf"\b stats \s+ auth \s+ {_LOGIN}", hints=["stats"]),
    # curl: -u admin:SECRET
    _SecretSyntax(
        rf"""
        (?<!\S)         # at the start of a word
        (?: -u \s*
          | -\w+u \s+   # the last of several options: -fsu
          | --(?:proxy-)?user [=\s] \s*
        )
        {_LOGIN}
        """,
        hints=[" -", "\t-"],
    ),
    # rabbitmqctl: add_user admin SECRET
    _SecretSyntax(
        rf"\b (?:authenticate_user|add_user|change_password) \s+ \S+ \s+ {_VALUE}", hints=["_user", "_password"]
    ),
    # The management CLI: rabbitmqadmin -p SECRET
    _SecretSyntax(rf"\b rabbitmqadmin \b .* \s -p \s* {_VALUE}", hints=["rabbitmqadmin"]),
    # MySQL, whose -P is a port: mysqladmin -pSECRET
    _SecretSyntax(r"\b mysql\w* \b .*? \s -(?-i:p) ([^\s\"']+)", hints=["mysql"]),
    # keepalived: script "/bin/check -p SECRET"
    _SecretSyntax(
        r"""
        \b (?:script|notify\w*|misc_path) \s
        (?! .* \b rabbitmq(?:ctl|-) )   # for RabbitMQ's tools, -p names a vhost
        .*? \s -p \s+
        (?! [\d/]+ \b )                 # not a port or a path
        ([^\s"']+)
        """,
        hints=["script", "notify", "misc_path"],
    ),
    # HAProxy conditions: hdr(X-Token) -m str SECRET
    _SecretSyntax(
        rf"""
        \b (?: hdr (?:_(?:beg|end|sub))? | urlp )        # a header or a parameter of the URL
        \( (?!cookie) {_HEADER} \) \s+                   # a cookie usually names a server
        (?: -i \s+ | -m \s+ (?:str|beg|end|sub) \s+ )*   # how to compare
        (?![-}}])                                        # not another flag, or the end of the condition
        {_CREDENTIALS}
        """,
        hints=["hdr(", "hdr_", "urlp("],
    ),
    # HAProxy's health check of Redis: tcp-check send AUTH\ SECRET
    _SecretSyntax(rf"\b tcp-check \s+ send \s+ [\"']? AUTH {_SPACES} ([^\s\\\"']+)", hints=["tcp-check"]),
    # A URL: amqp://admin:SECRET@broker
    _SecretSyntax(r":// [^\s:/@\"']* : ([^\s/@\"']+) @", hints=["://"]),
    # A registry's login: admin:SECRET@registry.example
    _SecretSyntax(
        r"""
        (?<![\w/:.@-]) [a-z][\w.-]*   # the user, at the start of a word
        : ([^\s/:@"']+) @
        (?! sha\d+: )                 # not an image such as rabbitmq:4.3@sha256:...
        [\w-]+ [.:/]                  # the start of the host
        """,
        hints=["@"],
    ),
    # HTTP credentials without their header: Basic SECRET
    _SecretSyntax(rf"\b Basic {_SPACES} ([\w+/]+=*)", hints=["basic"]),
    # The same for a token: Bearer SECRET-OF-16-OR-MORE
    _SecretSyntax(rf"\b Bearer {_SPACES} ([\w.~+/-]{{16,}}=*)", hints=["bearer"]),
    # Erlang's command line: -setcookie SECRET
    _SecretSyntax(rf"-setcookie \s+ {_VALUE}", hints=["cookie"]),
    # RabbitMQ's tools: --erlang-cookie SECRET
    _SecretSyntax(rf"--erlang-cookie [\s=]+ {_VALUE}", hints=["cookie"]),
    # A broker's banner and the errors of its tools have the MD5 of the cookie: cookie hash : DIGEST
    _SecretSyntax(r"\b cookie[ ]hash \s* : \s* ([\w+/]{22}==)", hints=["cookie hash"]),
    # A crash report of a shovel or a link: {amqp_params_network,<<"user">>,<<"SECRET">>
    _SecretSyntax(
        r"""
        \b (?: amqp_params_(?:network|direct) | internal_user ) , \s* <<"[^"]*">> , \s* << "? ( [^>"]+ )
        """,
        hints=["amqp_params_", "internal_user"],
    ),
    # A secret that a broker could not encrypt: {plaintext,<<"SECRET">>}
    _SecretSyntax(rf"\{{ plaintext , \s* << (?:{_QUOTED})", hints=["plaintext"]),
    # A crash report with a client's login: <<"PLAIN">>,<<0,117,0,83,69,67>>
    _SecretSyntax(r'<<"(?:AMQ)?PLAIN">> , \s* << ( \d+ , [\d,]+ )', hints=['plain">>']),
    # The subject of a loss: credentials replaced [3fa9c1]
    _SecretSyntax(_DIGEST_OF_SECRETS, hints=["credentials replaced"]),
)
_HINTS = frozenset(itertools.chain.from_iterable(syntax.hints for syntax in _SYNTAXES))

_SECRET_NAME = re.compile(_NAME + "|pass|secret|token|cookie", re.IGNORECASE | re.VERBOSE)  # DB_PASSWORD, token
_VARIABLE = re.compile(r"\$[{(]?([A-Za-z_]\w*)")  # $NAME, ${NAME} or $(NAME)
_LOWER_CASE_NAME = re.compile(r"[a-z_]+\d?")  # db_password
_PROBE = "user:probe"
_PATH_SUFFIX = re.compile(r"[_-](?:file|dir|path|location)$", re.IGNORECASE)  # the end of DB_PASSWORD_FILE
_PUBLIC_HTTP_LINE = re.compile(
    r"""
      (?: [\w-]+ : )?   # an empty line, or only the name of a header
    | (?: accept | connection | content-length | content-type | host | user-agent ) : (?:\\?[ ])* [\w.:/*-]+
    """,
    re.IGNORECASE | re.VERBOSE,
)
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
"""Control characters, bidirectional overrides and code points that HTML forbids."""


def sanitise(line: str) -> str:
    """Return the line as it can be shown on a page or a terminal: without secrets or control characters."""
    return redact(_CONTROL.sub("\ufffd", line))


@lru_cache(maxsize=4096)  # reports and comparisons mask the same names and lines again and again
def redact(line: str) -> str:
    """Return the line with each secret replaced by ``***``."""
    kept = []
    position = 0
    for start, end in _find_spans(line):
        kept.append(line[position:start])
        position = start + len(_strip_public_lines(line[start:end]))
    kept.append(line[position:])
    return MASKED.join(kept)


def mask_digests(text: str) -> str:
    """Mask the digests of secrets, and nothing else."""
    return re.sub(_DIGEST_OF_SECRETS, MASKED, text)


def _strip_public_lines(value: str) -> str:
    """Remove the rest of an HTTP request from a value. An unknown header or a body stays, as it may be secret too."""
    secret, *later_lines = value.split(_HTTP_LINE_END)
    while later_lines and _PUBLIC_HTTP_LINE.fullmatch(later_lines[-1]):
        later_lines.pop()
    return _HTTP_LINE_END.join([secret, *later_lines])


def find_secrets(line: str) -> Iterator[str]:
    """Yield each secret in the line, also without trailing punctuation and RabbitMQ's ``encrypted:`` prefix."""
    for start, end in _find_spans(line):
        secret = line[start:end]
        yield secret
        yield secret.rstrip("}]);,'\"").removeprefix("encrypted:")
        yield from _find_false_variables(secret)


def _find_false_variables(secret: str) -> Iterator[str]:
    """Yield what follows a dollar sign in a password. A program takes it for a variable, and errors name that."""
    for variable in _VARIABLE.finditer(secret):
        is_whole = not secret[: variable.start()].strip("\"'")
        is_usual = variable[1].isupper() or (is_whole and _LOWER_CASE_NAME.fullmatch(variable[1]))
        if not is_usual:
            yield variable[1]


def lacks_its_secret(line: str) -> bool:
    """Return whether the line ends where a secret must follow, or within the quotes of one."""
    completed = f"{line.rstrip()} {_PROBE}"
    if any(end == len(completed) and start > len(line.rstrip()) for start, end in _find_spans(completed)):
        return True
    open_quotes = [quote for quote in "\"'" if line.count(quote) % 2]
    return any(any(_find_spans(line.replace(quote, ""))) for quote in open_quotes)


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


@lru_cache(maxsize=256)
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
        is_public = line.startswith((MASKED, SUBSTITUTE), start) or line[start:end] == PLACEHOLDER
        is_variable = _strip_public_lines(line[start:end]) == _LOGIN_OF_CHECK
        if position <= start < end and not is_public and not is_variable:
            yield start, end
            position = end


def _leftmost_then_longest(span: tuple[int, int]) -> tuple[int, int]:
    start, end = span
    return start, -end
