"""Diagnosis rules for the commands that keepalived runs when its state changes."""

from __future__ import annotations

from pytest_rmqha.config.diagnosis import keepalived_evidence as evidence
from pytest_rmqha.config.diagnosis.edits import keepalived as edits
from pytest_rmqha.config.diagnosis.examples import (
    Example,
    keepalived_conf,
    notify_script,
)
from pytest_rmqha.config.diagnosis.rule import (
    NOTIFY_SCRIPTS,
    Certainty,
    rule,
)
from pytest_rmqha.model.expectations.problems import Symptom
from pytest_rmqha.model.severity import Severity

_FATAL_SIGNAL = (
    r"(?![^;&|]*"  # not followed, within this command,
    r"\s-(?:s\s*|-signal[\s=])?"  # by -, -s or --signal
    r"(?:SIG)?(?:0|HUP|1|USR2|12)\b)"  # and a signal that HAProxy survives
)
"""Matches unless the rest of the command names a harmless signal, such as ``-0``, ``-HUP`` or ``-s USR2``."""
_STOPS_HAPROXY = (
    rf"\b(?:(?:pkill|killall|kill)\b{_FATAL_SIGNAL}"  # pkill -9
    r"|(?:systemctl|docker|podman)\s(?:[^;&|]*\s)?(?:stop|kill|mask)\b)"  # or systemctl stop,
    r"[^;&|]*\bhaproxy(?![\w-])"  # applied to haproxy, but not to haproxy-exporter
    r"|(?:\bservice\s+|/init\.d/)haproxy\s+stop\b"  # service haproxy stop
)
"""Matches ``pkill haproxy``, ``systemctl stop haproxy`` and ``service haproxy stop``."""

rule(
    id="keepalived.notify-script-stops-haproxy",
    part_of="keepalived.notify-command-stops-haproxy",
    file=NOTIFY_SCRIPTS,
    pattern=f".*(?:{_STOPS_HAPROXY})",
    symptoms=[Symptom.HAPROXY],
    severity=Severity.OUTAGE,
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
    symptoms=[Symptom.HAPROXY],
    severity=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.keeps_standby_in_fault, Certainty.RISK: evidence.has_tested_vip},
    depends_on="whether something starts HAProxy again before a takeover",
    message="stops HAProxy, and a balancer without HAProxy cannot take the VIP",
    fix="Keep HAProxy running on both balancers.",
    example=Example(
        before=keepalived_conf('notify_backup "pkill haproxy"'),
        after=keepalived_conf('notify_stop "pkill haproxy"'),
    ),
)
