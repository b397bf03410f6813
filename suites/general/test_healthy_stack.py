"""Promises that are checked before any fault, on the user's own queues, routes, ports and logins.

``rmq_observe`` runs an experiment once and shares its result, so several tests judge the same observations. The first
test requests the idle clients only so that they connect now. ``test_idle_clients.py`` judges them near the end.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from pytest_rmqha.probes.clients.connection_sample import CONNECTIONS, ConnectionSample
from pytest_rmqha.probes.definitions.declared_resources import judge_resources
from pytest_rmqha.probes.definitions.full_queues import fill_bounded_queues, list_fill_coverage
from pytest_rmqha.probes.definitions.queue_warnings import read_warnings
from pytest_rmqha.probes.definitions.routing import try_routing
from pytest_rmqha.probes.ports.certificates import check_certificates, explain_nothing_to_check, list_certificate_notes
from pytest_rmqha.probes.ports.open_endpoints import EndpointFindings, GuestLogin, is_probed_as_guest
from pytest_rmqha.probes.ports.port_gaps import require_no_gap, require_no_omitted_rule
from pytest_rmqha.probes.queues.queue_checks import list_dropping_queues, require_judged
from pytest_rmqha.testing import (
    BROKER_KILL,
    KNOWN_RISK,
    NOT_TESTED,
    Count,
    Diagnoser,
    Note,
    Outcome,
    Severity,
    Symptom,
    Verdict,
    check,
    format_list,
    format_names,
    judge,
    require,
    require_testable,
    scenario,
)
from pytest_rmqha.testing.run import Run, deselect

from .healthy_stack import HealthyStack, inspect_healthy_stack
from .spare_brokers import SpareBrokers, try_spare_brokers

pytestmark = pytest.mark.rmq_requires("two_nodes")

NOTHING_TO_FILL = "requires a queue that has a length limit of 3,000 to 20,000 messages, and can be loaded"


@scenario(
    "G10",
    title="every node has the declared members, users, policies and definitions",
    situation="no fault (start of the run)",
    traits=["before_faults", "every_shard", "no_fault"],
    on_servers=True,
    seconds=1,
    faults=[],
)
def test_declared_objects_exist_on_every_node(resources, idle_clients, rmq_diagnose):
    """Before any fault, each node must see all its peers and have every permanent object in the definitions files."""
    judge_resources(resources, rmq_diagnose)


@scenario(
    "G3",
    title="each durable queue has enough replicas, all synchronised",
    situation="no fault",
    traits=["no_fault"],
    on_servers=True,
    observes=[inspect_healthy_stack],
)
def test_each_durable_queue_has_its_replicas_and_all_are_in_sync(rmq_observe, queues, rmq_note):
    """With no fault, a user's classic queue needs 2 replicas in sync; a quorum queue or stream, 3 (2 on two nodes)."""
    baseline = rmq_observe(inspect_healthy_stack)
    reported = baseline.queues

    rmq_note(*reported.notes, *reported.unjudged)
    require_testable(reported.read or reported.unread, "lossy_queues in the agreement matches every queue")
    if reported.read:
        judge(queues.check_replicas(reported.read, len(baseline.connections.brokers)))
    require(not reported.unread, f"no broker reported the replicas of {format_list(reported.unread)}")
    require_judged(reported.unjudged)


@scenario(
    "G6",
    title="connections to the entry point are served, and every broker can receive them",
    situation="no fault",
    traits=["no_fault"],
    requires=["proxy_amqp"],
    on_servers=True,
    observes=[inspect_healthy_stack, try_spare_brokers],
)
def test_connections_through_the_vip_are_served_and_spread_over_the_brokers(rmq_observe, rmq_stack, rmq_note):
    """With no fault, 12 connections must all open. If a broker gets none, or more than 67 %, that is a known risk.
    The preferred brokers are then taken down, and each of the others must receive clients."""
    baseline = rmq_observe(inspect_healthy_stack)

    reason = "a broker could not be reached directly, so the entry point cannot be judged"
    require(baseline.connections.is_reachable, reason)
    rmq_note(*baseline.untried_standbys)
    judge(check_connections_served(baseline, rmq_observe.diagnose))
    if not baseline.connections.imbalance:
        return

    rmq_note(describe_preference(baseline.connections, rmq_observe.diagnose))
    spares = rmq_observe(try_spare_brokers) if rmq_stack.disposable else None
    if spares and spares.is_conclusive:
        judge(check_spare_brokers(spares, baseline, rmq_observe.diagnose))
    else:
        why = "the health checks do not notice closed ports" if spares else "G6 takes no server down"
        rmq_note(Note(NOT_TESTED, f"whether each other broker takes the preferred one's clients, because {why}"))
    judge(check_backups_are_up(baseline, rmq_observe.diagnose))


def check_connections_served(baseline: HealthyStack, diagnose: Diagnoser) -> Verdict:
    sample = baseline.connections
    all_served = sample.served == CONNECTIONS
    reason = f"{sample.served} of {CONNECTIONS} connections through the entry point were opened; all are required"
    if sample.by_broker:
        reason += f"; connections by broker: {format_names(sample.by_broker)}"
    diagnosis = None if all_served else diagnose(Symptom.CONNECTIONS_SERVED, baseline.holders)
    count = Count(sample.served, "connections", limit=CONNECTIONS, is_minimum=True)
    return check(
        "connections_through_the_vip", all_served, reason, diagnosis, count, timed=True, severity=Severity.OUTAGE
    )


def check_backups_are_up(baseline: HealthyStack, diagnose: Diagnoser) -> Verdict:
    states = "; ".join(baseline.not_ready) or "all are UP"
    reason = f"brokers without clients must be UP on every balancer: {states}"
    return check("backup_brokers_are_up", not baseline.not_ready, reason, diagnose(Symptom.UNUSED_BROKER), timed=True)


def describe_preference(sample: ConnectionSample, diagnose: Diagnoser) -> Note:
    """Return the known risk of an imbalance, with the lines that can cause it."""
    shares = format_names({node: sample.by_broker.get(node, 0) for node in sample.brokers})
    text = (
        f"clients from one address are spread unevenly ({shares}), so one broker's failure can disconnect most of them"
    )
    diagnosis = diagnose(Symptom.CONNECTIONS_SPREAD)
    lines = diagnosis.locations if diagnosis else ()
    return Note(KNOWN_RISK, text, tuple(f"{line.text} ({line.position})" for line in lines))


def check_spare_brokers(spares: SpareBrokers, baseline: HealthyStack, diagnose: Diagnoser) -> Verdict:
    down = f"with {format_list(spares.closed)} down"
    if spares.unused:
        reason = f"{format_list(spares.unused)} received no connections, even {down}"
        diagnosis = diagnose(Symptom.UNUSED_BROKER, baseline.holders)
    else:
        reason = f"every other broker received clients {down}"
        diagnosis = None
    return check("connections_are_spread", not spares.unused, reason, diagnosis, timed=True).about(spares.unused)


@scenario(
    "G9",
    title="the entry point exposes no default login and no open management or statistics page",
    situation="no fault",
    traits=["no_fault"],
    on_servers=True,
    observes=[inspect_healthy_stack],
)
def test_no_default_login_and_no_open_page_through_the_vip(rmq_observe):
    """AMQP and the management API must refuse guest:guest; the API and HAProxy's statistics must require a login."""
    endpoints = rmq_observe(inspect_healthy_stack).endpoints

    require(endpoints.answered, "no endpoint responded")
    require(
        endpoints.guest_by_amqp != GuestLogin.UNKNOWN,
        "the broker's response did not show whether guest can log in over AMQP",
    )

    judge(*check_endpoints(endpoints, rmq_observe.diagnose))

    require_no_gap(endpoints.gaps)
    require_no_omitted_rule(endpoints.omitted_rules)
    unread = "; ".join(endpoints.unread)
    require_testable(not unread, f"not probed, because the port could not be determined: {unread}")


def check_endpoints(endpoints: EndpointFindings, diagnose: Diagnoser) -> Iterator[Verdict]:
    """Yield a failure for each kind of open endpoint, because each has lines of its own, or else one pass."""
    if not endpoints.open_endpoints:
        reason = endpoints.access.describe()
        yield check("no_open_doors", True, reason, count=Count(0, "endpoints"), severity=Severity.EXPOSURE)

    findings_by_symptom: dict[Symptom, dict[str, str]] = {}
    for address, finding in endpoints.open_endpoints.items():
        symptom = Symptom.DEFAULT_LOGIN if is_probed_as_guest(address) else Symptom.OPEN_PAGE
        findings_by_symptom.setdefault(symptom, {})[address] = finding
    for symptom, findings in findings_by_symptom.items():
        reason = "; ".join(findings.values())
        count = Count(len(findings), "endpoints")
        verdict = check("no_open_doors", False, reason, diagnose(symptom), count, severity=Severity.EXPOSURE)
        yield verdict.about(findings)


@scenario(
    "G15",
    title="each route that can be tried works through every broker",
    situation="no fault",
    traits=["no_fault"],
    seconds=2,
    faults=[],
)
def test_every_route_works_through_every_broker(rmq_stage, rmq_note):
    """One message is published on each of the user's bindings through each broker. Each broker must route it.
    Each shovel within the cluster must deliver the messages that are published to its source."""
    verdicts, notes = try_routing(rmq_stage)

    rmq_note(*notes)
    judge(*verdicts)


@scenario(
    "G17",
    title="the certificates of every balancer and broker are within their validity period",
    situation="no fault",
    traits=["no_fault"],
    on_servers=True,
    observes=[inspect_healthy_stack],
)
def test_certificates_are_within_their_validity_period(request, rmq_observe, rmq_note):
    """The certificate and intermediates on each TLS port of the proxies and brokers must be valid now."""
    ports = rmq_observe(inspect_healthy_stack).tls_ports
    now = datetime.now(UTC)
    if reason := explain_nothing_to_check(ports):
        deselect(request.node, reason, list_certificate_notes(ports, now))

    rmq_note(*list_certificate_notes(ports, now))
    judge(check_certificates(ports, now))


@scenario(
    "G18",
    title="a full queue behaves as defined, and its length limit outlasts a failover",
    situation="length limits and dead-lettering checked",
    seconds=2,
    faults=[],
)
def test_full_queue_behaves_as_defined(request, rmq_stage, queues, rmq_note):
    """The user's bounded queues are filled beyond their length limit. Only those defined to drop messages may do so.
    No broker may replace a setting that keeps messages, such as reject-publish or at-least-once dead-lettering."""
    failover = rmq_stage.budget.objectives(BROKER_KILL, "delivery")

    full = fill_bounded_queues(Run(request.config), rmq_stage)
    log = read_warnings(rmq_stage.cluster.nodes, full.judged)

    settings = queues.check_overflow_settings(full.bounded, log.warnings, full.judged)
    losses = queues.check_full_queues([(fill.target, stream) for fill, stream in full.filled])
    headroom = queues.check_headroom(full.bounded, full.stated_load, failover)
    verdicts = [verdict for verdict in (losses, settings, headroom) if verdict is not None]
    notes = [
        *list_fill_coverage(full.bounded, full.filled, full.consumed),
        *log.list_notes(failed_queues=settings.subjects.failed if settings else ()),
        *list_dropping_queues(full.bounded, full.stated_load),
    ]
    # No other type of queue replaces its overflow setting.
    needs_warnings = any(target.queue.type == "quorum" for target in full.bounded)
    may_hide_defect = needs_warnings and bool(log.silent_brokers)
    has_defect = any(verdict.outcome is not Outcome.HELD for verdict in verdicts)
    if not full.filled and not has_defect and not may_hide_defect:
        deselect(request.node, NOTHING_TO_FILL, notes)

    rmq_note(*notes)
    judge(*verdicts)
    reason = f"the log of {format_list(log.silent_brokers)} omits warnings. Set its level to warning or info"
    require_testable(not may_hide_defect, reason)
