"""Reads what is in no program's files: the members' hosts, images and environments, and the shape of the stack."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from enum import Enum

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment, Service
from pytest_rmqha.deployment.effective.setting import WHOLE_PROGRAM, Quote, Scope, Setting, declare
from pytest_rmqha.deployment.files.opaque import find_in_setting, find_in_text, find_in_yaml
from pytest_rmqha.model.setting_changes import Program
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, HostSpec

_NOT_COMPARED = frozenset(
    {
        "folder",
        "main_file",
        "project_files",
        "compose_file",
        "layers",
        "ignored",
        "differences",
        "topology",
        "services",
        "imported",
        "odd_cookies",
        "hosts_files",
        "sysctl_files",
        "orchestration",
        "containers",
        "setup_commands",
        "published_ports",
    }
)
"""The fields of a ``Deployment`` that hold paths of one checkout, or that are read in another form."""
_FREE_TEXT = re.compile(
    r"(.*\.)?(command|entrypoint|test|dockerfile|(arguments|labels|environment)\..*)|setup commands"
)
"""Matches the keys whose values are the user's own text, such as ``healthcheck.test``."""


def read_hosts(files: Configuration) -> list[Setting]:
    settings = list(_flatten(_describe_stack(files), "", WHOLE_PROGRAM))
    hosts = {host.address: host for host in files.topology.hosts}
    for member in files.topology.members:
        settings += _read_member(member, hosts[member.address], files.deployment.services[member.service])
    return settings


def list_addresses(hosts_file: str) -> Iterator[tuple[int, str, str]]:
    """Yield the line, the name and the address of each name. The first name of a line is the host's official one."""
    for number, line in enumerate(hosts_file.splitlines(), 1):
        address, *names = line.partition("#")[0].split() or [""]
        for name in names:
            yield number, name, address if name == names[0] else f"{address} (alias of {names[0]})"


def _describe_stack(files: Configuration) -> dict[str, object]:
    deployment = files.deployment
    names = [field.name for field in fields(Deployment) if field.name not in _NOT_COMPARED]
    return {
        **{name: getattr(deployment, name) for name in names},
        **_list_fields(replace(files.topology, name="", brokers=(), balancers=())),
        "images": dict(files.topology.images),
        "hosts with another Erlang key": sorted(deployment.odd_cookies),
        "setup commands": [command.text for command in deployment.setup_commands],
    }


def _read_member(member: BrokerSpec | BalancerSpec, host: HostSpec, service: Service) -> Iterator[Setting]:
    name = member.service
    values = _list_fields(member) | _describe_service(service)
    values |= _list_fields(replace(host, hosts_file="", sysctls=()))
    variables = service.settings.get("environment", {}).items()
    values.pop("environment", None)
    values["extra_hosts"] = dict(member.hosts)
    if isinstance(member, BalancerSpec):
        values |= {"haproxy_version": member.haproxy_version, "system": member.system._asdict()}
    yield declare(Program.HOST, WHOLE_PROGRAM, None, name)
    yield from _flatten(values, name, WHOLE_PROGRAM)

    for key, value in dict.fromkeys([*member.environment, *variables]):
        yield _make(name, Scope("environment"), key, Quote(_format(value), find_in_text, f"{key}="))
    for key, value in host.sysctls:
        yield _make(name, Scope("sysctl"), key, Quote(value, find_in_setting, f"{key} = "))
    for _number, host_name, address in list_addresses(host.hosts_file):
        yield _make(name, Scope("/etc/hosts"), host_name, Quote(address))


def _describe_service(service: Service) -> dict[str, object]:
    values = _list_fields(replace(service, files=(), build=None, replaced=None, settings={})) | dict(service.settings)
    if build := service.build:
        values["build"] = {"dockerfile": build.dockerfile, "arguments": build.arguments, "target": build.target}
    if service.replaced:
        values["keepalived"] = _describe_service(service.replaced)
    return values


def _list_fields(record: object) -> dict[str, object]:
    assert is_dataclass(record)
    return {field.name: getattr(record, field.name) for field in fields(record) if field.compare}


def _flatten(values: Mapping[str, object], member: str, scope: Scope, prefix: str = "") -> Iterator[Setting]:
    """Yield each value that is set, under its dotted key."""
    for name, value in values.items():
        key = f"{prefix}{name}"
        if isinstance(value, Mapping):
            yield from _flatten(value, member, scope, f"{key}.")
        elif (text := _format(value)) or (value == "" and prefix):  # an empty variable differs from an unset one
            yield from _read_text(member, scope, key, text)


def _read_text(member: str, scope: Scope, key: str, text: str) -> Iterator[Setting]:
    if _FREE_TEXT.fullmatch(key):
        context = f"{key.rpartition('.')[2]}=" if "arguments" in key or "environment" in key else ""
        for line in text.split("\n"):
            yield _make(member, scope, key, Quote(line, find_in_text, context))
    else:
        yield _make(member, scope, key, Quote(text, find_in_yaml, f"{key.rpartition('.')[2].replace(' ', '_')}: "))


def _format(value: object) -> str:
    if isinstance(value, Enum):
        return value.name.lower()
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, set | frozenset):
        return " ".join(sorted(map(_format, value)))
    if isinstance(value, list | tuple):
        return " ".join(map(_format, value))
    return "" if value is None else str(value)


def _make(member: str, scope: Scope, key: str, quote: Quote) -> Setting:
    return Setting(member=member, program=Program.HOST, scope=scope, key=key, value=quote.text, quote=quote)
