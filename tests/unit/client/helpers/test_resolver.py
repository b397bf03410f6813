"""A host's DNS server answers from its hosts file, and denies every other name."""

from __future__ import annotations

import socket
import struct

import pytest

from pytest_rmqha.client.helpers.resolver import answer

HOSTS = """\
198.18.40.10\tMQ1.example mq1 brokers  # old
198.18.40.20 mq2 brokers
198.18.40.20 mq2
# 198.18.40.30 mq3
::1 mq1
"""
A, AAAA = 1, 28
FOUND, NO_SUCH_NAME = 0, 3
EDNS = b"\0\0\x29\x10\0\0\0\0\0\0\0"


@pytest.mark.parametrize(
    ("name", "kind", "code", "addresses"),
    [
        ("mq1", A, FOUND, ["198.18.40.10"]),
        ("mq1.EXAMPLE", A, FOUND, ["198.18.40.10"]),
        ("mq2", A, FOUND, ["198.18.40.20"]),
        ("brokers", A, FOUND, ["198.18.40.10", "198.18.40.20"]),
        ("mq1", AAAA, FOUND, []),
        ("mq3", A, NO_SUCH_NAME, []),
        ("old", A, NO_SUCH_NAME, []),
        ("ldap.example", A, NO_SUCH_NAME, []),
    ],
)
def test_a_query_is_answered_from_the_hosts_file(name: str, kind: int, code: int, addresses: list[str]) -> None:
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + struct.pack(
        "!xHH", kind, 1
    )

    response = answer(struct.pack("!6H", 0xBEEF, 0x0100, 1, 0, 0, 1) + question + EDNS, HOSTS)

    number, flags, *counts = struct.unpack_from("!6H", response)
    assert (number, flags >> 15, flags & 0xF, counts) == (0xBEEF, 1, code, [1, len(addresses), 0, 0])
    assert response[12:].startswith(question)
    assert list(struct.iter_unpack("!3H4xH4s", response[12 + len(question) :])) == [
        (0xC00C, A, 1, 4, socket.inet_aton(address)) for address in addresses
    ]
