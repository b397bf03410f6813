"""Runs each program's own checker on each member's files, in short-lived containers of the run's own images.

Nothing of the stack is started. Members with the same files and surroundings are looked at once. The files stand at the paths
where they will stand, beside stand-ins for the secrets of a run, in a container like the member's (``twin``).
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from pytest_rmqha.adapters import endpoint, own_container
from pytest_rmqha.adapters.engine import RUN_LABEL, TROUBLE
from pytest_rmqha.config.keepalived.parser import read as read_keepalived
from pytest_rmqha.config.lint.checker_output import broker_said, haproxy_said, keepalived_said
from pytest_rmqha.config.lint.consistency import across
from pytest_rmqha.config.lint.image_files import files_said, missing_paths, script_said, with_carriage_returns
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import UNCHECKED, Finding
from pytest_rmqha.stack.member_setup import Member, Twin, hosts_file
from pytest_rmqha.stack.preflight_script import CHECKS, MARK, script, sections, to_put
from pytest_rmqha.topology import Topology


def owner_labels(run: str) -> dict[str, str]:
    """The labels by which ``leftovers`` finds what a dead run left."""
    return {
        RUN_LABEL: run,
        **own_container.owner_labels(),
        "rmqha.started": f"{time.time():.0f}",
    }


def preflight(
    topology: Topology,
    images: Mapping[str, str],
    files: Mapping[str, Files],
    labels: Mapping[str, str],
    line: str,
    client: Any = None,
    imported: ConfigFile | None = None,
) -> list[Finding]:
    """Every finding about every member's files, one after the other. ``files``: service -> its files; ``images``: role -> tag;
    ``imported``: the queues that are imported once the cluster has formed.

    Never raises for what the engine or a checker fails at: that is a finding of its own, "not checked".
    """
    client = client or endpoint.connect(timeout=60)
    hosts = hosts_file(topology, files)
    found: list[Finding] = []
    seen: set[object] = set()
    for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
        for member in members:
            its = files[member.service]
            if (same := _alike(role, member, its)) in seen:
                continue
            seen.add(same)
            address = f"{member.address}/{topology.subnet.partition('/')[2]}"
            known = hosts + "".join(f"{its_address} {name}\n" for name, its_address in member.hosts)
            twin = Twin(client, member, images[role], labels, {"RMQHA_ADDRESS": address, "RMQHA_HOSTS": known})
            try:
                output, certificates = twin.says(script(role, its), to_put(role, its), its)
            except TROUBLE as error:
                found.append(Finding(member.service, 0, UNCHECKED, f"the engine: {str(error)[:300]}", "docker"))
            else:
                found += [*read(role, member.service, output, its), *(one.finding for one in certificates)]
    brokers = {m.service: files[m.service] for m in topology.brokers}
    balancers = {m.service: files[m.service] for m in topology.balancers}
    addresses = {m.service: m.address for m in topology.balancers}
    named = {m.service: m.hostname for m in topology.balancers}
    by_hand = topology.is_joined_by_hand
    said = across(brokers, balancers, addresses, line, named, topology.vip or "", imported, by_hand)
    return [*dict.fromkeys(found), *said]


def _alike(role: str, member: Member, files: Files) -> object:
    """The same of two members whose checks would say the same."""
    # keepalived compares ``@host`` with the host's name, and others may name it as a variable
    taken = tuple(line.text for line in read_keepalived(files, member.hostname.partition(".")[0]).lines)
    host = member.hostname if any(b"HOSTNAME" in file.content for file in files) else ""
    stand = tuple(sorted((f.target, f.mode, f.sha256, str(f.origin)) for f in files))
    return role, getattr(member, "nofile", None), host, member.environment, member.mounts, member.hosts, taken, stand


def read(role: str, member: str, output: str, files: Files) -> list[Finding]:
    """The findings in what the script said; files in the container become the files that the user has."""
    parts, found = sections(output), list[Finding]()
    for name in CHECKS[role]:
        code, said = parts.get(name, (None, ""))
        rows = [line.split("\t")[1:] for line in said.splitlines() if line.startswith(f"{MARK}\t")]
        if code is None or code >= 126 or (name == "broker" and code != 0):
            last = said.strip().splitlines()[-1:] or ["it said nothing"]
            how = "did not end" if code is None else f"ended with {code}"
            found.append(Finding(member, 0, UNCHECKED, f"the check {name} {how}: {last[0][:200]}", name))
        if code is None or name == "paths":
            found += missing_paths(files, {row[1]: row[0] for row in rows if len(row) == 2})
        elif name == "scripts":
            found += script_said(said) + with_carriage_returns(files)
        elif name == "files":
            found += files_said(said.strip(), files)
        elif name == "broker":
            found += broker_said(rows, files)
        elif code < 126:
            version = parts.get("version", (0, ""))[1]
            found += haproxy_said(code, said) if name == "haproxy" else keepalived_said(code, said, version)
    places = {f.target: f for f in files}
    return [_at_home(finding, places) for finding in found]


def _at_home(finding: Finding, places: Mapping[str, ConfigFile]) -> Finding:
    ending = f"/{finding.file.lstrip('/')}"  # keepalived may name an included file by a relative path
    its = places.get(finding.file) or next(
        (f for at, f in places.items() if finding.line and at.endswith(ending)), None
    )
    if its is None:
        return finding
    return Finding(str(its.origin), finding.line, finding.severity, finding.text, finding.source)
