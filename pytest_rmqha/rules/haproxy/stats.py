"""Diagnosis rules for HAProxy's statistics page."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.haproxy.binds import list_bind_addresses
from pytest_rmqha.formats.haproxy.parser import PROXIES, Section, split_words
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    Example,
    stats_page,
)
from pytest_rmqha.rules.engine.rule import (
    Certainty,
    Place,
    always,
    finder_rule,
    rule,
)
from pytest_rmqha.rules.haproxy import edits, evidence


@rule(
    id="haproxy.open-stats-page",
    title="HAProxy's statistics page needs no login",
    pattern=r"\s*stats\s+(uri|auth)\b",
    all_sections=True,
    symptoms=[Symptom.OPEN_ENDPOINTS, Symptom.OPEN_PAGE],
    claims={Certainty.RISK: evidence.admits_everyone},
    depends_on="who can reach its port",
    message="the statistics page requires no login",
    fix="Require a login for the page, or bind it to 127.0.0.1.",
    edit=edits.protect_stats_page,
    example=Example(
        before=stats_page("stats uri /stats"),
        after=stats_page("stats uri /stats", "stats auth admin:example"),
    ),
)
def is_open_page(line: str, context: Context) -> bool:
    """Return whether the line is the effective ``stats uri`` of an unprotected proxy."""
    words = split_words(line)
    for section in context.sections:
        if section.kind not in PROXIES or not section.is_http:
            continue
        uri = section.find_last("stats", "uri")
        if uri and uri.words == words and not _is_protected(section):
            return True
    return False


def _is_protected(section: Section) -> bool:
    """Return whether the section requires a login, or listens on loopback only."""
    keys = (("stats", "auth"), ("stats", "http-request"), ("http-request", "auth"), ("http-request", "deny"))
    if any(section.find_last(*key) for key in keys):
        return True
    addresses = [bind.address for bind in list_bind_addresses(section)]
    return bool(addresses) and all(address.startswith(LOOPBACK) for address in addresses)


@finder_rule(
    id="haproxy.split-stats-uri",
    title="The URI of the statistics page has a space",
    source="cfgparse-listen.c",
    claims={Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="what else is served under the shorter URI",
    message="HAProxy ignores what follows the first word of the URI",
    fix="Remove the space from the URI.",
    edit=edits.join_stats_uri,
    example=Example(before=stats_page("stats uri /haproxy? stats"), after=stats_page("stats uri /haproxy?stats")),
)
def find_split_uris(context: Context) -> Iterator[Place]:
    if context.haproxy is None:
        return
    for section in context.sections:
        for line in section.lines:
            match line.words:
                case ["stats", "uri", uri, *ignored] if ignored:
                    detail = f"the stats URI is {uri}, and HAProxy ignores {' '.join(ignored)}; remove the space"
                    yield Place(file=context.haproxy, number=line.number, text=line.text, detail=detail)
