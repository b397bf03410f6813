"""Reads the validity period of X.509 certificates. The ``ssl`` module decodes only those that it has verified."""

from __future__ import annotations

import base64
import contextlib
import re
import warnings
from dataclasses import dataclass
from datetime import datetime, timedelta

WARNING_PERIOD = timedelta(days=30)
# Matches one PEM block, and captures the base64 text between its BEGIN and END lines.
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----(.+?)-----END CERTIFICATE-----", re.DOTALL)
_GENERATED_NAME = "rmqha"
"""The common name of the certificates that a run generates."""


@dataclass(frozen=True)
class Certificate:
    """A certificate. It ``is_generated`` if the run made it in place of a missing file."""

    der: bytes
    not_before: datetime
    not_after: datetime
    is_self_issued: bool
    is_generated: bool

    @staticmethod
    def from_der(der: bytes) -> Certificate:
        """Decode a certificate. Raise ValueError if this is none."""
        from cryptography import x509  # a plan imports this module, but decodes no certificate

        with warnings.catch_warnings(action="ignore"):  # about flaws that OpenSSL accepts, such as the serial number 0
            try:
                decoded = x509.load_der_x509_certificate(der)
            except x509.InvalidVersion as error:
                raise ValueError(str(error)) from error
            common_names = decoded.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
            return Certificate(
                der=der,
                not_before=decoded.not_valid_before_utc,
                not_after=decoded.not_valid_after_utc,
                is_self_issued=decoded.issuer == decoded.subject,
                is_generated=any(name.value == _GENERATED_NAME for name in common_names),
            )

    def describe_invalidity(self, now: datetime) -> str:
        """Return why clients that verify it reject it at this time, or an empty string."""
        if now < self.not_before:
            return f"is not valid before {format_date(self.not_before)}"
        if now > self.not_after:
            return f"expired on {format_date(self.not_after)}"
        return ""

    def expires_soon(self, now: datetime) -> bool:
        return now <= self.not_after <= now + WARNING_PERIOD


def read_chain(pem: bytes) -> list[Certificate]:
    """Return the first certificate of a PEM file and its intermediates. Clients use their own copy of a root.

    The chain is empty if the first certificate cannot be read, so that no other one is checked in its place.
    """
    try:
        first_block, *other_blocks = _PEM.findall(pem)
        chain = [Certificate.from_der(base64.b64decode(first_block))]
    except ValueError:
        return []

    for block in other_blocks:
        with contextlib.suppress(ValueError):
            issuer = Certificate.from_der(base64.b64decode(block))
            if not issuer.is_self_issued:
                chain.append(issuer)
    return chain


def has_undecodable(pem: bytes) -> bool:
    """Return whether ``read_chain`` has to leave out a certificate. OpenSSL accepts some that are malformed."""
    try:
        for block in _PEM.findall(pem):
            Certificate.from_der(base64.b64decode(block))
    except ValueError:
        return True
    return False


def format_date(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
