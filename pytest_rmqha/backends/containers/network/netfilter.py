"""Sets nftables rules in a container's network namespace, from the container that holds it.

A syntax error would leave the traffic flowing, so every rule is read back.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.errors import ToolFailed

TABLE = "rmqha_fault"
HOOKS = ("input", "output")
PACKET_COUNTER = re.compile(r"packets (\d+)")
"""Matches the count in ``counter packets 12 bytes 720``."""


def sum_packets(listing: str) -> int:
    """Return the total of the packet counters in the output of ``nft list``."""
    return sum(int(count) for count in PACKET_COUNTER.findall(listing))


@dataclass(frozen=True)
class PacketFilter:
    """Drops packets to and from one member. A rule is a hook (input or output) and an nft match expression."""

    engine: Engine
    service: str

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
        # The first command fails if nft itself does, which must not be taken for a missing table.
        listing = self._run(f"nft list tables; nft list table inet {TABLE} 2>/dev/null || true", action="listed")
        return sum_packets(listing) if TABLE in listing else None

    def _run(self, script: str, *, action: str, is_done: Callable[[str], bool] = lambda _out: True) -> str:
        """Run a script and return its output, which ``is_done`` must accept. The error says "could not be ACTION"."""
        result = self.engine.run_on_host(self.service, script)
        if result.code != 0 or not is_done(result.out):
            output = (result.err or result.out).strip()[:400]
            raise ToolFailed(f"the drop rules on {self.service} could not be {action}: {output}")
        return result.out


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
