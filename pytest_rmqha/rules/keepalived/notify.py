"""Diagnosis rules for the commands that keepalived runs when its state changes."""

from __future__ import annotations

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.examples import (
    Example,
    keepalived_conf,
    notify_script,
)
from pytest_rmqha.rules.engine.rule import (
    NOTIFY_SCRIPTS,
    Certainty,
    rule,
)
from pytest_rmqha.rules.keepalived import edits, evidence
from pytest_rmqha.rules.keepalived.scripts.script_commands import build_stop_pattern

_STOPS_HAPROXY = build_stop_pattern("haproxy")

rule(
    id="keepalived.notify-script-stops-haproxy",
    part_of="keepalived.notify-command-stops-haproxy",
    files=[NOTIFY_SCRIPTS],
    pattern=f".*(?:{_STOPS_HAPROXY})",
    symptoms=[Symptom.HAPROXY, Symptom.NO_HOLDER],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.has_tested_vip},
    depends_on="whether something starts HAProxy again before a takeover",
    message="stops HAProxy, and a balancer without HAProxy cannot take the VIP",
    edit=edits.keep_haproxy_running,
    example=Example(before=notify_script("pkill haproxy"), after=notify_script("pkill -HUP haproxy")),
)
rule(
    id="keepalived.notify-command-stops-haproxy",
    title="keepalived stops HAProxy on the standby",
    pattern=rf"\s*notify(?!_stop)\w*\s.*(?:{_STOPS_HAPROXY})",
    symptoms=[Symptom.HAPROXY, Symptom.NO_HOLDER],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.keeps_standby_in_fault, Certainty.RISK: evidence.has_tested_vip},
    depends_on="whether something starts HAProxy again before a takeover",
    message="stops HAProxy, and a balancer without HAProxy cannot take the VIP",
    fix="Keep HAProxy running on every balancer.",
    example=Example(
        before=keepalived_conf('notify_backup "pkill haproxy"'),
        after=keepalived_conf('notify_stop "pkill haproxy"'),
    ),
)
