"""Names the subjects of checks so that neither a renamed host nor chance changes them."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.formats.yaml_reader import UNICODE_SPACES
from pytest_rmqha.model.findings.known_failures import MemberNames

_TEST_QUEUE = re.compile(r"queue (ha|quorum|classic|stream)\.\S+( in vhost rmqha\S*)?")
"""Matches a queue that a test has declared, such as ``queue ha.pinned``. The first word is its type."""
_HOST = re.compile(r"(^(?=\S+$)|/|@| on | of | at | to | from )([\w.-]+)")
"""Matches where a subject can name a host, as in ``lb1``, ``haproxy frozen on lb1`` and ``http://192.0.2.1:80/``."""


def normalise_subject(subject: str) -> str:
    """Return a subject as it reads after it has been printed, and pasted into an agreement."""
    return clean(" ".join(subject.translate(UNICODE_SPACES).split()))


class SubjectNames:
    """Replaces a host by its role, and a test's own queue by its type."""

    def __init__(self, members: Sequence[MemberNames]) -> None:
        self._members = members
        self._roles = {name: member.role for member in members for name in member.names}

    def generalise(self, subject: str) -> str:
        if queue := _TEST_QUEUE.fullmatch(subject):
            return f"the test's {queue[1]} queues"
        if subject.startswith("queue ") or " in vhost " in subject:
            return subject
        return _HOST.sub(lambda host: host[1] + self._roles.get(host[2], host[2]), subject)

    def count_hosts(self, subject: str, failed: Sequence[str]) -> int | None:
        """Return on how many hosts the subject has failed. Return None for all of a role, or if it names no host."""
        name = self.generalise(subject)
        role_size = sum(member.role in name for member in self._members)
        if name == subject or not role_size:
            return None
        count = len({other for other in (subject, *failed) if self.generalise(other) == name})
        return count if count < role_size else None
