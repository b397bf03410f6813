"""Reads the validity period of X.509 certificates. The ``ssl`` module decodes only those that it has verified."""

from __future__ import annotations

import base64
import contextlib
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

WARNING_PERIOD = timedelta(days=30)
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----(.+?)-----END CERTIFICATE-----", re.DOTALL)
_VERSION, _UTC_TIME = 0xA0, 0x17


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
        (_, certificate), *_ = _split_elements(der)
        (_, signed), *_ = _split_elements(certificate)
        fields = [content for tag, content in _split_elements(signed) if tag != _VERSION]
        _serial, _algorithm, issuer, validity, subject = fields[:5]
        not_before, not_after = (_parse_time(*element) for element in _split_elements(validity))
        return Certificate(der, issuer, subject, not_before, not_after)

    @property
    def is_generated(self) -> bool:
        """Whether the run generated it in place of a missing file."""
        return self.subject.endswith(b"\x05rmqha")

    def describe_invalidity(self, now: datetime) -> str:
        """Return why clients that verify it reject it at this time, or an empty string."""
        if now < self.not_before:
            return f"is not valid before {format_date(self.not_before)}"
        return f"expired on {format_date(self.not_after)}" if now > self.not_after else ""

    def expires_soon(self, now: datetime) -> bool:
        return now <= self.not_after <= now + WARNING_PERIOD


def read_chain(pem: bytes) -> list[Certificate]:
    """Return the first certificate of a PEM file and its intermediates. Clients use their own copy of a root."""
    found = []
    for block in _PEM.findall(pem):
        with contextlib.suppress(ValueError):
            found.append(Certificate.from_der(base64.b64decode(block)))
    return found[:1] + [one for one in found[1:] if one.issuer != one.subject]


def format_date(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"


def _split_elements(der: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and content of each consecutive DER element."""
    elements = []
    while der:
        tag, length = der[:2]
        start = 2 + (length & 0x7F if length & 0x80 else 0)
        end = start + (int.from_bytes(der[2:start]) if length & 0x80 else length)
        elements.append((tag, der[start:end]))
        der = der[end:]
    return elements


def _parse_time(tag: int, content: bytes) -> datetime:
    century = ("20" if content < b"50" else "19") if tag == _UTC_TIME else ""
    return datetime.strptime(century + content.decode(), "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)
