"""Reads the validity period of X.509 certificates. The ``ssl`` module decodes only those that it has verified."""

from __future__ import annotations

import base64
import contextlib
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

WARNING_PERIOD = timedelta(days=30)
# Matches one PEM block, and captures the base64 text between its BEGIN and END lines.
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----(.+?)-----END CERTIFICATE-----", re.DOTALL)
_VERSION_TAG = 0xA0
_UTC_TIME_TAG = 0x17
_LONG_FORM = 0x80
"""The bit of a DER length byte which says that its other bits count the bytes of the real length."""
_GENERATED_NAME = b"\x05rmqha"
"""The end of a generated certificate's subject: the length of its common name, and the name."""


@dataclass(frozen=True)
class Certificate:
    """A certificate, with its subject and issuer in DER."""

    der: bytes
    issuer: bytes
    subject: bytes
    not_before: datetime
    not_after: datetime

    @staticmethod
    def from_der(der: bytes) -> Certificate:
        """Decode the fields of RFC 5280, section 4.1. Raise ValueError if this is not a certificate."""
        certificate = _read_first_element(der)
        signed_part = _read_first_element(certificate.content)  # the signature follows it
        # The version is optional. Without it, the other fields have fixed positions.
        fields = [element.content for element in _split_elements(signed_part.content) if element.tag != _VERSION_TAG]
        _serial, _algorithm, issuer, validity, subject = fields[:5]
        not_before, not_after = (_parse_time(element) for element in _split_elements(validity))
        return Certificate(der=der, issuer=issuer, subject=subject, not_before=not_before, not_after=not_after)

    @property
    def is_generated(self) -> bool:
        """Whether the run generated it in place of a missing file."""
        return self.subject.endswith(_GENERATED_NAME)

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
    """Return the first certificate of a PEM file and its intermediates. Clients use their own copy of a root."""
    certificates = []
    for block in _PEM.findall(pem):
        with contextlib.suppress(ValueError):
            certificates.append(Certificate.from_der(base64.b64decode(block)))
    if not certificates:
        return []

    leaf, *issuers = certificates
    intermediates = [certificate for certificate in issuers if certificate.issuer != certificate.subject]
    return [leaf, *intermediates]


def format_date(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"


class _Element(NamedTuple):
    """A value in DER, the binary encoding of certificates. The content of a structure is a series of elements."""

    tag: int
    content: bytes


def _read_first_element(der: bytes) -> _Element:
    """Return the first element. Raise ValueError if there is none."""
    first, *_ = _split_elements(der)
    return first


def _split_elements(der: bytes) -> list[_Element]:
    """Return the consecutive elements. Each is encoded as a tag, a length, and that many bytes of content."""
    elements = []
    while der:
        tag, length = der[:2]
        rest = der[2:]
        if length & _LONG_FORM:
            length_size = length - _LONG_FORM
            length = int.from_bytes(rest[:length_size])
            rest = rest[length_size:]
        elements.append(_Element(tag, rest[:length]))
        der = rest[length:]
    return elements


def _parse_time(element: _Element) -> datetime:
    """Parse a time such as ``20270331120000Z`` or ``270331120000Z``."""
    text = element.content.decode()
    if element.tag == _UTC_TIME_TAG:  # its two-digit years stand for 1950 to 2049
        century = "20" if text < "50" else "19"
        text = century + text
    return datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)
