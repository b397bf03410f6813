"""``python -m scripts.claims [FILE]`` generates examples/howto-2016/claims.md: a how-to's claims, checked on a stack.

A test verifies that each answer covers only release series on which its scenarios run.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.catalogue import CATALOGUE
from pytest_rmqha.expectations.line import SERIES, format_series

FILE = Path(__file__).resolve().parents[1] / "examples" / "howto-2016" / "claims.md"


@dataclass(frozen=True)
class Answer:
    """The answer to a claim for the release series from ``series[0]`` to ``series[1]``.

    ``shown_by`` holds scenario ids. It is empty if the claim was not tested, or concerns a feature that has been removed.
    """

    series: tuple[str, str]
    conclusion: str
    observation: str
    shown_by: tuple[str, ...] = ()

    @property
    def covered(self) -> tuple[str, ...]:
        first, last = (SERIES.index(name) for name in self.series)
        return SERIES[first : last + 1]


EVERY, MIRRORS, LATER, ON_MNESIA = ("3.8", "4.3"), ("3.8", "3.13"), ("4.0", "4.3"), ("3.8", "4.1")
NOT_TESTED = "not tested"
NO_MIRRORS = Answer(
    LATER, "mirrored queues were removed", "a classic queue has one replica; quorum queues have several"
)
NO_TRANSIENT = Answer(
    ("4.3", "4.3"),
    "such queues are rejected",
    "a queue that is neither durable nor exclusive needs a setting that permits it",
)

CLAIMS: Mapping[str, Mapping[str, tuple[Answer, ...]]] = {
    "Queues and replicas": {
        "A message published to one node can be consumed from any other.": (
            Answer(EVERY, "true", "another node delivered as many messages as the queue's home node", ("N16",)),
        ),
        "All traffic of a queue passes through its home node.": (
            Answer(EVERY, "true",
                   "other nodes served clients of an unreplicated queue only until its home node was killed", ("N16", "N15")),
        ),
        "A durable, unreplicated queue cannot be redeclared elsewhere while its node is down.": (
            Answer(("3.8", "3.10"), "true",
                   "the broker rejected it as down or inaccessible; all persistent messages were there when the node returned", ("N15",)),
            Answer(("3.11", "4.3"), "true, and the broker may not respond at all",
                   "a client waited for more than 45 s (3.13.7, 4.3.6)", ("N15",)),
        ),
        "A non-durable queue can be redeclared elsewhere.": (
            Answer(("3.8", "4.2"), "true", "it was declared on another node, empty, and served clients there", ("N15",)),
            NO_TRANSIENT,
        ),
        "Without persistence, a queue survives a restart but its messages do not.": (
            Answer(EVERY, "true of classic queues only",
                   "a durable classic queue kept only the persistent messages; a quorum queue kept all", ("B12",)),
        ),
        "A persistent message in a durable queue survives the failure of its node.": (
            Answer(MIRRORS, "true of a crash; a power cut is tested on your own queues",
                   "every confirmed message survived SIGKILL, which keeps the page cache", ("B7",)),
            Answer(LATER, "true of a crash; in a power cut, true of quorum queues but not of classic queues",
                   "every confirmed message survived SIGKILL, which keeps the page cache; in a power cut, a classic queue lost "
                   "confirmed persistent messages and a quorum queue none (4.3.6)", ("B7", "B14", "G20")),
        ),
        "Mirrors copy messages when they are published, not when a consumer requests them.": (
            Answer(MIRRORS, "true", "a message confirmed just before the leader was killed was on the remaining nodes", ("N4",)),
            NO_MIRRORS,
        ),
        "Mirroring costs bandwidth.": (
            Answer(EVERY, "true, also of quorum queues; the amount was not measured",
                   "messages were copied to the other nodes: one confirmed just before the leader was killed survived", ("N4",)),
        ),
        "`ha-mode: exactly` with 2 keeps a leader and one mirror, regardless of the number of brokers.": (
            Answer(MIRRORS, "true with three and with five brokers",
                   "the queue had two replicas both before and after its mirror was killed", ("S10", "S12")),
            NO_MIRRORS,
        ),
        "A new mirror receives only new messages unless it is synchronised.": (
            Answer(MIRRORS, "true with `ha-sync-mode: manual`, the default",
                   "a replacement mirror was unsynchronised; two restarts kept all messages if the queue was synchronised in "
                   "between, and lost them if it was not and any mirror could be promoted", ("S10", "S1", "S2")),
            NO_MIRRORS,
        ),
        "An unsynchronised mirror takes over when the leader fails.": (
            Answer(MIRRORS, "true by default, and all messages are lost",
                   "an empty mirror was promoted and all 100 messages were lost; with `ha-promote-on-failure: when-synced` the "
                   "queue was unavailable until its leader returned, and kept every message", ("S4", "S5")),
            NO_MIRRORS,
        ),
        "An acknowledged message is removed from every mirror.": (
            Answer(EVERY, "true, also of quorum queues", "the new leader delivered no acknowledged or purged message", ("S14",)),
        ),
    },
    "Start and stop": {
        "The node that was stopped last must start first.": (
            Answer(("3.8", "4.1"), "true: nodes that start earlier wait for it",
                   "started first, it ran alone and lost nothing; the node stopped first served no clients until it was up", ("B1", "B3")),
            Answer(("4.2", "4.3"), "false: any majority is enough, and no node serves alone",
                   "a node started alone waited for the others (4.3.6)", ("B1", "B3", "B6")),
        ),
        "After a power cut, a node must be forced to boot.": (
            Answer(EVERY, "false, provided that every node returns",
                   "after a power cut on all hosts, the cluster booted by itself; after SIGKILL, a node started alone waited for "
                   "the others", ("G20", "B6")),
        ),
        "`force_boot` starts any node.": (
            Answer(ON_MNESIA, "true, but the cluster loses all changes made after that node stopped",
                   "the node stopped first was up alone after 16 s; a queue declared after its stop was lost on all nodes, "
                   "with its confirmed messages", ("B8",)),
        ),
        "A node that starts too early waits for 30 s and fails.": (
            Answer(ON_MNESIA, "true, but by default only after ten such waits",
                   "with a shorter wait configured, it logged four waits and then the boot failure, and served no clients", ("B2",)),
        ),
        "`forget_cluster_node` helps when the node that was stopped last is permanently lost.": (
            Answer(MIRRORS, "true, with `--offline` on a stopped node",
                   "a remaining node was up after 16 s and led the mirrored queue with every message; data held only on the "
                   "lost node was gone", ("B9", "S11")),
        ),
    },
    "Members": {
        "Two of three nodes may fail.": (
            Answer(ON_MNESIA, "false with `pause_minority`", "a broker isolated from both others paused and served no clients", ("P2",)),
            Answer(("4.2", "4.3"), "false", "a node started alone waited for the others and served no clients (4.3.6)", ("B6",)),
        ),
        "Every node needs the same versions of Erlang and RabbitMQ.": (
            Answer(("3.8", "4.2"), "false during a rolling upgrade",
                   "with `--rmq-upgrade-to`, brokers of two versions serve clients together; lasting mixed operation is not tested", ("R9",)),
        ),
        "Every node needs the same Erlang cookie.": (
            Answer(EVERY, "true", "a broker with a different cookie was rejected, and its peers logged the reason", ("C7",)),
        ),
        "The cookie file must have mode 400.": (
            Answer(EVERY, "true: only its owner may read it", "with mode 644 the broker did not start, and logged the reason", ("C15",)),
        ),
        "`rabbitmqctl reset` removes a node from its cluster.": (
            Answer(EVERY, "true", "its peers forgot it, and it rejoined with `join_cluster`", ("C4",)),
        ),
        "`reset` purges a node.": (
            Answer(ON_MNESIA, "true, and the cluster loses data held only on that node",
                   "after its node was reset and rejoined, an unreplicated queue was gone; a mirrored queue kept every message", ("C10",)),
        ),
        "The cluster is named after its first node until `set_cluster_name` changes that.": (
            Answer(EVERY, "only the second half is true",
                   "without a cluster name, each node reports its own name; a name that was set survived a restart on all nodes, "
                   "unless `cluster_name` in `rabbitmq.conf` overrode it", ("C14",)),
        ),
    },
    "Disc and RAM nodes": {
        "Durable data is also safe on RAM nodes.": (
            Answer(ON_MNESIA, "true of persistent messages across a restart, while a disc node is running",
                   "after a restart, a RAM node had the 100 persistent messages out of 140", ("C12",)),
        ),
        "One disc node is enough.": (
            Answer(ON_MNESIA, "only until it fails",
                   "the RAM nodes kept serving and accepted declarations, but lost those when they restarted", ("C2",)),
        ),
        "A cluster of only RAM nodes loses everything when it stops.": (
            Answer(ON_MNESIA, "true of everything that no disc node has stored",
                   "objects declared after the only disc node was killed were lost, with their confirmed messages, when the "
                   "RAM nodes restarted", ("C2",)),
        ),
        "Declarations are faster on RAM nodes.": (
            Answer(ON_MNESIA, NOT_TESTED, "the brokers of a run share one machine and disk, so their timings are not representative"),
        ),
        "A RAM node cannot start alone.": (
            Answer(ON_MNESIA, "true", "it logged the boot failure and served no clients", ("B11",)),
        ),
        "A node that joins or leaves must reach a disc node.": (
            Answer(ON_MNESIA, "false for joining; the last disc node cannot leave",
                   "a node joined through a RAM node; the only disc node refused `reset` and `change_cluster_node_type ram`", ("C13",)),
        ),
    },
    "Clients": {
        "Clients find another node through a list of addresses, DNS or a virtual IP.": (
            Answer(EVERY, "true of all three", "each kind of client was served again in time after its broker was killed", ("K9",)),
        ),
        "`rabbitmqadmin publish` to a new exchange, then `get` from an undeclared queue, returns the message.": (
            Answer(EVERY, "false", "the exchange had no bindings, so the message was dropped, and the queue was not found", ("K11",)),
        ),
    },
}  # fmt: skip

HEAD = """# What old how-tos say

Generated by `make claims` from `scripts/claims.py`. Do not edit this page.

Many how-tos for RabbitMQ with HAProxy and keepalived are ten years old and still in use. This page checks the claims of one
of them against the scenarios. Its stack is in [this folder](README.md).

Each answer applies to the release series on which its scenarios run. Observations are from 3.10.8 unless another version is given.
"""


def page() -> str:
    def parts() -> Iterator[str]:
        yield HEAD.rstrip("\n")
        for title, claims in CLAIMS.items():
            yield f"\n## {title}\n"
            yield "| claim | RabbitMQ | answer | observation | scenarios |"
            yield "|---|---|---|---|---|"
            for claim, answers in claims.items():
                for number, answer in enumerate(answers):
                    links = ", ".join(f"[{name}](../../docs/scenarios.md#{name})" for name in answer.shown_by)
                    heading = "" if number else claim
                    yield f"| {heading} | {format_series(answer.covered)} | {answer.conclusion} | {answer.observation} | {links} |"

    return "\n".join(parts()) + "\n"


def answers() -> Iterator[Answer]:
    for claims in CLAIMS.values():
        for found in claims.values():
            yield from found


def main(arguments: Sequence[str]) -> int:
    if unknown := {name for answer in answers() for name in answer.shown_by} - CATALOGUE.keys():
        print(f"claims: unknown scenario ids: {', '.join(sorted(unknown))}", file=sys.stderr)
        return 1
    file = Path(arguments[0]) if arguments else FILE
    file.write_text(page(), encoding="utf-8")
    print(f"claims: {file} written")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
