"""Says which words of a user's files are known to hold no secret. What these lists lack is masked, and never leaked."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache

from pytest_rmqha.base.masking.words import MASKED

Span = tuple[int, int]

_GENERAL_WORDS = """
    true false on off yes no none all any infinity undefined default enabled disabled null and or not is in to of for
    with without from if unless then else elif fi do done while until case esac name value rmqha substitute
    debug info notice warning warn err error crit critical alert daemon local user group root nobody admin guest
"""
_COMMAND_WORDS = """
    haproxy keepalived nginx rabbitmq rabbit rabbitmqctl beam smp epmd docker podman service socket sock systemctl
    start stop restart reload try force status active failed quiet show stat state states info servers server set get
    kill killall pkill pgrep pidof term hup usr1 usr2 sigterm sigkill sighup sigusr1 sigusr2 cont pid comm cmd args aux
    ax ef grep wc curl wget nc socat stdio unix connect exec sh bash sudo timeout sleep exit return test echo dev
    addr address route link add del replace flush up down inet lo eq ne gt lt ge le pipefail errexit nounset
    master backup fault instance vip vrrp primary standby running run check checks diagnostics ping app drain maint
    await startup online nodes node cluster listening listen established code max time spider headers header
"""
_HTTP_WORDS = """
    http https get put post head options meth uri ver hdr body host localhost content type length application json text
    plain html connection close keep alive accept agent authorization basic bearer cookie forwarded proto real
    health healthz healthy healthcheck healthchecks ready readyz readiness live livez liveness ok pong monitor metrics
    stats csv norefresh api index version alarms aliveness virtual hosts port listener protocol lb balancer
"""
_BALANCER_WORDS = """
    tcp amqp amqps mqtt stomp ssl tls tlsv1 sslv3 h2 send expect string rstring rstatus binary rbinary lf comment min
    recv linger proxy via sni alpn verify required optional crt ca file inter fastinter downinter rise fall weight track
    observe layer4 layer7 limit marked shutdown sessions session mark fail sudden death slowstart maxconn minconn
    maxqueue resolvers resolve prefer init last libc ipv4 ipv6 v4v6 v6only transparent tfo ut source src dst ip mode
    level expose fd listeners operator request response inspect delay reject deny allow redirect scheme location prefix
    use var path beg end sub reg dir str int bool found len auth realm prometheus exporter silent drop tarpit sc0 sc1
    httpchk enable hide legends refresh password insecure groups defer strict reverse noreverse label scope global brd
    fc conn insert indirect nocache sport dport
    pass ah nopreempt rate cur priority interval interface key hex process
"""
_BROKER_WORDS = """
    ignore autoheal pause minority classic quorum stream config dns k8s consul etcd disc ram balanced client masters
    random peer internal ldap cache oauth2 amqplain external anonymous exactly automatic manual always when synced lazy
    publish dlx at most least once confirm ack never queue queues exchange heartbeat kernel net ticktime filesystem
    management administrator monitoring policymaker hostname partition handling dist vm memory high watermark disk free
    consumer channel
"""
_WORDS = frozenset(" ".join([_GENERAL_WORDS, _COMMAND_WORDS, _HTTP_WORDS, _BALANCER_WORDS, _BROKER_WORDS]).split())
_PATH_WORDS = _WORDS | {"etc", "var", "lib", "log", "opt", "tmp", "data", "mnesia", "load", "schema", "conf"}

_PART = re.compile(r"[^\W_]+")
"""Matches "is" and "active" in "is-active"."""
_NUMBERED = re.compile(r"\d{1,5}(?:us|ms|[smhd]|[kmgt](?:i?b)?)?|(?:v|eth|ens|bond|local|r?mq|lb|node)\d{1,3}")
"""Matches ``500ms`` or ``eth0``."""
_LIKE_A_PASSWORD = re.compile(r"[A-Za-z][A-Za-z_-]+[@#!$&*+^._-]\d{3,5}\W*")
"""Matches ``Admin@123``, whose parts are harmless on their own."""
_MAX_DIGITS = 5  # enough for a port; a longer number may be a PIN
_REFERENCE = re.compile(
    r"""
      %2[Ff] | \\[nrt]                                                # an escape
    | \$\{ [\w#?@]+ \} | (?<!\w) \$ [\d?#@*!$]                        # ${STATE}, $1
    | (?<!\w) \$ (?: [A-Z_][A-Z\d_]* | [a-z_]+\d? ) \b                # $STATE, but not $ecretX9
    | (?<!\w) % (?:\{[\w+,]+\})? (?: [A-Za-z]{1,4} \b )?              # %{http_code}, or %ci in a log format
    """,
    re.VERBOSE,
)
"""Matches what only stands for something else."""
_HARMLESS_FORM = re.compile(
    r"""
      --? [A-Za-z]{1,4} \d{0,2} -?                              # -fsS, -w1
    | \+ [a-z]{1,9} | \+ [A-Z]                                    # +sbwt, an option of Erlang
    | -- [a-z]+ (?:-[a-z]+)*                                    # --max-time
    | (?:[a-z46]+@)? \d{1,3} (?:\.\d{1,3}){3} (?:[:/]\d{1,5})?  # 198.18.0.1:5672
    | \[? [\da-f:]* :: [\da-f:]* \]? (?:[:/]\d{1,5})?           # [::1]:5672
    | (?:[a-z\d-]+\.){2,} [a-z]{2,8} (?::\d{1,5})?              # mq.example.org
    | [a-z\d_-]+ \. (?:com|org|net|local|internal|sh|py|log|pid|conf|cfg|json|pem|service)  # check.log
    | rabbit[\w-]* @ [\w.-]+                                    # rabbit@mq1
    | rabbit(?:mq)? (?: _ [a-z]* (?:\ds?)? )+                   # rabbit_auth_backend_ldap
    | [1-5]\d\d (?: [,-] [1-5]\d\d )+                           # 200,204
    | (?: [\d&]?[<>]+ | (?i:unix[\w-]*): )?                     # a file, or a redirection to one
      / (?:etc|usr|s?bin|var|run|dev|opt|tmp|proc|sys|srv|home|lib|mnt|data|root|certs?) (?:/[\w.@*${}-]*)*
    | (?i: 414d5150 [\da-f]{0,8} )                              # the header of AMQP
    """,
    re.VERBOSE,
)
_HOSTNAME_CALL = re.compile(r"\$\(hostname(?:\)|$)|`hostname(?:`|$)")
"""Matches ``$(hostname)``. At the end of a word, the closing character has been removed along with the quotes."""
_PATH_PART = re.compile(r"[^/@._-]+")
"""Matches "force" and "load" in "/force_load"."""

_URL = re.compile(
    r"""
    \b (?P<scheme> [a-z][a-z\d+]{1,15} ) ://
    (?P<host>
      (?: [^\s:/@"'\[]* : (?! \d+[/?] )                  # a user, and not a host with its port
          (?P<password> [^\s/"']* | (?!\$) [^\s@"']* ) @  # people do not always escape @ and / in it
      )?
      [^\s/?\#"'\\]*
    )
    (?P<target> (?: [^\s"'`\\<>|] )* )
    """,
    re.VERBOSE | re.IGNORECASE,
)
_LOOPBACK = re.compile(r"(?:.*@)?(?:localhost|127\.[\d.]+|\[::1\])(?::.*)?")  # 127.0.0.1:8405
_MANAGEMENT_PATH = re.compile(r"/api/(?:health|aliveness-test|(?:global-)?parameters|vhosts|queues|nodes|exchanges)\b")
"""Matches the start of a path of RabbitMQ's API, whose other segments are names."""
_SEGMENT = re.compile(r"[^/]+")
_PLAIN_SEGMENT = re.compile(r"[a-z_.-]{1,16}")  # lb_status
_NAME_SEGMENT = re.compile(r"(?:[a-z_.@-]|%2[Ff])+\d{0,5}")  # rabbit@mq1
_RANDOM_LABEL = re.compile(r"(?<![\w-])(?=(?:[A-Za-z]*\d+[A-Za-z]){2})[A-Za-z\d]{8,}(?=\.)")
"""Matches ``eo4x9k2m`` in the host of a webhook that has a domain of its own."""


@lru_cache(maxsize=4096)
def is_harmless(word: str) -> bool:
    """Return whether the word is an option, an address or a file, or consists of listed words and a short number."""
    if _LIKE_A_PASSWORD.fullmatch(word):
        return False
    return bool(_HARMLESS_FORM.fullmatch(word)) or _consists_of_known_words(word) or _is_known_path_of_host(word)


def _is_known_path_of_host(word: str) -> bool:
    """Return whether the word is a path of ``$(hostname)`` and listed words alone, with no room for a secret."""
    if not word.startswith("/") or not _HOSTNAME_CALL.search(word):
        return False
    path = _HOSTNAME_CALL.sub("/", word)
    return _PATH_WORDS.issuperset(_PATH_PART.findall(path))


def find_end_of_url(word: str) -> int:
    """Return the length of the URL with which the word begins, or 0."""
    url = _URL.match(word)
    return url.end() if url else 0


def find_in_urls(text: str) -> Iterator[Span]:
    """Yield what may be secret in the login, the path and the query of each URL."""
    if "://" not in text:
        return
    for url in _URL.finditer(text):
        if url["password"] and url["password"] != MASKED:
            yield url.span("password")
        login, _, _ = url["host"].rpartition("@")
        is_amqp = url["scheme"].lower().startswith("amqp")
        if login and ":" not in login and not is_amqp and not is_harmless(login):  # a token in place of a user
            yield url.start("host"), url.start("host") + len(login)
        for label in _RANDOM_LABEL.finditer(text, url.start("host") + len(login), url.end("host")):
            yield label.span()

        target = url["target"].rstrip(";,)]}")
        offset = url.start("target")
        if is_amqp:  # its path is a virtual host
            spans = _find_in_query(target)
        else:
            spans = find_in_target(target, is_health_check=bool(_LOOPBACK.fullmatch(url["host"])))
        for start, end in spans:
            yield offset + start, offset + end


def find_in_target(target: str, *, is_health_check: bool) -> Iterator[Span]:
    """Yield the rest of a request's path from its first unknown segment on, and the unknown part of its query."""
    path, _, _ = target.partition("?")
    for segment in _SEGMENT.finditer(path):
        is_name = _MANAGEMENT_PATH.match(path) and _NAME_SEGMENT.fullmatch(segment[0])
        is_plain = is_health_check and _PLAIN_SEGMENT.fullmatch(segment[0])
        if not (is_name or is_plain or _consists_of_known_words(segment[0])):
            yield segment.start(), len(path)
            break
    yield from _find_in_query(target)


def _find_in_query(target: str) -> Iterator[Span]:
    path, _, query = target.partition("?")
    if query != MASKED and not all(map(_consists_of_known_words, query.split("&"))):
        yield len(path) + 1, len(target)


def _consists_of_known_words(text: str) -> bool:
    text = _REFERENCE.sub(" ", text).lower()
    if sum(character.isdigit() for character in text) > _MAX_DIGITS:
        return False
    return all(part in _WORDS or _NUMBERED.fullmatch(part) for part in _PART.findall(text))
