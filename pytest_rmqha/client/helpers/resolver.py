"""The main process of a host: a DNS server that answers from ``/etc/hosts`` and forwards nothing.

It listens where Docker's own server would, because HAProxy and nginx configurations name that address.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from pathlib import Path

ADDRESS = "127.0.0.11"
PORT = 53
TTL = 5  # seconds

# From RFC 1035
MAX_QUERY_SIZE = 512
HEADER = struct.Struct("!HHHHHH")  # id, flags, and the numbers of questions, answers, authorities and further records
QUESTION_END = struct.Struct("!HH")  # type and class, after the name
ADDRESS_RECORD = struct.Struct("!HHHIH")  # name, type, class, TTL, and the size of the address that follows
NAME_OF_QUESTION = 0xC000 | HEADER.size  # a pointer to the name that follows the header
RESPONSE_FLAGS = 0x8580  # an authoritative response, with recursion desired and available
NO_SUCH_NAME = 3
TYPE_A = 1
CLASS_INTERNET = 1


def find_addresses(hosts: str, name: str) -> list[str]:
    """Return the IPv4 addresses that the text of a hosts file gives for a name, without duplicates."""
    addresses = []
    for line in hosts.splitlines():
        entry, _, _comment = line.partition("#")
        if not entry.strip():
            continue
        address, *names = entry.lower().split()
        is_ipv4 = ":" not in address
        if is_ipv4 and name.lower() in names and address not in addresses:
            addresses.append(address)
    return addresses


def answer(query: bytes, hosts: str) -> bytes:
    """Return the response to a query with one question (RFC 1035, 4.1)."""
    name, name_end = _read_name(query)
    query_id, *_ = HEADER.unpack_from(query)
    (question_type,) = struct.unpack_from("!H", query, name_end)
    question = query[HEADER.size : name_end + QUESTION_END.size]

    addresses = find_addresses(hosts, name)
    records = [_pack_record(address) for address in addresses]
    answers = records if question_type == TYPE_A else []

    flags = RESPONSE_FLAGS if addresses else RESPONSE_FLAGS | NO_SUCH_NAME
    header = HEADER.pack(query_id, flags, 1, len(answers), 0, 0)
    return header + question + b"".join(answers)


def _read_name(query: bytes) -> tuple[str, int]:
    """Return the name in the question, and the offset after it. Each label follows its length; 0 ends the name."""
    labels = []
    offset = HEADER.size
    while query[offset] != 0:
        start = offset + 1
        end = start + query[offset]
        labels.append(query[start:end].decode(errors="replace"))
        offset = end
    return ".".join(labels), offset + 1


def _pack_record(address: str) -> bytes:
    packed_address = socket.inet_aton(address)
    return ADDRESS_RECORD.pack(NAME_OF_QUESTION, TYPE_A, CLASS_INTERNET, TTL, len(packed_address)) + packed_address


def main() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((ADDRESS, PORT))
        while True:
            query, sender = server.recvfrom(MAX_QUERY_SIZE)
            with contextlib.suppress(IndexError, OSError, struct.error):
                hosts = Path("/etc/hosts").read_text(errors="replace")
                server.sendto(answer(query, hosts), sender)


if __name__ == "__main__":
    main()
