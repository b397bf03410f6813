"""Finds the files that have changed since their program loaded them, and so may not be in effect."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.servers.collect import host_files, substitutes
from pytest_rmqha.servers.collect.named_files import find_paths
from pytest_rmqha.servers.collect.programs import KEEPALIVED, RABBITMQ
from pytest_rmqha.servers.collect.survey import Survey
from pytest_rmqha.servers.ssh.remote_files import RemoteFile

START_TOLERANCE = 2
"""Seconds by which a file may be newer than its program, because both times are rounded."""

# HAProxy's base folders, and the paths that may be relative to them
CRT_BASE = re.compile(r"(?m)^\s*crt-base\s+(\S+)")  # crt-base /etc/ssl/private
CRT_PATH = re.compile(r"(?m)^[^#\n]*\s(?:crt|crt-list)\s+(\S+)")  # bind :443 ssl crt site.pem
CA_BASE = re.compile(r"(?m)^\s*ca-base\s+(\S+)")  # ca-base /etc/ssl/certs
CA_PATH = re.compile(r"(?m)^[^#\n]*\s(?:ca-file|crl-file|ca-verify-file)\s+(\S+)")  # bind :443 ssl ca-file ca.pem


def describe_unloaded_files(host: Survey, files: Mapping[str, RemoteFile]) -> Iterator[str]:
    """Yield a warning for each file that has changed since its program loaded it.

    ``files`` are those of all hosts, under names such as ``mq1/etc/hosts``.
    """
    files_on_host = {}
    for name, file in files.items():
        if name.startswith(f"{host.name}/"):
            files_on_host[name.removeprefix(host.name)] = file

    for program, process in host.programs.items():
        for path in _list_program_files(program, files_on_host):
            file = files_on_host[path]
            is_newer = file.changed > process.started + START_TOLERANCE
            if is_newer and _is_read_once(program, path, file.content or b""):
                yield f"{host.name}{path} was changed after {program} had started, which may not have loaded it"


def _list_program_files(program: str, files: Mapping[str, RemoteFile]) -> list[str]:
    """Return the paths of the files in the program's folder, and of the files that they name."""
    in_program_folder = {path for path in files if program in path.split("/")}
    contents = [files[path].content or b"" for path in in_program_folder]
    text = "\n".join(decode_text(content) for content in contents)
    named = {*find_paths(text), *_list_certificates(text)} - {host_files.HOSTS}
    return sorted(in_program_folder | named.intersection(files))


def _is_read_once(program: str, path: str, content: bytes) -> bool:
    """Return whether a change to the file takes effect only when the program starts or reloads.

    A script is read whenever it runs, keepalived watches its track files, and Erlang reloads certificates and keys.
    ``rabbitmq-plugins`` applies the list that it writes, and ``broker_restart`` notices if it has not.
    """
    if program == KEEPALIVED:
        return path.endswith(".conf")
    if content.startswith(b"#!") or path.endswith("/enabled_plugins"):
        return False
    is_pem = substitutes.KEY_REMOVED in content or substitutes.CERTIFICATE.search(content)
    return not (program == RABBITMQ and is_pem)


def _list_certificates(text: str) -> Iterator[str]:
    """Yield the files and folders that HAProxy's settings name, which may be relative to a base folder."""
    for base_pattern, path_pattern in ((CRT_BASE, CRT_PATH), (CA_BASE, CA_PATH)):
        base = base_pattern.search(text)
        folder = base[1] if base else ""
        for path in path_pattern.findall(text):
            yield os.path.normpath(PurePosixPath(folder, path))
