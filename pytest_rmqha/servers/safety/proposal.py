"""Formats what a run would do: a summary that an operator can approve, and then the commands for each host."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.base.waiting import with_grace
from pytest_rmqha.errors import ConsentRequired
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.servers import firewall
from pytest_rmqha.servers import server as actions
from pytest_rmqha.servers.collect.programs import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.servers.safety.consent import Inspection
from pytest_rmqha.servers.safety.policy import FaultPolicy
from pytest_rmqha.servers.safety.room import describe_backlog
from pytest_rmqha.servers.server import Server
from pytest_rmqha.stack.advertisements import match_advertisements

FAULTS = {
    FaultKind.BROKER: "kill, stop and freeze RabbitMQ",
    FaultKind.LINKS: "cut the links between brokers",
    FaultKind.HAPROXY: "kill and freeze HAProxy",
    FaultKind.KEEPALIVED: "kill and stop keepalived",
    FaultKind.VRRP: "drop the advertisements of the stack's VIP",
    FaultKind.REBOOT: "REBOOT",
}
PROGRAMS = {FaultKind.BROKER: RABBITMQ, FaultKind.HAPROXY: HAPROXY, FaultKind.KEEPALIVED: KEEPALIVED}
REBOOT_WARNING = (
    "No timer can undo a reboot: a host that does not come back needs its console. --no-reboot declines it."
)


def propose(inspection: Inspection) -> ConsentRequired:
    """Return the exception that ends a dry run. It carries the summary and the commands."""
    permitted = {host: _list_permitted(inspection.policy, host) for host in inspection.hosts}
    summary = "\n".join(_describe_run(inspection, permitted))
    details = "\n".join(_describe_commands(inspection, permitted))
    return ConsentRequired(summary, details)


def _describe_run(inspection: Inspection, permitted: Mapping[Server, Sequence[FaultKind]]) -> Iterator[str]:
    hosts = inspection.hosts
    yield f"Dry run for the cluster {inspection.cluster}. Nothing was changed."
    yield "This command has been tested only on containers that imitate servers. Try it on a staging cluster first."
    yield ""

    yield f"{format_count(len(hosts), 'host')}:"
    for host in hosts:
        yield f"  {host}: {_describe_programs(host)}"
    yield f"  The load client runs on {inspection.load_host.ssh}."
    yield from _describe_vip(inspection.policy)
    yield f"  In the run's own virtual hosts, {describe_backlog(inspection.load)}."
    yield ""

    yield "Faults:"
    yield from _describe_faults(inspection.policy, hosts)
    if any(FaultKind.REBOOT in kinds for kinds in permitted.values()):
        yield f"  {REBOOT_WARNING}"
    yield ""

    yield from _describe_footprint(inspection.policy, hosts)
    for address in inspection.unexplained:
        yield f"  No file explains {address}, so the run cannot be SAFE."


def _describe_vip(policy: FaultPolicy) -> Iterator[str]:
    if not policy.topology.vip:
        return
    all_routers = [policy.readers[balancer].read_routers() for balancer in policy.balancers]
    instances = " and ".join(sorted({routers.own.name for routers in all_routers if routers}))
    yield f"  The stack's VIP is {policy.topology.vip}, of the VRRP instance {instances}."


def _describe_commands(inspection: Inspection, permitted: Mapping[Server, Sequence[FaultKind]]) -> list[str]:
    request = f"Add --confirm {shlex.quote(inspection.cluster)} to go ahead."
    lines = [request, "", *_describe_common_commands()]
    for host, kinds in permitted.items():
        lines.append(f"on {host} ({host.ssh}):")
        commands = list(_list_commands(inspection, host, kinds))
        lines += [f"  {command}" for command in commands]
        if not commands:
            lines.append("  no fault")
    return [*lines, "", request]


def _list_permitted(policy: FaultPolicy, host: Server) -> list[FaultKind]:
    kinds = [kind for kind in FAULTS if kind in policy.footprints[host]]
    return [kind for kind in kinds if not policy.explain_refusal([kind], [host])]


def _describe_programs(host: Server) -> str:
    survey = host.survey
    return ", ".join(f"{name} {survey.versions[name]} in {program.unit}" for name, program in survey.programs.items())


def _describe_faults(policy: FaultPolicy, hosts: Sequence[Server]) -> Iterator[str]:
    for kind, fault in FAULTS.items():
        by_refusal: dict[str, list[str]] = {}
        for host in hosts:
            if kind in policy.footprints[host]:
                refusal = policy.explain_refusal([kind], [host])
                by_refusal.setdefault(refusal, []).append(str(host))
        for refusal, names in sorted(by_refusal.items()):
            yield _format_fault(f"{fault}: {', '.join(names)}", refusal)
    if len(policy.brokers) > 1:
        refusal = policy.explain_refusal([FaultKind.BROKER], policy.brokers)
        yield _format_fault("stop and kill all brokers together, which is a total outage", refusal)


def _format_fault(fault: str, refusal: str) -> str:
    if refusal:
        return f"  LEFT OUT, so the run is INCOMPLETE: {fault}\n      {refusal}"
    return f"  {fault}"


def _describe_footprint(policy: FaultPolicy, hosts: Sequence[Server]) -> Iterator[str]:
    places: dict[str, list[str]] = {}
    descriptions: dict[str, list[str]] = {}
    for host in hosts:
        for affected in policy.list_affected([FaultKind.REBOOT], [host]):
            places.setdefault(affected.name, []).append(str(host))
            descriptions.setdefault(affected.name, []).append(affected.description)
    for affected in policy.list_affected([FaultKind.REBOOT], hosts):
        if affected.name not in places:  # it is lost only when all brokers are down
            places[affected.name] = ["the cluster"]
            descriptions[affected.name] = [affected.description]
    if not places:
        yield "Footprint: the faults reach nothing outside the stack."
        return
    yield "Footprint outside the stack:"
    for name in sorted(places):
        consent = "agreed" if name in policy.agreed else "spared"
        host_names = ", ".join(dict.fromkeys(places[name]))
        description = ", ".join(dict.fromkeys(descriptions[name]))
        yield f"  {name} on {host_names} ({description}): {consent}"
    if places.keys() - policy.agreed:
        yield f"  To interrupt all of these too, add --also-affect {','.join(sorted(places))}"


def _describe_common_commands() -> list[str]:
    timer = f"{actions.TIMER}-FAULT"
    seconds = round(with_grace(actions.UNDO_AFTER).seconds)
    return [
        "Commands",
        (
            "The run adds users and virtual hosts whose names begin with rmqha, "
            "through rabbitmqctl eval and the management"
        ),
        "API, and deletes them with rabbitmqctl delete_user and delete_vhost. Before each fault it arms a timer on the",
        "host that undoes it:",
        f"  {actions.ARM.format(timer=timer, seconds=seconds, undo='COMMAND')}",
        f"  {actions.DISARM.format(timer=timer)}",
    ]


def _list_commands(inspection: Inspection, host: Server, kinds: Sequence[FaultKind]) -> Iterator[str]:
    """Yield the commands that inject and heal these kinds of fault on the host."""
    for kind, program in PROGRAMS.items():
        if kind in kinds:
            templates = [actions.CRASH, actions.STOP]
            if program != KEEPALIVED:
                templates += [actions.FREEZE, actions.THAW]
            yield from (host.format(template, program) for template in templates)
            host.note_dependents(program)
            yield host.format_start(program)
    if FaultKind.LINKS in kinds:
        yield from _list_link_commands(inspection, host)
    advertisements = match_advertisements(inspection.router_id)
    if FaultKind.VRRP in kinds:
        rules = [f"{match} counter drop" for match in advertisements]
        yield from _list_table_commands(host, firewall.FILTER, "output", rules, "and the same for input")
    if FaultKind.KEEPALIVED in kinds:
        rules = [f"{match} counter accept" for match in advertisements]
        yield from _list_table_commands(host, firewall.COUNTER, "input", rules, "only counts")
    if FaultKind.REBOOT in kinds:
        yield actions.REBOOT


def _list_link_commands(inspection: Inspection, host: Server) -> Iterator[str]:
    paths = []
    for peer, address in inspection.brokers.items():
        if peer is not host:
            paths.append(firewall.make_path(host, peer, address))
    rules = [f"ip daddr {path.address} tcp dport {path.ports} counter drop" for path in paths]
    yield from _list_table_commands(host, firewall.LINKS, "output", rules, "or reject, and the same for replies")
    for path in paths:
        yield path.close_command


def _list_table_commands(host: Server, table: str, hook: str, rules: Sequence[str], remark: str) -> Iterator[str]:
    command = firewall.render_table(table, [(hook, rule) for rule in rules], host.ssh.port)
    yield f"{command}  # {remark}"
    yield firewall.DELETE.format(table=table)
