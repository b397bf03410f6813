"""The models of an agreement's ``known_failures``. A cause becomes one ``KnownFailure`` for each subject and effect."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any, Self, get_args

from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Discriminator,
    Field,
    PlainValidator,
    Tag,
    ValidationInfo,
    WithJsonSchema,
    model_validator,
)

from pytest_rmqha.agreement.entries import EXPIRES, OWNER, Day, Owner, Reason, ScenarioId, Seconds, name_rule
from pytest_rmqha.agreement.terms import KNOWN_FAILURES, SAME_SUBJECTS
from pytest_rmqha.deployment.files.opaque import mask_quote
from pytest_rmqha.formats.quantities import advise_on_comma
from pytest_rmqha.formats.yaml_models import (
    TEXT_SCHEMA,
    Entries,
    Mistake,
    Mistakes,
    Section,
    Text,
    YamlDocument,
    find_closest,
    read_choice,
    read_text,
    report_missing,
    report_repeated,
)
from pytest_rmqha.formats.yaml_reader import normalise_key
from pytest_rmqha.model.findings.difference import CONFIRMED
from pytest_rmqha.model.findings.known_failures import BOUND_ROUTES, MADE_FOR, Extent, FailureKey, KnownFailure
from pytest_rmqha.model.findings.loss import LOSS
from pytest_rmqha.rules.catalogue import RULES_BY_ID

NUMBER = re.compile(r"[0-9]{1,15}(\.[0-9]+)?(e-[0-9]+)?")  # 50, 0.05 or 5.0e-05
COUNT = re.compile(r"[0-9]{1,9}")  # 3
TRUTH_VALUES = {"true": True, "yes": True, "false": False, "no": False}
COPY_FROM_DRAFT = "copy the entry from a draft of --fail-on-new"
TERMS = {"owner": OWNER, "reason": "why it is not repaired yet", "expires": EXPIRES}
"""The keys that say who accepts a failure, why and for how long, with their descriptions."""
SINGLE_FORMS = (("rule", "subject"), ("scenario", "check"), ("scenario", "blocked_by"))
"""Beside its terms, a single entry needs the keys of one of these."""

_SCENARIO = "id of the scenario that fails"
_TEST = "one test of that scenario; without it, all of them"
_CHECK = "the check that fails"
_HOSTS = "how many hosts have it; without this field, all of them"
_SUBJECTS_OF_EFFECT = f"a list of what the check fails for, or '{SAME_SUBJECTS}'"


def _read_number(value: object) -> float:
    text = read_text(value)
    if not NUMBER.fullmatch(text):
        raise Mistake("a number such as 50 or 0.5", advise_on_comma(text) or "write it without a unit or a sign")
    return float(text)


def _read_count(value: object) -> int:
    text = read_text(value)
    if not COUNT.fullmatch(text):
        raise Mistake("a whole number", "write only digits")
    return int(text)


def _read_truth(value: object) -> bool:
    return TRUTH_VALUES[read_choice(value, TRUTH_VALUES)]


def _read_cause(value: object, info: ValidationInfo[Any]) -> str:
    expected = "a rule id such as keepalived.preemption, or a scenario id such as G4"
    name = read_choice(value, [*RULES_BY_ID, *info.context["scenarios"]], expected)
    return RULES_BY_ID[name].cause if name in RULES_BY_ID else name


def _read_same_subjects(value: object) -> str:
    return read_choice(value, [SAME_SUBJECTS], _SUBJECTS_OF_EFFECT)


def _choose_by_shape(value: object) -> str:
    return "TextForm" if isinstance(value, str) else "FullForm"


Number = Annotated[float, PlainValidator(_read_number), WithJsonSchema({"type": "number", "minimum": 0})]
Count = Annotated[int, PlainValidator(_read_count), WithJsonSchema({"type": "integer", "minimum": 0})]
HostCount = Annotated[int, PlainValidator(_read_count), WithJsonSchema({"type": "integer", "minimum": 1})]
Truth = Annotated[bool, PlainValidator(_read_truth), WithJsonSchema({"type": "boolean"})]
SubjectsOfEffect = Annotated[
    Annotated[str, PlainValidator(_read_same_subjects), WithJsonSchema({"const": SAME_SUBJECTS}), Tag("TextForm")]
    | Annotated[list[Text], Tag("FullForm")],
    Discriminator(_choose_by_shape),
]


class SubjectEntry(Section):
    """Something that has the defect, and the worst extent of it that is accepted."""

    subject: Text = Field(description="the queue, port, VIP or role, as the draft names it")
    value: Text = Field("", description="the defective setting, or the quantity that has a bound")
    at_most: Number | None = Field(None, description="the highest value that is accepted")
    at_least: Number | None = Field(None, description="the lowest value that is accepted")
    ceiling: Seconds | None = Field(None, description="for a slow timer, the longest wait that it explains, in seconds")
    hosts: HostCount | None = Field(None, description=_HOSTS)

    def to_extent(self) -> Extent:
        """Return the extent. Unless its value names a quantity, it may be a whole line, and so is masked."""
        is_quantity = self.at_most is not None or self.at_least is not None
        value = self.value if is_quantity else mask_quote(self.value)
        return Extent(value=value, at_most=self.at_most, at_least=self.at_least, hosts=self.hosts)


AnySubject = Annotated[
    Annotated[Text, Tag("TextForm")] | Annotated[SubjectEntry, Tag("FullForm")], Discriminator(_choose_by_shape)
]


class EffectEntry(Section):
    """A check that fails because of the cause, and the worst failure that is accepted."""

    scenario: ScenarioId = Field(description=_SCENARIO)
    test: Text = Field("", description=_TEST)
    check: Text = Field(description=_CHECK)
    subjects: SubjectsOfEffect = Field([""], description=_SUBJECTS_OF_EFFECT)
    hosts: HostCount | None = Field(None, description=_HOSTS)
    seconds: Seconds | None = Field(None, description="the longest time that is accepted")
    at_least: Number | None = Field(None, description="the fewest connections that are accepted")
    messages: Count | None = Field(
        None,
        description="the most messages that may be lost, unread or otherwise harmed; without it, none may be lost",
    )
    cut_short: Truth = Field(
        False, description="true if the run stops waiting for the outage to end, so that its length is not known"
    )
    until_repaired: Truth = Field(
        False, description="true if the outage does not end until the fault is repaired, or the stack stays unhealthy"
    )

    def list_keys(self, subjects_of_cause: Sequence[str]) -> list[FailureKey]:
        subjects = subjects_of_cause if self.subjects == SAME_SUBJECTS else self.subjects
        key = FailureKey(scenario=self.scenario, test=self.test, check=self.check)
        return [replace(key, subject=subject) for subject in subjects]

    def to_extent(self) -> Extent:
        return Extent(
            at_most=self.seconds,
            at_least=self.at_least,
            hosts=self.hosts,
            messages=self.messages,
            cut_short=self.cut_short,
            until_repaired=self.until_repaired,
        )


class CauseEntry(Section):
    """A cause and what it accepts. One entry of a cause has owner, reason and date, and any others continue it."""

    model_config = ConfigDict(json_schema_extra={"anyOf": [{"required": ["subjects"]}, {"required": ["effects"]}]})

    cause: Annotated[str, PlainValidator(_read_cause), TEXT_SCHEMA] = Field(
        description="id of the rule that names the cause, or of the scenario whose failure no rule explains"
    )
    subjects: Entries[AnySubject] = Field([], description="the queues, ports, VIPs or roles that have the defect")
    effects: Entries[EffectEntry] = Field([], description="the checks that fail because of it")
    owner: Owner = Field("", description=TERMS["owner"])
    reason: Reason = Field("", description=TERMS["reason"])
    expires: Day | None = Field(None, description=TERMS["expires"])

    @model_validator(mode="after")
    def _refuse_subjects_of_scenario(self) -> Self:
        if self.subjects and self.cause not in RULES_BY_ID:
            got = f"subjects of the scenario {self.cause}"
            raise Mistake("only effects", "move them into an effect", what="cause", got=got, place=("subjects", 0))
        return self

    @property
    def has_terms(self) -> bool:
        return not self.model_fields_set.isdisjoint(TERMS)


class SingleEntry(Section):
    """One defect or failure, of any extent. It accepts no lost message."""

    model_config = ConfigDict(json_schema_extra={"anyOf": [{"required": list(form)} for form in SINGLE_FORMS]})

    rule: Annotated[str, name_rule("keepalived.preemption"), TEXT_SCHEMA] = Field(
        "", description="id of the rule that finds the defect in the files"
    )
    scenario: ScenarioId = Field("", description=_SCENARIO)
    test: Text = Field("", description=_TEST)
    check: Text = Field("", description=_CHECK)
    subject: Text = Field("", description="the queue, balancer or other part that it concerns, as the draft names it")
    blocked_by: ScenarioId = Field("", description="id of the scenario whose known failure leaves this one undecided")
    owner: Owner = Field(description=TERMS["owner"])
    reason: Reason = Field(description=TERMS["reason"])
    expires: Day = Field(description=TERMS["expires"])

    @model_validator(mode="after")
    def _require_one_form(self) -> Self:
        given = [key for key, value in self if value and key not in TERMS]
        is_complete = any(set(form).issubset(given) for form in SINGLE_FORMS)
        mixes_rule = "rule" in given and set(given) != {"rule", "subject"}
        mixes_blocker = "blocked_by" in given and "subject" in given
        if not is_complete or mixes_rule or mixes_blocker:
            got = ", ".join(given) or "neither rule nor scenario"
            expected = ", or ".join(" and ".join(form) for form in SINGLE_FORMS)
            raise Mistake(expected, COPY_FROM_DRAFT, what="known failure", got=got)
        return self

    def to_known_failure(self) -> KnownFailure:
        key = FailureKey(**{key: value for key, value in self if key not in TERMS})
        return KnownFailure(key=key, owner=self.owner, reason=self.reason, expires=self.expires.isoformat())


def _check_names_of_counts(counts: object) -> object:
    if not isinstance(counts, dict) or not counts:
        raise Mistake("counts such as 'brokers: 3'", COPY_FROM_DRAFT)
    seen_names = set()
    for name in counts:
        if normalise_key(name) in seen_names:
            raise report_repeated(name, name)
        seen_names.add(normalise_key(name))
    return counts


class SizeEntry(Section):
    """The size of the stack. Drafts are appended, so the last such entry counts."""

    made_for: Annotated[dict[Text, Count], BeforeValidator(_check_names_of_counts)] = Field(
        description="what the stack had when the list was made; a stack that has less fails the check",
        json_schema_extra={"minProperties": 1},
    )


class RoutesEntry(Section):
    """Dead-letter routes. Each draft adds those that are new."""

    model_config = ConfigDict(json_schema_extra={"minProperties": 1})

    bound_routes: Entries[Text] = Field(
        [], description="the dead-letter routes that led to a queue, and their queues; cutting one fails the check"
    )


class ConfirmationEntry(Section):
    """Assumptions that someone has checked."""

    confirmed: Entries[Text] = Field(
        description="the assumptions of a change that the owner has checked on the hosts, as the draft names them"
    )
    owner: Owner = Field(description="who has checked them")


class LossEntry(Section):
    """Something that a change is meant to take from the clients of the deployed files."""

    loss: Text = Field(description="the loss, exactly as the answer names it")
    closed_port: Count | None = Field(None, description="a port of the balancers that made_for no longer demands")
    expires: Day = Field(description=TERMS["expires"])


KnownEntry = SizeEntry | CauseEntry | RoutesEntry | ConfirmationEntry | LossEntry | SingleEntry
_KIND_BY_KEY = {
    MADE_FOR: SizeEntry,
    "cause": CauseEntry,
    BOUND_ROUTES: RoutesEntry,
    CONFIRMED: ConfirmationEntry,
    LOSS: LossEntry,
}
_ALL_KEYS = {key for kind in get_args(KnownEntry) for key in kind.model_fields}


def _choose_kind(entry: object) -> str:
    """Return the tag of an entry's model. A misspelt key counts, so that its own model can suggest the spelling."""
    keys = {find_closest(key, _ALL_KEYS) for key in entry} if isinstance(entry, dict) else set()
    for key, kind in _KIND_BY_KEY.items():
        if key in keys:
            return kind.__name__
    return SingleEntry.__name__


def _group_by_cause(entries: Sequence[KnownEntry]) -> dict[str, dict[int, CauseEntry]]:
    """Return the entries of each cause, by their index in the list."""
    groups: dict[str, dict[int, CauseEntry]] = {}
    for index, entry in enumerate(entries):
        if isinstance(entry, CauseEntry):
            groups.setdefault(entry.cause, {})[index] = entry
    return groups


def _check_across_entries(entries: list[KnownEntry], info: ValidationInfo[Any]) -> list[KnownEntry]:
    mistakes = list(_find_repeated_singles(entries))
    for cause, group in _group_by_cause(entries).items():
        mistakes += _check_cause(cause, group, info.context["document"])
    if mistakes:
        raise Mistakes(mistakes)
    return entries


def _find_repeated_singles(entries: Sequence[KnownEntry]) -> Iterator[Mistake]:
    seen_keys = set()
    for index, entry in enumerate(entries):
        if isinstance(entry, SingleEntry):
            key = entry.to_known_failure().key
            if key in seen_keys:
                yield Mistake("no duplicates", "remove one", what="known failure", got=f"{key} twice", place=(index,))
            seen_keys.add(key)


def _check_cause(cause: str, group: Mapping[int, CauseEntry], document: YamlDocument) -> Iterator[Mistake]:
    """Yield the mistakes of a cause, which must have its terms exactly once, and must accept something."""
    first_index = min(group)
    main_index, *surplus_indexes = [index for index, entry in group.items() if entry.has_terms] or [first_index]
    for index in surplus_indexes:
        line = document.find_line((KNOWN_FAILURES, main_index))
        remedy = f"remove owner, reason and expires here, to continue the entry in line {line}"
        yield Mistake("one owner and date", remedy, what="cause", got=f"{cause} twice", place=(index,))

    missing = [key for key in TERMS if key not in group[main_index].model_fields_set]
    if missing:
        yield replace(report_missing(missing, TERMS[missing[0]]), place=(main_index,))

    has_subjects = any(entry.subjects for entry in group.values())
    has_effects = any(effect.list_keys(()) for entry in group.values() for effect in entry.effects)
    if not has_subjects and not has_effects:
        remedy = f"remove it, or {COPY_FROM_DRAFT}"
        yield Mistake("what it accepts", remedy, what="cause", got="neither subjects nor effects", place=(first_index,))


_TaggedEntry = Annotated[
    Annotated[SizeEntry, Tag("SizeEntry")]
    | Annotated[CauseEntry, Tag("CauseEntry")]
    | Annotated[RoutesEntry, Tag("RoutesEntry")]
    | Annotated[ConfirmationEntry, Tag("ConfirmationEntry")]
    | Annotated[LossEntry, Tag("LossEntry")]
    | Annotated[SingleEntry, Tag("SingleEntry")],
    Discriminator(_choose_kind),
]
KnownEntries = Annotated[Entries[_TaggedEntry], AfterValidator(_check_across_entries)]


def list_known_failures(entries: Sequence[KnownEntry]) -> tuple[KnownFailure, ...]:
    """Return the single failures, and then those of each cause."""
    failures = [entry.to_known_failure() for entry in entries if isinstance(entry, SingleEntry)]
    for group in _group_by_cause(entries).values():
        failures += _expand_cause(list(group.values()))
    return tuple(dict.fromkeys(failures))


def _expand_cause(entries: Sequence[CauseEntry]) -> list[KnownFailure]:
    [main] = [entry for entry in entries if entry.has_terms]
    assert main.expires is not None
    terms = KnownFailure(
        key=FailureKey(), cause=main.cause, owner=main.owner, reason=main.reason, expires=main.expires.isoformat()
    )

    failures = []
    for entry in entries:
        for subject in entry.subjects:
            if isinstance(subject, str):
                failures.append(replace(terms, key=FailureKey(rule=main.cause, subject=subject)))
            else:
                key = FailureKey(rule=main.cause, subject=subject.subject)
                failures.append(replace(terms, key=key, extent=subject.to_extent(), ceiling=subject.ceiling))

    subjects = [failure.key.subject for failure in failures]
    for entry in entries:
        for effect in entry.effects:
            failures += [replace(terms, key=key, extent=effect.to_extent()) for key in effect.list_keys(subjects)]
    return failures
