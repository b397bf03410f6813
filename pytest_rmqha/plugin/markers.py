"""The scenario markers. Each is a function whose signature is that of the marker and which validates its arguments.

Each marker's docstring appears in ``pytest --markers`` and docs/options.md.
"""

from __future__ import annotations

import inspect
import math
import re
from collections import ChainMap
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

import pytest

from pytest_rmqha.base.user_patterns import compile_pattern
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.execution.client_access import require_queue_type
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.budgets import BUDGETS
from pytest_rmqha.model.releases.scenarios import EXPECTATIONS
from pytest_rmqha.plan.selection.capabilities import CAPABILITIES
from pytest_rmqha.plan.selection.tests import SEVERAL, Marks
from pytest_rmqha.plugin.usage import PLAIN_MARKERS
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import TURNS, Scenario, Trait
from pytest_rmqha.settings.options import PROFILES

VARIANT_NAME = re.compile(r"[\w.-]+")  # "autoheal"


class ScenarioMark(NamedTuple):
    """The meaning of one ``rmq_scenario`` marker. It has ``declared`` a scenario if it states a title."""

    ids: tuple[str, ...]
    kind: str | None
    declared: Scenario | None


def rmq_scenario(
    *ids: str,
    kind: str | None = None,
    title: str = "",
    situation: str = "",
    chapter: int = catalogue.USER_CHAPTER,
    runs_with: str | None = None,
    traits: Sequence[str] = (),
    expects: str = "",
    default_kind: str | None = None,
) -> ScenarioMark:
    """rmq_scenario("N1", "V11", kind=None): the scenario ids that this test checks; each is reported separately.
    With one id and title="...", it also declares that id.
    """
    if not ids or not all(isinstance(name, str) for name in ids):
        given = ", ".join(map(repr, ids)) or "none"
        raise UserInputError("scenario ids", given, "one or more ids as strings", 'write e.g. rmq_scenario("N1")')
    if kind is not None and kind not in catalogue.KINDS:
        raise UserInputError(
            "kind", repr(kind), " or ".join(catalogue.KINDS), "correct it, or omit it to use the catalogue's kind"
        )
    has_details = situation or runs_with or traits or expects or default_kind or chapter != catalogue.USER_CHAPTER
    if not title and not has_details:
        return ScenarioMark(ids, kind, declared=None)

    if len(ids) > 1 or not title or not isinstance(title, str):
        given = f"{', '.join(ids)} with the title {title!r}"
        raise UserInputError("declaration", given, "one id and its title", "give each id a marker with its own title")
    if not isinstance(chapter, int):
        raise UserInputError("chapter", repr(chapter), "a whole number", "correct it")
    if not isinstance(traits, list | tuple):
        raise UserInputError("traits", repr(traits), "a list of names", "correct it")
    declared = Scenario(
        id=ids[0],
        chapter=chapter,
        title=title,
        kind=_require_known("default_kind", default_kind or kind or catalogue.PROMISE, catalogue.KINDS),
        runs_with=TURNS[_require_known("runs_with", runs_with, TURNS)] if runs_with else None,
        situation=situation,
        traits=tuple(Trait(_require_known("trait", name, tuple(Trait))) for name in traits),
        expects=_require_known("expects", expects, EXPECTATIONS) if expects else "",
    )
    return ScenarioMark(ids, kind, declared)


def rmq_fresh_cluster() -> bool:
    """rmq_fresh_cluster(): run this test on a newly built cluster; such tests run last."""
    return True


def rmq_requires(*capabilities: str) -> tuple[str, ...]:
    """rmq_requires("mirrors", "vip", ...): run this test only if the stack has these capabilities. Otherwise a
    scenario is deselected and a plain test is skipped, with the reason.
    """
    if not capabilities or not all(isinstance(name, str) for name in capabilities):
        given = ", ".join(map(repr, capabilities)) or "none"
        raise UserInputError("capabilities", given, ", ".join(CAPABILITIES), "name at least one")
    return capabilities


def rmq_slo(**budgets: float) -> Mapping[str, float]:
    """rmq_slo(publishing=15, ...): time limits for this test in seconds, overriding the objectives."""
    for name, value in budgets.items():
        _require_known("budget", name, BUDGETS)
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
        compiled = compile_pattern(pattern)
    except ValueError as error:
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
    return _require_known("variant", name, shipped.variants())


def rmq_profile(name: str) -> str:
    """rmq_profile("nightly"): the smallest profile that includes this test (default: gate)."""
    return _require_known("profile", name, PROFILES)


def rmq_safety_checks() -> bool:
    """rmq_safety_checks(): fail this test on any lost or phantom message, or two VIP holders, whatever it asserts."""
    return True


def rmq_ordinary_clients() -> bool:
    """rmq_ordinary_clients(): run a publisher and a consumer without timers beside this test's workload, and fail
    it if one of their channels hangs.
    """
    return True


def rmq_on_servers(*, several_members: bool = False) -> str:
    """rmq_on_servers(several_members=False): this test may run on servers; say whether it strikes several
    members at once.
    """
    return SEVERAL if several_members else "one"


def rmq_vhost_like(name: str) -> str:
    """rmq_vhost_like("orders"): give this test's virtual host the policies and the default queue type of that
    virtual host of the stack.
    """
    if not isinstance(name, str) or not name:
        raise UserInputError("virtual host", repr(name), "its name as a string", 'write e.g. rmq_vhost_like("/")')
    return name


def rmq_default_queue_type(name: str) -> str:
    """rmq_default_queue_type("quorum"): give this type to the queues in this test's virtual host that are declared
    without one. It overrides the type from rmq_vhost_like.
    """
    require_queue_type(name)
    return name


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
        rmq_ordinary_clients,
        rmq_on_servers,
        rmq_vhost_like,
        rmq_default_queue_type,
    )
}
_SIGNATURES = {name: inspect.signature(function) for name, function in MARKERS.items()}


def describe_marker(name: str) -> str:
    """Return a marker's usage and meaning as one line."""
    return " ".join((MARKERS[name].__doc__ or name).split())


MARKS: pytest.StashKey[Marks] = pytest.StashKey()


def is_scenario(item: pytest.Item) -> bool:
    return MARKS in item.stash and bool(item.stash[MARKS].ids)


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
            _require_known("marker", mark.name, MARKERS)
            values[mark.name].append(_evaluate(mark))
        except UserInputError as error:
            errors.append(f"{item.nodeid}: marker {mark.name}: {error}")

    present = [name for name, results in values.items() if results and name not in PLAIN_MARKERS]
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
        _SIGNATURES[mark.name].bind(*mark.args, **mark.kwargs)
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
    own = dict(more)
    for mark in reversed(values["rmq_scenario"]):
        names += mark.ids
        kind = mark.kind or kind
        # A copy of a shipped test keeps the catalogue's record, which the reports use too.
        if mark.declared and mark.declared.id not in catalogue.CATALOGUE:
            own.setdefault(mark.declared.id, mark.declared)
    scenarios = tuple(catalogue.find(name, own) for name in dict.fromkeys(names))

    requires = tuple(dict.fromkeys(chain.from_iterable(reversed(values["rmq_requires"]))))
    for name in requires:
        _require_known("marker rmq_requires: capability", name, capabilities)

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
        ordinary_clients=bool(values["rmq_ordinary_clients"]),
        vhost_like=innermost("rmq_vhost_like", None),
        default_queue_type=innermost("rmq_default_queue_type", None),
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


def _require_known(what: str, name: object, known: Collection[str]) -> str:
    """Return the name, or raise UserInputError if it is not among the known ones."""
    if not isinstance(name, str) or name not in known:
        raise UserInputError(what, repr(name), ", ".join(known), suggest(str(name), known, "use one of these"))
    return name
