"""Finds the certificates that the folder's own CAs do not vouch for, although they work in a copy.

A certificate whose key is not in the folder is issued again by the run's CA, which every member trusts. It keeps its
names and dates, but a wrong CA, a missing intermediate and an expired issuer disappear.
"""

from __future__ import annotations

import shlex
import warnings
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.certificates import (
    SERVER_KEYWORDS,
    CertificateWithoutKey,
    find_certificates_without_key,
    list_peer_authorities,
)
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.notes import CONDITION, Note

if TYPE_CHECKING:
    from cryptography import x509


def list_certificate_risks(configuration: Configuration) -> list[Note]:
    """Return a condition for each certificate that the copy issues again, and each file of CAs that would refuse it."""
    authority_by_content: dict[bytes, ConfigFile] = {}
    for files in configuration.members.values():
        for file in list_peer_authorities(files):
            authority_by_content.setdefault(file.content, file)

    risks = []
    for original, chain_files in _list_presented_to_members(configuration):
        for authority in authority_by_content.values():
            if _is_refused(chain_files, authority):
                position = original.file.position(original.line)
                risks.append(Note(CONDITION, _describe_risk(chain_files, authority), (position,)))
    return risks


def _list_presented_to_members(
    configuration: Configuration,
) -> Iterator[tuple[CertificateWithoutKey, list[ConfigFile]]]:
    """Yield each certificate that a member shows to another, with its own file and those that complete its chain."""
    for files in configuration.brokers.values():
        for original in find_certificates_without_key(files):
            # Erlang also sends the intermediates that it finds among the broker's own CAs.
            further_files = [file for file in list_peer_authorities(files) if _has_intermediate(file)]
            yield original, [original.certificate, *further_files]

    for files in configuration.balancers.values():
        for original in find_certificates_without_key(files):
            words = original.file.lines[original.line - 1].split()
            if words and words[0] in SERVER_KEYWORDS:  # the folder does not say which CAs the clients trust
                yield original, [original.certificate]


def _describe_risk(chain_files: Sequence[ConfigFile], authority: ConfigFile) -> str:
    certificate = chain_files[0]
    command = ["openssl", "verify", "-CAfile", str(authority.origin)]
    for file in chain_files:
        command += ["-untrusted", str(file.origin)]
    command.append(str(certificate.origin))
    return (
        f"no valid chain leads from {certificate.target} to a CA in {authority.target}, so a member that verifies it "
        "with that file refuses it. The copy hides this, because it issues the certificate again. "
        f"To test it, run: {shlex.join(command)}"
    )


def _is_refused(chain_files: Sequence[ConfigFile], authority: ConfigFile) -> bool:
    """Return whether the first certificate has no chain to a root in ``authority``. Unreadable files show nothing."""
    own_certificates = _read_certificates(chain_files[0])
    trusted = _read_certificates(authority)
    if not own_certificates or not trusted:
        return False

    issuers = [certificate for file in (*chain_files, authority) for certificate in _read_certificates(file)]
    now = datetime.now(UTC)
    valid_issuers = {issuer for issuer in issuers if issuer.not_valid_before_utc <= now <= issuer.not_valid_after_utc}

    unexplored = [own_certificates[0]]
    while unexplored:
        certificate = unexplored.pop()
        if certificate in trusted and _is_root(certificate):
            return False
        signers = {issuer for issuer in valid_issuers if _has_signed(issuer, certificate)}
        valid_issuers -= signers
        unexplored.extend(signers)
    return True


def _has_intermediate(file: ConfigFile) -> bool:
    return not all(map(_is_root, _read_certificates(file)))


def _read_certificates(file: ConfigFile) -> list[x509.Certificate]:
    from cryptography import x509  # slow to import, and few folders have a certificate

    with warnings.catch_warnings(action="ignore"):  # about flaws that OpenSSL accepts, such as the serial number 0
        try:
            certificates = x509.load_pem_x509_certificates(file.content)
            for certificate in certificates:
                _is_root(certificate)  # decodes its names, which may be malformed
        except (ValueError, x509.InvalidVersion):
            return []
    return certificates


def _is_root(certificate: x509.Certificate) -> bool:
    return certificate.issuer == certificate.subject


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    if certificate.issuer != issuer.subject:
        return False
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return False
    except (ValueError, TypeError, UnsupportedAlgorithm):  # the signature cannot be checked, but the names agree
        return True
    return True
