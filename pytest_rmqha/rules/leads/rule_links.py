"""Says at which links the defect of a rule can show."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.model.findings.links import Link
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.engine.rule import Rule

_BEHIND_THE_PROXY = (Link.BROKER, Link.LEADER, Link.DISK)
_LINKS_OF_PROGRAMS: Mapping[str, tuple[Link, ...]] = {
    "keepalived": (Link.VIP,),
    "haproxy": (Link.PROXY,),
    "rabbitmq": _BEHIND_THE_PROXY,
    "definitions": _BEHIND_THE_PROXY,
}
_SEEN_AT_THE_PROXY = (Symptom.CONNECTIONS_SERVED, Symptom.NOT_MARKED_UP, Symptom.IDLE_CLIENT)
"""Their rules include settings of the proxy's neighbours that must fit its own, such as the PROXY protocol."""


def can_break(rule: Rule, link: Link) -> bool:
    """Return whether the rule's defect can make this link fail. That of a Compose file, for one, can break any."""
    if link is Link.PROXY and any(rule in RULES[symptom] for symptom in _SEEN_AT_THE_PROXY):
        return True
    if link is Link.BROKER and rule in RULES[Symptom.NOT_MARKED_UP]:  # a wrong port looks like a broker that refuses
        return True
    return link in _LINKS_OF_PROGRAMS.get(rule.program, tuple(Link))


def needs_down_mark(cause: str) -> bool:
    """Return whether this cause can show only after HAProxy has marked a broker DOWN."""
    return any(rule.cause == cause for rule in RULES[Symptom.KEPT_SESSIONS])
