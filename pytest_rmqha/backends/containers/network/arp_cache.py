"""Changes the ARP cache of the load client, from the container that holds its network namespace."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.member import CLIENT

FIND_INTERFACE = """interface=$(ip -o route get "$1" | sed 's/.* dev \\([^ ]*\\).*/\\1/')"""
# Linux keeps an entry for a random 0.5 to 1.5 times its base_reachable_time, and then probes it for 8 s.
USUAL_LIFETIME = 30_000  # milliseconds
LONG_LIFETIME = 90_000


@dataclass(frozen=True)
class ClientArpCache:
    """The ``ArpCache`` of a copy."""

    engine: Engine

    def point(self, address: str, mac: str) -> None:
        self._run(f'{FIND_INTERFACE}; ip neigh replace "$1" lladdr "$2" dev "$interface" nud reachable', address, mac)

    def forget(self, address: str) -> None:
        self._run('ip neigh flush to "$1"', address)

    @contextlib.contextmanager
    def prolong_entries(self, address: str) -> Iterator[None]:
        try:
            self._set_lifetime(address, LONG_LIFETIME)
            yield
        finally:
            self._set_lifetime(address, USUAL_LIFETIME)

    def _set_lifetime(self, address: str, milliseconds: int) -> None:
        change = 'ip ntable change name arp_cache dev "$interface" base_reachable "$2"'
        self._run(f"{FIND_INTERFACE}; {change}", address, str(milliseconds))

    def _run(self, script: str, *arguments: str) -> None:
        result = self.engine.run_on_host(CLIENT, script, *arguments)
        if result.code != 0:
            output = (result.err or result.out).strip()[:400]
            raise ToolFailed(f"a command on the ARP cache of the load client failed with code {result.code}: {output}")
