"""Removes what a run has created on the servers, at its end or after its death."""

from __future__ import annotations

import hashlib
import json
import os
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_rmqha.adapters import run_owner
from pytest_rmqha.backends.servers import survey
from pytest_rmqha.backends.servers.own_objects import is_own_user
from pytest_rmqha.backends.servers.server import LIST_TIMERS, Server
from pytest_rmqha.config.deployment.collected import require_collected
from pytest_rmqha.errors import HarnessError, ToolFailed, UserInputError
from pytest_rmqha.results.model import ServerChange
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.waiting import await_match, poll_until, seconds

TRACES_SCRIPT = f"""\
set -e; nft list tables >/dev/null
{LIST_TIMERS} | sed 's/^/the timer /'
nft list tables | grep -o 'rmqha_[a-z]*' | sed 's/^/the nftables table /'
"""


def list_traces(servers: Sequence[Server]) -> list[str]:
    """Return what a run has left: rules, timers, stopped or frozen programs, users and virtual hosts."""
    traces = [trace for on_host in survey.on_each(servers, _list_host_traces) for trace in on_host]
    for facts in survey.on_each([server.ssh for server in servers if server.survey.broker], survey.read_broker_facts):
        traces += [f"the user {user}" for user in facts["users"] if is_own_user(user)]
        traces += [f"the virtual host {vhost}" for vhost in facts["vhosts"] if vhost.startswith(VHOST_PREFIX)]
    return list(dict.fromkeys(traces))


def _list_host_traces(server: Server) -> list[str]:
    traces = server.ssh.must(TRACES_SCRIPT).splitlines()
    for program in server.survey.programs:
        status = server.read_unit(program)
        if status.state != "running":
            traces.append(f"the stopped {program}")
        elif status.is_frozen:
            traces.append(f"the frozen {program}")
    return [f"{trace} on {server}" for trace in traces]


def is_same_cluster(facts: Mapping[str, Any], name: str, members: Collection[str]) -> bool:
    """Return whether a broker belongs to the cluster that was collected. An older folder has no ``members``.

    Without a cluster_name, each node reports its own name as the cluster's, with the domain of its host.
    """
    if members and sorted(members) != sorted(facts["members"]):
        return False
    default_names = {member.partition(".")[0].lower() for member in facts["members"]}
    reported = facts["identity"][1]
    is_unnamed = {name.partition(".")[0].lower(), reported.partition(".")[0].lower()} <= default_names
    return bool(members) or reported == name or is_unnamed


def remove_own_objects(brokers: Sequence[Server], cluster: str, members: Collection[str] = ()) -> None:
    """Delete the run's virtual hosts and users through the first broker that answers, as it may have just restarted."""

    def remove() -> bool:
        for server in brokers:
            try:
                facts = survey.read_broker_facts(server.ssh)
            except ToolFailed:
                continue
            if not is_same_cluster(facts, cluster, members):
                other = f"{facts['identity'][1]} ({', '.join(facts['members'])})"
                raise HarnessError(f"{server} belongs to the cluster {other}, not {cluster}, so nothing was deleted")
            for vhost in facts["vhosts"]:
                if vhost.startswith(VHOST_PREFIX):
                    server.change(shlex.join(["rabbitmqctl", "delete_vhost", vhost]), within=60)
            for user in filter(is_own_user, facts["users"]):
                server.change(shlex.join(["rabbitmqctl", "delete_user", user]), within=60)
            return True
        return False

    what = "a broker to delete the run's users and virtual hosts"
    await_match(remove, bool, what=what, within=seconds(120), every=2, error=ToolFailed, ignore=(ToolFailed,))


def audit(servers: Sequence[Server]) -> list[str]:
    """Return the traces of a run that do not disappear soon, or why that is unknown. A broker may still be booting."""

    def look() -> list[str]:
        try:
            return list_traces(servers)
        except UserInputError as error:
            return [f"the audit could not be completed: {' '.join(str(error.got).split())}"]

    return poll_until(look, lambda found: not found, what="the audit of the servers", within=seconds(60), every=2)


def get_marker(folder: Path) -> Path:
    """Return the file by which ``rmqha clean`` finds a run on this folder's servers that has not cleaned up."""
    state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state") / "rmqha"
    return state / f"servers-{hashlib.sha256(bytes(folder)).hexdigest()[:16]}.json"


def mark(folder: Path, run: str, ssh_config: Path | None = None) -> None:
    get_marker(folder).parent.mkdir(parents=True, exist_ok=True)
    labels = {**run_owner.build_owner_labels(run), "folder": str(folder), "ssh_config": str(ssh_config or "")}
    get_marker(folder).write_text(json.dumps(labels))


def _read_marked_ssh_config(folder: Path) -> str:
    """Return the --ssh-config of the run that left the marker, without which its hosts may be out of reach."""
    marker = get_marker(folder)
    return str(json.loads(marker.read_text()).get("ssh_config", "")) if marker.is_file() else ""


def list_marked(*, alive: bool) -> Iterator[Path]:
    for marker in sorted(get_marker(Path()).parent.glob("servers-*.json")):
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
    record, changes = require_collected(folder), list[ServerChange]()
    config = str(ssh_config or _read_marked_ssh_config(folder) or record.ssh_config)
    with survey.connect(record.hosts.values(), config) as connections:
        known = zip(connections, record.hosts.items(), strict=True)
        hosts = {Server(survey.Survey(ssh, name), changes): host for ssh, (name, host) in known}

        def look_again() -> list[Server]:
            """A survey finds only what is running, so compare it with what was collected."""
            surveys = survey.on_each(connections, survey.survey_host)
            for found, host in zip(surveys, hosts.values(), strict=True):
                if stopped := host.versions.keys() - found.versions.keys() - {"erlang"}:
                    raise ToolFailed(f"{' and '.join(sorted(stopped))} is not running on {found.name}")
            return [Server(found, changes) for found in surveys]

        try:
            survey.on_each([*hosts], Server.undo_all)
            brokers = [server for server, host in hosts.items() if survey.RABBITMQ in host.versions]
            remove_own_objects(brokers, record.cluster, record.members)
            what, errors = "every program to run", (ToolFailed, UserInputError)
            traces = audit(await_match(look_again, bool, what=what, within=seconds(120), every=2, ignore=errors))
        except HarnessError as error:
            traces = [str(error)]
        finally:
            for change in changes:
                say(f"on {change.host}: {change.command}")
    say(f"the servers of {folder}: " + ("; ".join(traces) or "nothing of a run is left"))
    if not traces:
        get_marker(folder).unlink(missing_ok=True)
    return not traces
