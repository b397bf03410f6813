"""Diagnosis rules for the settings that concern one broker: heartbeats, logins, resource limits and queue storage."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats.rabbitmq.sizes import parse_size
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.objectives import HEARTBEAT
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    LOAD_DEFINITIONS,
    Example,
    changed_setting,
    rabbitmq_conf,
)
from pytest_rmqha.rules.engine.rule import (
    Certainty,
    Match,
    Place,
    Prediction,
    always,
    describe_unread,
    finder_rule,
    rule,
)
from pytest_rmqha.rules.engine.stack_context import GUEST
from pytest_rmqha.rules.rabbitmq import edits
from pytest_rmqha.rules.rabbitmq.certainty import (
    has_default_login,
)
from pytest_rmqha.rules.rabbitmq.lines import (
    get_number,
    parse_key,
    parse_number,
    parse_value,
    to_integer,
)

MIN_HEARTBEAT = 5
"""Seconds. With a shorter heartbeat, busy clients are disconnected (rabbitmq.com/docs/heartbeats)."""
MAX_HEARTBEAT = 20
"""Seconds. With a longer heartbeat, dead clients are noticed late."""
FREE_DISK = 4 * 2**30
"""Bytes. A run requires 5 GiB of free disk (``rmqha doctor``) and uses less than one."""
MIN_MEMORY = 256 * 2**20
"""Bytes that an idle broker may use."""
MIN_MEMORY_SHARE = 0.1
"""What an idle broker may use, as a share of the smallest supported machine (4 GiB)."""
EXHAUSTED_MEMORY = 64 * 2**20
"""Bytes. Every broker uses more."""
LARGE_DISK = 100 * 10**9
"""Bytes. Many servers have less free disk."""

_HEARTBEAT = r"\s*heartbeat\s*="  # heartbeat = 10
_DECIMAL = re.compile(r"\d*\.?\d+")  # 0.4


@finder_rule(
    id="rabbitmq.heartbeat-off",
    title="Heartbeats are disabled",
    pattern=rf"{_HEARTBEAT}\s*0+\s*$",
    symptoms=[Symptom.IDLE_CLIENT],
    claims={Certainty.WARNING: always},
    source="rabbitmq.com/docs/heartbeats",
    predicts=Prediction("G2", confirmed_on=("3.10",)),
    harm=Severity.OUTAGE,
    message="without heartbeats, any idle timeout disconnects an idle client",
    fix="Set heartbeat to between 5 and 20 seconds.",
    edit=edits.set_heartbeat,
    example=changed_setting("heartbeat", before=0, after=20),
)
def find_disabled_heartbeat(context: Context) -> Iterator[Place]:
    setting = context.settings.values.get("heartbeat")
    if setting and to_integer(setting.value) == 0:
        yield Place.at_setting(setting, "heartbeat is 0, so dead connections are not detected")


@rule(
    id="rabbitmq.heartbeat-misfit",
    title="The heartbeat is too short, or too long for HAProxy's idle timeout",
    pattern=_HEARTBEAT,
    rank=1,
    symptoms=[Symptom.IDLE_CLIENT],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: lambda match: 0 < get_number(match, "heartbeat") < MIN_HEARTBEAT},
    depends_on="how long busy clients pause",
    message="the heartbeat must be at least 5 s, and at most half of HAProxy's idle timeout",
    fix="Set heartbeat to between 5 and 20 seconds.",
    edit=edits.set_heartbeat,
    example=changed_setting("heartbeat", before=1, after=20),
)
def disconnects_idle_clients(line: str, context: Context) -> bool:
    interval = parse_number(line)
    if interval is None:
        return True
    # Up to the default heartbeat, it is HAProxy's timeout that needs a change.
    is_too_long = interval > HEARTBEAT and context.stack.idle_timeout < 2 * interval
    return interval < MIN_HEARTBEAT or is_too_long


@rule(
    id="rabbitmq.heartbeat-slow",
    title="The brokers are slow to notice a dead client",
    pattern=_HEARTBEAT,
    required=_HEARTBEAT,
    setting="heartbeat",
    symptoms=[Symptom.SILENT_CLIENT],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: lambda match: get_number(match, "heartbeat") > HEARTBEAT},
    depends_on="whether clients ask for a shorter heartbeat",
    message="a dead client is noticed after two to three heartbeats, and never with 0",
    fix="Set heartbeat to between 5 and 20 seconds.",
    edit=edits.set_heartbeat,
    example=changed_setting("heartbeat", before=60, after=20),
)
def notices_dead_clients_late(line: str, _: Context) -> bool:
    interval = parse_number(line)
    return interval is None or not 0 < interval <= MAX_HEARTBEAT


def _opens_default_login(match: Match) -> bool:
    settings = match.context.settings.values
    lines = [settings[key].line for key in ("loopback_users", "loopback_users.guest") if key in settings]
    return match.number in lines and has_default_login(match.context)


@rule(
    id="rabbitmq.remote-guest",
    title="The default user guest can log in from anywhere",
    pattern=r"\s*(loopback_users|default_user|default_pass)\b",
    symptoms=[Symptom.OPEN_ENDPOINTS, Symptom.DEFAULT_LOGIN],
    harm=Severity.EXPOSURE,
    predicts=Prediction("G9", confirmed_on=("3.10",), when=_opens_default_login),
    message="allows remote login as the default user",
    fix=f"Restrict guest to loopback, or replace it with a user of your own. {remedies.DELETE_GUEST}",
    edit=edits.replace_default_user,
    example=changed_setting("loopback_users.guest", before="false", after="true"),
)
def allows_remote_guest(line: str, context: Context) -> bool:
    unsafe = ("none", "false") if parse_key(line).startswith("loopback_users") else (GUEST,)
    return context.stack.has_guest and parse_value(line) in unsafe


def _always_blocks_publishers(match: Match) -> bool:
    size = _get_size(match, "vm_memory_high_watermark.absolute")
    return size is not None and size < EXHAUSTED_MEMORY


@rule(
    id="rabbitmq.low-memory-watermark",
    title="The memory watermark blocks publishers",
    pattern=r"\s*vm_memory_high_watermark\.(absolute|relative)\b",
    symptoms=[Symptom.MEMORY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _always_blocks_publishers},
    message="a broker needs more memory than this, so it blocks publishers",
    fix="Raise the watermark to at least 256MiB.",
    example=changed_setting("vm_memory_high_watermark.absolute", before="256MB", after="256MiB"),
)
def allows_little_memory(line: str, _: Context) -> bool:
    value = parse_value(line)
    if parse_key(line).endswith("relative"):
        return not _DECIMAL.fullmatch(value) or float(value) < MIN_MEMORY_SHARE
    size = parse_size(value)
    return size is None or size < MIN_MEMORY


def _requires_large_disk(match: Match) -> bool:
    size = _get_size(match, "disk_free_limit.absolute")
    return size is not None and size >= LARGE_DISK


@rule(
    id="rabbitmq.high-disk-limit",
    title="The limit for free disk space can block publishers",
    pattern=r"\s*disk_free_limit\.(absolute|relative)\b",
    symptoms=[Symptom.DISK],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: _requires_large_disk},
    depends_on="the free disk space of your hosts",
    message="the broker blocks publishers while less disk space than this is free",
    fix="Lower the limit, or test on a machine with more free disk space.",
    edit=edits.lower_disk_limit,
    example=changed_setting("disk_free_limit.absolute", before="9TB", after="500MB"),
)
def requires_much_disk(line: str, _: Context) -> bool:
    size = parse_size(parse_value(line))
    if parse_key(line).endswith("relative"):
        return True  # a multiple of the machine's memory, which is unknown here
    return size is None or size > FREE_DISK


@finder_rule(
    id="rabbitmq.removed-queue-version",
    title="RabbitMQ 4 refuses version 1 of classic queues",
    source="RabbitMQ 4.0 release notes",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    message="version 1 of classic queues was removed in 4.0, and the broker does not start with this setting",
    fix="Remove the setting.",
    edit=edits.remove_queue_version,
    example=Example(
        before=rabbitmq_conf("classic_queue.default_version = 1"),
        after=rabbitmq_conf("classic_queue.default_version = 2"),
        series="4.0",
    ),
)
def find_removed_queue_version(context: Context) -> Iterator[Place]:
    series = context.stack.series
    if series is None or not releases.CLASSIC_QUEUES_V1_REMOVED.is_in(series.name):
        return
    setting = context.settings.values.get("classic_queue.default_version")
    if setting and to_integer(setting.value) == 1:
        yield Place.at_setting(setting)


IMPORT_BACKEND = "definitions.import_backend"


@finder_rule(
    id="rabbitmq.no-import-backend",
    title="A broker does not boot with an incomplete source of definitions",
    source="rabbit_definitions.erl",
    harm=Severity.NO_START,
    pattern=r"\s*definitions\.",
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    message=f"the broker does not boot with this setting unless {IMPORT_BACKEND} is set too",
    fix=(
        f"Set {IMPORT_BACKEND} = local_filesystem, and name the file in definitions.local.path instead of "
        "load_definitions. With definitions.https.url, set it to https. If you import nothing, remove the setting."
    ),
    example=Example(
        before=rabbitmq_conf(LOAD_DEFINITIONS, "definitions.skip_if_unchanged = true"),
        after=rabbitmq_conf(
            f"{IMPORT_BACKEND} = local_filesystem",
            "definitions.local.path = /etc/rabbitmq/definitions.json",
            "definitions.skip_if_unchanged = true",
        ),
    ),
)
def find_missing_import_backend(context: Context) -> Iterator[Place]:
    """Yield the first such setting of rabbitmq.conf. Erlang terms may supply the backend."""
    settings = [each for each in context.settings.with_prefix("definitions.") if each.file.name.endswith(".conf")]
    if settings and not any("import_backend" in file.bare_text for file in context.settings.files):
        yield replace(Place.at_setting(settings[0]), depends_on=describe_unread(context.member.unread_settings))


def _get_size(match: Match, key: str) -> int | None:
    """Return the bytes that the matched line sets, or None if it does not set this key to a size."""
    setting = match.context.settings.values.get(key)
    return parse_size(setting.value) if setting and setting.line == match.number else None
