"""Reads the servers into a deployment folder, and compares them with one. It changes nothing on them."""

from __future__ import annotations

import base64
import itertools
import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

import yaml

from pytest_rmqha.backends.servers import substitutes
from pytest_rmqha.backends.servers.definitions import export_definitions, omit_transient_queues
from pytest_rmqha.backends.servers.survey import HAPROXY, KEEPALIVED, RABBITMQ, Survey, on_each, require_one_cluster
from pytest_rmqha.config.deployment import collected, overrides
from pytest_rmqha.config.deployment.collected import Collected, CollectedHost
from pytest_rmqha.config.deployment.loader import load_deployment
from pytest_rmqha.errors import ToolFailed, UserInputError

EXPORT, SYSCTL = "definitions.json", "/etc/sysctl.conf"
PLACES = {
    RABBITMQ: ("/etc/rabbitmq",),
    HAPROXY: ("/etc/haproxy", "/etc/default/haproxy", "/etc/sysconfig/haproxy"),
    KEEPALIVED: ("/etc/keepalived",),
}
OF_THE_HOST = ("/etc/hosts", "/etc/default/haproxy", "/etc/sysconfig/haproxy", "/etc/hostname", SYSCTL)
MAIN_FILES = {HAPROXY: "/etc/haproxy/haproxy.cfg", KEEPALIVED: "/etc/keepalived/keepalived.conf"}
MAX_FILES, MAX_DEPTH = 500, 3
READ_SCRIPT = r"""
export REDACT="$1" COOKIE="$(cat ~rabbitmq/.erlang.cookie 2>/dev/null)"; shift
find -L "$@" -maxdepth 3 -type f -size -2048k -exec sh -c '
  for file; do
    case $file$(readlink -f "$file") in *erlang?cookie*) continue ;; esac
    [ ! -s "$file" ] || grep -Iq "" "$file" && text=$(sh -ec "$REDACT" sh "$file" | base64 -w0) && text=+$text || text=-
    changed=$({ stat -c %Z "$file"; stat -Lc %Z "$file"; } | sort -n | tail -n 1)
    echo "$(printf %s "$file" | base64 -w0) $(stat -Lc %a "$file") $changed $text"
  done' sh {} + 2>/dev/null; true
"""
"""Prints each file's path, mode, time and redacted text. A binary file may be a key store, so it stays on its server.

The time is that of the inode or of its link, because a file that was moved into place keeps its modification time.
"""
SMALL_SCRIPT = r"""
for path; do [ "$(find "$path/" -maxdepth 3 2>/dev/null | head -n 101 | wc -l)" -gt 100 ] || echo "$path"; done
"""
"""Prints the paths that are not large folders. A package's unused files may name any, and so may a script."""
REFERENCE = re.compile(r"(?<![\w:/.$}])(?:/[\w.@+-]+){2,}")
IN_BASE = {"crt-base": "crt|crt-list", "ca-base": "ca-file|crl-file|ca-verify-file"}
NOT_FOLLOWED = re.compile(
    r"/(?:proc|sys|dev|run|tmp|root|s?bin|lib\w*|usr/(?:s?bin|lib\w*)|var/(?:log|run|lib/rabbitmq|lib/haproxy))(?:/.*)?"
    r"|/etc/(?:g?shadow|ssh|sudoers).*|/etc/(?:ssl|pki)(?:/(?:tls/)?(?:certs|private))?"
    r"|/usr/(?:include|share/(?:info|man|doc))(?:/.*)?"
)


@dataclass(frozen=True)
class RemoteFile:
    content: bytes | None
    is_executable: bool = False
    changed: int = 0


@dataclass
class Reading:
    """The servers as a folder: its files by relative path, its ``servers.yaml``, and what the user should know.

    ``unloaded`` describes the files that are newer than the start or reload of their program.
    """

    record: Collected
    files: dict[str, RemoteFile] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    unloaded: list[str] = field(default_factory=list)


def read_servers(hosts: Sequence[Survey], ssh_config: str) -> Reading:
    """Raise UserInputError if the hosts are not one cluster, or cannot be read."""
    brokers = require_one_cluster(hosts)
    addresses = dict(
        zip((host.name for host in hosts), on_each(hosts, lambda host: _find_address(host, brokers)), strict=True)
    )
    first = brokers[0]
    flags = dict.fromkeys(first.broker["enabled"], True) | dict.fromkeys(first.broker["disabled"], False)
    record = Collected(
        cluster=first.cluster,
        members=sorted(first.broker["members"]),
        ssh_config=ssh_config,
        hosts={
            host.name: CollectedHost(
                **host.ssh.access.model_dump(include={"ssh", "user", "port", "identity", "jump"}),  # type: ignore[union-attr]
                address=addresses[host.name],
                system=host.system,
                versions=host.versions,
            )
            for host in hosts
        },
        store="khepri" if first.broker["khepri"] else "mnesia",
        feature_flags=dict(sorted(flags.items())),
    )
    reading = Reading(record)
    for host, files in zip(hosts, on_each(hosts, _read_files), strict=True):
        reading.files |= {f"{host.name}{path}": file for path, file in files.items()}
    stated = {
        "version": ".".join(re.findall(r"\d+", first.versions[RABBITMQ])[:3]),
        "definitions": EXPORT,
        "roles": {host.name: "broker" for host in brokers},
        "hosts": {h.name: {"address": addresses[h.name], "interface": h.addresses[addresses[h.name]]} for h in hosts},
    }
    reading.files[overrides.FILE_NAME] = RemoteFile(yaml.safe_dump(stated, sort_keys=False).encode())
    reading.files[EXPORT] = RemoteFile(on_each([first], _export_definitions)[0])
    _keep_used_files(reading, hosts)
    reading.unloaded = [line for host in hosts for line in _list_unloaded(host, reading.files)]
    reading.warnings += [*reading.unloaded, *_list_second_networks(brokers, addresses, reading.files)]
    for host in hosts:
        reading.warnings += [f"{program} is configured on {host.name}, but not running" for program in host.stopped]
    return reading


def _find_address(host: Survey, brokers: Sequence[Survey]) -> str:
    """Return the address under which a broker's peer knows it, or from which a balancer reaches the brokers."""
    resolve = 'getent ahostsv4 "$1" | cut -d" " -f1'
    peer = next((other for other in brokers if other is not host), host)
    if host.broker:
        found = peer.ssh.must(resolve, host.node.partition("@")[2]).split()
    else:
        target = _find_address(peer, brokers)
        found = re.findall(r" src (\S+)", host.ssh.must('ip -4 route get "$1"', target))
    if address := next((one for one in (*found, *host.addresses) if one in host.addresses), ""):
        return address
    raise ToolFailed(f"{host.ssh}: it has no IPv4 address")


def _read_files(host: Survey) -> dict[str, RemoteFile]:
    """Read the programs' folders and the files that they were started with, and follow the paths in those."""
    started_with = {
        program: [value for key, value in itertools.pairwise(found.arguments) if key in ("-f", "--use-file")]
        for program, found in host.programs.items()
    }
    wanted = ["/etc/hosts", *(place for program in (*host.programs, *host.stopped) for place in PLACES[program])]
    wanted += [*host.broker.get("files", ()), *itertools.chain(*started_with.values())]
    files: dict[str, RemoteFile] = {}
    for _ in range(MAX_DEPTH):
        paths = [path for path in dict.fromkeys(wanted) if path.startswith("/") and path not in files][:MAX_FILES]
        found = dict(_fetch(host, paths)) if paths else {}
        files |= found
        if len(files) > MAX_FILES:
            raise ToolFailed(f"{host.ssh}: the programs' folders and what they name have more than {MAX_FILES} files")
        lines = (
            line for file in found.values() for line in (file.content or b"").decode(errors="replace").splitlines()
        )
        named = (path for line in lines if line.lstrip()[:1] not in "#%!" for path in REFERENCE.findall(line))
        followed = dict.fromkeys(path for path in map(os.path.normpath, named) if not NOT_FOLLOWED.fullmatch(path))
        wanted = host.ssh.must(SMALL_SCRIPT, *[*followed][:MAX_FILES]).splitlines()
        wanted += [
            *_list_certificates(b"\n".join(file.content or b"" for file in files.values()).decode(errors="replace"))
        ]
    for program, paths in started_with.items():  # the copy starts each program with its standard file
        parts = [
            file
            for path in paths
            for name, file in sorted(files.items())
            if name == path or (name.startswith(f"{path.rstrip('/')}/") and name.endswith(".cfg"))
        ]
        if parts and not paths[0].startswith(MAIN_FILES[program]):
            files[MAIN_FILES[program]] = RemoteFile(
                b"\n".join(part.content or b"" for part in parts), changed=max(part.changed for part in parts)
            )
    files["/etc/hostname"] = RemoteFile(f"{host.hostname}\n".encode())
    if HAPROXY in host.programs:
        value = int(host.ssh.must("cat /proc/sys/net/ipv4/ip_nonlocal_bind"))
        files[SYSCTL] = RemoteFile(f"# The value of the running kernel\nnet.ipv4.ip_nonlocal_bind = {value}\n".encode())
    return files


def _list_certificates(text: str) -> Iterator[str]:
    """Yield the files and folders that HAProxy's settings name, which may be relative to a base folder."""
    for base, keywords in IN_BASE.items():
        folder = next(iter(re.findall(rf"(?m)^\s*{base}\s+(\S+)", text)), "")
        yield from (
            os.path.normpath(PurePosixPath(folder, name))
            for name in re.findall(rf"(?m)^[^#\n]*\s(?:{keywords})\s+(\S+)", text)
        )


def _fetch(host: Survey, paths: Sequence[str]) -> Iterator[tuple[str, RemoteFile]]:
    for line in host.ssh.must(READ_SCRIPT, substitutes.REDACT, *paths, within=120).splitlines():
        try:
            name, mode, changed, text = line.split()
            path = base64.b64decode(name, validate=True).decode()
            content = None if text == "-" else base64.b64decode(text[1:], validate=True)
            file = RemoteFile(content, bool(int(mode, 8) & 0o100), int(changed))
        except ValueError:
            raise ToolFailed(f"{host.ssh}: it listed a file whose name or content cannot be read") from None
        if not path.startswith("/") or not path.isprintable() or ".." in PurePosixPath(path).parts:
            raise ToolFailed(f"{host.ssh}: {path!r} is not a plain absolute path")
        yield "/" + str(PurePosixPath(path)).lstrip("/"), file


def _export_definitions(host: Survey) -> bytes:
    """Return the definitions in a stable order, without what a run of ours or a connected client has declared."""
    export = omit_transient_queues(export_definitions(host.ssh))
    return json.dumps(export, indent=2, sort_keys=True, ensure_ascii=False).encode() + b"\n"


def _keep_used_files(reading: Reading, hosts: Sequence[Survey]) -> None:
    """Drop the files that the importer does not read, and note what is special about the others."""
    with tempfile.TemporaryDirectory() as temporary:
        _write_files(reading.files, folder := Path(temporary).resolve())
        try:
            services = load_deployment(folder).services.values()
            used = {str(file.origin).removeprefix(f"{folder}/") for service in services for file in service.files}
        except UserInputError as error:
            reading.warnings.append(f"the folder cannot be tested as it is: {str(error).replace(f'{folder}/', '')}")
            used = {*reading.files}
    used |= {overrides.FILE_NAME, EXPORT, *(f"{host.name}{path}" for host in hosts for path in OF_THE_HOST)}
    binary = [name for name, file in reading.files.items() if file.content is None]
    reading.files = {name: file for name, file in reading.files.items() if name in used and file.content is not None}
    notes = [f"{name} is a binary file, and stayed on its server." for name in binary]
    for name, file in reading.files.items():
        content = file.content or b""
        notes += [f"The private key in {name} is a generated one."] * (substitutes.KEY_REMOVED in content)
        if substitutes.CERTIFICATE.search(content):
            notes.append(f"The certificates in {name} are issued again for that key, with their own names and dates.")
    reading.record = reading.record.model_copy(update={"substitutes": notes})


def _list_unloaded(host: Survey, files: Mapping[str, RemoteFile]) -> Iterator[str]:
    """Describe the files that are newer than their program: those in its folder, and those that these name."""
    own = {name.removeprefix(host.name): file for name, file in files.items() if name.startswith(f"{host.name}/")}
    for program, found in host.programs.items():
        inside = {path for path in own if program in path.split("/")}
        text = b"\n".join(own[path].content or b"" for path in inside).decode(errors="replace")
        named = {*REFERENCE.findall(text), *_list_certificates(text)} - {"/etc/hosts"}
        for path in sorted(inside | (named & own.keys())):
            if own[path].changed > found.started + 2 and _is_read_once(program, path, own[path].content or b""):
                yield f"{host.name}{path} was changed after {program} had started, which may not have loaded it"


def _is_read_once(program: str, path: str, content: bytes) -> bool:
    """A script is read whenever it runs, keepalived watches its track files, and Erlang reloads certificates and keys.

    ``rabbitmq-plugins`` applies the list that it writes.
    """
    if program == KEEPALIVED:
        return path.endswith(".conf")
    is_pem = substitutes.KEY_REMOVED in content or substitutes.CERTIFICATE.search(content)
    return not (content.startswith(b"#!") or path.endswith("/enabled_plugins") or (program == RABBITMQ and is_pem))


def _list_second_networks(
    brokers: Sequence[Survey], addresses: Mapping[str, str], files: Mapping[str, RemoteFile]
) -> Iterator[str]:
    text = b"\n".join(file.content or b"" for name, file in files.items() if HAPROXY in name.split("/"))
    used = {found.decode() for found in re.findall(rb"(?m)^\s*server\s+\S+\s+([\d.]+)", text)}
    for broker in brokers:
        for other in sorted(used & broker.addresses.keys() - {addresses[broker.name]}):
            found = f"HAProxy reaches {broker.name} at {other}, but its peers reach it at {addresses[broker.name]}"
            yield f"{found}. Brokers on two networks cannot be tested"


def require_empty(folder: Path) -> None:
    if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
        raise UserInputError(
            "--into", f"{folder}, which is not empty", "a new or empty folder", "remove it, or name another"
        )


def write_folder(reading: Reading, folder: Path) -> None:
    """Write every file for its owner alone: besides the password hashes, any of them may hold a secret."""
    header = "# Written by rmqha collect: how to reach each host, and what ran there. Keep this line.\n"
    record = header + yaml.safe_dump(reading.record.model_dump(exclude_defaults=True), sort_keys=False)
    try:
        _write_files({**reading.files, collected.FILE_NAME: RemoteFile(record.encode())}, folder)
    except OSError as error:
        raise UserInputError(
            "--into", f"{error.filename}: {error.strerror}", "a writable folder", "name another"
        ) from None


def _write_files(files: Mapping[str, RemoteFile], folder: Path) -> None:
    for name, file in files.items():
        if file.content is not None:
            (path := folder / name).parent.mkdir(parents=True, exist_ok=True)
            mode = 0o700 if file.is_executable else 0o600
            with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as target:
                target.write(substitutes.substitute(file.content))


def list_drift(reading: Reading, folder: Path) -> Iterator[str]:
    """Yield each difference between the servers and the folder. It quotes no content, which may be secret."""
    known = collected.require_collected(folder)
    for key in ("cluster", "store", "feature_flags"):
        if getattr(known, key) != getattr(reading.record, key):
            yield f"{collected.FILE_NAME}: {key} differs"
    for name, host in reading.record.hosts.items():
        for key in ("address", "system", "versions"):
            if (now := getattr(host, key)) != (then := getattr(known.hosts.get(name), key, "nothing")):
                yield f"{name}: {key} is {now}, but the folder has {then}"
    stored = {
        str(path.relative_to(folder)) for name in known.hosts for path in (folder / name).rglob("*") if path.is_file()
    }
    yield from (f"{name}: only in the folder" for name in sorted(stored - reading.files.keys()))
    for name, file in sorted(reading.files.items()):
        if not (folder / name).is_file():
            yield f"{name}: only on the servers"
        elif name != overrides.FILE_NAME:  # the user may add to it; the record has the same facts
            here, there = (
                substitutes.normalise(one).splitlines() for one in ((folder / name).read_bytes(), file.content or b"")
            )
            if line := next((n for n, (a, b) in enumerate(itertools.zip_longest(here, there), 1) if a != b), 0):
                yield f"{name}: differs, first at line {line}"
