"""A rehearsal reports the metrics and fields that are gone, and says what it could not compare."""

import base64
import importlib
import json
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.notes import summarise_notes
from pytest_rmqha.testing import seconds
from pytest_rmqha.upgrade.inspection.alert_rules import AlertRule, read_alert_rules
from pytest_rmqha.upgrade.inspection.api_fields import RESOURCES
from pytest_rmqha.upgrade.inspection.metrics import REGISTRIES
from pytest_rmqha.upgrade.inspection.promql import find_selection
from tests.mutation.scenarios import SUITES
from tests.support.stages import make_stage

TERM = "rabbitmq_raft_term_total"
READY = "rabbitmq_queue_messages_ready"


class Broker:
    def __init__(self):
        self.api = self
        self.pages = {registry: [] for registry in REGISTRIES.values()}
        self.pages["default"] = [TERM, READY]
        self.responses = {name: [dict.fromkeys(["name", *fields])] for name, fields in RESOURCES.items()}
        self.responses["overview"] = {"queue_totals": {"messages": 0}}
        self.queue = self.responses["queues"][0]
        self.queue.update(type="classic", durable=True)

    def answers(self):
        return True

    def get(self, resource, _timeout):
        if resource not in self.responses:
            raise ToolFailed("500")
        return self.responses[resource]

    def evaluate(self, _expression):
        if self.pages is None:
            return "{error,undef}"
        return f'<<"{base64.b64encode(json.dumps(self.pages).encode()).decode()}">>\n'


@pytest.fixture
def broker():
    return Broker()


@pytest.fixture
def watch(monkeypatch, broker):
    module = importlib.import_module("pytest_rmqha.upgrade.rehearsal.monitoring")
    monkeypatch.setattr(module, "STATISTICS_WITHIN", seconds(0.01))

    def start(*rules, peers=()):
        stage = make_stage(nodes=[broker, *peers])
        return module.Monitoring(stage, rules)

    return start


def make_rule(expression, name="A", kind="alert", line=1):
    return AlertRule(kind=kind, name=name, file="a.yaml", line=line, selection=find_selection(expression))


def format_untested(monitoring):
    return "\n".join(summarise_notes(monitoring.untested))


def test_example_has_one_broken_rule_which_is_reported_once(broker, watch):
    monitoring = watch(*read_alert_rules(SUITES.parent / "examples/upgrade/alerts.yaml"))
    broker.pages["default"].remove(TERM)

    summary, rule = monitoring.find_gone("step")

    assert summary.location.text == TERM
    assert rule.text == f"alert FrequentLeaderElections uses {TERM}, which is gone"
    assert rule.location.position == "alerts.yaml:6"
    assert not any(finding.is_blocking for finding in (summary, rule))
    assert monitoring.find_gone("next") == []
    assert monitoring.untested == []


def test_moved_metric_is_followed_through_recording_rules(broker, watch):
    recording = make_rule(f"{TERM} or rabbitmq_terms", "rabbitmq_terms", "record")
    monitoring = watch(recording, make_rule("rabbitmq_terms > 1", line=2))
    broker.pages.update({"default": [READY], "per-object": [TERM]})

    _summary, _recording, alert = monitoring.find_gone("step")

    assert alert.text == f"alert A uses {TERM} (through a recording rule), which is now only at /metrics/per-object"
    assert monitoring.untested == []


def test_metric_on_another_broker_is_not_gone(broker, watch):
    monitoring = watch(peers=[Broker()])
    broker.pages["default"].remove(TERM)

    assert monitoring.find_gone("step") == []


def test_metric_without_traffic_is_untested_and_not_gone(broker, watch):
    broker.pages["detailed"] = ["rabbitmq_size_bucket"]
    monitoring = watch(make_rule("rabbitmq_size_bucket"))
    broker.pages["detailed"] = ["# TYPE rabbitmq_size histogram"]

    assert monitoring.find_gone("step") == []
    assert "no longer had a value" in format_untested(monitoring)


@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        (f"{READY} and rabbitmq_up", "no broker exported rabbitmq_up before the upgrade"),
        ('{__name__=~"rabbitmq_.*"}', "the metrics that it selects by a pattern"),
        ("node_load1", "it names no metric of the brokers"),
    ],
)
def test_rule_that_cannot_be_checked_is_named(watch, expression, reason):
    assert format_untested(watch(make_rule(expression))) == f"not tested: alert A (a.yaml:1): {reason}"


@pytest.mark.parametrize("pages", [{}, None, {"default": []}], ids=["no plugin", "error", "empty"])
def test_unread_metrics_are_untested_and_compared_later(broker, watch, pages):
    monitoring = watch(make_rule(TERM))
    broker.pages = pages

    assert monitoring.find_gone("step") == []
    assert "the rules in a.yaml: no metrics were read after “step”" in format_untested(monitoring)
    assert "no metrics were read before the upgrade" in format_untested(watch())

    broker.pages = {**Broker().pages, "default": [READY]}
    assert len(monitoring.find_gone("next")) == 2


def test_only_lasting_fields_are_reported_as_gone(broker, watch):
    broker.queue.update(slave_nodes=[], policy="ha", idle_since="", message_stats={}, messages_details={})
    broker.responses["connections"].append({**broker.responses["connections"][0], "vhost": "shop", "client_id": ""})
    monitoring = watch()
    broker.responses = Broker().responses

    (finding,) = monitoring.find_gone("step")

    assert finding.location.text == "/api/queues (classic) lacks slave_nodes"
    assert not finding.is_blocking
    assert monitoring.find_gone("next") == []


def test_fields_without_an_answer_or_statistics_are_untested(broker, watch):
    monitoring = watch()
    del broker.queue["messages"]
    del broker.responses["nodes"]

    assert monitoring.find_gone("step") == []
    assert "/api/nodes, /api/queues (classic): its fields" in format_untested(monitoring)


def test_inspector_passes_on_findings_and_notes(broker, watch, monkeypatch):
    inspection = importlib.import_module("pytest_rmqha.upgrade.rehearsal.inspection")
    for name in ("take_snapshot", "find_changes"):
        monkeypatch.setattr(inspection, name, MagicMock())
    inspector = MagicMock(monitoring=watch(make_rule("rabbitmq_up")))
    inspector.errors.find_new.return_value = []
    inspection.find_changes.return_value = []
    findings = []
    broker.pages["default"].remove(TERM)

    inspection.Inspector.inspect(inspector, MagicMock(findings=findings))

    assert [finding.location.text for finding in findings] == [TERM]
    assert list(inspection.Inspector.list_untested(inspector)) == inspector.monitoring.untested
