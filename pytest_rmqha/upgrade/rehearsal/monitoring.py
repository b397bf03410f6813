"""Reads what monitoring tools read, before the upgrade and after each step."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.waiting import poll_until, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.results.upgrade_findings import UpgradeFinding
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.upgrade.inspection import monitoring
from pytest_rmqha.upgrade.inspection.alert_rules import AlertRule
from pytest_rmqha.upgrade.inspection.api_fields import Fields, read_fields
from pytest_rmqha.upgrade.inspection.metrics import MAIN_ENDPOINT, REGISTRIES, Metrics, read_metrics
from pytest_rmqha.upgrade.rehearsal.record import summarise

STATISTICS_WITHIN = seconds(15)
"""Three of the default statistics intervals."""
AT_START = "before the upgrade"
NO_PLUGIN = "no broker runs the plugin rabbitmq_prometheus"


class Monitoring:
    """Creating it takes the first readings. ``untested`` grows with each step that leaves something uncompared."""

    def __init__(self, stage: Stage, rules: Sequence[AlertRule]) -> None:
        self._stage = stage
        self._rules = rules
        self.untested: list[Note] = []
        self._fields: Fields = {}
        self._fields.update(self._read_fields(AT_START))
        self._metrics = self._read_metrics(AT_START)
        if self._metrics is not None:
            self.untested += monitoring.list_unchecked_rules(rules, self._metrics)

    def find_gone(self, step_title: str) -> list[UpgradeFinding]:
        """Compare with the latest readings that succeeded, so that each loss is reported once."""
        occasion = f"after “{step_title}”"
        fields = self._read_fields(occasion)
        findings = list(monitoring.summarise_fields(self._fields, fields))
        self._fields.update(fields)

        if self._metrics is not None and (metrics := self._read_metrics(occasion)):
            findings += monitoring.summarise_metrics(self._metrics, metrics)
            findings += monitoring.find_broken_rules(self._rules, self._metrics, metrics)
            self.untested += monitoring.list_rules_without_values(self._rules, self._metrics, metrics)
            self._metrics = metrics
        return findings

    def _read_fields(self, occasion: str) -> Fields:
        """Wait for the statistics, and return the sources that have them."""
        cluster = self._stage.cluster
        with self._stage.timeline.waiting("the statistics of the management API"):
            fields = poll_until(
                lambda: read_fields(cluster.any_answering(), cluster.vhost),
                lambda fields: all(fields.values()),
                what="the statistics of the management API",
                within=STATISTICS_WITHIN,
                every=2,
            )
        unread = tuple(source for source in self._fields | fields if not fields.get(source))
        if unread:
            reason = f"its fields, because the API returned no object with statistics {occasion}"
            self.untested.append(Note(NOT_TESTED, reason, unread))
        return {source: names for source, names in fields.items() if names}

    def _read_metrics(self, occasion: str) -> Metrics | None:
        endpoints = list(REGISTRIES) if self._rules else [MAIN_ENDPOINT]
        try:
            metrics = read_metrics(self._stage.cluster.nodes, endpoints)
        except ToolFailed as error:
            obstacle = summarise(error)
        else:
            if metrics.by_endpoint:
                return metrics
            obstacle = NO_PLUGIN

        subjects = ["the Prometheus metrics"]
        if self._rules:
            subjects.append(f"the rules in {self._rules[0].file}")
        self.untested.append(Note(NOT_TESTED, f"no metrics were read {occasion}: {obstacle}", tuple(subjects)))
        return None
