"""Computes the digest of an agreement, whose known failures may quote a whole line of the user's files."""

from __future__ import annotations

import hashlib
import re

from pytest_rmqha.base.masking.words import mask_digests
from pytest_rmqha.deployment.files.opaque import mask_quote

_VALUE = re.compile(r"(?<=\bvalue: ).*+(?!\s*(?:-\s+)?(?:at_most|at_least):)")
"""Matches what follows ``value:``, unless a bound on the next line shows that it names a quantity."""


def compute_agreement_digest(content: bytes) -> str:
    """Return the SHA-256 of the file with those lines masked. For most agreements it is that of the file itself."""
    text = _VALUE.sub(_mask_value, mask_digests(content.decode(errors="surrogateescape")))
    return hashlib.sha256(text.encode(errors="surrogateescape")).hexdigest()


def _mask_value(value: re.Match[str]) -> str:
    quote = value[0].strip("'\r")
    return value[0].replace(quote, mask_quote(quote))
