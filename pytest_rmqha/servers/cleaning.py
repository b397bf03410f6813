"""Removes what a run has created on the servers, at its end or after its death."""

from __future__ import annotations

import hashlib
import json
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_rmqha.backends.clients import run_owner
from pytest_rmqha.base import outputs
from pytest_rmqha.base.masking.keyed_digest import get_state_folder
from pytest_rmqha.base.waiting import await_match, matches_in_time, poll_until, seconds
from pytest_rmqha.errors import HarnessError, ToolFailed, UserInputError
from pytest_rmqha.importers.collected import require_collected
from pytest_rmqha.importers.collected_model import Collected
from pytest_rmqha.model.protocols import UnitState
from pytest_rmqha.results.model import ServerChange
from pytest_rmqha.servers.collect import survey
from pytest_rmqha.servers.collect.programs import RABBITMQ
from pytest_rmqha.servers.safety.own_objects import find_created, find_namesakes
from pytest_rmqha.servers.server import LIST_TIMERS, Server
from pytest_rmqha.servers.ssh.ssh import SshConnection

TRACES_SCRIPT = f"""\
set -e; nft list tables >/dev/null
{LIST_TIMERS} | sed 's/^/the timer /'
nft list tables | grep -o 'rmqha_[a-z]*' | sed 's/^/the nftables table /'
"""
"""Prints a line for each undo timer and nftables table of a run. It fails if nft cannot list the tables."""
STOPPED_WITHIN = seconds(180)
"""By default, systemd allows 90 s for ``ExecStop`` and 90 s more after SIGTERM, and then kills the program."""


def list_traces(servers: Sequence[Server]) -> list[str]:
    """Return what a run has left: rules, timers, stopped or frozen programs, users and virtual hosts."""
    traces = []
    for host_traces in survey.on_each(servers, _list_host_traces):
        traces += host_traces
    broker_connections = [server.ssh for server in servers if server.survey.broker]
    for facts in survey.on_each(broker_connections, survey.read_broker_facts):
        traces += find_created(facts).describe()
    return list(dict.fromkeys(traces))


def _list_host_traces(server: Server) -> list[str]:
    traces = server.ssh.must(TRACES_SCRIPT).splitlines()
    for program in server.survey.programs:
        status = server.read_unit(program)
        if status.is_stopping:
            traces.append(f"the unfinished stop of {program}")
        elif status.state != UnitState.RUNNING:
            traces.append(f"the stopped {program}")
        elif status.is_frozen:
            traces.append(f"the frozen {program}")
    return [f"{trace} on {server}" for trace in traces]


def is_same_cluster(facts: Mapping[str, Any], name: str, members: Collection[str]) -> bool:
    """Return whether a broker belongs to the cluster that was collected. An older folder has no ``members``.

    Without a cluster_name, each node reports its own name as the cluster's, with the domain of its host.
    """
    if members:
        return sorted(members) == sorted(facts["members"])
    reported_name = _get_cluster_name(facts)
    if reported_name == name:
        return True
    default_names = {_strip_domain(member) for member in facts["members"]}
    return _strip_domain(name) in default_names and _strip_domain(reported_name) in default_names


def _get_cluster_name(facts: Mapping[str, Any]) -> str:
    _node, cluster, *_versions = facts["identity"]
    return str(cluster)


def _strip_domain(name: str) -> str:
    return name.partition(".")[0].lower()


def remove_own_objects(brokers: Sequence[Server], cluster: str, members: Collection[str] = ()) -> None:
    """Delete the run's virtual hosts and users through the first broker that answers, as it may have just restarted."""

    def try_each_broker() -> bool:
        for server in brokers:
            try:
                facts = survey.read_broker_facts(server.ssh)
            except ToolFailed:
                continue
            if not is_same_cluster(facts, cluster, members):
                other = f"{_get_cluster_name(facts)} ({', '.join(facts['members'])})"
                raise HarnessError(f"{server} belongs to the cluster {other}, not {cluster}, so nothing was deleted")
            _delete_vhosts_and_users(server, facts)
            return True
        return False

    what = "a broker to delete the run's users and virtual hosts"
    await_match(try_each_broker, bool, what=what, within=seconds(120), every=2, error=ToolFailed, ignore=(ToolFailed,))


def _delete_vhosts_and_users(server: Server, facts: Mapping[str, Any]) -> None:
    """Delete what a run has created. The users come last, because one of them marks the virtual hosts."""
    created = find_created(facts)
    for vhost in created.vhosts:
        server.change(shlex.join(["rabbitmqctl", "delete_vhost", vhost]), within=60)
    for user in created.users:
        server.change(shlex.join(["rabbitmqctl", "delete_user", user]), within=60)


def list_namesakes(hosts: Sequence[survey.Survey]) -> list[str]:
    """Return the users and virtual hosts that are named like those of a run, but lack its mark."""
    namesakes = []
    for host in hosts:
        if host.broker:
            namesakes += find_namesakes(host.broker).describe()
    return list(dict.fromkeys(namesakes))


def await_stops(servers: Sequence[Server]) -> None:
    """Give the units the time to end a stop that hangs. The audit reports any that does not end."""

    def have_ended() -> bool:
        statuses = [server.read_unit(program) for server in servers for program in server.survey.programs]
        return not any(status.is_stopping for status in statuses)

    matches_in_time(have_ended, bool, what="systemd to end a stop that hangs", within=STOPPED_WITHIN, every=2)


def audit(servers: Sequence[Server]) -> list[str]:
    """Return the traces of a run that do not disappear soon, or why that is unknown. A broker may still be booting."""

    def read_traces() -> list[str]:
        try:
            return list_traces(servers)
        except UserInputError as error:
            cause = " ".join(str(error.got).split())
            return [f"the audit could not be completed: {cause}"]

    what = "the audit of the servers"
    return poll_until(read_traces, lambda traces: not traces, what=what, within=seconds(60), every=2)


def get_marker(folder: Path) -> Path:
    """Return the file by which ``rmqha clean`` finds a run on this folder's servers that has not cleaned up."""
    folder_id = hashlib.sha256(bytes(folder)).hexdigest()[:16]
    return get_state_folder() / f"servers-{folder_id}.json"


def mark(folder: Path, run: str, ssh_config: Path | None = None) -> None:
    """Record that this process is testing the folder's servers."""
    labels = {**run_owner.build_owner_labels(run), "folder": str(folder), "ssh_config": str(ssh_config or "")}
    outputs.write_file(get_marker(folder), json.dumps(labels))


def _read_marked_ssh_config(folder: Path) -> str:
    """Return the --ssh-config of the run that left the marker, without which its hosts may be out of reach."""
    marker = get_marker(folder)
    if not marker.is_file():
        return ""
    labels = json.loads(marker.read_text())
    return str(labels.get("ssh_config", ""))


def list_marked(*, alive: bool) -> Iterator[Path]:
    """Yield the marked folders whose run is still alive, or those whose run has died."""
    marker_folder = get_marker(Path()).parent
    for marker in sorted(marker_folder.glob("servers-*.json")):
        labels = json.loads(marker.read_text())
        if run_owner.owner_is_alive(labels) == alive:
            yield Path(labels["folder"])


def clean(folder: Path, say: Callable[[str], None], ssh_config: Path | None = None) -> bool:
    """Undo the faults of a dead run and delete its objects. Return whether the audit then finds nothing."""
    if folder in list_marked(alive=True):
        raise UserInputError("--servers", f"{folder}, which a run is testing", "no running test", "stop that run first")
    if not folder.is_dir():
        get_marker(folder).unlink(missing_ok=True)
        say(f"{folder} no longer exists: collect its servers again, and run rmqha clean --servers DIR")
        return False

    record = require_collected(folder)
    changes: list[ServerChange] = []
    config = str(ssh_config or _read_marked_ssh_config(folder) or record.ssh_config)
    with survey.connect(record.hosts.values(), config) as connections:
        try:
            _undo_run(record, connections, changes)
            surveys = _await_programs(record, connections)
            traces = audit([Server(host, changes) for host in surveys])
            for namesake in list_namesakes(surveys):
                say(f"kept {namesake}, which lacks the mark of a run")
        except HarnessError as error:
            traces = [str(error)]
        finally:
            for change in changes:
                say(f"on {change.host}: {change.command}")

    outcome = "; ".join(traces) or "nothing of a run is left"
    say(f"the servers of {folder}: {outcome}")
    if not traces:
        get_marker(folder).unlink(missing_ok=True)
    return not traces


def _undo_run(record: Collected, connections: Sequence[SshConnection], changes: list[ServerChange]) -> None:
    """End the faults on every host, and then delete the run's users and virtual hosts."""
    servers = []
    brokers = []
    for ssh, (name, host) in zip(connections, record.hosts.items(), strict=True):
        server = Server(survey.Survey(ssh, name), changes)
        servers.append(server)
        if RABBITMQ in host.versions:
            brokers.append(server)
    survey.on_each(servers, Server.undo_all)
    remove_own_objects(brokers, record.cluster, record.members)


def _await_programs(record: Collected, connections: Sequence[SshConnection]) -> list[survey.Survey]:
    """Wait until every program that was collected runs again, and return the surveys of the hosts."""

    def survey_hosts() -> list[survey.Survey]:
        surveys = survey.on_each(connections, survey.survey_host)
        for live, collected in zip(surveys, record.hosts.values(), strict=True):
            stopped = sorted(collected.versions.keys() - live.versions.keys() - {"erlang"})
            if stopped:
                programs = " and ".join(stopped)
                remedy = f"Repair and start {programs}, and then repeat this command"
                raise ToolFailed(f"{live.name} does not run {programs}. {remedy}")
        return surveys

    errors = (ToolFailed, UserInputError)
    return await_match(survey_hosts, bool, what="every program to run", within=seconds(120), every=2, ignore=errors)
