"""Decides, by reading only, whether a run may touch the servers: they must be the confirmed cluster, healthy and unused."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.backends.servers import firewall
from pytest_rmqha.backends.servers import server as actions
from pytest_rmqha.backends.servers.own_objects import is_own_user
from pytest_rmqha.backends.servers.server import Server
from pytest_rmqha.backends.servers.services import StatisticsSocket
from pytest_rmqha.backends.servers.survey import HAPROXY, KEEPALIVED, RABBITMQ, on_each, read_broker_facts
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.topology import Topology
from pytest_rmqha.waiting import with_grace

TRACES_SCRIPT = f"""\
{actions.LIST_TIMERS} | sed 's/^/the timer /'
nft list tables | grep -o 'rmqha_[a-z]*' | sed 's/^/the nftables table /'
ps -eo state=,comm= | awk '$1 == "T" && $2 ~ /^(beam.smp|haproxy|keepalived)$/ {{print "the frozen process " $2}}'
"""


def list_traces(servers: Sequence[Server]) -> list[str]:
    """Return what a run has left: rules, timers, stopped or frozen programs, users and virtual hosts."""

    def inspect(server: Server) -> list[str]:
        found = server.ssh.must(f"set -e; nft list tables >/dev/null; {TRACES_SCRIPT}").splitlines()
        found += [f"the stopped {one}" for one in server.survey.programs if server.read_unit(one)[0] != "running"]
        return [f"{trace} on {server}" for trace in found]

    found = [trace for traces in on_each(servers, inspect) for trace in traces]
    for facts in on_each([server.ssh for server in servers if server.survey.broker], read_broker_facts):
        found += [f"the user {user}" for user in facts["users"] if is_own_user(user)]
        found += [f"the virtual host {vhost}" for vhost in facts["vhosts"] if vhost.startswith(VHOST_PREFIX)]
    return list(dict.fromkeys(found))


def require_consent(servers: Mapping[str, Server], topology: Topology, settings: Settings) -> None:
    """Raise UserInputError unless the run may begin. ``servers`` are keyed by service."""
    hosts = list(dict.fromkeys(servers.values()))
    brokers = [server.survey for server in hosts if server.survey.broker]
    cluster, folder = brokers[0].cluster, shlex.quote(str(settings.servers))
    if settings.confirm not in (None, cluster):
        remedy = f"check that the hosts in {folder} are the ones that you mean. Nothing was changed"
        raise UserInputError("--confirm", repr(settings.confirm), f"the name of their cluster, {cluster!r}", remedy)
    if traces := list_traces(hosts):
        remedy = f"wait for the other run, or run: rmqha clean --servers {folder}"
        raise UserInputError("servers", format_list(traces, 5), "no trace of another run", remedy)
    if problems := [*_find_problems(servers, topology)]:
        raise UserInputError("servers", "; ".join(problems), "a healthy stack", "repair it. Nothing was changed")
    if (
        clients := Counter(one for broker in brokers for one in broker.broker["clients"])
    ) and not settings.allow_clients:
        got = f"other clients: {format_list([f'{name} ({count})' for name, count in clients.items()], 5)}"
        remedy = "stop them, or add --allow-clients for the faults of one member at a time. Nothing was changed"
        raise UserInputError("servers", got, "a cluster without other clients", remedy)
    if settings.confirm is None:
        plan = "\n".join(line for server in hosts for line in _list_commands(server, topology))
        remedy = f"""read what the run would do. So far it has only read.

{plan}

The run adds users and virtual hosts whose names begin with rmqha, through rabbitmqctl eval and the management API, and
deletes them with rabbitmqctl delete_user and delete_vhost. Before each fault it arms a timer on the host that undoes it:
  {actions.ARM.format(timer=f"{actions.TIMER}-FAULT", seconds=round(with_grace(actions.UNDO_AFTER).seconds), undo="COMMAND")}
  {actions.DISARM.format(timer=f"{actions.TIMER}-FAULT")}
Each host is rebooted, and no timer can undo a reboot: a host that does not come back needs its console.
Add --confirm {shlex.quote(cluster)} to go ahead"""
        raise UserInputError("consent", "no --confirm", "the name of the cluster", remedy)


def _find_problems(servers: Mapping[str, Server], topology: Topology) -> Iterator[str]:
    for spec in topology.brokers:
        facts = servers[spec.service].survey.broker
        yield from (f"{spec.service} does not see {node}" for node in facts["members"] if node not in facts["running"])
        yield from (f"{spec.service} is partitioned from {node}" for node in facts["partitions"])
        yield from [f"{spec.service} sees a resource alarm"] * bool(facts["alarms"])
    balancers = [servers[spec.service] for spec in topology.balancers]
    pages = on_each([StatisticsSocket(server) for server in balancers], lambda page: (page.states(), page.addresses()))
    for server, (states, addresses) in zip(balancers, pages, strict=True):
        own = (
            name for name, at in addresses.items() if at.rpartition(":")[0] in (one.address for one in topology.brokers)
        )
        yield from (f"{server} reports {name} as DOWN" for name in own if states.get(name) == "DOWN")
    holders = [str(server) for server in balancers if topology.vip in server.survey.addresses]
    if topology.vip and len(holders) != 1:
        yield f"the VIP {topology.vip} is held by {' and '.join(holders) or 'no host'}"


def _list_commands(server: Server, topology: Topology) -> Iterator[str]:
    commands = []
    for program in server.survey.programs:
        templates = (
            actions.CRASH,
            actions.STOP,
            actions.START,
            *(actions.FREEZE, actions.THAW) * (program != KEEPALIVED),
        )
        commands += [server.format(template, program) for template in templates]
    tables = {}
    if RABBITMQ in server.survey.programs:
        peers = [broker.address for broker in topology.brokers if broker.address not in server.survey.addresses]
        tables[firewall.LINKS] = f"ip daddr PEER tcp dport {firewall.PORTS} counter drop (or reject, and the replies)"
        commands += [firewall.CLOSE.format(address=peer) for peer in peers]
    if {HAPROXY, KEEPALIVED} <= server.survey.programs.keys():
        tables[firewall.FILTER] = "meta l4proto 112 counter drop (and the same for input)"
        tables[firewall.COUNTER] = "ip protocol 112 @th,8,8 ROUTER counter accept (for input instead, and also 51)"
    for table, rule in tables.items():
        commands += [
            firewall.render_table(table, [("output", rule)], server.ssh.port),
            firewall.DELETE.format(table=table),
        ]
    yield f"on {server} ({server.ssh}):"
    yield from (f"  {command}" for command in (*commands, actions.REBOOT))
