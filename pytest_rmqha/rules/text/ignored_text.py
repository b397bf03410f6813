"""Rules for files, includes, blocks and variables that a program ignores."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.formats.config_file import SourceLine, find_file
from pytest_rmqha.formats.haproxy.parser import has_unexpanded_variable
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    VIP,
    Example,
    FileTexts,
    block,
    haproxy_cfg,
    keepalived_conf,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import FIRST, WHOLE_FILE, Certainty, Place, always, finder_rule
from pytest_rmqha.rules.preflight.vrrp import KEEPALIVED_MANUAL


@finder_rule(
    id="rabbitmq.ignored-file",
    title="RabbitMQ ignores a configuration file",
    rank=FIRST,
    source="rabbit_prelaunch_conf.erl",
    claims={Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="whether the brokers need its settings",
    message="RabbitMQ ignores rabbitmq.conf and advanced.config if rabbitmq.config exists",
    fix="Move the settings of rabbitmq.config to the other two files, and delete it.",
    example=Example(
        before=rabbitmq_conf("net_ticktime = 10") | text_file("rabbitmq.config", "[{rabbit, [{heartbeat, 20}]}]."),
        after=rabbitmq_conf("net_ticktime = 10", "heartbeat = 20"),
    ),
)
def find_ignored_files(context: Context) -> Iterator[Place]:
    classic = find_file(context.files, "rabbitmq.config")
    if classic is None or not context.member.is_broker:
        return
    for name in ("rabbitmq.conf", "advanced.config"):
        if ignored := find_file(context.files, name):
            detail = f"RabbitMQ ignores this file because {classic.name} exists"
            yield Place(file=ignored, number=WHOLE_FILE, text=f"{name} is ignored", detail=detail)


@finder_rule(
    id="rabbitmq.ignored-include",
    title="RabbitMQ ignores an include",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source="cuttlefish_conf.erl",
    message="an include that matches no file adds no settings",
    fix="Supply the included files, or correct or remove the include.",
    example=Example(
        before=rabbitmq_conf("heartbeat = 20", "include site/*.conf"), after=rabbitmq_conf("heartbeat = 20")
    ),
)
def find_ignored_broker_includes(context: Context) -> Iterator[Place]:
    if not context.member.is_broker:
        return
    for file, number, reason in context.settings.skipped:
        yield Place(file=file, number=number, text="include", detail=reason)


@finder_rule(
    id="haproxy.unexpanded-variable",
    title="HAProxy does not expand a variable",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source="HAProxy manual, 2.3",
    message="a variable outside double quotes is not expanded",
    fix="Put the word in double quotes.",
    example=Example(before=haproxy_cfg("maxconn ${MAX_CLIENTS}"), after=haproxy_cfg('maxconn "${MAX_CLIENTS}"')),
)
def find_unexpanded_variables(context: Context) -> Iterator[Place]:
    if context.member.is_broker or context.haproxy is None:
        return
    for section in context.sections:
        for line in section.lines:
            if has_unexpanded_variable(line.text):
                detail = "a variable outside double quotes is not expanded; put the word in double quotes"
                yield Place(file=context.haproxy, number=line.number, text=line.text, detail=detail)


def _list_skipped_lines(context: Context) -> Sequence[tuple[SourceLine, str]]:
    """Return the includes and the blocks that a balancer's keepalived skips, each with the reason."""
    if context.member.is_broker or context.vrrp is None:
        return ()
    return context.vrrp.skipped


@finder_rule(
    id="keepalived.ignored-include",
    title="keepalived ignores an include",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source=KEEPALIVED_MANUAL,
    message="an include adds nothing if it matches no file, or only executable ones",
    fix="Supply the included files without permission to execute them, or correct or remove the include.",
    example=Example(before=keepalived_conf("include site/*.conf"), after=keepalived_conf()),
)
def find_ignored_keepalived_includes(context: Context) -> Iterator[Place]:
    for line, reason in _list_skipped_lines(context):
        if (line, reason) in context.keepalived.skipped:
            yield Place.at_line(line, reason)


def _build_two_instances(second_name: str) -> FileTexts:
    first = block("vrrp_instance one", block("virtual_ipaddress", VIP))
    second = block(f"vrrp_instance {second_name}", block("virtual_ipaddress", "198.18.0.10"))
    return text_file("lb1/keepalived.conf", first, second)


@finder_rule(
    id="keepalived.duplicate-instance",
    title="Two VRRP instances have the same name",
    rank=FIRST,
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="whether clients use an address that only the ignored instance has",
    message="keepalived ignores an instance that has the name of an earlier one",
    fix="Give each instance its own name.",
    example=Example(before=_build_two_instances("one"), after=_build_two_instances("two")),
)
def find_duplicate_instances(context: Context) -> Iterator[Place]:
    for line, reason in _list_skipped_lines(context):
        if (line, reason) not in context.keepalived.skipped:
            yield Place.at_line(line, reason)
