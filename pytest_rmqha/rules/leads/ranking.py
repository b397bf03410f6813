"""Compares the settings of two stacks, and ranks the differences by how likely they are to explain a failure.

A difference scores by how unusual it is, times how closely it is related to the failure's symptoms. The weights are
estimates that only order the leads: no verdict, edit or known failure depends on them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.model.findings.leads import MAX_LEADS, Lead, LeadBasis
from pytest_rmqha.rules.leads.settings import ComparedSetting, Scope
from pytest_rmqha.rules.leads.topics import TOPICS, Topic
from pytest_rmqha.rules.leads.vocabulary import USUAL, Component

MAX_QUOTE = 120
# How unusual a difference is.
UNKNOWN_SETTING = 4.0
OTHER_VALUE = 3.0
OTHER_USUAL_VALUE = 2.0
USUAL_SETTING = 1.0
MISSING_SETTING = 1.0

NAMED_IN_MESSAGE = 4.0
"""The factor for a setting whose key is in the failure's own message, as in the error of a broker that crashed."""
MIN_NAMED_KEY = 10
"""A shorter key, such as "timeout", is in many messages by chance."""
MIN_SHARE_OF_BEST = 0.15
"""A difference that scores less than this share of the best one would only fill the list."""

_COMPARED_SCOPES: Mapping[Scope, tuple[Scope, ...]] = {
    Scope.PROGRAM: (Scope.PROGRAM,),
    Scope.DEFAULTS: (Scope.DEFAULTS, Scope.AMQP),
    Scope.AMQP: (Scope.DEFAULTS, Scope.AMQP),
    Scope.OTHER_PROXY: (Scope.DEFAULTS, Scope.OTHER_PROXY),
}
"""For each scope, those in which the other stack's setting does the same job."""


@dataclass(frozen=True)
class FailureSigns:
    """The symptoms of each check that has failed, and all that the checks and the hosts have reported."""

    symptoms_of_checks: Sequence[Sequence[str]]
    text: str = ""


class _Difference(NamedTuple):
    setting: ComparedSetting
    """The stack's own setting or, if it lacks one, that of the other stack."""
    basis: LeadBasis
    counterpart: ComparedSetting | None = None


def find_leads(
    failure: FailureSigns,
    settings: Sequence[ComparedSetting],
    reference: Sequence[ComparedSetting],
    deployed: Sequence[ComparedSetting] | None = None,
) -> tuple[Lead, ...]:
    """Return the likeliest differences from the reference, after what has changed since the ``deployed`` files."""
    topics = _weigh_topics(failure)
    changes = [] if deployed is None else list(_list_changes(settings, deployed))
    changes.sort(key=lambda change: _score(change, topics, failure), reverse=True)

    scores = {}
    for difference in _compare(settings, reference):
        if difference.basis != "missing" or _is_missed(difference.setting, topics):
            scores[difference] = _score(difference, topics, failure)
    threshold = MIN_SHARE_OF_BEST * max(scores.values(), default=0.0)
    differences = [difference for difference, score in scores.items() if score > threshold]
    differences.sort(key=scores.__getitem__, reverse=True)

    distinct = _omit_repetitions([*changes, *differences])
    return tuple(_to_lead(difference, settings) for difference in distinct[:MAX_LEADS])


def _weigh_topics(failure: FailureSigns) -> dict[Topic, float]:
    """Give each kind of check one vote, which its symptoms share. Without any symptom, all topics are equal."""
    votes: dict[Topic, float] = {}
    for symptoms in dict.fromkeys(map(tuple, failure.symptoms_of_checks)):
        for topic in TOPICS:
            if shared := set(symptoms).intersection(topic.symptoms):
                votes[topic] = votes.get(topic, 0.0) + len(shared) / len(symptoms)
    return votes or dict.fromkeys(TOPICS, 1.0)


def _is_missed(setting: ComparedSetting, topics: Iterable[Topic]) -> bool:
    """Return whether it can matter that a stack lacks this setting. Most lack much of the reference, harmlessly."""
    return setting.scope is not Scope.OTHER_PROXY and any(topic.names(setting) for topic in topics)


def _compare(settings: Sequence[ComparedSetting], others: Sequence[ComparedSetting]) -> Iterator[_Difference]:
    """Yield how the settings differ from the others. Nothing is missing from a program that the stack does not have."""
    others_by_key = _index(others)
    for setting in settings:
        counterparts = _find_counterparts(setting, others_by_key)
        if not counterparts:
            yield _Difference(setting, "extra")
        elif all(other.value != setting.value for other in counterparts):
            yield _Difference(setting, "differs", counterparts[0])

    own_by_key = _index(settings)
    programs = {setting.program for setting in settings}
    for other in others:
        if other.program in programs and not _find_counterparts(other, own_by_key):
            yield _Difference(other, "missing")


def _list_changes(settings: Sequence[ComparedSetting], deployed: Sequence[ComparedSetting]) -> Iterator[_Difference]:
    """Yield the settings that were added, changed or removed. A change to one host or one policy counts too."""
    old_counts = Counter(map(_identify_on_host, deployed))
    new_counts = Counter(map(_identify_on_host, settings))
    old_lines = {(_identify_on_host(setting), setting.text) for setting in deployed}
    added = new_counts - old_counts
    changed_keys = set()
    # Of several lines with one value, those whose text is new are the ones that have changed.
    for setting in sorted(settings, key=lambda setting: (_identify_on_host(setting), setting.text) in old_lines):
        if _identify_on_host(setting) in added:
            changed_keys.add((setting.program, setting.key))
            yield _Difference(setting, "changed")

    removed = old_counts - new_counts
    for setting in deployed:
        if _identify_on_host(setting) in removed and (setting.program, setting.key) not in changed_keys:
            yield _Difference(setting, "removed")


def _identify_on_host(setting: ComparedSetting) -> tuple[str, Scope, str, str]:
    return setting.host, setting.scope, setting.key, setting.value


def _index(settings: Sequence[ComparedSetting]) -> dict[tuple[Component, str], list[ComparedSetting]]:
    by_key: dict[tuple[Component, str], list[ComparedSetting]] = {}
    for setting in settings:
        by_key.setdefault((setting.program, setting.key), []).append(setting)
    return by_key


def _find_counterparts(
    setting: ComparedSetting, by_key: Mapping[tuple[Component, str], Sequence[ComparedSetting]]
) -> list[ComparedSetting]:
    same_key = by_key.get((setting.program, setting.key), ())
    return [other for other in same_key if other.scope in _COMPARED_SCOPES[setting.scope]]


def _score(difference: _Difference, topics: Mapping[Topic, float], failure: FailureSigns) -> float:
    setting = difference.setting
    relevance = sum(votes * topic.weigh(setting) for topic, votes in topics.items())
    if len(setting.key) >= MIN_NAMED_KEY and setting.key in failure.text:
        relevance *= NAMED_IN_MESSAGE
    return relevance * _rate_rarity(difference)


def _rate_rarity(difference: _Difference) -> float:
    if difference.basis == "missing":
        return MISSING_SETTING
    is_usual = bool(USUAL[difference.setting.program].fullmatch(difference.setting.key))
    if difference.basis == "differs":
        return OTHER_USUAL_VALUE if is_usual else OTHER_VALUE
    return USUAL_SETTING if is_usual else UNKNOWN_SETTING


def _omit_repetitions(differences: Sequence[_Difference]) -> list[_Difference]:
    """Keep the first of the hosts, servers or policies that have the same setting."""
    first_by_key: dict[tuple[Component, str], _Difference] = {}
    for difference in differences:
        first_by_key.setdefault((difference.setting.program, difference.setting.key), difference)
    return list(first_by_key.values())


def _to_lead(difference: _Difference, settings: Sequence[ComparedSetting]) -> Lead:
    setting = difference.setting
    text = _quote(setting)
    if difference.basis in ("missing", "removed"):
        own_files = (own.file for own in settings if own.program is setting.program)
        file, _ = next(own_files, setting.file).place(0)
        return Lead(file=file.shown_path, text=text, basis=difference.basis)

    file, line = setting.file.place(setting.line)
    reference = _quote(difference.counterpart) if difference.counterpart else ""
    return Lead(file=file.shown_path, line=line or None, text=text, basis=difference.basis, reference=reference)


def _quote(setting: ComparedSetting) -> str:
    return truncate(clean(setting.quote), MAX_QUOTE)
