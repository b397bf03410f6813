"""Sets nftables rules in a container's network namespace, from the container that holds it.

A syntax error would leave the traffic flowing, so every rule is read back.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import ClassVar

from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.errors import ToolFailed

TABLE = "rmqha_fault"
HOOKS = ("input", "output")
PACKET_COUNTER = re.compile(r"packets (\d+)")
"""Matches the count in ``counter packets 12 bytes 720``."""
PUNCTUATION = re.compile(r"\W")
"""Matches the dots and the colon in ``10.0.0.1:5672``."""


def sum_packets(listing: str) -> int:
    """Return the total of the packet counters in the output of ``nft list``."""
    return sum(int(count) for count in PACKET_COUNTER.findall(listing))


@dataclass(frozen=True)
class _Rules:
    """Rules on the host of ``service``. ``TITLE`` names them in errors."""

    TITLE: ClassVar[str]
    engine: Engine
    service: str

    def _run(self, script: str, *, action: str, is_done: Callable[[str], bool] = lambda _out: True) -> str:
        """Run a script and return its output, which ``is_done`` must accept. The error says "could not be ACTION"."""
        result = self.engine.run_on_host(self.service, script)
        if result.code != 0 or not is_done(result.out):
            output = (result.err or result.out).strip()[:400]
            raise ToolFailed(f"{self.TITLE} on {self.service} could not be {action}: {output}")
        return result.out

    def _count_packets(self, family: str, table: str) -> int | None:
        """Return the total of a table's counters, or None if there is no such table."""
        # The first command fails if nft itself does, which must not be taken for a missing table.
        listing = self._run(f"nft list tables; nft list table {family} {table} 2>/dev/null || true", action="listed")
        return sum_packets(listing) if table in listing else None


class PacketFilter(_Rules):
    """Drops packets to and from one member. A rule is a hook (input or output) and an nft match expression."""

    TITLE = "the drop rules"

    def drop(self, rules: Sequence[tuple[str, str]]) -> None:
        """Install all rules in one transaction. If rules already exist, keep them and raise ToolFailed."""
        if not rules or any(hook not in HOOKS for hook, _ in rules):
            hooks = ", ".join(hook for hook, _ in rules) or "none"
            raise ToolFailed(f"expected at least one input or output drop rule for {self.service}, got {hooks}")
        script = _render_install_script(_render_drop_table(rules), f"inet {TABLE}")
        self._run(script, action="installed", is_done=lambda out: out.count(" drop") == len(rules))

    def lift(self) -> None:
        """Remove the rules, if there are any. Raise ToolFailed if they remain."""
        script = f"nft delete table inet {TABLE} 2>/dev/null || true; nft list tables"
        self._run(script, action="removed", is_done=lambda out: TABLE not in out)

    def dropped(self) -> int | None:
        """Return the number of dropped packets, or None if there are no rules. Raise ToolFailed if nft fails."""
        return self._count_packets("inet", TABLE)


@dataclass(frozen=True)
class NetworkRedirect(_Rules):
    """Redirects the traffic that ``service`` sends to ``target`` to ``via``; both are ``address:port``."""

    TITLE = "the detour"
    target: str
    via: str

    @property
    def _table(self) -> str:
        return "rmqha_detour_" + PUNCTUATION.sub("_", self.target)

    def put(self) -> None:
        address, port = self.target.split(":")
        lines = [
            f"table ip {self._table} {{",
            "  chain output {",
            "    type nat hook output priority -100; policy accept;",
            f"    ip daddr {address} tcp dport {port} counter dnat to {self.via}",
            "  }",
            "}",
        ]
        script = _render_install_script(lines, f"ip {self._table}") + "\n" + _render_reset_script(self.target)
        self._run(script, action="installed", is_done=lambda out: "dnat to" in out)

    def lift(self) -> None:
        """Remove the redirection, if there is one. Raise ToolFailed if it remains."""
        delete = f"nft delete table ip {self._table} 2>/dev/null || true"
        script = f"{delete}\n{_render_reset_script(self.target)}\nnft list tables"
        self._run(script, action="removed", is_done=lambda out: self._table not in out)

    def connections(self) -> int | None:
        return self._count_packets("ip", self._table)


def _render_drop_table(rules: Sequence[tuple[str, str]]) -> list[str]:
    """Return the lines of a table that counts and drops the matching packets. ``create`` fails if it exists."""
    lines = [f"create table inet {TABLE}", f"table inet {TABLE} {{"]
    for hook in HOOKS:
        lines.append(f"  chain {hook} {{")
        lines.append(f"    type filter hook {hook} priority -10; policy accept;")
        lines += [f"    {match} counter drop" for rule_hook, match in rules if rule_hook == hook]
        lines.append("  }")
    lines.append("}")
    return lines


def _render_install_script(lines: Sequence[str], table: str) -> str:
    """Return a script that loads the rules in one transaction, and then prints their table."""
    return "\n".join(["nft -f - <<'END'", *lines, "END", f"nft list table {table}"])


def _render_reset_script(target: str) -> str:
    """Return a script that closes the connections to ``target``, redirected ones too, and fails if one remains."""
    address, port = target.split(":")
    selection = f"state connected dst {address} dport = {port}"
    list_local_ends = f"ss -Htn {selection} | awk '{{print $4}}'"
    remember = f"old=$({list_local_ends})"  # clients reconnect at once, so only these count as remaining
    close = f"ss -K {selection} >/dev/null; sleep 0.2"
    fail_if_any_remains = (
        f'for one in $old; do if {list_local_ends} | grep -Fxq "$one"; '
        'then echo "still connected: $one" >&2; exit 9; fi; done'
    )
    return f"{remember}; {close}\n{fail_if_any_remains}"
