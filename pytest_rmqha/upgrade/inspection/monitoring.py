"""Compares the metrics and the API's fields before and after a step, and finds the rules that use what is gone."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.upgrade.inspection.alert_rules import AlertRule
from pytest_rmqha.upgrade.inspection.api_fields import Fields
from pytest_rmqha.upgrade.inspection.metrics import MAIN_ENDPOINT, Metrics

BROKER_PREFIXES = ("rabbitmq_", "erlang_")
NAMES_SHOWN = 30
CHECK_DASHBOARDS = "Check your dashboards for these metrics. --alerts FILE checks your Prometheus rules."
CHECK_TOOLS = "Check the scripts and monitoring agents that read these fields."
CORRECT_RULE = "Look for a replacement in the release notes, and make the rule work on both versions before this step."


def summarise_metrics(before: Metrics, after: Metrics) -> Iterator[UpgradeFinding]:
    """Yield one finding for all that the main endpoint has lost, RabbitMQ's own metrics first."""
    gone = before.by_endpoint[MAIN_ENDPOINT] - after.by_endpoint[MAIN_ENDPOINT]
    if gone:
        names = sorted(gone, key=lambda name: (not name.startswith("rabbitmq_"), name))
        text = f"{MAIN_ENDPOINT} no longer has {format_count(len(gone), 'Prometheus metric')}"
        location = Location(MAIN_ENDPOINT, text=format_list(names, NAMES_SHOWN), fix=CHECK_DASHBOARDS)
        yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def summarise_fields(before: Fields, after: Fields) -> Iterator[UpgradeFinding]:
    """Yield one finding for all sources that were read both times."""
    parts = []
    count = 0
    for source, names in before.items():
        if after.get(source) and (gone := names - after[source]):
            parts.append(f"{source} lacks {format_list(sorted(gone), NAMES_SHOWN)}")
            count += len(gone)
    if parts:
        text = f"the management API no longer returns {format_count(count, 'field')}"
        location = Location("management API", text="; ".join(parts), fix=CHECK_TOOLS)
        yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def find_broken_rules(rules: Sequence[AlertRule], before: Metrics, after: Metrics) -> Iterator[UpgradeFinding]:
    """Yield a finding for each rule with a metric that any endpoint has lost. Which one is scraped is not known."""
    losses: dict[AlertRule, list[str]] = defaultdict(list)
    for name in sorted(before.names):
        remaining = after.list_endpoints(name)
        if set(before.list_endpoints(name)).issubset(remaining):
            continue
        fate = f"is now only at {' and '.join(remaining)}" if remaining else "is gone"
        for rule in find_users(rules, {name}):
            route = "" if name in rule.selection.names else " (through a recording rule)"
            losses[rule].append(f"{name}{route}, which {fate}")

    for rule in sorted(losses, key=lambda rule: rule.line):
        text = f"{rule} uses {', and '.join(losses[rule])}"
        location = Location(file=rule.file, line=rule.line, text=f"{rule.kind}: {rule.name}", fix=CORRECT_RULE)
        yield UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, location)


def find_users(rules: Sequence[AlertRule], names: Collection[str]) -> set[AlertRule]:
    """Return the rules that use any of these metrics, directly or through recording rules."""
    users: set[AlertRule] = set()
    while names:
        new_users = {rule for rule in rules if not rule.selection.names.isdisjoint(names)} - users
        users |= new_users
        names = {rule.name for rule in new_users if rule.kind == "record"}
    return users


def list_unchecked_rules(rules: Sequence[AlertRule], metrics: Metrics) -> Iterator[Note]:
    """Yield the rules about which a comparison with these initial metrics says nothing, or not everything."""
    known = metrics.names | {rule.name for rule in rules if rule.kind == "record"}
    users = find_users(rules, metrics.names)
    for rule in rules:
        unknown = sorted(name for name in rule.selection.names - known if name.startswith(BROKER_PREFIXES))
        if unknown:
            yield note_rule(rule, f"no broker exported {', '.join(unknown)} before the upgrade")
        if rule.selection.has_pattern:
            yield note_rule(rule, "the metrics that it selects by a pattern")
        elif not unknown and rule not in users:
            yield note_rule(rule, "it names no metric of the brokers")


def list_rules_without_values(rules: Sequence[AlertRule], before: Metrics, after: Metrics) -> Iterator[Note]:
    """Yield the rules whose metrics have kept only their names. The version or the traffic may be the cause."""
    emptied = (before.with_values - after.with_values) & after.names
    for rule in rules:
        for name in sorted(rule.selection.names & emptied):
            yield note_rule(rule, f"the upgraded brokers declare {name}, but no longer had a value for it")


def note_rule(rule: AlertRule, reason: str) -> Note:
    return Note(NOT_TESTED, clean(reason), (clean(f"{rule} ({rule.file}:{rule.line})"),))
