"""Finds the opaque text in a user's files: whatever is not known to be harmless, and may therefore be a secret.

The result depends on the text alone, so it is the same on every machine. Digests and known failures rely on that.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from pathlib import PurePosixPath

from pytest_rmqha.base.masking.harmless import Span, find_end_of_url, find_in_target, find_in_urls, is_harmless
from pytest_rmqha.base.masking.words import MASKED, redact
from pytest_rmqha.formats.config_file import ConfigFile

Syntax = Callable[[str], Iterable[Span]]
"""Yields the opaque parts of a line, apart from those of its URLs."""

_WORD = re.compile(r"(?:(?!\\[rn ])\S)+")
r"""Matches up to white space, or up to ``\r``, ``\n`` or an escaped space."""
_SEPARATOR = re.compile(r"\\[rn ]")
_CORE = re.compile(
    r"""(?:--?[A-Za-z][\w-]*=|(?:[$A-Z_][A-Z\d_]*|[a-z_]+)=(?=[^=]))?(?:["'`(]|\$\()*(?P<core>.*?)["'`);]*""", re.DOTALL
)
"""Captures a word without its quotes, and without the name in ``--name="value"`` or ``NAME=value``."""
_NAME = re.compile(
    r"""
      (?! (?:[a-z]*\d+[a-z]){2} ) [a-z_][a-z\d_.-]*   # letters and digits alternate only in a token
    | [A-Z_]+\d{0,3} | [\w.${}-]*/[\w.@/${}-]+ | \.[a-z]+
    """,
    re.VERBOSE,
)
"""Matches a keyword, a program or a name that begins a statement: ``redis-cli``, ``VI_1`` or ``./check.sh``."""
_QUANTITY = re.compile(r"time|limit|max|min|size|length|bytes|buf|backlog|inter|ttl|age|absolute|threshold|tune\.")
_AMOUNT = re.compile(r"[\d_.]+[A-Za-z]{0,3}")  # 134217728, 1.5GB

_STARTS_COMMAND = re.compile(r"[|&{!]+|.*;|if|then|elif|else|do|while|until|sudo|exec|[\w*|\"]+\)")
"""Matches a word after which a shell expects a program, such as ``&&``, ``then`` or ``MASTER)``."""
_ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")  # LANG=C
_ENDS_COMMAND = re.compile(r"[;&|]")
_SUBCOMMAND = re.compile(r"[a-z]+(?:_[a-z]+)*")  # join_cluster
_SUBSTITUTION = re.compile(r"\$\(|`")
_TAKES_ONLY_NAMES = frozenset({"systemctl", "service", "kill", "killall", "pkill", "pgrep", "pidof", "ip", "ping"})
_RUNS_COMMAND = re.compile(
    r"""
    \b (?: script | (?:startup|shutdown)_script | misc_path | \w*notify\w* | quorum_(?:up|down) | command ) \s+
    (?: " (?P<quoted> (?:\\.|[^"\\])* ) "? | (?P<bare> \S.* ) )
    """,
    re.VERBOSE,
)
"""Matches keepalived's ``notify_master "/bin/tell ops"``, and HAProxy's ``external-check command /bin/check``."""

_HARMLESS_STATEMENT = re.compile(
    r"""
    \s* (?:no\s+)?
    (?: global | defaults | frontend | backend | listen | resolvers | userlist | peers | mailers | nameserver | peer
      | mailer | hold | timeout | mode | balance | hash-type | retries | retry-on | log | log-tag
      | default_backend | chroot | pidfile | user(?=\s+\S+\s*$) | group | cpu-map
      | errorfile | stick-table | ssl-default-\S+ | (?:ca|crt)-base | tune\.\S+
      | option (?!\s+(?:httpchk|\w+-check\s+\S|smtpchk)) \s+ \S+ (?:\s+-?\d+)? \s* $
      | stats \s+ (?:socket|timeout|refresh|realm) | tcp-check \s+ expect \s+ r?binary
      | worker_\w+ | upstream | server_name | (?:error|access)_log | ssl_(?:protocols|ciphers)
    ) (?!\S)
    """,
    re.VERBOSE,
)
"""Matches the start of a statement of HAProxy or nginx that takes nothing but names, files and amounts."""
_BEFORE_NAME = re.compile(
    r"""
      server(?:-template)? | bind | acl | use_backend | use-server | if | unless | track | resolvers | name | user
    | groups | crt | ca-file | ciphers | ciphersuites | verifyhost | (?:set|add|del)-header | hdr
    | (?:pre)?setenv | option | Host:
    | vrrp_(?:instance|script|sync_group|track_\w+) | track_\w+ | router_id | lvs_id | interface | dev | label | process
    | script_user | use_vmac | lb_(?:algo|kind) | notification_email\w* | smtp_server | include | file | proxy_pass
    """,
    re.VERBOSE,
)
_KEYWORD = re.compile(r"[A-Z]+_(?:CHECK|GET)|@\^?[\w.-]+|[\w.-]+:\d{1,5}|[\w.-]+@[\w-]+\.[a-z.]+")
"""Matches ``TCP_CHECK``, ``@lb1``, ``mq1:5672`` or ``ops@example.org``."""
_KEYWORD_IN_BLOCK = re.compile(r"[a-z]+(?:_[a-z]+)+")  # advert_int
_BEFORE_PAYLOAD = re.compile(r"tcp-check\s+send\S*\s|\s(?:body|string)\s")
"""Matches what introduces free text, in which a word such as "user" is no keyword."""
_FETCH = re.compile(r"!?(?:%\[)?(?!str|bin|int|hmac|aes|jwt)[a-z_.-]+\([\w./-]*\)?\]?")
"""Matches ``nbsrv(amqp)`` or ``req.hdr(Host)``, but no constant such as ``str(text)``."""
_HEALTH_CHECK = re.compile(r"httpchk|(?:http|tcp)-check|^\s*(?:path|monitor-uri|stats\s+uri)\s")

_SETTING = re.compile(r"\s*(?P<key>[\w.$-]+)\s*=\s*(?P<value>.*?)\s*")  # heartbeat = 20
_KEY_OF_NAME = re.compile(
    r"""
      cluster_name | default_user | .*vhost | .*advertised_host | .*path_prefix
    | default_permissions\..+ | cluster_partition_handling.*
    | cluster_formation\. .* (?:nodes\.\w+|backend|host|hostname|_name|suffix|_type)
    | .* (?:file|dir|path|definitions|listeners?\..+|ciphers\.\d+|versions\.\d+|pattern|strategy|locator|level)
    """,
    re.VERBOSE,
)
"""Matches the keys of rabbitmq.conf whose values are names or files."""

_ERLANG_VALUE = re.compile(r""" "(?P<string>(?:\\.|[^"\\])*)"? | '(?P<atom>[^']*)'? | (?P<word>[\w@.]+) """, re.VERBOSE)
_ERLANG_ATOM = re.compile(r"[a-z_]+\d?\.?")  # net_ticktime, inet6

_JSON_STRING = re.compile(r'"(?P<text>(?:[^"\\]++|\\.)*+)"(?P<colon>\s*:)?')  # "ha-mode": or "all"
_JSON_KEY_OF_NAME = re.compile(
    r"""
      vhost | user | source | destination | apply-to | component | tags | configure | read | write | hashing_algorithm
    | (?:.*[_-])? (?: name | pattern | type | version | queue | exchange | (?:routing|exchange)[_-]key | mode
                    | upstream(?:-set)? | locator | strategy | overflow | match | age | protocol )
    """,
    re.VERBOSE,
)

_YAML_LINE = re.compile(r"\s*(?:-\s+)*(?:(?P<key>[\w./-]+):(?:\s+|$))?(?P<value>.*)")  # - name: rabbitmq
_YAML_KEY_OF_NAME = re.compile(r"apiVersion|kind|image|key|app|type|restart|.*(?:[nN]ame|namespace|Key|Path|Policy)")
_YAML_CONSTANT = re.compile(r"\s*(?:-\s+)?(?:operator|[a-z]+[A-Z]\w*): (?:[A-Z][a-z]+)+\s*")
"""Matches a field of Kubernetes with one of its constants, such as ``whenUnsatisfiable: DoNotSchedule``."""


def mask_line(line: str, syntax: Syntax) -> str:
    """Return the line without its secrets and its opaque text."""
    redacted = redact(line)
    return replace_spans(redacted, find_spans(redacted, syntax))


def mask_quote(text: str) -> str:
    """Mask a line of a main configuration file, when the file is not known. Masking it again changes nothing."""
    if text.startswith(("[", "{")):
        return mask_line(text, find_in_erlang)
    if text.startswith('"'):
        return mask_line(text, find_in_json)
    return mask_line(text, find_in_setting)


@lru_cache(maxsize=4096)  # members have mostly the same lines
def find_spans(line: str, syntax: Syntax) -> tuple[Span, ...]:
    """Return the opaque parts of a line, in order and without overlaps."""
    spans: list[Span] = []
    for start, end in sorted({*syntax(line), *find_in_urls(line)}):
        if spans and start <= spans[-1][1]:
            spans[-1] = (spans[-1][0], max(end, spans[-1][1]))
        elif line[start:end] not in ("", MASKED):
            spans.append((start, end))
    return tuple(spans)


def replace_spans(line: str, spans: Iterable[Span]) -> str:
    kept = []
    position = 0
    for start, end in spans:
        kept.append(line[position:start])
        position = end
    kept.append(line[position:])
    return MASKED.join(kept)


def choose_syntax(file: ConfigFile) -> Syntax:
    suffix = PurePosixPath(file.name).suffix
    if file.is_script or suffix == ".env" or file.name == "rabbitmq-env.conf":
        return find_in_command
    if suffix == ".json":
        return find_in_json
    if suffix == ".config" or file.name == "enabled_plugins":
        return find_in_erlang
    if suffix in (".yaml", ".yml"):
        return find_in_yaml
    if suffix in (".conf", ".cfg"):
        return find_in_setting
    return find_in_text


def find_in_text(line: str) -> Iterator[Span]:
    """Yield each word that is not harmless, for text of an unknown syntax."""
    for word in _list_words(line):
        yield from _judge(word)


def find_in_command(line: str) -> Iterator[Span]:
    """Yield the arguments and the values of variables in a line of a shell script."""
    program = ""
    expects_program = True
    for word in _list_words(line):
        core = _get_core(word)
        is_assignment = "=" in word[0]
        is_program = _SUBSTITUTION.search(word[0]) or (expects_program and not is_assignment)
        if is_program and _NAME.fullmatch(core[0]):
            program = PurePosixPath(core[0]).name
        elif program.startswith("rabbitmq") and _SUBCOMMAND.fullmatch(core[0]):
            program = ""
        elif program not in _TAKES_ONLY_NAMES or not _NAME.fullmatch(core[0]):
            yield from _judge(word)

        is_within_value = is_assignment and word[0].count('"') % 2 == 1
        precedes_program = expects_program and _ASSIGNMENT.match(word[0])
        expects_program = bool(precedes_program or _STARTS_COMMAND.fullmatch(word[0])) and not is_within_value
        if expects_program or _ENDS_COMMAND.search(word[0]):
            program = ""


def find_in_setting(line: str) -> Iterator[Span]:
    """Yield the opaque parts of a line of rabbitmq.conf, HAProxy, keepalived or nginx."""
    if setting := _SETTING.fullmatch(line):
        is_amount = _QUANTITY.search(setting["key"]) and _AMOUNT.fullmatch(setting["value"])
        if not (is_amount or _KEY_OF_NAME.fullmatch(setting["key"])):
            yield from _shift(find_in_text(setting["value"]), setting.start("value"))
    elif command := _RUNS_COMMAND.search(line):
        form = "bare" if command["quoted"] is None else "quoted"
        yield from _find_in_statement(line[: command.start()])
        yield from _shift(find_in_command(command[form]), command.start(form))
        yield from _shift(find_in_setting(line[command.end() :]), command.end())
    elif not _HARMLESS_STATEMENT.match(line):
        yield from _find_in_statement(line)


def _find_in_statement(line: str) -> Iterator[Span]:
    is_health_check = bool(_HEALTH_CHECK.search(line))
    payload = _BEFORE_PAYLOAD.search(line)
    previous = ""
    for word in _list_words(line):
        core, start = _get_core(word)
        if is_health_check and core.startswith("/"):
            yield from _shift(find_in_target(core, is_health_check=True), start)
        elif payload and word.start() >= payload.end():
            if previous != "Host:":
                yield from _judge(word)
        elif not _is_understood(word, previous):
            yield from _judge(word)
        previous = word[0]


def _is_understood(word: re.Match[str], previous: str) -> bool:
    """Return whether the word's place or form shows that it is a keyword, a name or an amount."""
    core, _ = _get_core(word)
    is_in_block = "{" in word.string[: word.start()] and " if " not in word.string  # a whole block on one line
    begins_statement = previous[:1] in ("", "@") or (is_in_block and previous in ("{", "}"))
    if begins_statement and "=" not in word[0] and _NAME.fullmatch(core):
        return True
    if is_in_block and _KEYWORD_IN_BLOCK.fullmatch(core):
        return True
    if _BEFORE_NAME.fullmatch(previous) or (_QUANTITY.search(previous) and _AMOUNT.fullmatch(core)):
        return True
    return any(form.fullmatch(core) for form in (_BEFORE_NAME, _KEYWORD, _FETCH))


def find_in_erlang(line: str) -> Iterator[Span]:
    """Yield the strings, unusual atoms and long numbers among Erlang terms."""
    previous = ""
    for value in _ERLANG_VALUE.finditer(line):
        form = value.lastgroup or "word"
        text = value[form]
        is_amount = _QUANTITY.search(previous) and _AMOUNT.fullmatch(text)
        is_atom = form == "word" and _ERLANG_ATOM.fullmatch(text)
        if not (is_amount or is_atom or _is_url(text) or is_harmless(text)):
            yield value.span(form)
        previous = text


def find_in_json(line: str) -> Iterator[Span]:
    """Yield the strings under the keys that definitions are not known to have."""
    key = ""
    for string in _JSON_STRING.finditer(line):
        if string["colon"]:
            key = string["text"]
        elif not (_holds_name(key) or _is_url(string["text"]) or is_harmless(string["text"])):
            yield string.span("text")


def find_in_yaml(line: str) -> Iterator[Span]:
    """Yield the values of a Compose file or of Kubernetes resources, except the names of things."""
    parts = _YAML_LINE.match(line)
    assert parts is not None
    if not (_YAML_KEY_OF_NAME.fullmatch(parts["key"] or "") or _YAML_CONSTANT.fullmatch(line)):
        yield from _shift(find_in_text(parts["value"]), parts.start("value"))


@lru_cache(maxsize=256)
def _holds_name(key: str) -> bool:
    return bool(_JSON_KEY_OF_NAME.fullmatch(key))


def _list_words(line: str) -> Iterator[re.Match[str]]:
    return _WORD.finditer(_SEPARATOR.sub("  ", line))


def _get_core(word: re.Match[str]) -> tuple[str, int]:
    """Return the word without its quotes and its name, and the position of that in the line."""
    parts = _CORE.fullmatch(word[0])
    assert parts is not None
    return parts["core"], word.start() + parts.start("core")


def _judge(word: re.Match[str]) -> Iterator[Span]:
    core, start = _get_core(word)
    is_login = core.endswith(f":{MASKED}")  # the keyword before it has shown which part is secret
    end_of_url = find_end_of_url(core)  # a quote or an escape ends the URL, but not the word
    if not (is_login or is_harmless(core[end_of_url:])):
        yield start + end_of_url, start + len(core)


def _is_url(text: str) -> bool:
    scheme, separator, _ = text.partition("://")
    return bool(separator) and scheme.isalpha() and " " not in text


def _shift(spans: Iterable[Span], offset: int) -> Iterator[Span]:
    for start, end in spans:
        yield start + offset, end + offset
