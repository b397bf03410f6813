"""Handles a broker's cookie file, and finds what the brokers log about a wrong or unusable cookie."""

from __future__ import annotations

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.faults.membership import COOKIE
from pytest_rmqha.probes.waits import poll_for_last_answer
from pytest_rmqha.stack.cluster import Node

REFUSAL = "rejected. Invalid challenge reply"  # what a broker logs about a peer with another cookie


def await_refusal(outsider: Node, peers: tuple[Node, ...], since: float) -> None:
    def read_refusals() -> list[str]:
        refusals = []
        for peer in peers:
            refusals += [line for line in peer.read_log(since) if REFUSAL in line and outsider.name in line]
        return refusals

    await_match(
        read_refusals,
        bool,
        what=f"a peer to log its refusal of {outsider.name}",
        within=seconds(40),
        every=0.5,
        error=InvariantNotUpheld,
    )


def await_cookie_error(node: Node, since: float, why: str) -> str:
    """Return the log line about the cookie file, or "" on a timeout. The broker is restarted 10 s after it exits."""

    def find_error() -> str:
        for line in node.read_log(since):
            if why in line and "cookie" in line.lower():
                return line
        return ""

    what = f"{node} to log an error about its cookie file"
    return poll_for_last_answer(find_error, bool, default="", what=what, within=seconds(30))


def set_cookie_permissions(node: Node, owner: str, mode: str) -> None:
    """Set the cookie file's owner and mode. It is restricted first, so both owners never have access at once."""
    node.run("sh", "-ec", f"chmod 400 {COOKIE}; chown {owner} {COOKIE}; chmod {mode} {COOKIE}", user="root")


def read_cookie_permissions(node: Node) -> list[str]:
    """Return the number of the cookie file's owner, and its mode."""
    return node.run("stat", "-c", "%u %a", COOKIE).split()
