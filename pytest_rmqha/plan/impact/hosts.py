"""Compares what no program's parser reads: the members, their hosts and images, and their remaining files."""

from __future__ import annotations

import codecs
from collections.abc import Collection, Sequence
from dataclasses import fields, replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment, Service
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.common.listing import list_folder
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.model.topology import HostSpec
from pytest_rmqha.plan.impact.placing import list_changed_keys
from pytest_rmqha.rules.changes.other_files import select_changed, select_other_files

_FIELDS_WITH_PATHS = frozenset(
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
        "orchestration",
        "containers",
        "setup_commands",
        "published_ports",
    }
)
"""The fields of a ``Deployment`` that cannot be compared as they are, or that no scenario depends on."""
_CERTIFICATES = (".pem", ".crt", ".key")


def has_same_hosts(old: Configuration, new: Configuration) -> bool:
    """Return whether all but the members' files is equal."""
    return _describe_stack(old) == _describe_stack(new) and not _has_changed_build_context(old, new)


def _describe_stack(files: Configuration) -> list[object]:
    deployment = files.deployment
    topology = files.topology
    plain_fields = [field.name for field in fields(Deployment) if field.name not in _FIELDS_WITH_PATHS]
    return [
        [getattr(deployment, name) for name in plain_fields],
        replace(topology, name="", brokers=(), balancers=()),
        {member.service: (member, dict(member.environment), set(member.hosts)) for member in topology.members},
        {balancer.service: (balancer.haproxy_version, balancer.system) for balancer in topology.balancers},
        {host.address: _describe_host(host) for host in topology.hosts},
        {name: _describe_service(service) for name, service in deployment.services.items()},
        sorted(deployment.odd_cookies),
        [command.text for command in deployment.setup_commands],
    ]


def _describe_host(host: HostSpec) -> tuple[HostSpec, list[list[str]]]:
    entries = [line.partition("#")[0].split() for line in host.hosts_file.splitlines()]
    return replace(host, hosts_file=""), [entry for entry in entries if entry]


def _describe_service(service: Service) -> list[object]:
    build = service.build
    return [
        replace(service, files=(), build=None, replaced=None),
        (build.dockerfile, build.arguments, build.target) if build else None,
        _describe_service(service.replaced) if service.replaced else None,
    ]


def _has_changed_build_context(old: Configuration, new: Configuration) -> bool:
    """Return whether a file has changed that no member gets, but that a Dockerfile may copy into an image."""
    for name, service in new.deployment.services.items():
        old_build = old.deployment.services[name].build
        if service.build and old_build:
            old_listing = list_folder(old_build.context).files
            new_listing = list_folder(service.build.context).files
            names = select_other_files(old, old_listing) | select_other_files(new, new_listing)
            if select_changed(names, old_listing, new_listing):
                return True
    return False


def compare_remaining_files(
    old: Sequence[ConfigFile], new: Sequence[ConfigFile], parsed: Collection[ConfigFile]
) -> set[Area]:
    """Compare the files of a member. Of the ``parsed`` ones, only what their parser overlooks counts."""
    old_contents = {file.target: _read_content(file) for file in old if file not in parsed}
    new_contents = {file.target: _read_content(file) for file in new if file not in parsed}
    areas = set()
    for target in list_changed_keys(old_contents, new_contents):
        if target.endswith(_CERTIFICATES):
            areas.add(Area.CERTIFICATES)
        elif not target.endswith("/"):  # a folder, which the copy supplies for a setting that names it
            areas.add(Area.OTHER_FILES)

    old_forms = {file.target: _read_form(file) for file in old}
    if any(old_forms.get(file.target) not in (None, _read_form(file)) for file in new):
        areas.add(Area.OTHER_FILES)
    return areas


def _read_content(file: ConfigFile) -> object:
    """Return the content without the lines that are certain to be comments."""
    if file.name.endswith(".config"):
        return [line.strip() for _, line in file.bare_lines if line.strip()]
    is_shell_code = file.is_script or file.name.endswith("env.conf")
    if is_shell_code and b"<<" not in file.content:  # a here-document can have any lines
        lines = [line for line in file.lines if line.strip()]
        return [line for line in lines if line.startswith("#!") or not line.lstrip().startswith("#")]
    return file.sha256


def _read_form(file: ConfigFile) -> tuple[bool, bool, bool]:
    """Return what can keep a program from using a file, whatever its text."""
    return file.is_executable, file.content.startswith(codecs.BOM_UTF8), b"\r" in file.content
