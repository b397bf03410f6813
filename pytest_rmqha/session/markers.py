"""The scenario markers. Each is a function whose signature is that of the marker and which validates its arguments.

Each marker's docstring appears in ``pytest --markers`` and docs/options.md.
"""

from __future__ import annotations

import inspect
import math
import re
from collections import ChainMap
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Any

import pytest

from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.model.budgets import BUDGETS
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import Scenario
from pytest_rmqha.session.capabilities import CAPABILITIES
from pytest_rmqha.settings.settings import PROFILES

SEVERAL = "several"
"""The value of ``Marks.on_servers`` for a test that strikes several members at once."""
VARIANT_NAME = re.compile(r"[\w.-]+")  # "autoheal"


def rmq_scenario(*ids: str, kind: str | None = None) -> tuple[tuple[str, ...], str | None]:
    """rmq_scenario("N1", "V11", kind=None): the scenario ids that this test checks; each is reported separately."""
    if not ids or not all(isinstance(name, str) for name in ids):
        given = ", ".join(map(repr, ids)) or "none"
        raise UserInputError("scenario ids", given, "one or more ids as strings", 'write e.g. rmq_scenario("N1")')
    if kind is not None and kind not in catalogue.KINDS:
        raise UserInputError(
            "kind", repr(kind), " or ".join(catalogue.KINDS), "correct it, or omit it to use the catalogue's kind"
        )
    return ids, kind


def rmq_fresh_cluster() -> bool:
    """rmq_fresh_cluster(): run this test on a newly built cluster; such tests run last."""
    return True


def rmq_requires(*capabilities: str) -> tuple[str, ...]:
    """rmq_requires("mirrors", "vip", ...): deselect this test, with a reason, unless the stack has these
    capabilities.
    """
    if not capabilities or not all(isinstance(name, str) for name in capabilities):
        given = ", ".join(map(repr, capabilities)) or "none"
        raise UserInputError("capabilities", given, ", ".join(CAPABILITIES), "name at least one")
    return capabilities


def rmq_slo(**budgets: float) -> Mapping[str, float]:
    """rmq_slo(publishing=15, ...): time limits for this test in seconds, overriding the objectives."""
    for name, value in budgets.items():
        if name not in BUDGETS:
            raise _build_unknown_error("budget", name, BUDGETS)
        if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < math.inf:
            raise UserInputError(f"budget {name}", repr(value), "a number of seconds above 0", "correct it")
    if not budgets:
        raise UserInputError("budgets", "none", ", ".join(BUDGETS), "name at least one")
    return budgets


def rmq_allows_log(pattern: str, *, reason: str) -> AllowedLog:
    """rmq_allows_log(pattern, reason="..."): allow log lines that match this regular expression, because the
    test causes them.
    """
    if not isinstance(pattern, str):
        raise UserInputError("pattern", repr(pattern), "a regular expression as a string", "correct it")
    if not isinstance(reason, str) or not reason.strip():
        raise UserInputError("reason", repr(reason), "a sentence", "explain why the log line is expected")
    try:
        compiled = re.compile(pattern)
    except re.error as error:
        raise UserInputError("pattern", repr(pattern), "a regular expression", f"correct it: {error}") from None
    if compiled.search(""):
        raise UserInputError(
            "pattern", repr(pattern), "a pattern that does not match an empty line", "make it more specific"
        )
    return AllowedLog(compiled, reason)


def rmq_variant(name: str) -> str:
    """rmq_variant("autoheal"): run this test with a shipped variant, which replaces some reference
    configuration files.
    """
    if not isinstance(name, str) or not VARIANT_NAME.fullmatch(name):
        raise UserInputError("variant", repr(name), "the name of a variant", "use letters, digits and hyphens")
    if name not in shipped.variants():
        raise _build_unknown_error("variant", name, shipped.variants())
    return name


def rmq_profile(name: str) -> str:
    """rmq_profile("nightly"): the smallest profile that includes this test (default: gate)."""
    if name not in PROFILES:
        raise _build_unknown_error("profile", name, PROFILES)
    return name


def rmq_safety_checks() -> bool:
    """rmq_safety_checks(): fail this test on any lost or phantom message, or two VIP holders, whatever it asserts."""
    return True


def rmq_on_servers(*, several_members: bool = False) -> str:
    """rmq_on_servers(several_members=False): this test may run on servers; say whether it strikes several
    members at once.
    """
    return SEVERAL if several_members else "one"


MARKERS: Mapping[str, Callable[..., Any]] = {
    function.__name__: function
    for function in (
        rmq_scenario,
        rmq_fresh_cluster,
        rmq_requires,
        rmq_slo,
        rmq_allows_log,
        rmq_variant,
        rmq_profile,
        rmq_safety_checks,
        rmq_on_servers,
    )
}


def describe_marker(name: str) -> str:
    """Return a marker's usage and meaning as one line."""
    return " ".join((MARKERS[name].__doc__ or name).split())


@dataclass(frozen=True)
class Marks:
    """The combined markers of a test; inner markers take precedence. An ordinary test has no ``scenarios``."""

    scenarios: tuple[Scenario, ...] = ()
    kind: str = catalogue.PROMISE
    fresh_cluster: bool = False
    requires: tuple[str, ...] = ()
    budgets: Mapping[str, float] = field(default_factory=dict)
    allowed_logs: tuple[AllowedLog, ...] = ()
    variant: str | None = None
    profile: str = PROFILES[0]
    safety_checks: bool = False
    on_servers: str = ""

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(scenario.id for scenario in self.scenarios)

    @property
    def capabilities(self) -> frozenset[str]:
        """Return the required capabilities, with those that other markers imply."""
        replaces_stack = self.fresh_cluster or self.variant or "upgrade" in self.requires or "rollout" in self.requires
        if replaces_stack or not self.on_servers:
            return frozenset({*self.requires, "disposable"})
        return frozenset(self.requires)

    @property
    def schedule_option(self) -> str:
        """Return the option that supplies the test's schedules of faults, or "" if it runs none."""
        for name in ("campaign", "replay"):
            if name in self.requires:
                return f"--rmq-{name}"
        return ""


MARKS: pytest.StashKey[Marks] = pytest.StashKey()


def read(
    item: pytest.Item,
    scenarios: Mapping[str, Scenario] | None = None,
    capabilities: Collection[str] = tuple(CAPABILITIES),
) -> tuple[Marks, list[str]]:
    """Return a test's combined markers and an error message for each invalid one. ``scenarios`` are user-defined."""
    values: dict[str, list[Any]] = {name: [] for name in MARKERS}
    errors: list[str] = []
    for mark in item.iter_markers():
        if not mark.name.startswith("rmq_"):
            continue
        try:
            if mark.name not in MARKERS:
                raise _build_unknown_error("marker", mark.name, MARKERS)
            values[mark.name].append(_evaluate(mark))
        except UserInputError as error:
            errors.append(f"{item.nodeid}: marker {mark.name}: {error}")

    present = [name for name, results in values.items() if results]
    if present and not values["rmq_scenario"] and not errors:
        where = f"{item.nodeid}: marker {present[0]}"
        remedy = "add rmq_scenario with the ids of the test"
        errors.append(str(UserInputError(where, "no rmq_scenario marker", "both markers together", remedy)))
    try:
        return _combine(values, scenarios or {}, capabilities), errors
    except UserInputError as error:
        return Marks(), [*errors, f"{item.nodeid}: {error}"]


def _evaluate(mark: pytest.Mark) -> Any:
    function = MARKERS[mark.name]
    try:
        inspect.signature(function).bind(*mark.args, **mark.kwargs)
    except TypeError as error:
        usage = describe_marker(mark.name).partition("): ")[0] + ")"
        arguments = [repr(value) for value in mark.args]
        arguments += [f"{name}={value!r}" for name, value in mark.kwargs.items()]
        given = ", ".join(arguments)
        raise UserInputError("arguments", f"({given})", usage, f"correct them: {error}") from None
    return function(*mark.args, **mark.kwargs)


def _combine(values: Mapping[str, list[Any]], more: Mapping[str, Scenario], capabilities: Collection[str]) -> Marks:
    """Combine the results of the markers. ``values`` lists them per marker, innermost first."""
    names: list[str] = []
    kind = None
    for ids, stated_kind in reversed(values["rmq_scenario"]):
        names += ids
        kind = stated_kind or kind
    scenarios = tuple(catalogue.find(name, more) for name in dict.fromkeys(names))

    requires = tuple(dict.fromkeys(chain.from_iterable(reversed(values["rmq_requires"]))))
    for name in requires:
        if name not in capabilities:
            raise _build_unknown_error("marker rmq_requires: capability", name, capabilities)

    def innermost(marker: str, default: str | None) -> Any:
        return values[marker][0] if values[marker] else default

    return Marks(
        scenarios=scenarios,
        kind=_choose_kind(scenarios, kind),
        fresh_cluster=bool(values["rmq_fresh_cluster"]),
        requires=requires,
        budgets=dict(ChainMap(*values["rmq_slo"])),
        allowed_logs=tuple(values["rmq_allows_log"]),
        variant=innermost("rmq_variant", None),
        profile=innermost("rmq_profile", PROFILES[0]),
        safety_checks=bool(values["rmq_safety_checks"]),
        on_servers=innermost("rmq_on_servers", ""),
    )


def _choose_kind(scenarios: tuple[Scenario, ...], stated: str | None) -> str:
    """Return the kind that the test states, or else the one that its scenarios share."""
    kinds = {stated} if stated else {scenario.kind for scenario in scenarios}
    if len(kinds) > 1:
        raise UserInputError(
            "marker rmq_scenario: kind",
            ", ".join(f"{scenario.id} is a {scenario.kind}" for scenario in scenarios),
            "one kind for all ids of a test",
            'split the test, or state the kind of what it asserts: kind="promise" or kind="demonstration"',
        )
    return kinds.pop() if kinds else catalogue.PROMISE


def _build_unknown_error(what: str, got: object, known: Collection[str]) -> UserInputError:
    return UserInputError(what, repr(got), ", ".join(known), suggest(str(got), known, "use one of these"))
