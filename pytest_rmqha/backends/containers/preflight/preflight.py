"""Runs each program's own configuration check on each member's files, before the stack starts.

Each check runs in a short-lived container that mirrors the member, with placeholder secrets. Identical members are
checked once.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Hashable, Iterator, Mapping
from dataclasses import replace
from enum import StrEnum
from typing import Any, NamedTuple

from pytest_rmqha.backends.containers.differences.balancer_copy import list_changes
from pytest_rmqha.backends.containers.differences.unset_variables import excuse_error
from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.members.member_setup import Member, PreflightContainer, hosts_file
from pytest_rmqha.backends.containers.preflight.scripts import (
    BALANCER,
    BROKER,
    DEFINE_CHECK_PATHS,
    DEFINE_CHECK_SYNTAX,
    DEFINE_STEP,
    ESCRIPT,
    MARK,
    SUPPLY_SERVER,
)
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.deployment.files.passwords import mask_complaint
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, ConfigFile, build_drop_in_options, find_file
from pytest_rmqha.formats.keepalived.parser import read as read_keepalived
from pytest_rmqha.formats.line_changes import ChangedFile, apply_changes
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.formats.references import find_required_paths
from pytest_rmqha.model.findings.finding import UNCHECKED, Finding
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, Topology
from pytest_rmqha.rules.engine.stack_check import check_stack
from pytest_rmqha.rules.preflight.checker_output import (
    parse_broker_output,
    parse_haproxy_output,
    parse_keepalived_output,
)
from pytest_rmqha.rules.preflight.image_files import check_file_limit, check_paths, check_shebangs, parse_shell_output


class _Step(StrEnum):
    """A step of the script. Its value names the step in the script's output, and in messages."""

    PATHS = "paths"  # looks for the files that the configuration names
    SCRIPTS = "scripts"  # checks the syntax of the shell scripts
    BROKER = "broker"  # this and the next two run a program's own check
    HAPROXY = "haproxy"
    KEEPALIVED = "keepalived"
    KEEPALIVED_VERSION = "version"  # is needed to interpret keepalived's output


CHECKS_BY_ROLE = {
    "broker": (_Step.PATHS, _Step.SCRIPTS, _Step.BROKER),
    "balancer": (_Step.PATHS, _Step.SCRIPTS, _Step.HAPROXY, _Step.KEEPALIVED),
}
PLACEHOLDER_SECRETS = (
    FileToPut("/etc/keepalived/auth_pass.conf", b"auth_pass preflig\n", 0o600),
    FileToPut(
        "/etc/default/haproxy", b"STATS_USER=stats\nSTATS_PASSWORD=preflight\nBROKER_CHECK=cHJlZmxpZ2h0\n", 0o600
    ),
)
COULD_NOT_RUN = 126
"""From this exit code on, a shell reports that a program was not executable, was missing or was killed."""


class CheckOutput(NamedTuple):
    """The exit code and output of one check. The code is None if the check did not finish."""

    code: int | None
    text: str

    @property
    def rows(self) -> list[list[str]]:
        """The fields of the tab-separated rows that the script itself has printed."""
        marked_lines = [line for line in self.text.splitlines() if line.startswith(f"{MARK}\t")]
        return [line.split("\t")[1:] for line in marked_lines]


class _CheckKey(NamedTuple):
    """Everything that the checks of a member depend on. Of several members with equal keys, only one is checked."""

    role: str
    open_file_limit: Hashable
    hostname: str | None  # None if no file uses the variable HOSTNAME
    environment: Hashable
    mounts: Hashable
    extra_hosts: Hashable
    keepalived_lines: tuple[str, ...]  # those that apply to this host; a line may be limited with ``@host``
    file_digests: Hashable


NO_OUTPUT = CheckOutput(code=None, text="")


def preflight(
    topology: Topology,
    images: Mapping[str, str],
    files: Mapping[str, Files],
    labels: Mapping[str, str],
    series: str,
    client: Any = None,
    imported: ConfigFile | None = None,
) -> list[Finding]:
    """Return the findings for all members. A check that cannot run yields a "not checked" finding, not an error.

    ``files`` is keyed by service and ``images`` by role, or by service for a built image. ``imported`` is imported once
    the cluster has formed.
    """
    findings = check_in_images(topology, images, files, labels, client=client)
    return [*findings, *check_stack(topology, files, series, imported)]


def check_in_images(
    topology: Topology,
    images: Mapping[str, str],
    files: Mapping[str, Files],
    labels: Mapping[str, str],
    *,
    roles: Collection[str] = ("broker", "balancer"),
    client: Any = None,
) -> list[Finding]:
    """Return only what the programs' own checks find. The other arguments are those of ``preflight``."""
    members = [(role, member) for role, member in _select_distinct_members(topology, files) if role in roles]
    client = client or endpoint.connect(timeout=60)
    hosts = hosts_file(topology, files)
    findings = []
    for role, member in members:
        container = PreflightContainer(
            client=client,
            member=member,
            image=images.get(member.service, images[role]),
            labels=labels,
            environment=_build_script_variables(topology, member, hosts),
        )
        findings += _check_member(container, role, files[member.service], amqp_ports(files.values()))
    return list(dict.fromkeys(findings))


def _select_distinct_members(topology: Topology, files: Mapping[str, Files]) -> Iterator[tuple[str, Member]]:
    """Yield the members to check, each with its role. There are no checks for proxies other than HAProxy."""
    haproxies = [balancer for balancer in topology.balancers if balancer.program == HAPROXY]
    checked_keys = set()
    for role, members in (("broker", topology.brokers), ("balancer", haproxies)):
        for member in members:
            check_key = _make_check_key(role, member, files[member.service])
            if check_key not in checked_keys:
                checked_keys.add(check_key)
                yield role, member


def _build_script_variables(topology: Topology, member: Member, hosts: str) -> dict[str, str]:
    """Return the variables from which the script imitates the member's network."""
    _, _, prefix_length = topology.subnet.partition("/")
    host = next(host for host in topology.hosts if host.address == member.address)
    extra_hosts = "".join(f"{address} {name}\n" for name, address in member.hosts)
    return {
        "RMQHA_ADDRESS": f"{member.address}/{prefix_length}",
        "RMQHA_INTERFACE": host.interface,
        "RMQHA_HOSTS": hosts + extra_hosts + host.hosts_file,
    }


def _check_member(
    container: PreflightContainer, role: str, files: Files, broker_ports: Collection[int]
) -> list[Finding]:
    member = container.member
    service = member.service
    findings = []
    own_files = files
    if isinstance(member, BalancerSpec):
        if member.nofile is not None:  # the user's own limit; the copy lowers maxconn to any other
            findings += check_file_limit(str(member.nofile[1]), files)
        files = apply_changes(files, list_changes(member, files, broker_ports, container.image, open_files=None))
    try:
        output, certificates = container.run(script(role, files), list_files(role, files), files)
    except ENGINE_ERRORS as error:
        message = f"Docker failed: {truncate(str(error), 300)}"
        return [Finding(file=service, line=0, severity=UNCHECKED, text=message, source="docker")]
    findings += read(role, service, output, files)
    if isinstance(member, BalancerSpec):
        findings = [excuse_error(finding, member, own_files) for finding in findings]
    return findings + [certificate.finding for certificate in certificates]


def _make_check_key(role: str, member: Member, files: Files) -> _CheckKey:
    short_name, _, _ = member.hostname.partition(".")
    uses_hostname = any(b"HOSTNAME" in file.content for file in files)
    digests = sorted((file.target, file.mode, file.sha256, str(file.origin)) for file in files)
    return _CheckKey(
        role=role,
        open_file_limit=getattr(member, "nofile", None),  # only balancers have one
        hostname=member.hostname if uses_hostname else None,
        environment=member.environment,
        mounts=member.mounts,
        extra_hosts=member.hosts,
        keepalived_lines=tuple(line.text for line in read_keepalived(files, short_name).lines),
        file_digests=tuple(digests),
    )


def read(role: str, member: str, output: str, files: Files) -> list[Finding]:
    """Parse the script's output into findings, located in the user's files rather than in the container."""
    outputs = sections(output)
    keepalived_version = outputs.get(_Step.KEEPALIVED_VERSION, NO_OUTPUT).text
    findings = []
    for step in CHECKS_BY_ROLE[role]:
        if step is _Step.KEEPALIVED and find_file(files, "keepalived.conf") is None:
            continue
        check = outputs.get(step, NO_OUTPUT)
        if _is_incomplete(step, check):
            findings.append(_report_incomplete(member, step, check))
        findings += _parse_check(step, check, files, keepalived_version)

    files_by_target = {file.target: file for file in files}
    return [_relocate(finding, files_by_target) for finding in findings]


def _is_incomplete(step: _Step, check: CheckOutput) -> bool:
    if step is _Step.BROKER:  # it reports mistakes as rows, so any other exit code is a failure of its own
        return check.code != 0
    return check.code is None or check.code >= COULD_NOT_RUN


def _report_incomplete(member: str, step: _Step, check: CheckOutput) -> Finding:
    lines = check.text.strip().splitlines()
    last_line = lines[-1] if lines else "no output"
    outcome = "did not finish" if check.code is None else f"exited with code {check.code}"
    message = f"the {step} check {outcome}: {truncate(last_line, 200)}"
    return Finding(file=member, line=0, severity=UNCHECKED, text=message, source=step.value)


def _parse_check(step: _Step, check: CheckOutput, files: Files, keepalived_version: str) -> list[Finding]:
    if step is _Step.PATHS or check.code is None:  # of an unfinished check, only the rows about paths are used
        return _parse_path_rows(check, files)
    if step is _Step.SCRIPTS:
        return parse_shell_output(check.text) + check_shebangs(files)
    if step is _Step.BROKER:
        return parse_broker_output(check.rows, files)

    if check.code >= COULD_NOT_RUN:  # the output is the shell's, not that of HAProxy or keepalived
        return []
    if step is _Step.HAPROXY:
        return parse_haproxy_output(check.code, check.text)
    return parse_keepalived_output(check.code, check.text, keepalived_version)


def _parse_path_rows(check: CheckOutput, files: Files) -> list[Finding]:
    """Return the findings in the rows that have two fields: the state of a path, and the path."""
    path_rows = [row for row in check.rows if len(row) == 2]
    return check_paths(files, {path: state for state, path in path_rows})


def _relocate(finding: Finding, files_by_target: Mapping[str, ConfigFile]) -> Finding:
    """Replace the path in the container with that of the user's file."""
    if finding.file in files_by_target:
        return _move_to_origin(finding, files_by_target[finding.file])
    if finding.line:
        suffix = "/" + finding.file.lstrip("/")  # keepalived may name an included file by a relative path
        for target, file in files_by_target.items():
            if target.endswith(suffix):
                return _move_to_origin(finding, file)
    return finding


def _move_to_origin(finding: Finding, file: ConfigFile) -> Finding:
    line = finding.line
    if isinstance(file, ChangedFile):
        _original, line = file.find_part(line)
    return replace(finding, file=str(file.origin), line=line, text=mask_complaint(finding.text, file, finding.line))


def script(role: str, files: Files) -> str:
    """Return the shell script for a role. It fills in /etc/hosts, because HAProxy resolves names while parsing."""
    required_paths = dict.fromkeys(path for _, _, path in find_required_paths(files))
    script_paths = [file.target for file in files if file.content.startswith(b"#!")]
    haproxy_file = find_file(files, "haproxy.cfg")
    haproxy_path = haproxy_file.target if haproxy_file else BALANCER_TARGETS["haproxy.cfg"]
    drop_in_options = " ".join(build_drop_in_options(files))
    parts = [
        DEFINE_STEP,  # defines "step NAME COMMAND", which frames the output for ``sections``
        'printf "%s" "$RMQHA_HOSTS" >> /etc/hosts 2>/dev/null',
        f"config={shlex.quote(haproxy_path)}",
        f"further='{drop_in_options}'",
        SUPPLY_SERVER,
        DEFINE_CHECK_PATHS.replace("PATHS", shlex.join(required_paths)),
        DEFINE_CHECK_SYNTAX.replace("PATHS", shlex.join(script_paths)),
        "step paths check_paths",
        "step scripts check_syntax",
        BROKER if role == "broker" else BALANCER,
    ]
    return "\n".join(parts)


def list_files(role: str, files: Files) -> list[FileToPut]:
    """Return the files to copy into the container. The member's own come last, so they replace placeholders."""
    own_files = [FileToPut(file.target, file.content, file.mode) for file in files]
    if role == "broker":
        return [FileToPut("/run/rmqha/preflight.escript", ESCRIPT.encode(), 0o755), *own_files]
    return [*PLACEHOLDER_SECRETS, *own_files]


def sections(output: str) -> Mapping[str, CheckOutput]:
    """Split the script's output by check. Each stands between ``MARK begin NAME`` and ``MARK end NAME CODE``."""
    checks: dict[str, CheckOutput] = {}
    current: str | None = None
    for line in output.splitlines():
        words = line.split()
        if words[:2] == [MARK, "begin"]:
            current = words[2]
            checks[current] = NO_OUTPUT
        elif current is None:
            continue
        elif words[:2] == [MARK, "end"]:
            checks[current] = CheckOutput(code=int(words[3]), text=checks[current].text)
            current = None
        else:
            checks[current] = CheckOutput(code=None, text=f"{checks[current].text}{line}\n")
    return checks
