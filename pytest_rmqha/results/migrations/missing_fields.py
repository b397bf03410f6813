"""Fills in the fields that runs of format 3 have gained over time, from what an older run did store.

Each public function is a step of ``chain``. The tables are facts about earlier versions, and never change.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.checkers.messages.delivery import LOSS
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.topology import HAPROXY
from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import (
    FAILED,
    NO_DISKS,
    PASSED,
    STALL_CHECKS,
    SUCCESSFUL,
    Check,
    FaultOutage,
    Manifest,
    ScenarioRecord,
    Setting,
    StackHost,
    StackLayout,
)
from pytest_rmqha.results.verdict.repairs import quotes_outage
from pytest_rmqha.scenarios.catalogue import CATALOGUE, PROMISE

_IMPLIED_SETTINGS = {"disks": "off", "campaign_disks": False, "upgrade_first": False}
"""How the runs behaved that were stored before these settings existed."""
_NO_VIP = "none"
"""The value of ``stack["vip"]`` for a stack without one."""
_BROKER_FILES = frozenset({"rabbitmq.conf", "rabbitmq.config", "advanced.config", "enabled_plugins"})
_MAY_LOSE = frozenset({"S2", "S11", "B9", "C3", "K11", "L8", "L11", "R7", "R10", "R11"})
"""The promises whose experiments could lose messages on purpose before scenarios had to declare that."""

_SEVERITIES = {
    "nothing_confirmed_is_lost": Severity.LOSS,
    "application_loses_nothing": Severity.LOSS,
    "pods_keep_their_data": Severity.LOSS,
    "nothing_comes_from_nowhere": Severity.INCONSISTENCY,
    "one_holder_outside_transitions": Severity.INCONSISTENCY,
    "members_are_whole": Severity.INCONSISTENCY,
    "one_holder_is_left": Severity.INCONSISTENCY,
    "enough_brokers_remain": Severity.OUTAGE,
    "pods_start_after_a_full_stop": Severity.OUTAGE,
    "connections_through_the_vip": Severity.OUTAGE,
    "its_clients_are_served": Severity.OUTAGE,
    "its_clients_move": Severity.OUTAGE,
    "every_port_outlives_each_broker": Severity.OUTAGE,
    "every_broker_routes_alike": Severity.OUTAGE,
    "somebody_can_log_in": Severity.OUTAGE,
    "certificates_are_valid": Severity.OUTAGE,
    "the_vip_moves_once": Severity.OUTAGE,
    "the_return_interrupts_nobody": Severity.OUTAGE,
    "idle_client_survives": Severity.OUTAGE,
    "each_queue_has_its_replicas": Severity.RISK,
    "in_sync_after_the_return": Severity.RISK,
    "overflow_settings_apply": Severity.RISK,
    "length_limits_outlast_a_failover": Severity.RISK,
    "confirmed_messages_wait_for_the_longest_outage": Severity.RISK,
    "declared_things_are_there": Severity.RISK,
    "silent_client_is_noticed": Severity.RISK,
    "no_open_doors": Severity.EXPOSURE,
}
"""The severities of the checks in runs that did not store them. A new check needs no entry."""
_RISKING_LOSS = frozenset(
    {
        "each_queue_has_its_replicas",
        "each_queue_gets_a_new_leader",
        "in_sync_after_the_return",
        "overflow_settings_apply",
        "length_limits_outlast_a_failover",
        "confirmed_messages_wait_for_the_longest_outage",
    }
)


def add_implied_settings(manifest: Manifest) -> Manifest:
    """Add each setting that did not exist yet, with the value that the run behaved like."""
    implied = {name: Setting(value) for name, value in _IMPLIED_SETTINGS.items() if name not in manifest.settings}
    return manifest.model_copy(update={"settings": manifest.settings | implied})


def infer_layout(manifest: Manifest) -> Manifest:
    """Infer the hosts and the VIP from the description of the deployment, or else from the members' files."""
    if manifest.layout:
        return manifest

    vip = str(manifest.stack.get("vip", _NO_VIP))
    if manifest.deployment:
        hosts = [_parse_host(name, address, services) for name, address, _, services in manifest.deployment.rows]
        if manifest.deployment.entry_point.startswith("VIP "):
            vip = manifest.deployment.entry_point.removeprefix("VIP ")
    else:
        hosts = [_infer_host(member, files) for member, files in manifest.config_sha256.items()]
    if not hosts:
        return manifest
    return manifest.model_copy(update={"layout": StackLayout(tuple(hosts), "" if vip == _NO_VIP else vip)})


def _parse_host(name: str, address: str, services: str) -> StackHost:
    """Return a host whose programs are a list such as "RabbitMQ (mq1), HAProxy, keepalived"."""
    programs = [service.partition(" ")[0].lower() for service in services.split(", ") if service]
    proxies = tuple(program for program in programs if program not in ("rabbitmq", "keepalived"))
    return StackHost(name=name, address=address, brokers=programs.count("rabbitmq"), proxies=proxies)


def _infer_host(member: str, files: Collection[str]) -> StackHost:
    if "haproxy.cfg" in files:
        return StackHost(member, proxies=(HAPROXY,))
    return StackHost(member, brokers=0 if _BROKER_FILES.isdisjoint(files) else 1)


def fail_unjudged_losses(manifest: Manifest) -> Manifest:
    """Fail each shipped promise that lost messages, but ended without a verdict before it checked for loss."""
    records = manifest.scenarios
    if not manifest.judges_every_loss:
        records = [_fail_unjudged_loss(record) for record in records]
    return manifest.model_copy(update={"scenarios": records})


def _fail_unjudged_loss(record: ScenarioRecord) -> ScenarioRecord:
    lost = record.measured.lost
    has_verdict = record.outcome in (FAILED, *SUCCESSFUL)
    forbids_loss = record.kind == PROMISE and all(name in CATALOGUE and name not in _MAY_LOSE for name in record.ids)
    if not lost or has_verdict or not forbids_loss:
        return record

    messages = format_count(lost, "confirmed message")
    message = f"the workload lost {messages}, which the run recorded but did not judge"
    check = Check(checker=LOSS, outcome="failed", message=message, value=lost, unit="messages", limit=0)
    verdicts = (f"BROKEN {LOSS}: {message}", *record.verdicts)
    return replace(record, outcome=FAILED, checks=(check, *record.checks), verdicts=verdicts)


def mark_missing_disks(manifest: Manifest) -> Manifest:
    """Give their own code to the tests that lacked disks. Earlier runs stored them as not applicable."""
    left_out = []
    for test in manifest.left_out:
        lacked_disks = test.code == "not_applicable" and test.reason.startswith("requires disks: ")
        left_out.append(replace(test, code=NO_DISKS) if lacked_disks else test)
    return manifest.model_copy(update={"left_out": left_out})


def rate_problems(manifest: Manifest) -> Manifest:
    """Give failed checks their severity, and mark the exceptions that repeat one, unless the run has stored both."""
    if manifest.rates_problems:
        return manifest
    return manifest.model_copy(update={"scenarios": [_rate_record(record) for record in manifest.scenarios]})


def _rate_record(record: ScenarioRecord) -> ScenarioRecord:
    checks = tuple(_rate_check(check) for check in record.checks)
    error = record.exception
    has_problem = any(check.outcome != PASSED and not check.accepted for check in checks)
    if error and error.message and has_problem:
        # A check that did not pass ended its test with an exception whose message is the start of the check's line.
        repeats_check = any(clean(line).startswith(error.message) for line in record.verdicts)
        error = replace(error, repeats_check=error.repeats_check or repeats_check)
    return replace(record, checks=checks, exception=error)


def _rate_check(check: Check) -> Check:
    if check.outcome != FAILED or check.severity:
        return check
    return replace(check, severity=_SEVERITIES.get(check.name), risks_loss=check.name in _RISKING_LOSS)


def infer_waits_until_repair(manifest: Manifest) -> Manifest:
    """Give each fault the time for which a client had waited at its repair, as the phases of its outage show it."""
    outages = {}
    for experiment, faults in manifest.outages.items():
        stall_checks = list(_list_stall_checks(manifest, experiment))
        outages[experiment] = [_infer_wait(fault, stall_checks) for fault in faults]
    return manifest if outages == manifest.outages else manifest.model_copy(update={"outages": outages})


def _list_stall_checks(manifest: Manifest, experiment: str) -> Iterator[Check]:
    for record in manifest.scenarios:
        if record.measured.experiment == experiment and record.kind == PROMISE and not record.campaign:
            yield from (check for check in record.checks if check.name in STALL_CHECKS)


def _infer_wait(fault: FaultOutage, stall_checks: Sequence[Check]) -> FaultOutage:
    if fault.waited_until_repair is not None:
        return fault

    labels = [phase.label for phase in fault.phases]
    if PhaseKind.FAULT_LASTS not in labels:
        return fault
    phases_until_repair = fault.phases[: labels.index(PhaseKind.FAULT_LASTS) + 1]
    waiting = replace(fault, waited_until_repair=sum(phase.seconds for phase in phases_until_repair))

    # A stall that the checks have left out is that of a pinned client, which is not expected to recover.
    was_pinned = bool(stall_checks) and not any(quotes_outage(check, waiting) for check in stall_checks)
    return fault if was_pinned else waiting
