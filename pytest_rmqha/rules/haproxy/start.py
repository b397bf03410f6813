"""Diagnosis rules for what HAProxy does when it starts: it refuses old syntax, and resolves the servers' names."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.formats.haproxy.duplicate_names import find_duplicate_names
from pytest_rmqha.formats.haproxy.removed_keywords import (
    ADDRESS_IN_HEADING_SINCE,
    find_headings_with_address,
    find_removed_keywords,
)
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.haproxy_series import NEWEST_PACKAGED, find_moving_tag
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import SERVER_LINE, Example, FileTexts, haproxy_cfg, text_file
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Match, Place, always, finder_rule
from pytest_rmqha.rules.haproxy import certainty, edits
from pytest_rmqha.rules.text.characters import is_template

_SERIES_IN_TAG = re.compile(r"(?:^|/)haproxy[\w-]*:(\d+\.\d+)")  # haproxy:2.8-alpine


def _get_own_image(context: Context) -> str:
    return context.stack.facts.balancer_image if context.stack.facts else ""


def _find_own_version(context: Context) -> str:
    """Return the version of the user's HAProxy, or "" if the files do not settle it."""
    if image := _get_own_image(context):
        tag = _SERIES_IN_TAG.search(image)
        return tag[1] if tag else ""
    return context.stack.facts.haproxy_version if context.stack.facts else ""


def _describe_refusal(what: str, since: str, remedy: str, context: Context) -> str:
    """Return what the user's HAProxy does with old syntax, or an empty string if it still accepts that."""
    version = _find_own_version(context)
    image = _get_own_image(context)
    if not version:
        condition = "the image has an older one" if image else "yours is older"
        return f"HAProxy rejects {what} from {since} on, so it starts only if {condition}; {remedy}"
    if parse_version(version) < parse_version(since):
        return ""
    program = image or f"HAProxy {version}"
    refusal = f"{program} rejects {what}, and does not start; {remedy}"
    facts = context.stack.facts
    moving_tag = find_moving_tag(version)
    if moving_tag and not image and facts and not facts.has_balancer_on_server:
        return f"{refusal}. If your image's tag is {moving_tag}, and it is older, state haproxy_version in rmqha.yaml"
    return refusal


def _fails_in_own_version(match: Match) -> bool:
    return bool(_find_own_version(match.context))


def _is_wrong_today(match: Match) -> bool:
    """Return whether the user's HAProxy refuses the line, or a shipped one does; see ``_limit_certainty``."""
    return _fails_in_own_version(match) or match.at_most < Certainty.FATAL


_REFUSED = {
    Certainty.FATAL: _fails_in_own_version,
    Certainty.DEFECT: _fails_in_own_version,
    Certainty.RISK: always,
    Certainty.WARNING: _is_wrong_today,
}


def _limit_certainty(since: str) -> Certainty:
    """Return FATAL if only recent series refuse this, so that a copy may start. Otherwise ``haproxy -c`` decides."""
    return Certainty.FATAL if parse_version(since) > parse_version(NEWEST_PACKAGED) else Certainty.DEFECT


@finder_rule(
    id="haproxy.removed-keyword",
    title="HAProxy no longer accepts a keyword",
    source="HAProxy changelog",
    harm=Severity.NO_START,
    claims=_REFUSED,
    message="a later HAProxy rejects this keyword, and does not start",
    fix="Replace the keyword before you run an HAProxy that rejects it.",
    example=Example(before=haproxy_cfg("contimeout 3s"), after=haproxy_cfg("timeout connect 3s")),
)
def find_rejected_keywords(context: Context) -> Iterator[Place]:
    if context.haproxy is None:
        return
    for line, keyword, removal in find_removed_keywords(context.sections):
        if detail := _describe_refusal(keyword, removal.since, removal.remedy, context):
            at_most = _limit_certainty(removal.since)
            yield Place(file=context.haproxy, number=line.number, text=line.text, detail=detail, at_most=at_most)


@finder_rule(
    id="haproxy.duplicate-name",
    title="Two sections or servers of HAProxy have the same name",
    rank=FIRST,
    source="HAProxy changelog",
    harm=Severity.NO_START,
    claims=_REFUSED,
    message="from 3.3 on, HAProxy does not start if two sections, or two servers of one section, have the same name",
    fix="Rename one of them, also in the lines and scripts that refer to it.",
    example=Example(
        before=haproxy_cfg("server rmq1 rmq2:5672 check"), after=haproxy_cfg("server rmq2 rmq2:5672 check")
    ),
)
def find_names_used_twice(context: Context) -> Iterator[Place]:
    if context.haproxy is None or is_template(context.haproxy):
        return
    for number, description, since in find_duplicate_names(context.sections):
        if detail := _describe_refusal(description, since, "rename one of them", context):
            text = context.haproxy.lines[number - 1].strip()
            yield Place(file=context.haproxy, number=number, text=text, detail=detail, at_most=_limit_certainty(since))


@finder_rule(
    id="haproxy.address-in-heading",
    title="A section of HAProxy has its address in the heading",
    source="HAProxy manual, bind",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: _fails_in_own_version, Certainty.RISK: always, Certainty.WARNING: always},
    message="since HAProxy 1.6, an address needs a bind line",
    fix="Move the address to a bind line below the heading.",
    edit=edits.move_address_to_bind,
    example=Example(
        before=text_file("haproxy.cfg", "listen amqp :5672", f"    {SERVER_LINE}"),
        after=haproxy_cfg(),
    ),
)
def find_addresses_in_headings(context: Context) -> Iterator[Place]:
    detail = _describe_refusal("an address in a heading", ADDRESS_IN_HEADING_SINCE, "move it to a bind line", context)
    if context.haproxy is None or not detail:
        return
    for heading in find_headings_with_address(context.sections):
        yield Place(file=context.haproxy, number=heading.number, text=heading.text, detail=detail)


def _with_resolvers(files: FileTexts) -> FileTexts:
    return {name: f"resolvers docker\n    nameserver docker 127.0.0.11:53\n{text}" for name, text in files.items()}


@finder_rule(
    id="haproxy.name-resolved-once",
    title="HAProxy loses a broker whose address changes",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    message="HAProxy resolves this name only when it starts, so it loses a broker whose container gets a new address",
    fix="Add a resolvers section with Docker's name server, 127.0.0.11:53, and name it in default-server.",
    example=Example(
        before=haproxy_cfg("server rmq2 rmq2:5672 check"),
        after=_with_resolvers(haproxy_cfg("default-server resolvers docker", "server rmq2 rmq2:5672 check")),
    ),
)
def find_names_resolved_once(context: Context) -> Iterator[Place]:
    facts = context.stack.facts
    if context.haproxy is None or facts is None:
        return
    backends = []
    for listener in context.listeners:
        backends += certainty.list_client_backends(listener)
    for section in dict.fromkeys(backends):
        for server in section.servers:
            host = server.address.partition(":")[0]
            if host in facts.movable_brokers and not server.value_of("resolvers"):
                detail = (
                    f"without resolvers, HAProxy looks up {host} only when it starts; "
                    "it loses that broker if Docker gives the container another address"
                )
                yield Place(file=context.haproxy, number=server.line, text=" ".join(server.words), detail=detail)
