"""Generates a throw-away CA and one certificate, which serves the test clients and replaces any that a folder lacks.

The key identifiers and the CA's key usage are required by strict verification, the default from Python 3.13.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from cryptography.x509.oid import NameOID

VALID_FROM = datetime(2020, 1, 1, tzinfo=UTC)  # long ago, because the engine's clock may be behind this machine's
LIFETIME = timedelta(days=30)

# The checks recognise a generated certificate by this name at the end of its subject.
COMMON_NAME = x509.NameAttribute(NameOID.COMMON_NAME, "rmqha")
LEAF_NAME = x509.Name([COMMON_NAME])
AUTHORITY_NAME = x509.Name([x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, "CA"), COMMON_NAME])
AUTHORITY_USAGE = x509.KeyUsage(
    key_cert_sign=True,
    crl_sign=True,
    digital_signature=True,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    encipher_only=False,
    decipher_only=False,
)

KEPT_EXTENSIONS = (x509.ExtendedKeyUsage, x509.SubjectAlternativeName)

PEM_BLOCK = re.compile(rb"-----BEGIN .*?-----END [^\n]*\n", re.DOTALL)
"""Matches one block, such as that from ``-----BEGIN X509 CRL-----`` to ``-----END X509 CRL-----``."""


class Certificates(NamedTuple):
    """The certificate, its CA, its key, the CA's empty revocation list and the CA's key, in PEM format."""

    certificate: bytes
    authority: bytes
    key: bytes
    crl: bytes
    authority_key: bytes = b""
    """A stack that an earlier release has kept lacks it."""

    @classmethod
    def parse(cls, bundle: bytes) -> Certificates:
        """Split a file that holds the blocks in the order of the fields."""
        return cls(*PEM_BLOCK.findall(bundle))

    @property
    def pem(self) -> bytes:
        """Return one file that is usable as a certificate, a key and a list of trusted CAs."""
        return self.certificate + self.authority + self.key

    def reissue(self, original_pem: bytes) -> bytes:
        """Return a file like ``pem`` whose certificate has the subject, names, usage and dates of the original.

        Raise ValueError if the original cannot be read.
        """
        original = x509.load_pem_x509_certificate(original_pem)
        authority_key = _load_key(self.authority_key)
        dates = (original.not_valid_before_utc, original.not_valid_after_utc)
        builder = _begin_leaf(original.subject, _load_key(self.key), authority_key, dates)
        for extension in original.extensions:
            if isinstance(extension.value, KEPT_EXTENSIONS):
                builder = builder.add_extension(extension.value, extension.critical)
        certificate = builder.sign(authority_key, hashes.SHA256())
        return self._replace(certificate=certificate.public_bytes(Encoding.PEM)).pem


def generate_pem() -> bytes:
    return generate_certificates().pem


@cache
def generate_certificates(names: tuple[str, ...] = ()) -> Certificates:
    """Generate the certificates for these host names and addresses, once per process."""
    authority_key = _generate_key()
    leaf_key = _generate_key()
    return Certificates(
        certificate=_issue_leaf(leaf_key, authority_key, names).public_bytes(Encoding.PEM),
        authority=_issue_authority(authority_key).public_bytes(Encoding.PEM),
        key=_format_key(leaf_key),
        crl=_issue_empty_crl(authority_key).public_bytes(Encoding.PEM),
        authority_key=_format_key(authority_key),
    )


def _format_key(key: rsa.RSAPrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _load_key(pem: bytes) -> rsa.RSAPrivateKey:
    key = load_pem_private_key(pem, password=None)
    assert isinstance(key, rsa.RSAPrivateKey)
    return key


def _generate_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def _issue_authority(key: rsa.RSAPrivateKey) -> x509.Certificate:
    return (
        _begin_certificate(AUTHORITY_NAME, key, _choose_dates())
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(AUTHORITY_USAGE, critical=True)
        .sign(key, hashes.SHA256())
    )


def _issue_leaf(key: rsa.RSAPrivateKey, authority_key: rsa.RSAPrivateKey, names: Sequence[str]) -> x509.Certificate:
    """Return a certificate without a stated usage, so that both servers and clients can present it."""
    alternative_names: list[x509.GeneralName] = [x509.DNSName("rmqha")]
    for name in filter(str.isascii, names):
        alternative_names.append(x509.DNSName(name))  # HAProxy's verifyhost compares an address with these, too
        with contextlib.suppress(ValueError):
            alternative_names.append(x509.IPAddress(ipaddress.ip_address(name)))
    return (
        _begin_leaf(LEAF_NAME, key, authority_key, _choose_dates())
        .add_extension(x509.SubjectAlternativeName(alternative_names), critical=False)
        .sign(authority_key, hashes.SHA256())
    )


def _begin_leaf(
    subject: x509.Name, key: rsa.RSAPrivateKey, authority_key: rsa.RSAPrivateKey, dates: tuple[datetime, datetime]
) -> x509.CertificateBuilder:
    return (
        _begin_certificate(subject, key, dates)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=False)
        .add_extension(_identify_authority(authority_key), critical=False)
    )


def _issue_empty_crl(authority_key: rsa.RSAPrivateKey) -> x509.CertificateRevocationList:
    return (
        x509.CertificateRevocationListBuilder()
        .issuer_name(AUTHORITY_NAME)
        .last_update(VALID_FROM)
        .next_update(datetime.now(UTC) + LIFETIME)
        .add_extension(_identify_authority(authority_key), critical=False)
        .add_extension(x509.CRLNumber(1), critical=False)
        .sign(authority_key, hashes.SHA256())
    )


def _choose_dates() -> tuple[datetime, datetime]:
    return VALID_FROM, datetime.now(UTC) + LIFETIME


def _begin_certificate(
    subject: x509.Name, key: rsa.RSAPrivateKey, dates: tuple[datetime, datetime]
) -> x509.CertificateBuilder:
    valid_from, valid_until = dates
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(AUTHORITY_NAME)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(valid_from)
        .not_valid_after(valid_until)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _identify_authority(key: rsa.RSAPrivateKey) -> x509.AuthorityKeyIdentifier:
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
