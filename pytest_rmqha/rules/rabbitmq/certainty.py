"""The conditions under which the plan states a broker's suspect line. They err towards silence."""

from __future__ import annotations

import base64
import hashlib
import re

from pytest_rmqha.formats.definitions.definitions import Entry
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.model.releases import MNESIA
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.engine.stack_context import GUEST
from pytest_rmqha.rules.rabbitmq.empty_disk import list_broker_backends

_SALT_BYTES = 4
_CHANGE_OF_LOGIN = re.compile(r"delete_user|(?:change|clear)_password|RABBITMQ_(?:USERNAME|PASSWORD|DEFAULT_\w+_FILE)")
"""Matches ``rabbitmqctl delete_user``, and a variable from which an image takes the login."""
BRANCH = re.compile(
    r"\b(?:if|case|exit|return)\b|\(\)"
    r"|\|\|(?!\s*(?:true\b|:))"  # rabbitmqctl join_cluster rabbit@mq1 ||
    r"|(?:\]\s*|\b(?:test|grep)\s[^;&\n]{0,200})&&"
)
"""Matches what can keep a command of a script from running: ``if``, ``[ -n "$A" ] &&``, or a function ``join()``."""
_TEST_OF_STATE = re.compile(
    r"(?:\[|\btest)\s+(?:!\s+)?-[defs]\s|cluster_status.*\|\s*(?:e?grep|jq)|[(`].*cluster_status|\$\(ls\s"
)
"""Matches a test for an earlier start: ``[ ! -f joined ]`` or ``rabbitmqctl cluster_status | grep mq1``."""
_TEST_OF_DATA = re.compile(
    r"""
    (?: \bif \s+ )? (?: \[\[? | \btest ) \s+ -[def] \s+
    "? [^\s;]{0,200}? (?: /schema\.DAT | /mnesia (?: /rabbit@[^\s/;"]+ )? | MNESIA_DIR\}? ) /? "?
    (?: \s+ \]\]? )? \s* (?: ;? \s* then\b | && )
    (?! [\s\S]{0,2000}? \belse\b )     # the other branch is for a new broker
    """,
    re.VERBOSE,
)
"""Matches ``if [ -f "$db/schema.DAT" ]; then``, which holds for every broker that has run before."""
_ONLY_MENTIONS = re.compile(r"\s*(?:echo|printf|rm)\s(?:[^;&|>`(]|>&2)*")
"""Matches a line that names a command or a file without running or creating it: ``echo "try rabbitmqctl reset"``."""


def is_clustered(match: Match) -> bool:
    return len(match.context.stack.brokers) > 1


def is_mnesia_cluster(match: Match) -> bool:
    series = match.context.stack.series
    return series is not None and series.store == MNESIA and is_clustered(match)


def _follows(pattern: re.Pattern[str], match: Match) -> bool:
    return any(map(pattern.search, _list_earlier_texts(match)))


def _list_earlier_texts(match: Match) -> list[str]:
    """Return the lines of the script up to the matched one, and what its caller has before the call."""
    if match.file is None:
        return []
    texts = [text for _, text in match.file.bare_lines[: match.number]]
    container = match.context.stack.find_container(match.context.files)
    if container and match.file.is_script:
        texts.append(container.start_script.rpartition(match.file.name)[0])
    return texts


def _has_unknown_caller(match: Match) -> bool:
    """Return whether the line is in a script that only an unread image may call."""
    container = match.context.stack.find_container(match.context.files)
    if container is None or match.file is None or not match.file.is_script or match.file.name == match.rule.file:
        return False
    return match.file.name not in container.start_script


def may_run_at_each_start(match: Match) -> bool:
    """Return whether the script reaches the line without asking whether the broker has run before."""
    return not _ONLY_MENTIONS.fullmatch(match.text) and not _follows(_TEST_OF_STATE, match)


def runs_at_each_start(match: Match) -> bool:
    return may_run_at_each_start(match) and not _follows(BRANCH, match) and not _has_unknown_caller(match)


def forces_each_boot(match: Match) -> bool:
    is_reached = reaches_at_each_restart("\n".join(_list_earlier_texts(match)))
    return may_force_boot(match) and is_reached and not _has_unknown_caller(match)


def reaches_at_each_restart(script: str) -> bool:
    """Return whether a broker that has run before gets to the end of this part of a script."""
    unconditional = _TEST_OF_DATA.sub("", script)
    return not BRANCH.search(unconditional) and not _TEST_OF_STATE.search(unconditional)


def may_force_boot(match: Match) -> bool:
    return is_mnesia_cluster(match) and not _ONLY_MENTIONS.fullmatch(match.text)


def gets_no_proxy_header(match: Match) -> bool:
    """Return whether some HAProxy sends the PROXY protocol to none of the brokers."""
    stack = match.context.stack
    for files in stack.members:
        for backend in list_broker_backends(Context(stack, files)):
            options = {option for server in backend.servers for option in server.options}
            if not any(option.startswith("send-proxy") for option in options):
                return True
    return False


def has_default_login(context: Context) -> bool:
    """Return whether the user guest exists with the password guest."""
    if _may_change_logins(context):
        return False
    defined = [user for user in context.stack.definitions.list_entries("users") if user.get("name") == GUEST]
    if defined:
        return all(map(_has_default_password, defined))
    from_variable = get_variable("DEFAULT_PASS", context.member, context.member.environment).value
    password = from_variable or context.settings.get_value("default_pass") or GUEST
    return context.stack.has_guest and password == GUEST and not context.definition_files


def _may_change_logins(context: Context) -> bool:
    """Return whether an image, a job or a script may remove guest, or give it another password."""
    member = context.member
    if member.unread_settings or context.stack.may_have_further_policies:
        return True
    texts = [*member.environment, *(file.text for file in member if file.is_script)]
    return any(map(_CHANGE_OF_LOGIN.search, texts))


def _has_default_password(user: Entry) -> bool:
    if "password" in user:
        return bool(user["password"] == GUEST)
    try:
        stored = base64.b64decode(str(user.get("password_hash")))
    except ValueError:
        return False
    salted = stored[:_SALT_BYTES] + GUEST.encode()
    return stored[_SALT_BYTES:] in (hashlib.sha256(salted).digest(), hashlib.sha512(salted).digest())
