"""A diagnosis rule: a defect in the configuration, how to find it, the symptoms that it explains, and its fix.

The modules in ``rules/`` declare them. This one reports each ``retries`` line for which its predicate is true::

    @rule(id="haproxy.few-retries", title="...", pattern="retries ", symptoms=[...], message="...", fix="...", ...)
    def retries_too_little(line: str, context: Context) -> bool: ...

A plain call of ``rule(...)`` declares a rule without a predicate, which reports every matching line. A rule that needs
the parsed files rather than a line has a *finder* instead::

    @finder_rule(id="keepalived.unknown-check", ...)
    def find_unknown_checks(context: Context) -> Iterator[Place]: ...
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from enum import IntEnum, auto
from typing import NamedTuple, ParamSpec

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.editing.changes import Change
from pytest_rmqha.formats.haproxy.parser import Lines
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.findings.known_failures import Extent, Race
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import Example

WHOLE_FILE = 0
"""The line number that refers to a file as a whole."""
PORTS = "AMQP_PORTS"
"""A placeholder in a rule's ``pattern``, ``required`` and ``setting`` for the brokers' AMQP ports."""

# These values of a rule's ``files`` select scripts by their role, whatever their names.
CHECK_SCRIPTS = "*.sh"  # keepalived runs them as health checks
NOTIFY_SCRIPTS = "notify*.sh"  # keepalived runs them when its state changes
START_SCRIPTS = "start*.sh"  # they start a deployment's broker

FIRST = -1
"""The ``rank`` of a line that a program misreads, ignores or refuses. A failed start shows only the first warnings."""

MAIN_FILES = {
    "files": "*",  # not a program: these rules concern the text of any file
    "rabbitmq": "rabbitmq.conf",
    "haproxy": "haproxy.cfg",
    "keepalived": "keepalived.conf",
    "definitions": "definitions.json",
    "deployment": "compose.yaml",  # not a program: these rules concern the hosts, containers or pods
}
"""The file that each program's rules search by default. It stands for all that the program loads, with drop-ins."""

Predicate = Callable[[str, Context], bool]
"""Tests a matching line, or a JSON key with its value. A value that cannot be parsed normally counts as suspect."""
Precondition = Callable[[Lines, Context], bool]
"""Tests all the lines that a rule is about to search in one member."""
_JSON_VALUE = r'(?:\s*:\s*(?:"[^"]*"|[\w.-]+))?'
"""Matches the scalar value, if any, after a JSON key: ``: "all"`` or ``: 2``."""
_Fields = ParamSpec("_Fields")


class Certainty(IntEnum):
    """What can be said about a line before anything has failed, from the least to the most.

    A rule lists the levels that it ``claims``, each with a condition. A finder can hold a place below some of them.
    """

    SUSPECT = auto()
    """Nothing: the line is only named after a failure that it can explain. Every match is at least this."""
    WARNING = auto()
    """The line is wrong, whatever its harm. ``rmqha config check`` and the preflight report it, as the plan does."""
    RISK = auto()
    """The harm depends on something that the files do not show."""
    DEFECT = auto()
    """The files prove the harm, so this never holds on a sound stack."""
    FATAL = auto()
    """The program refuses the file, so the finding is an error and no run is started."""


def suspect_unless(is_shown: bool) -> Certainty:
    """Return the ``at_most`` of a place to which its rule's claims apply only if the files show something more."""
    return Certainty.FATAL if is_shown else Certainty.SUSPECT


Condition = Callable[["Match"], bool]
"""Tests whether a claim or a prediction holds for a match."""


class Circumstance(NamedTuple):
    """Something about a stack that changes a remedy, such as its syntax. ``remedies.py`` declares them."""

    description: str  # it continues "if" in the manual
    holds: Condition


@dataclass(frozen=True, kw_only=True)
class Place:
    """A line of a parsed file, or a setting that the file lacks, as a rule's finder yields it."""

    file: ConfigFile | None  # as searched, so it may be JoinedFiles; None if the broker has no settings file
    number: int  # WHOLE_FILE for a missing setting
    text: str  # the quote, in which secrets are not yet masked
    detail: str = ""  # a sentence specific to this place, if the rule has one
    at_most: Certainty = Certainty.FATAL  # the rule's stronger claims do not apply here; by default, all do
    is_duplicate: bool = False  # the warning for another place, such as the other side of a difference, covers this one
    related_line: int = WHOLE_FILE  # the line of ``file`` that makes a missing setting necessary, or has the defect
    subject: str = ""  # what it is about, such as "queue orders in vhost /"; ``subjects.py`` has the default
    depends_on: str = ""  # what the files do not show about this place, which makes it a risk instead of a defect
    harm: Severity | None = None  # if it is not the rule's usual one

    @classmethod
    def at_line(
        cls, line: SourceLine, detail: str = "", *, at_most: Certainty = Certainty.FATAL, is_duplicate: bool = False
    ) -> Place:
        """Return the place of a line."""
        return cls(
            file=line.file,
            number=line.number,
            text=line.text,
            detail=detail,
            at_most=at_most,
            is_duplicate=is_duplicate,
        )

    @classmethod
    def at_setting(
        cls,
        setting: BrokerSetting,
        detail: str = "",
        *,
        at_most: Certainty = Certainty.FATAL,
        is_duplicate: bool = False,
    ) -> Place:
        """Return the place of one of a broker's settings."""
        return cls(
            file=setting.file,
            number=setting.line,
            text=f"{setting.key} = {setting.value}",
            detail=detail,
            at_most=at_most,
            is_duplicate=is_duplicate,
        )


Finder = Callable[[Context], Iterable[Place]]
"""Yields the places of a defect in one member's files. It is called for every member, whatever its role."""


MakeChanges = Callable[["Match", Configuration], Iterable[Change]]


@dataclass(frozen=True, kw_only=True)
class Edit:
    """How a rule corrects its defect. ``edits/`` declares them, and several rules may share one.

    ``make`` yields the changes for a match, on every host that needs them. It is called again on the changed files
    until it yields nothing, and raises NotEditable if it knows no safe change.
    """

    purpose: str  # one imperative sentence that says what it repairs
    make: MakeChanges
    caution: str = ""  # what it needs or does in production that a run on a copy cannot show
    question: str = ""  # if set, only the user can decide on the change, so it is drafted and never applied
    tested_by: str = ""  # a promise that joins the gate for this risk. The edit is then drafted without a failure
    make_block: MakeChanges | None = None  # for a block to paste: only its changes to the balancer, without a secret
    has_conditions: bool = False  # such a block needs the rule's ``fix`` beside it, for what the lines cannot say
    adds_to_all_backends: bool = False  # one call adds a missing setting to each AMQP backend of the balancer
    covers_all_balancers: bool = False  # one call makes all its changes, whichever line has matched


def edit(
    purpose: str,
    *,
    caution: str = "",
    question: str = "",
    tested_by: str = "",
    make_block: MakeChanges | None = None,
    has_conditions: bool = False,
    adds_to_all_backends: bool = False,
    covers_all_balancers: bool = False,
) -> Callable[[MakeChanges], Edit]:
    """Turn a function into an ``Edit`` with these fields."""

    def declare(make: MakeChanges) -> Edit:
        return Edit(
            purpose=purpose,
            make=make,
            caution=caution,
            question=question,
            tested_by=tested_by,
            make_block=make_block,
            has_conditions=has_conditions,
            adds_to_all_backends=adds_to_all_backends,
            covers_all_balancers=covers_all_balancers,
        )

    return declare


def describe_unread(source: str) -> str:
    """Return the ``depends_on`` of a finding that this source may refute. It is empty if the source is."""
    return f"{source}, which was not read" if source else ""


def always(_: Match) -> bool:
    """Accept every match. It is the condition of a claim that the rule's search has already proved."""
    return True


def has_line(pattern: str) -> Precondition:
    return lambda lines, _: any_line_matches(pattern, lines)


def lacks_line(pattern: str) -> Precondition:
    return lambda lines, _: not any_line_matches(pattern, lines)


def any_line_matches(pattern: str, lines: Lines) -> bool:
    return any(re.match(pattern, text) for _, text in lines)


@dataclass(frozen=True)
class Prediction:
    """The promise that a defect is expected to break, so that the plan can name it before any run.

    ``confirmed_on`` has the release series on which a recorded run has failed that promise because of the defect. A
    test compares both with the benchmark's results. ``when`` narrows the matches to those that are certain to fail.
    """

    promise: str  # or START, if none can be tested
    _: KW_ONLY
    confirmed_on: tuple[str, ...]
    when: Condition = always
    limit: str = ""  # the situation whose objective is missed, if a longer one could be met
    metric: str = ""  # the metric that a deviation can accept, if only one is missed
    is_race: bool = False  # it fails only in some runs, so the plan names the defect and expects no failure
    lacks_redundancy: bool = False  # the number of hosts decides it, so it needs no recorded run
    is_by_design: bool = False  # the broker always behaves so, and an agreement can accept it, so it implies no defect


@dataclass(frozen=True, kw_only=True, eq=False)
class Rule:
    """Reports each line that matches ``pattern``, and a file in which no line matches ``required``.

    A rule with a ``finder`` reports what that yields instead. Of the fields that control the search, only ``needs``
    then applies. Its ``pattern`` still says which lines concern it, so that a changed line selects the tests to run.
    """

    id: str  # "program.name"
    title: str = ""  # the heading of its cause in plans and reports
    part_of: str = ""  # instead of a title and a fix: the id of the rule that asks for the same change
    symptoms: Sequence[Symptom] = ()  # may be empty only if the rule reports before a run
    message: str  # how the line causes the symptoms
    fix: str = ""  # an imperative sentence, and then what a running system needs besides
    fix_variants: Mapping[Circumstance, str] = field(default_factory=dict)  # the first that holds is used
    prefers_fix_of_check: bool = False  # a check can compute a more exact remedy, such as the value to set
    edit: Edit | None = None  # how ``rmqha fix`` carries that out
    example: Example
    harm: Severity = Severity.OTHER  # it orders the plan; with LOSS, a run lists its fix first too
    rank: int = 0  # suspects are listed by rank, then by ``MAIN_FILES``, then by module, as ``catalogue`` says
    module: str = ""  # the module that declares it, which is filled in

    # To report the defect before anything has failed.
    claims: Mapping[Certainty, Condition] = field(default_factory=dict)  # the plan states the strongest
    depends_on: str = ""  # it continues "the harm depends on" for a risk, unless the text says that
    predicts: Prediction | None = None  # the promise that will fail, which usually implies a defect
    values: Callable[[Match], Iterable[Extent]] | None = None  # for known failures; ``values.py`` has the default
    hides_settings: bool = False  # other rules may misread the file, so their silence shows no repair
    races: tuple[Race, ...] = ()  # a pass of these checks does not show that their known failure is repaired
    source: str = ""  # the manual or source file that the warning cites

    # Where to search.
    files: Sequence[str] = ()  # default: the main file of the program
    all_sections: bool = False  # HAProxy: search the whole file, instead of each AMQP listener by itself

    # To report a line that is present.
    pattern: str = ""  # a regular expression for the start of the line
    predicate: Predicate | None = None  # a further test of each matching line

    # To report a line that is missing.
    required: str = ""  # a regular expression that some line must match
    setting: str = ""  # its name in the message "... is not set"
    absence: str = ""  # replaces that message, if what is missing is not one setting

    # To report what the parsed files show.
    finder: Finder | None = None

    # When the rule applies.
    only_if: Precondition | None = None  # such as ``has_line`` or ``lacks_line``
    needs: str = ""  # the release series must have this fact, such as "has_mirrors"

    @property
    def program(self) -> str:
        return self.id.partition(".")[0]

    @property
    def cause(self) -> str:
        """The id under which plans and reports list it. Rules that ask for the same change share one."""
        return self.part_of or self.id

    def choose_fix(self, fixes_of_places: Iterable[str]) -> str:
        """Return the one remedy of a cause: the first variant that one of its places has, or else the usual fix."""
        fixes = set(fixes_of_places)
        return next((variant for variant in self.fix_variants.values() if variant in fixes), self.fix)

    def can_claim(self, certainty: Certainty) -> bool:
        """Return whether any match can have this certainty."""
        is_implied = certainty is Certainty.DEFECT and self.predicts_defect
        return certainty in self.claims or is_implied

    @property
    def predicts_defect(self) -> bool:
        return self.predicts is not None and not self.predicts.is_by_design

    @property
    def is_stated(self) -> bool:
        """Whether the plan can state it as a defect or a risk in a file that its program accepts."""
        return self.can_claim(Certainty.DEFECT) or self.can_claim(Certainty.RISK)

    @property
    def file(self) -> str:
        """The first of its ``files``. The rule of a match has only the one that was searched."""
        return self.files[0]

    def with_ports(self, ports: Iterable[int]) -> Rule:
        """Return the rule with these ports in place of ``PORTS``."""
        if not any(PORTS in text for text in (self.pattern, self.required, self.setting)):
            return self
        numbers = [str(port) for port in ports]
        alternatives = "|".join(numbers)
        return replace(
            self,
            pattern=self.pattern.replace(PORTS, alternatives),
            required=self.required.replace(PORTS, alternatives),
            setting=self.setting.replace(PORTS, " or ".join(numbers)),
        )

    def find_json_matches(self, text: str) -> Iterator[str]:
        """Yield each key that ``pattern`` matches in a line of JSON, with its value: ``"ha-mode": "all"``."""
        key_pattern = self.pattern.removeprefix(".*")  # a match then starts at the key, not at the start of the line
        for match in re.finditer(key_pattern + _JSON_VALUE, text):
            yield match[0]

    @property
    def concerns_balancer(self) -> bool:
        return self.program in ("haproxy", "keepalived")

    @property
    def has_question(self) -> bool:
        """Whether its edit is always a decision."""
        return self.edit is not None and bool(self.edit.question)

    def is_confirmed_for(self, series: Series) -> bool:
        """Return whether a recorded run supports its prediction on this series.

        A balancer behaves alike in front of every series. Where the broker matters, ``needs`` or ``when`` says so.
        """
        confirmed_on = self.predicts.confirmed_on if self.predicts else ()
        return bool(confirmed_on) if self.concerns_balancer else series.name in confirmed_on

    def applies_to(self, series: Series | None) -> bool:
        if series is None or not self.needs:
            return True
        return series.facts[self.needs].value is True


@dataclass(frozen=True, kw_only=True)
class Match(Place):
    """A place with the rule that has found it and the parsed files around it: the input of conditions and edits.

    It is not yet a result. A match becomes a ``Finding`` if its rule's claims hold, and is otherwise only a suspect.
    """

    rule: Rule
    context: Context

    @property
    def fix(self) -> str:
        """The remedy here: the first of the rule's variants whose circumstance holds, or else its usual one."""
        variants = self.rule.fix_variants.items()
        return next((fix for circumstance, fix in variants if circumstance.holds(self)), self.rule.fix)

    def is_at(self, line: SourceLine) -> bool:
        return line.number == self.number and line.file == self.file

    def supports(self, certainty: Certainty) -> bool:
        """Return whether the rule makes this claim, and it holds here. Only that claim's condition is tested."""
        if certainty > self.at_most:
            return False
        if certainty is Certainty.DEFECT and self.rule.predicts_defect and self._meets_prediction():
            return True
        condition = self.rule.claims.get(certainty)
        return condition is not None and condition(self)

    @property
    def kind(self) -> FindingKind | None:
        """Whether the plan states it as a defect or as a risk, or None if it does neither."""
        if self.supports(Certainty.FATAL) or self.supports(Certainty.DEFECT):
            return FindingKind.RISK if self.depends_on else FindingKind.DEFECT
        return FindingKind.RISK if self.supports(Certainty.RISK) else None

    @property
    def is_predicted(self) -> bool:
        """Whether it is expected to break its rule's promise, if its listener is tested. No verdict depends on this."""
        if self.at_most < Certainty.DEFECT or self.depends_on:
            return False
        return self._meets_prediction()

    def _meets_prediction(self) -> bool:
        prediction = self.rule.predicts
        return prediction is not None and prediction.when(self)


DECLARED: list[Rule] = []
"""Every rule, in the order of declaration. Importing ``catalogue`` fills it."""


def _register(declared: Rule) -> int:
    """Add a rule to ``DECLARED``, and return its index."""
    if not declared.files:
        declared = replace(declared, files=[MAIN_FILES[declared.program]])
    declaring_frame = sys._getframe(2)  # above the decorator
    DECLARED.append(replace(declared, module=declaring_frame.f_globals["__name__"]))
    return len(DECLARED) - 1


def _make_rule_decorator(create: Callable[_Fields, Rule]) -> Callable[_Fields, Callable[[Predicate], Predicate]]:
    """Build the ``rule`` function. Wrapping the constructor lets mypy check each declaration against its fields."""

    def declare(*args: _Fields.args, **fields: _Fields.kwargs) -> Callable[[Predicate], Predicate]:
        # The rule is registered at once, because a predicate may never follow.
        index = _register(create(*args, **fields))

        def attach_predicate(predicate: Predicate) -> Predicate:
            DECLARED[index] = replace(DECLARED[index], predicate=predicate)
            return predicate

        return attach_predicate

    return declare


def _make_finder_decorator(create: Callable[_Fields, Rule]) -> Callable[_Fields, Callable[[Finder], Finder]]:
    """Build the ``finder_rule`` function in the same way."""

    def declare(*args: _Fields.args, **fields: _Fields.kwargs) -> Callable[[Finder], Finder]:
        def attach_finder(finder: Finder) -> Finder:
            _register(replace(create(*args, **fields), finder=finder))
            return finder

        return attach_finder

    return declare


rule = _make_rule_decorator(Rule)
"""Declare a rule with the fields of ``Rule``: as a decorator on its predicate, or as a plain call if it has none."""
finder_rule = _make_finder_decorator(Rule)
"""Declare a rule with the fields of ``Rule``, as a decorator on its finder."""
