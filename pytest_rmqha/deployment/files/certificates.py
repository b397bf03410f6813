"""Finds the certificates that a member's files refer to, and those that the folder lacks, as is usual for keys."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.deployment.files.haproxy_paths import HaproxyPaths, find_haproxy_paths, locate_key, read_crt_list
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file_at, get_member
from pytest_rmqha.formats.findings import make_finding
from pytest_rmqha.formats.haproxy.parser import expand_variables
from pytest_rmqha.formats.rabbitmq.broker_environment import find_effective_assignment
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.formats.references import find_erlang_strings
from pytest_rmqha.formats.shell.shell_syntax import restore_literals
from pytest_rmqha.model.findings.finding import Finding

_ARGUMENT_VARIABLES = ("SERVER_ERL_ARGS", "SERVER_ADDITIONAL_ERL_ARGS", "SERVER_START_ARGS", "CTL_ERL_ARGS")
_TLS_KEY = re.compile(r"(?P<owner>.*[._]|)(?P<role>cacertfile|certfile|keyfile)")
"""Matches ``ssl_options.certfile``, and ``server_keyfile`` of ``-ssl_dist_opt``."""
_DISTRIBUTION_OPTION = re.compile(r"(?<!\S)((?:server|client)_\w+)\s+[\\\"']*([^\s\\\"']+)")
"""Captures the key and the value in ``-ssl_dist_opt server_certfile /etc/tls/mq.pem``."""
_OPTION_FILE = re.compile(r"-ssl_dist_optfile\s+[\\\"']*([^\s\\\"']+)")
"""Captures the path in ``-ssl_dist_optfile /etc/rabbitmq/inter_node_tls.config``."""
_EXPECTED_BY_HAPROXY = re.compile(r"\b(?:verifyhost\s+|check-sni\s+|sni\s+[\"']?str\()[\"']?([\w.-]+)")
"""Captures the name in ``verifyhost mq.example.org`` and ``sni str(mq.example.org)``."""
SERVER_KEYWORDS = ("server", "default-server", "server-template")
"""HAProxy's lines that describe its connections to the brokers."""


class _Role(StrEnum):
    """What a file is for. The values are Erlang's names."""

    AUTHORITIES = "cacertfile"
    CERTIFICATE = "certfile"
    KEY = "keyfile"


class BrokerTlsFile(NamedTuple):
    """A file for TLS. A certificate and its key have the same ``owner``, such as ``ssl_options.``."""

    reference: SourceLine
    """Its text is the path."""
    owner: str
    role: _Role


@dataclass(frozen=True)
class MissingCertificate:
    """A missing certificate file or folder, with the file and line that refer to it."""

    file: ConfigFile
    line: int
    path: str
    is_folder: bool = False

    @property
    def place(self) -> str:
        """Return the path at which to put a generated certificate."""
        return f"{self.path}/rmqha.pem" if self.is_folder else self.path

    @property
    def finding(self) -> Finding:
        text = f"{self.path} is in neither the folder nor the image; the run generates a certificate instead"
        text += ", so your certificate's names and dates are not tested"
        return make_finding(self.file, self.line, text, "image inspection")


@dataclass(frozen=True)
class CertificateWithoutKey:
    """A certificate in the folder whose key is not there, with the file and line that refer to it."""

    file: ConfigFile
    line: int
    certificate: ConfigFile
    key_path: str

    @property
    def finding(self) -> Finding:
        text = f"the key of {self.certificate.target} is in neither the folder nor the image; the run issues that "
        text += "certificate again with its own names and dates, so its issuer and its key are not tested"
        return make_finding(self.file, self.line, text, "image inspection")


class TrustedFile(NamedTuple):
    """A file against which a member verifies its peers."""

    path: str
    is_crl: bool = False


def find_missing_certificates(
    files: Sequence[ConfigFile], mounted: Collection[str] = (), environment: Mapping[str, str] | None = None
) -> tuple[MissingCertificate, ...]:
    """Return each missing path once.

    Paths under the host mounts ``mounted`` cannot be written, and paths with a variable that is not in ``environment``
    cannot be resolved, so both are skipped.
    """
    environment = environment or {}
    supplied = [PurePosixPath(file.target) for file in files]
    missing: dict[PurePosixPath, MissingCertificate] = {}
    for reference, may_be_folder in _find_references(files, environment):
        name = expand_variables(reference.text, environment)
        path = PurePosixPath(name)
        if not path.is_absolute() or "$" in name or path in missing:
            continue
        is_supplied = any(target.is_relative_to(path) for target in supplied)
        is_mounted = any(path.is_relative_to(mount) for mount in mounted)
        if is_supplied or is_mounted:
            continue
        is_folder = may_be_folder and _looks_like_folder(name)
        missing[path] = MissingCertificate(
            file=reference.file, line=reference.number, path=str(path), is_folder=is_folder
        )
    return tuple(missing.values())


def _looks_like_folder(name: str) -> bool:
    return name.endswith("/") or PurePosixPath(name).suffix in ("", ".d")


def find_certificates_without_key(files: Sequence[ConfigFile]) -> list[CertificateWithoutKey]:
    """Return each certificate once that a member presents, and whose key is in none of its files."""
    environment = get_member(files).environment
    by_target = {}
    for reference, key_path in (*_pair_haproxy_files(files, environment), *_pair_broker_files(files, environment)):
        certificate = find_file_at(files, reference.text)
        if certificate is None or b"BEGIN CERTIFICATE" not in certificate.content:
            continue
        if find_file_at(files, key_path) is None:
            by_target[certificate.target] = CertificateWithoutKey(
                file=reference.file, line=reference.number, certificate=certificate, key_path=key_path
            )
    return list(by_target.values())


def _pair_haproxy_files(
    files: Sequence[ConfigFile], environment: Mapping[str, str]
) -> Iterator[tuple[SourceLine, str]]:
    """Yield each certificate of HAProxy that does not hold its key, with the path at which HAProxy looks for that."""
    haproxy = find_haproxy_paths(files, environment)
    entries = list_crt_list_entries(files, haproxy)
    listed = [(entry, locate_key(entry.text, haproxy.drops_crt)) for entry in entries]
    for reference, key_path in (*haproxy.presented, *listed):
        file = find_file_at(files, reference.text)
        if file is not None and b"PRIVATE KEY" not in file.content:
            yield reference, key_path


def _pair_broker_files(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[tuple[SourceLine, str]]:
    """Yield each certificate of a broker with the path of its key, if a setting names one."""
    tls_files = list_broker_tls_files(files, environment)
    key_by_owner = {file.owner: file.reference.text for file in tls_files if file.role is _Role.KEY}
    for file in tls_files:
        if file.role is _Role.CERTIFICATE and file.owner in key_by_owner:
            yield file.reference, key_by_owner[file.owner]


def list_trusted_files(files: Sequence[ConfigFile]) -> list[TrustedFile]:
    """Return the files against which a member verifies clients, brokers or its peers in the cluster."""
    environment = get_member(files).environment
    trusted = []
    for argument in find_haproxy_paths(files, environment).trusted:
        if not argument.name.startswith("@") and not _looks_like_folder(argument.name):
            trusted.append(TrustedFile(argument.path, is_crl=argument.keyword == "crl-file"))
    for file in list_broker_tls_files(files, environment):
        if file.role is _Role.AUTHORITIES:
            trusted.append(TrustedFile(file.reference.text))
    return list(dict.fromkeys(trusted))


def list_peer_authorities(files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return the folder's files of CAs with which a member may verify other members."""
    environment = get_member(files).environment
    paths = []
    for argument in find_haproxy_paths(files, environment).trusted:
        if argument.keyword == "ca-file" and argument.line.words[0] in SERVER_KEYWORDS:
            paths.append(argument.path)
    for file in list_broker_tls_files(files, environment):
        if file.role is _Role.AUTHORITIES:
            paths.append(file.reference.text)
    authorities = [find_file_at(files, path) for path in dict.fromkeys(paths)]
    return [file for file in authorities if file is not None]


def list_expected_names(files: Sequence[ConfigFile]) -> list[str]:
    """Return the names that a member's settings demand of a broker's certificate, in place of that of its host."""
    names = []
    for file in files:
        if file.target.endswith(".cfg"):
            names += _EXPECTED_BY_HAPROXY.findall(file.bare_text)
    for setting in _list_broker_values(files, get_member(files).environment):
        if setting.key.endswith("server_name_indication"):
            names.append(setting.value)
    return names


def _find_references(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[tuple[SourceLine, bool]]:
    """Yield each reference to a certificate, and whether it may name a folder."""
    haproxy = find_haproxy_paths(files, environment)
    for reference in haproxy.certificates:
        yield reference, True
    for reference in list_crt_list_entries(files, haproxy):
        yield reference, False
    for file in list_broker_tls_files(files, environment):
        yield file.reference, False


def list_crt_list_entries(files: Sequence[ConfigFile], haproxy: HaproxyPaths) -> Iterator[SourceLine]:
    for file in files:
        if file.target in haproxy.lists:
            for line, path in read_crt_list(file, haproxy):
                yield SourceLine(file, line, path)


def list_broker_tls_files(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> list[BrokerTlsFile]:
    tls_files = []
    for setting in _list_broker_values(files, environment):
        if match := _TLS_KEY.fullmatch(setting.key):
            reference = SourceLine(setting.file, setting.line, setting.value)
            tls_files.append(BrokerTlsFile(reference, match["owner"], _Role(match["role"])))
    return tls_files


def _list_broker_values(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[BrokerSetting]:
    """Yield a broker's settings, the strings in its Erlang terms, and its options for TLS distribution."""
    settings = read_settings(files)
    yield from settings.values.values()

    term_files = [file for file in settings.files if file.target.endswith(".config")]
    for variable in _ARGUMENT_VARIABLES:
        assignment = find_effective_assignment(variable, files, environment)
        if assignment is None:
            continue
        arguments = restore_literals(assignment.value)
        for key, value in _DISTRIBUTION_OPTION.findall(arguments):
            yield BrokerSetting(file=assignment.file, line=assignment.line, key=f"{variable}.{key}", value=value)
        option_paths = _OPTION_FILE.findall(arguments)
        term_files += [file for file in files if file.target in option_paths]

    for file in dict.fromkeys(term_files):
        for line, key, text in find_erlang_strings(file):
            yield BrokerSetting(file=file, line=line, key=f"{file.target}.{key}", value=text)
