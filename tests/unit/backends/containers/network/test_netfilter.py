"""Drop rules are read back from nft, and its failures are never mistaken for success."""

from __future__ import annotations

from typing import Any, cast

import pytest

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.network.netfilter import PacketFilter
from pytest_rmqha.errors import ToolFailed

STANDS = """table inet rmqha_fault
table inet rmqha_fault {
  chain input {
    type filter hook input priority -10; policy accept;
    udp dport 9 counter packets 3 bytes 84 drop
    meta l4proto 112 counter packets 4 bytes 160 drop
  }
}
"""
RULES = (("input", "udp dport 9"), ("input", "meta l4proto 112"))


class Helper:
    """An engine with scripted answers. ``scripts`` records what it was asked to run."""

    def __init__(self, answer: ExecResult) -> None:
        self.answer = answer
        self.scripts: list[str] = []

    def run_on_host(self, service: str, script: str) -> ExecResult:
        self.scripts.append(script)
        return self.answer


def drops(code: int = 0, out: str = "", err: str = "") -> tuple[PacketFilter, Helper]:
    helper = Helper(ExecResult(code, out, err))
    return PacketFilter(cast(Engine, cast(Any, helper)), "lb1"), helper


def test_rules_are_installed_atomically_and_never_replace_existing_ones() -> None:
    filtered, helper = drops(out=STANDS)
    filtered.drop(RULES)

    (script,) = helper.scripts
    assert script.count("nft -f -") == 1
    assert script.index("create table inet rmqha_fault\n") < script.index("table inet rmqha_fault {")
    assert "    udp dport 9 counter drop\n" in script


@pytest.mark.parametrize(
    ("code", "out", "err", "expected"),
    [(1, "", "syntax error, unexpected on", "syntax error"), (0, STANDS.replace(" drop", "", 1), "", "udp dport 9")],
)
def test_partly_installed_rules_are_a_tool_failure(code: int, out: str, err: str, expected: str) -> None:
    filtered, _ = drops(code, out, err)
    with pytest.raises(
        ToolFailed, match=f"on lb1 could not be installed: .*{expected}" if err else "on lb1 could not be installed"
    ):
        filtered.drop(RULES)


@pytest.mark.parametrize("rules", [(), (("forward", "udp dport 9"),)])
def test_rules_that_cannot_drop_packets_are_refused(rules: tuple[tuple[str, str], ...]) -> None:
    filtered, helper = drops(out=STANDS)
    with pytest.raises(ToolFailed, match="at least one input or output drop rule"):
        filtered.drop(rules)
    assert helper.scripts == []


def test_drop_counters_of_all_rules_are_summed() -> None:
    assert drops(out=STANDS)[0].dropped() == 7


@pytest.mark.parametrize("out", ["", "table inet filter\ntable ip nat\n"])
def test_rules_are_absent_when_nft_reports_their_absence(out: str) -> None:
    assert drops(out=out)[0].dropped() is None


def test_nft_failure_is_not_mistaken_for_absent_rules() -> None:
    filtered, _ = drops(code=127, err="sh: nft: not found")
    with pytest.raises(ToolFailed, match="could not be listed: sh: nft: not found"):
        filtered.dropped()


def test_rules_that_survive_removal_are_a_tool_failure() -> None:
    with pytest.raises(ToolFailed, match="could not be removed"):
        drops(out="table inet rmqha_fault\n")[0].lift()
