"""The content of /proc/net/tcp for a broker that listens on given ports."""

from __future__ import annotations

from tests.support.doubles.fakes import Answer

TCP_TABLE_HEADER = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
CLUSTER_PORTS = {4369, 25672}


def format_tcp_table(*listening: tuple[str, int]) -> str:
    rows = (f"   {n}: {address}:{port:04X} 00000000:0000 0A 0 0 0\n" for n, (address, port) in enumerate(listening))
    return TCP_TABLE_HEADER + "".join(rows)


def make_listening_answer(ports: set[int]) -> Answer:
    return Answer(out=format_tcp_table(*(("00000000", port) for port in ports)))
