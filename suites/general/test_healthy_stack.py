"""Promises that apply to any configuration. Their limits do not depend on its settings.

``rmq_observe`` runs an experiment once and shares its result, so several tests judge the same fault. Queues of one
*kind* are defined alike, and one of them stands for all. The idle clients connect in the first test, which requests
their fixture only for that reason, and are judged near the end.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from pytest_rmqha.testing import (
    ASSUMPTION,
    BALANCER_FAILOVER,
    BROKER_KILL,
    KNOWN_RISK,
    NOT_TESTED,
    PROXY_CHECKS,
    SILENT_CLIENT,
    STALL_SYMPTOMS,
    TESTED,
    Balancer,
    Budget,
    Budgets,
    Checker,
    Count,
    Diagnoser,
    Event,
    EventKind,
    HarnessError,
    LeasedStack,
    Note,
    NoVerdict,
    Outcome,
    PortState,
    Severity,
    Stage,
    Symptom,
    Verdict,
    Workload,
    blame,
    build_checkers,
    build_safety_checkers,
    check,
    check_time,
    diagnose_all,
    dialling,
    experiment,
    format_count,
    format_list,
    format_names,
    judge,
    mark_time_limit,
    matches_in_time,
    observes,
    proxy_killed,
    require,
    require_testable,
    rule_out,
    seconds,
    verify,
    with_grace,
)
from pytest_rmqha.testing.queues import read_inventory, user_queues
from pytest_rmqha.testing.run import Run, deselect

from ..shared.amqp_ports import check_ports
from ..shared.port_gaps import require_no_gap, require_no_omitted_rule
from ..shared.queue_checks import QueueChecks, list_dropping_queues
from .balancer_failover import LONGEST_WATCH, Takeover, TakeoverCause, fail_over_each_balancer, name_turn
from .healthy_stack import (
    BUSIEST_SHARE,
    CONNECTIONS,
    GuestLogin,
    HealthyStack,
    inspect_healthy_stack,
    is_probed_as_guest,
)
from .idle_connections import IDLE_FOR, RUNNING_CLIENTS, IdleClients, connect_idle_clients
from .ports.certificates import check_certificates, explain_nothing_to_check, list_certificate_notes
from .ports.entry_ports import try_ports_without_each_broker
from .ports.port_survey import list_limits
from .queues.declared_resources import DeclaredResources, inspect_resources, judge_resources
from .queues.full_queues import fill_bounded_queues, list_fill_coverage
from .queues.queue_leader_killed import (
    CROWD,
    CROWD_WITHIN,
    SERVED_WITHIN,
    LeaderKills,
    Round,
    kill_leaders_of_user_queues,
)
from .queues.queue_warnings import read_warnings
from .queues.routes import check_exchange_types, check_routes, count_routes, find_missing_types, publish_on_routes
from .queues.shovels import follow_shovels
from .redundancy import diagnose_single_proxy
from .spare_brokers import SpareBrokers, try_spare_brokers

pytestmark = [pytest.mark.rmq_safety_checks, pytest.mark.rmq_requires("two_nodes")]


REFUSAL_NOTE = "it did not serve the test client, and may select its clients by address, server name or certificate"
NOTHING_TO_FILL = "requires a queue that has a length limit of 3,000 to 20,000 messages, and can be loaded"

SERVED_BY_OTHER_PROXY_WITHIN = seconds(15)
WATCH_WITHOUT_PROXY = seconds(5)
"""Used for an only proxy: nothing can take over from it, so a longer wait would show nothing more."""
RESUMED_WITHIN = seconds(30)
CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


@pytest.fixture(scope="session")
def idle_clients(request: pytest.FixtureRequest, rmq_stack: LeasedStack) -> Iterator[IdleClients]:
    """Provide idle and silent clients, which connect during the first scenario and are checked in the last."""
    clients = connect_idle_clients(Run(request.config), rmq_stack)
    request.config.stash[RUNNING_CLIENTS] = clients
    yield clients
    with suppress(HarnessError, KeyError):
        clients.end()


@pytest.fixture
def queues(rmq_stack: LeasedStack) -> QueueChecks:
    return QueueChecks(rmq_stack)


@pytest.fixture
def resources(
    request: pytest.FixtureRequest, rmq_stack: LeasedStack, rmq_note: Callable[..., None]
) -> DeclaredResources:
    require(not rmq_stack.needs_rebuild, "an earlier scenario left the stack unhealthy; see its result")
    declared = inspect_resources(rmq_stack, Run(request.config).agreement.lossy_queues)
    if not declared.declares_users and not declared.permitted_users:
        rmq_note(Note(ASSUMPTION, "the configuration declares no application user; one is assumed to be added later"))
    return declared


@pytest.mark.rmq_scenario(
    "G10",
    title="every node has the declared members, users, policies and definitions",
    situation="no fault (start of the run)",
    traits=["before_faults", "every_shard", "no_fault"],
)
@pytest.mark.rmq_on_servers
@experiment(seconds=1, faults=[])
def test_declared_objects_exist_on_every_node(resources, idle_clients, rmq_diagnose):
    """Before any fault, each node must see all its peers and have every permanent object in the definitions files."""
    judge_resources(resources, rmq_diagnose)


@pytest.mark.rmq_scenario(
    "G3", title="each durable queue has enough replicas, all synchronised", situation="no fault", traits=["no_fault"]
)
@pytest.mark.rmq_on_servers
@observes(inspect_healthy_stack)
def test_each_durable_queue_has_its_replicas_and_all_are_in_sync(rmq_observe, queues, rmq_note):
    """With no fault, a user's classic queue needs 2 replicas in sync; a quorum queue or stream, 3 (2 on two nodes)."""
    baseline = rmq_observe(inspect_healthy_stack)

    rmq_note(*baseline.notes, *baseline.unjudged)
    require_testable(baseline.queues, "lossy_queues in the agreement matches every queue")
    judge(queues.check_replicas(baseline.queues, len(baseline.nodes)))
    require_judged(baseline.unjudged)


def require_judged(unjudged: Sequence[Note]) -> None:
    reasons = [f"{format_list(note.names)} could not be judged: {note.text}" for note in unjudged]
    require_testable(not unjudged, "; ".join(reasons))


@pytest.mark.rmq_scenario(
    "G6",
    title="connections to the entry point are served, and every broker can receive them",
    situation="no fault",
    traits=["no_fault"],
)
@pytest.mark.rmq_requires("proxy_amqp")
@pytest.mark.rmq_on_servers
@observes(inspect_healthy_stack, try_spare_brokers)
def test_connections_through_the_vip_are_served_and_spread_over_the_brokers(
    rmq_observe, rmq_stack, rmq_diagnose, rmq_note
):
    """With no fault, 12 connections must all open. If a broker gets none, or more than 67 %, that is a known risk.
    The preferred brokers are then taken down, and each of the others must receive clients."""
    baseline = rmq_observe(inspect_healthy_stack)

    require(baseline.direct, "a broker could not be reached directly, so the entry point cannot be judged")
    rmq_note(*baseline.untried_standbys)
    judge(check_connections_served(baseline, rmq_diagnose))
    imbalance = baseline.describe_imbalance(BUSIEST_SHARE)
    if not imbalance:
        return

    rmq_note(describe_preference(baseline, rmq_stack))
    spares = rmq_observe(try_spare_brokers) if rmq_stack.disposable else None
    if spares and spares.is_conclusive:
        judge(check_spare_brokers(spares, baseline, rmq_diagnose))
    else:
        why = "the health checks do not notice closed ports" if spares else "G6 takes no server down"
        rmq_note(Note(NOT_TESTED, f"whether each other broker takes the preferred one's clients, because {why}"))
    judge(check_backups_are_up(baseline, rmq_diagnose))


def check_connections_served(baseline: HealthyStack, diagnose: Diagnoser) -> Verdict:
    all_served = baseline.served == CONNECTIONS
    reason = f"{baseline.served} of {CONNECTIONS} connections through the entry point were opened; all are required"
    if baseline.by_broker:
        reason += f"; connections by broker: {format_names(baseline.by_broker)}"
    diagnosis = None if all_served else diagnose(Symptom.CONNECTIONS_SERVED, baseline.holders)
    count = Count(baseline.served, "connections", limit=CONNECTIONS, is_minimum=True)
    return check(
        "connections_through_the_vip", all_served, reason, diagnosis, count, timed=True, severity=Severity.OUTAGE
    )


def check_backups_are_up(baseline: HealthyStack, diagnose: Diagnoser) -> Verdict:
    states = "; ".join(baseline.not_ready) or "all are UP"
    reason = f"brokers without clients must be UP on every balancer: {states}"
    return check("backup_brokers_are_up", not baseline.not_ready, reason, diagnose(Symptom.UNUSED_BROKER), timed=True)


def describe_preference(baseline: HealthyStack, stack: LeasedStack) -> Note:
    """Return the known risk of an imbalance, with the lines that can cause it."""
    shares = format_names({node: baseline.by_broker.get(node, 0) for node in baseline.nodes})
    text = (
        f"clients from one address are spread unevenly ({shares}), so one broker's failure can disconnect most of them"
    )
    lines = stack.suspects([Symptom.CONNECTIONS_SPREAD])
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


@pytest.mark.rmq_scenario(
    "G9",
    title="the entry point exposes no default login and no open management or statistics page",
    situation="no fault",
    traits=["no_fault"],
)
@pytest.mark.rmq_on_servers
@observes(inspect_healthy_stack)
def test_no_default_login_and_no_open_page_through_the_vip(rmq_observe, rmq_diagnose):
    """AMQP and the management API must refuse guest:guest; the API and HAProxy's statistics must require a login."""
    baseline = rmq_observe(inspect_healthy_stack)

    require(baseline.endpoints_answered, "no endpoint responded")
    require(
        baseline.guest_by_amqp != GuestLogin.UNKNOWN,
        "the broker's response did not show whether guest can log in over AMQP",
    )

    judge(*check_endpoints(baseline, rmq_diagnose))

    require_no_gap(baseline.endpoint_gaps)
    require_no_omitted_rule(baseline.omitted_rules)
    unread = "; ".join(baseline.unread)
    require_testable(not unread, f"not probed, because the port could not be determined: {unread}")


def check_endpoints(baseline: HealthyStack, diagnose: Diagnoser) -> Iterator[Verdict]:
    """Yield a failure for each kind of open endpoint, because each has lines of its own, or else one pass."""
    if not baseline.open_endpoints:
        reason = baseline.access.describe()
        yield check("no_open_doors", True, reason, count=Count(0, "endpoints"), severity=Severity.EXPOSURE)

    findings_by_symptom: dict[Symptom, dict[str, str]] = {}
    for address, finding in baseline.open_endpoints.items():
        symptom = Symptom.DEFAULT_LOGIN if is_probed_as_guest(address) else Symptom.OPEN_PAGE
        findings_by_symptom.setdefault(symptom, {})[address] = finding
    for symptom, findings in findings_by_symptom.items():
        reason = "; ".join(findings.values())
        count = Count(len(findings), "endpoints")
        verdict = check("no_open_doors", False, reason, diagnose(symptom), count, severity=Severity.EXPOSURE)
        yield verdict.about(findings)


@pytest.mark.rmq_scenario(
    "G15", title="each route that can be tried works through every broker", situation="no fault", traits=["no_fault"]
)
@experiment(seconds=2, faults=[])
def test_every_route_works_through_every_broker(rmq_stage, rmq_note):
    """One message is published on each of the user's bindings through each broker. Each broker must route it.
    Each shovel within the cluster must deliver the messages that are published to its source."""
    with user_queues(rmq_stage) as declared:
        inventory = read_inventory(rmq_stage, declared.queues)
        shovels = follow_shovels(rmq_stage, inventory)
        results, notes = publish_on_routes(rmq_stage, inventory)
    missing_types = find_missing_types(rmq_stage.cluster.nodes, inventory)

    rmq_note(*notes, *shovels.notes)
    routes = check_routes(results, count_routes(inventory))
    judge(check_exchange_types(missing_types, rmq_stage.stack), routes, *shovels.verdicts, *shovels.defects)


@pytest.mark.rmq_scenario(
    "G17",
    title="the certificates of every balancer and broker are within their validity period",
    situation="no fault",
    traits=["no_fault"],
)
@pytest.mark.rmq_on_servers
@observes(inspect_healthy_stack)
def test_certificates_are_within_their_validity_period(request, rmq_observe, rmq_note):
    """The certificate and intermediates on each TLS port of the proxies and brokers must be valid now."""
    ports = rmq_observe(inspect_healthy_stack).tls_ports
    now = datetime.now(UTC)
    if reason := explain_nothing_to_check(ports):
        deselect(request.node, reason, list_certificate_notes(ports, now))

    rmq_note(*list_certificate_notes(ports, now))
    judge(check_certificates(ports, now))


@pytest.mark.rmq_scenario(
    "G18",
    title="a full queue behaves as defined, and its length limit outlasts a failover",
    situation="length limits and dead-lettering checked",
)
@experiment(seconds=2, faults=[])
def test_full_queue_behaves_as_defined(request, rmq_stage, rmq_budget, queues, rmq_note):
    """The user's bounded queues are filled beyond their length limit. Only those defined to drop messages may do so.
    No broker may replace a setting that keeps messages, such as reject-publish or at-least-once dead-lettering."""
    failover = rmq_budget.objectives(BROKER_KILL, "delivery")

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


@pytest.mark.rmq_scenario(
    "G16",
    title="every AMQP port of the entry point serves clients while any one broker is down",
    situation="each broker's ports closed in turn",
    runs_with="balancers",
    traits=["kills_broker"],
)
@observes(try_ports_without_each_broker)
def test_every_amqp_port_serves_clients_while_each_broker_is_down(rmq_observe, rmq_note):
    """Each broker is taken down in turn, while a client logs in at every AMQP port of the entry point."""
    ports = rmq_observe(try_ports_without_each_broker)

    rmq_note(*ports.notes)
    rmq_note(*(Note(NOT_TESTED, REFUSAL_NOTE, (str(port),)) for port in ports.unreachable if port.may_refuse))
    rmq_note(*(Note(TESTED, "tried while each broker was down", (str(port),)) for port in ports.working))
    rmq_note(*list_limits(ports.plugins))  # G22 has no record to hold them if it has nothing to judge
    broken = [port for port in ports.unreachable if not port.may_refuse]
    if ports.working or broken:
        judge(check_ports(ports.working, broken, ports.needed_brokers, ports.within))
    require_no_gap(ports.amqp_gaps)
    reason = "no AMQP port of the entry point serves the test client, even without a fault"
    require_testable(ports.working or broken, reason)


@pytest.mark.rmq_scenario(
    "G4",
    title="each durable queue survives the loss of its home node",
    situation="queue's home node killed",
    traits=["dead_broker", "kills_broker"],
)
@pytest.mark.rmq_on_servers
@observes(kill_leaders_of_user_queues)
def test_each_durable_queue_outlives_its_home_node(rmq_observe, rmq_budget, rmq_diagnose, queues, rmq_note):
    """The node that leads one of each kind of the user's queues gets SIGKILL under load, and is started again.
    Each queue must get a new leader, resynchronise its replicas and lose no confirmed message."""
    kills = rmq_observe(kill_leaders_of_user_queues)

    rmq_note(*kills.notes)
    for kill in kills.rounds:
        judge(
            queues.check_leaders(kill),
            queues.check_synchronised(kill, rmq_diagnose(Symptom.SYNCHRONISED)),
            queues.check_live_messages(kill),
        )
        verify(kill.history, *build_checkers_except_loss(rmq_budget, choose_diagnoser(kill, queues, rmq_diagnose)))
    require_every_kind(kills)


@pytest.mark.rmq_scenario(
    "G12",
    title="confirmed messages are kept for as long as a failover may take",
    situation="consumers absent during a failover",
    traits=["dead_broker", "kills_broker"],
)
@pytest.mark.rmq_on_servers
@observes(kill_leaders_of_user_queues)
def test_backlog_is_kept_while_consumers_fail_over(rmq_observe, rmq_budget, queues, rmq_note):
    """The node that leads the user's queues gets SIGKILL, and their consumers then stay away from a backlog for 20 s.
    No TTL, expiry or length limit may drop it, and no timer may do so within the longest outage that is allowed.
    A shovel within the cluster must lose no confirmed message when the node that runs it gets SIGKILL."""
    kills = rmq_observe(kill_leaders_of_user_queues)

    rmq_note(*kills.notes)
    judge(
        queues.check_backlog(kills.rounds),
        queues.check_timers(kills.plan.targets, *rmq_budget.objectives.longest_absence),
        *kills.shovel_verdicts,
    )
    require_every_kind(kills)


@pytest.mark.rmq_scenario(
    "G5",
    title="the remaining brokers can serve all clients when one is down",
    situation="one broker down",
    traits=["dead_broker", "kills_broker"],
)
@pytest.mark.rmq_on_servers
@observes(kill_leaders_of_user_queues)
def test_remaining_brokers_serve_all_clients(rmq_observe, rmq_budget, rmq_diagnose, queues):
    """The leader of the user's queues gets SIGKILL, and stays down until the health checks have finished reacting.
    Publishers must then get confirms, and 24 new clients connect. A queue without a leader is left to G4."""
    kills = rmq_observe(kill_leaders_of_user_queues)

    for kill in kills.rounds:
        outcome = "served" if kill.served_again else "not served"
        reason = f"publishers were {outcome} within {with_grace(SERVED_WITHIN)} while {kill.victim} was down"
        diagnosis = diagnose_all(choose_diagnoser(kill, queues, rmq_diagnose), STALL_SYMPTOMS[BROKER_KILL])
        publishers = check("survivors_serve_publishers", kill.served_again, reason, diagnosis)

        reason = f"{kill.crowd} of {CROWD} new clients were served while {kill.victim} was down; all are required"
        diagnosis = rmq_diagnose(Symptom.CONNECTIONS_SERVED)
        clients = check("survivors_accept_clients", kill.crowd == CROWD, reason, diagnosis)

        judge(
            mark_time_limit(clients, CROWD_WITHIN),
            mark_time_limit(publishers, SERVED_WITHIN),
            queues.check_live_messages(kill),
        )
        verify(kill.history, *build_checkers_except_loss(rmq_budget, choose_diagnoser(kill, queues, rmq_diagnose)))
    reason = (
        "the health checks were still reacting when the broker had to return. "
        "Shorten their intervals in every backend of the brokers, including that of the management port"
    )
    require_testable(all(kill.has_settled for kill in kills.rounds), reason)


def choose_diagnoser(kill: Round, queues: QueueChecks, diagnose: Diagnoser) -> Diagnoser:
    """Return the diagnoser of the clients' waits. If no queue had a leader, no balancer could have served them."""
    if len(kill.leaderless) < len(kill.led_after):
        return diagnose
    diagnosis = queues.diagnose_leaderless(kill)
    return lambda _symptom, host=None: diagnosis


def build_checkers_except_loss(budget: Budgets, diagnose: Diagnoser) -> list[Checker]:
    """Omit the check for loss: ``QueueChecks`` makes it, and can name the queue's own lines."""
    _loss, *others = build_checkers(budget, BROKER_KILL, diagnose, prober=False)
    return others


def require_every_kind(kills: LeaderKills) -> None:
    require_judged(kills.plan.unjudged)
    reason = f"{format_list(kills.skipped)} could not be loaded; the summary has the reasons"
    require_testable(not kills.plan.excess, reason)
    require(not kills.skipped, reason)
    require_testable(kills.plan.kinds, "none of the queues can be loaded; the summary lists them with the reasons")


@pytest.mark.rmq_scenario(
    "G7",
    title="each balancer can carry the load when it holds the VIP",
    situation="VIP moved to each balancer in turn",
    runs_with="balancers",
    traits=["dead_balancer", "failed_haproxy", "drops_vip"],
)
@pytest.mark.rmq_requires("vip", "two_balancers")
@observes(fail_over_each_balancer)
def test_each_balancer_takes_over_the_vip_and_serves_clients(rmq_observe, rmq_budget, rmq_diagnose, rmq_note):
    """The VIP holder's host is killed. Each balancer then holds each VIP for AMQP in turn, and its HAProxy is frozen.
    Another balancer must take over every time."""
    failovers = rmq_observe(fail_over_each_balancer)

    rmq_note(*failovers.notes)
    limit = rmq_budget.of(BALANCER_FAILOVER, "failover")
    verdicts: list[Verdict] = []
    for takeover in failovers.turns:
        verdicts += check_takeover(takeover, limit, rmq_diagnose, failovers.untried)
    judge(*verdicts)
    symptoms = [Symptom.TAKE_OVER]
    if any(takeover.served is False for takeover in failovers.turns):
        symptoms.append(Symptom.CONNECTIONS_SERVED)
    diagnose = rmq_diagnose
    late_faults = {takeover.how for takeover in failovers.turns if measure_takeover(takeover) >= limit.seconds}
    if late_faults == {TakeoverCause.HAPROXY_FROZEN}:
        diagnose = rule_out(diagnose, Symptom.SILENT_HOLDER)
    for history in failovers.histories:
        verify(history, *build_checkers(rmq_budget, BALANCER_FAILOVER, diagnose, symptoms=symptoms))


def measure_takeover(takeover: Takeover) -> float:
    return math.inf if takeover.taken_after is None else takeover.taken_after


def check_takeover(
    takeover: Takeover, limit: Budget, diagnose: Diagnoser, untried: Sequence[str] = ()
) -> Iterator[Verdict]:
    """Check that a successor took the VIP in time, and then served its clients."""
    successor = " or ".join(takeover.successors)
    cause = f"fault on {takeover.failed}, which held {takeover.address}: {takeover.how}"
    took = measure_takeover(takeover)
    if takeover.how is TakeoverCause.HAPROXY_FROZEN:
        diagnose = rule_out(diagnose, Symptom.SILENT_HOLDER)
    else:
        diagnose = rule_out(diagnose, *PROXY_CHECKS)
    diagnosis = diagnose(Symptom.TAKE_OVER, takeover.slow_hosts) if took >= limit.seconds else None
    in_time = check_time(
        "the_vip_is_taken_over", took, limit, successor, "take over the VIP", diagnosis=diagnosis, detail=cause
    )
    yield in_time.about_one(name_turn(takeover.address, takeover.how, takeover.failed), untried=untried)

    if takeover.served is not None:
        outcome = "served" if takeover.served else "not served"
        reason = f"clients were {outcome} within {with_grace(seconds(10))} of the failover to {successor}"
        diagnosis = None if takeover.served else diagnose(Symptom.CONNECTIONS_SERVED, successor)
        served = check(
            "its_clients_are_served", takeover.served, reason, diagnosis, timed=True, severity=Severity.OUTAGE
        )
        yield served.about_one(f"VIP {takeover.address} on {successor}")


@pytest.mark.rmq_scenario(
    "G8",
    title="a returning balancer causes no further outage",
    situation="balancer returning",
    runs_with="balancers",
    traits=["dead_balancer", "failed_haproxy", "drops_vip"],
)
@pytest.mark.rmq_requires("vip", "two_balancers")
@observes(fail_over_each_balancer)
def test_restarted_balancer_does_not_interrupt_clients(rmq_observe, rmq_diagnose):
    """The VIP holder's host is killed and booted again. It must not take the VIP back from its successor."""
    failovers = rmq_observe(fail_over_each_balancer)

    changes = failovers.after_return
    require_testable(failovers.watched <= LONGEST_WATCH, changes.why_unknown)
    require(changes.why_unknown is None, changes.why_unknown)

    returned_host = failovers.turns[0].failed
    interruptions = changes.interruptions
    cost = format_count(interruptions, "interruption")
    reason = f"the return of {returned_host} caused {cost} in {failovers.watched:g} s (limit 0)"
    diagnosis = rmq_diagnose(Symptom.RETURN, returned_host) if interruptions else None
    count = Count(interruptions, "interruptions")
    judge(
        check(
            "the_return_interrupts_nobody",
            not interruptions,
            reason,
            diagnosis,
            count,
            timed=True,
            severity=Severity.OUTAGE,
        )
    )


@pytest.mark.rmq_scenario(
    "G13",
    title="the entry point has no single point of failure",
    situation="each proxy's host killed in turn",
    runs_with="balancers",
)
@pytest.mark.rmq_requires("proxy_amqp", "no_vip_pair")
@experiment(seconds=14, faults=[proxy_killed], under_load=True)
def test_the_entry_point_has_no_single_point_of_failure(rmq_stage, rmq_diagnose):
    """The host of each proxy is killed in turn. Running and new publishers must be served without it."""
    queue = rmq_stage.quorum("quorum.entry", home=rmq_stage.cluster.nodes[0])
    workload = rmq_stage.workload(queue)
    workload.prepare()
    workload.publish(queue, rate=50, window=500, patience=CONFIRM_TIMEOUT)
    workload.await_progress(within=seconds(20), deliveries=False)

    verdicts = [kill_proxy_and_check(rmq_stage, workload, proxy) for proxy in rmq_stage.entry_proxies]
    # Only now: a consumer's session would outlive its proxy, and hold messages until its heartbeat expires.
    workload.consume(queue)
    workload.await_progress(within=RESUMED_WITHIN)
    history = workload.collect()

    judge(*verdicts)
    verify(history, *build_safety_checkers(rmq_diagnose))


def kill_proxy_and_check(stage: Stage, workload: Workload, proxy: Balancer) -> Verdict:
    """Kill the proxy's host, and check that the running publisher and every new one receive a confirm meanwhile."""
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    is_alone = len(stage.entry_proxies) == 1
    within = WATCH_WITHOUT_PROXY if is_alone else SERVED_BY_OTHER_PROXY_WITHIN
    # Each client starts at the next address, so one of them tries the dead proxy first.
    newcomers = [f"without.{proxy}.{number}" for number in range(len(stage.entry_addresses))]
    streams = (workload.stream_of(workload.queue), *newcomers)

    def listens() -> bool:
        return dialling.probe(address, stage.services.front.port) == PortState.OPEN

    with stage.chaos.inject(proxy_killed(proxy, listens)):
        is_served = start_and_await_publishers(stage, workload, proxy, newcomers, within)
    # An outage is the proxy's only if the same clients are served once it is back.
    workload.await_progress(within=RESUMED_WITHIN, deliveries=False, streams=streams)
    stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what=f"a healthy stack after the return of {proxy}")
    verdict = _check_service(proxy, within, is_served=is_served, is_alone=is_alone).about_one(proxy)
    if is_served or not is_alone:
        return verdict
    return blame(verdict, diagnose_single_proxy(stage.stack))


def start_and_await_publishers(
    stage: Stage, workload: Workload, dead_proxy: Balancer, newcomers: Sequence[str], within: Budget
) -> bool:
    """Start the new publishers. Return whether each of them, and the running one, received a confirm in time."""
    streams = (workload.stream_of(workload.queue), *newcomers)

    def count_confirms() -> list[int]:
        confirms = {stream: confirmed for stream, (confirmed, _) in workload.progress().items()}
        return [confirms.get(stream, 0) for stream in streams]

    before = count_confirms()
    for stream in newcomers:
        workload.publish(workload.queue, stream=stream, rate=5, window=10, patience=CONFIRM_TIMEOUT)
    with stage.timeline.waiting(f"clients to be served without {dead_proxy}"):
        return matches_in_time(
            count_confirms,
            lambda counts: all(now > then for now, then in zip(counts, before, strict=True)),
            what=f"a confirm for every publisher while {dead_proxy} is down",
            within=within,
        )


def _check_service(proxy: Balancer, within: Budget, *, is_served: bool, is_alone: bool) -> Verdict:
    """Check that clients were served. A failure carries the observed outage, so that an agreement can accept it."""
    name = "clients_are_served_without_the_proxy"
    down = f"while the host of {proxy} ({proxy.address}) was down"
    if is_served:
        return check(name, True, f"running and new clients were served {down}")

    if is_alone:
        remedy = "Add a second proxy, and share a VIP between the two or give clients both addresses"
    else:
        remedy = "Check that the other proxies reach the brokers, and that a majority of brokers runs on other hosts"
    reason = f"{proxy} is a single point of failure: clients were not served in {within} {down}"
    deviation = f"scenario: G13, measure: failover, seconds: {within.stated:g}"
    fix = f"{remedy}. To accept the risk, add a deviation to the agreement ({deviation})."
    verdict = check(name, False, reason, timed=not is_alone)
    # The outage lasted at least as long as it was watched, and none is allowed without a deviation.
    return replace(verdict, measured=within.seconds, budget=0, measure="failover", unit="s", fix=fix)


@pytest.mark.rmq_scenario(
    "G1",
    title="an idle client stays connected for 90 s",
    situation="client idle for 90 s",
    runs_with="end",
    traits=["idle_clients"],
)
@pytest.mark.rmq_on_servers
@experiment(seconds=1, faults=[], symptoms=[Symptom.IDLE_CLIENT])
def test_an_idle_client_survives_ninety_seconds(idle_clients, rmq_diagnose):
    """Clients that send only heartbeats through the entry point must stay connected for 90 s without a fault."""
    verdict = idle_clients.measure_survival(IDLE_FOR)
    judge(blame(verdict, rmq_diagnose(Symptom.IDLE_CLIENT)))


@pytest.mark.rmq_scenario(
    "G2",
    title="an unresponsive client is detected in time",
    situation="client unresponsive",
    runs_with="end",
    traits=["idle_clients"],
)
@pytest.mark.rmq_on_servers
@experiment(seconds=4, faults=[], symptoms=[Symptom.SILENT_CLIENT])
def test_a_client_that_falls_silent_is_noticed(idle_clients, rmq_budget, rmq_diagnose):
    """A client that keeps its socket open but sends nothing, not even heartbeats, must be disconnected in time."""
    verdict = idle_clients.measure_detection(rmq_budget.of(SILENT_CLIENT, "noticed"))
    judge(blame(verdict, rmq_diagnose(Symptom.SILENT_CLIENT)))


@pytest.mark.rmq_scenario(
    "G11",
    title="the declared definitions survive all faults of the run",
    situation="all faults healed (end of the run)",
    runs_with="end",
    traits=["after_faults", "every_shard", "no_fault"],
)
@pytest.mark.rmq_on_servers
@experiment(seconds=1, faults=[])
def test_declared_objects_remain_on_every_node_after_the_faults(resources, rmq_stack, rmq_diagnose):
    """After the faults, each node must see all its peers and have every permanent object in the definitions files."""
    faults = find_faults_since_build(rmq_stack.timeline.events)
    require(faults, "no fault has been injected into this stack; run this test after scenarios that inject one")
    judge_resources(resources, rmq_diagnose)


def find_faults_since_build(events: Sequence[Event]) -> list[Event]:
    """Return an event for each fault that has ended since the stack was last built."""
    build_times = [event.at for event in events if event.kind == EventKind.NOTE and event.subject == "stack"]
    built_at = max(build_times, default=0.0)
    return [event for event in events if event.kind == EventKind.FAULT_GONE and event.at > built_at]
