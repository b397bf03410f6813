"""Generates a throw-away CA and one certificate, which serves the test clients and replaces any that a folder lacks.

The key identifiers and the CA's key usage are required by strict verification, the default from Python 3.13.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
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

PEM_BLOCK = re.compile(rb"-----BEGIN .*?-----END [^\n]*\n", re.DOTALL)
"""Matches one block, such as that from ``-----BEGIN X509 CRL-----`` to ``-----END X509 CRL-----``."""


class Certificates(NamedTuple):
    """The certificate, its CA, its key and the CA's empty revocation list, in PEM format. The CA's key is not kept."""

    certificate: bytes
    authority: bytes
    key: bytes
    crl: bytes

    @classmethod
    def parse(cls, bundle: bytes) -> Certificates:
        """Split a file that holds the four blocks in the order of the fields."""
        return cls(*PEM_BLOCK.findall(bundle))

    @property
    def pem(self) -> bytes:
        """Return one file that is usable as a certificate, a key and a list of trusted CAs."""
        return self.certificate + self.authority + self.key


def generate_pem() -> bytes:
    return generate_certificates().pem


@cache
def generate_certificates() -> Certificates:
    """Generate the certificates, once per process."""
    authority_key = _generate_key()
    leaf_key = _generate_key()
    return Certificates(
        certificate=_issue_leaf(leaf_key, authority_key).public_bytes(Encoding.PEM),
        authority=_issue_authority(authority_key).public_bytes(Encoding.PEM),
        key=leaf_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
        crl=_issue_empty_crl(authority_key).public_bytes(Encoding.PEM),
    )


def _generate_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def _issue_authority(key: rsa.RSAPrivateKey) -> x509.Certificate:
    return (
        _begin_certificate(AUTHORITY_NAME, key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(AUTHORITY_USAGE, critical=True)
        .sign(key, hashes.SHA256())
    )


def _issue_leaf(key: rsa.RSAPrivateKey, authority_key: rsa.RSAPrivateKey) -> x509.Certificate:
    """Return a certificate without a stated usage, so that both servers and clients can present it."""
    return (
        _begin_certificate(LEAF_NAME, key)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=False)
        .add_extension(_identify_authority(authority_key), critical=False)
        .sign(authority_key, hashes.SHA256())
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


def _begin_certificate(subject: x509.Name, key: rsa.RSAPrivateKey) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(AUTHORITY_NAME)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(VALID_FROM)
        .not_valid_after(datetime.now(UTC) + LIFETIME)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _identify_authority(key: rsa.RSAPrivateKey) -> x509.AuthorityKeyIdentifier:
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
