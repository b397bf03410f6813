"""The main process of a host: a DNS server that answers from ``/etc/hosts`` and forwards nothing.

It listens where Docker's own server would, because HAProxy and nginx configurations name that address.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from pathlib import Path

ADDRESS = "127.0.0.11"
HEADER = 12
TYPE_A, NO_SUCH_NAME = 1, 3


def find_addresses(hosts: str, name: str) -> list[str]:
    rows = (line.partition("#")[0].lower().split() for line in hosts.splitlines())
    return list(dict.fromkeys(row[0] for row in rows if name.lower() in row[1:] and ":" not in row[0]))


def answer(query: bytes, hosts: str) -> bytes:
    """Return the response to a query with one question (RFC 1035, 4.1)."""
    labels, at = [], HEADER
    while size := query[at]:
        labels.append(query[at + 1 : at + 1 + size].decode(errors="replace"))
        at += size + 1
    known = find_addresses(hosts, ".".join(labels))
    (kind,) = struct.unpack_from("!H", query, at + 1)
    records = [struct.pack("!HHHIH", 0xC000 | HEADER, TYPE_A, 1, 5, 4) + socket.inet_aton(one) for one in known]
    records = records if kind == TYPE_A else []
    header = struct.pack("!HHHHH", 0x8580 | (0 if known else NO_SUCH_NAME), 1, len(records), 0, 0)
    return query[:2] + header + query[HEADER : at + 5] + b"".join(records)


def main() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((ADDRESS, 53))
        while True:
            query, sender = server.recvfrom(512)
            with contextlib.suppress(IndexError, OSError, struct.error):
                server.sendto(answer(query, Path("/etc/hosts").read_text(errors="replace")), sender)


if __name__ == "__main__":
    main()
