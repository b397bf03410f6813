"""Runs each program's own configuration check on each member's files, before the stack starts.

Each check runs in a short-lived container that mirrors the member, with placeholder secrets. Identical members are
checked once.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_rmqha.adapters import endpoint
from pytest_rmqha.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.config.keepalived.parser import read as read_keepalived
from pytest_rmqha.config.lint.checker_output import parse_broker_output, parse_haproxy_output, parse_keepalived_output
from pytest_rmqha.config.lint.consistency import check_stack
from pytest_rmqha.config.lint.image_files import check_file_limit, check_paths, check_shebangs, parse_shell_output
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.config_file import ConfigFile, find_file
from pytest_rmqha.config.source.findings import UNCHECKED, Finding
from pytest_rmqha.stack.member_setup import Member, PreflightContainer, hosts_file
from pytest_rmqha.stack.preflight_script import CHECKS, MARK, list_files, script, sections
from pytest_rmqha.topology import HAPROXY, Topology
from pytest_rmqha.waiting import truncate


def preflight(
    topology: Topology,
    images: Mapping[str, str],
    files: Mapping[str, Files],
    labels: Mapping[str, str],
    line: str,
    client: Any = None,
    imported: ConfigFile | None = None,
) -> list[Finding]:
    """Return the findings for all members. A check that cannot run yields a "not checked" finding, not an error.

    ``files`` is keyed by service and ``images`` by role, or by service for a built image. ``imported`` is imported once the cluster has formed.
    """
    client = client or endpoint.connect(timeout=60)
    hosts = hosts_file(topology, files)
    found: list[Finding] = []
    seen: set[object] = set()
    for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
        for member in members:
            own_files = files[member.service]
            if getattr(member, "program", HAPROXY) != HAPROXY:
                continue
            if (key := _identity(role, member, own_files)) in seen:
                continue
            seen.add(key)
            address = f"{member.address}/{topology.subnet.partition('/')[2]}"
            known = hosts + "".join(f"{ip} {name}\n" for name, ip in member.hosts)
            interface = next(host.interface for host in topology.hosts if host.address == member.address)
            variables = {"RMQHA_ADDRESS": address, "RMQHA_INTERFACE": interface, "RMQHA_HOSTS": known}
            container = PreflightContainer(client, member, images.get(member.service, images[role]), labels, variables)
            try:
                output, certificates = container.run(script(role, own_files), list_files(role, own_files), own_files)
            except ENGINE_ERRORS as error:
                found.append(
                    Finding(member.service, 0, UNCHECKED, f"Docker failed: {truncate(str(error), 300)}", "docker")
                )
            else:
                found += [*read(role, member.service, output, own_files), *(one.finding for one in certificates)]
    return [*dict.fromkeys(found), *check_stack(topology, files, line, imported)]


def _identity(role: str, member: Member, files: Files) -> object:
    """Return a key that is equal for two members whose checks would give the same result."""
    # keepalived compares ``@host`` with the host name, and other files may use it as a variable.
    active_lines = tuple(line.text for line in read_keepalived(files, member.hostname.partition(".")[0]).lines)
    host = member.hostname if any(b"HOSTNAME" in file.content for file in files) else ""
    digests = tuple(sorted((f.target, f.mode, f.sha256, str(f.origin)) for f in files))
    return (
        role,
        getattr(member, "nofile", None),
        host,
        member.environment,
        member.mounts,
        member.hosts,
        active_lines,
        digests,
    )


def read(role: str, member: str, output: str, files: Files) -> list[Finding]:
    """Parse the script's output into findings, located in the user's files rather than in the container."""
    parts, found = sections(output), list[Finding]()
    for name in CHECKS[role]:
        if name == "keepalived" and find_file(files, "keepalived.conf") is None:
            continue
        code, text = parts.get(name, (None, ""))
        rows = [line.split("\t")[1:] for line in text.splitlines() if line.startswith(f"{MARK}\t")]
        if code is None or code >= 126 or (name == "broker" and code != 0):
            last = text.strip().splitlines()[-1:] or ["no output"]
            outcome = "did not finish" if code is None else f"exited with code {code}"
            found.append(Finding(member, 0, UNCHECKED, f"the {name} check {outcome}: {truncate(last[0], 200)}", name))
        if code is None or name == "paths":
            found += check_paths(files, {row[1]: row[0] for row in rows if len(row) == 2})
        elif name == "scripts":
            found += parse_shell_output(text) + check_shebangs(files)
        elif name == "files":
            found += check_file_limit(text.strip(), files)
        elif name == "broker":
            found += parse_broker_output(rows, files)
        elif code < 126:
            version = parts.get("version", (0, ""))[1]
            found += (
                parse_haproxy_output(code, text) if name == "haproxy" else parse_keepalived_output(code, text, version)
            )
    places = {f.target: f for f in files}
    return [_relocate(finding, places) for finding in found]


def _relocate(finding: Finding, places: Mapping[str, ConfigFile]) -> Finding:
    ending = f"/{finding.file.lstrip('/')}"  # keepalived may name an included file by a relative path
    by_suffix = (file for path, file in places.items() if finding.line and path.endswith(ending))
    file = places.get(finding.file) or next(by_suffix, None)
    if file is None:
        return finding
    return Finding(str(file.origin), finding.line, finding.severity, finding.text, finding.source)
