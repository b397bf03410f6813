"""``python -m scripts.claims [FILE]`` generates examples/howto-2016/claims.md: a how-to's claims, checked on a stack.

A test verifies that each answer covers only release series on which its scenarios run.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.releases.series import format_series
from pytest_rmqha.scenarios.catalogue import CATALOGUE

FILE = Path(__file__).resolve().parents[1] / "examples" / "howto-2016" / "claims.md"


@dataclass(frozen=True)
class Answer:
    """The answer to a claim for the release series from ``series[0]`` to ``series[1]``.

    ``shown_by`` holds scenario ids. It is empty if the claim was not tested, or concerns a feature that has been
    removed.
    """

    series: tuple[str, str]
    conclusion: str
    observation: str
    shown_by: tuple[str, ...] = ()

    @property
    def covered(self) -> tuple[str, ...]:
        first, last = self.series
        return SERIES[SERIES.index(first) : SERIES.index(last) + 1]


ALL_SERIES = ("3.8", "4.3")
WITH_MIRRORS = ("3.8", "3.13")
WITHOUT_MIRRORS = ("4.0", "4.3")
ON_MNESIA = ("3.8", "4.1")
NOT_TESTED = "not tested"
NO_MIRRORS = Answer(
    series=WITHOUT_MIRRORS,
    conclusion="mirrored queues were removed",
    observation="a classic queue has one replica; quorum queues have several",
)
NO_TRANSIENT = Answer(
    series=("4.3", "4.3"),
    conclusion="such queues are rejected",
    observation="a queue that is neither durable nor exclusive needs a setting that permits it",
)

CLAIMS: Mapping[str, Mapping[str, tuple[Answer, ...]]] = {
    "Queues and replicas": {
        "A message published to one node can be consumed from any other.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true",
                observation="another node delivered as many messages as the queue's home node",
                shown_by=("N16",),
            ),
        ),
        "All traffic of a queue passes through its home node.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true",
                observation="other nodes served clients of an unreplicated queue only until its home node was killed",
                shown_by=("N16", "N15"),
            ),
        ),
        "A durable, unreplicated queue cannot be redeclared elsewhere while its node is down.": (
            Answer(
                series=("3.8", "3.10"),
                conclusion="true",
                observation=(
                    "the broker rejected it as down or inaccessible; all persistent messages were there when the "
                    "node returned"
                ),
                shown_by=("N15",),
            ),
            Answer(
                series=("3.11", "4.3"),
                conclusion="true, and the broker may not respond at all",
                observation="a client waited for more than 45 s (3.13.7, 4.3.6)",
                shown_by=("N15",),
            ),
        ),
        "A non-durable queue can be redeclared elsewhere.": (
            Answer(
                series=("3.8", "4.2"),
                conclusion="true",
                observation="it was declared on another node, empty, and served clients there",
                shown_by=("N15",),
            ),
            NO_TRANSIENT,
        ),
        "Without persistence, a queue survives a restart but its messages do not.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true of classic queues only",
                observation="a durable classic queue kept only the persistent messages; a quorum queue kept all",
                shown_by=("B12",),
            ),
        ),
        "A persistent message in a durable queue survives the failure of its node.": (
            Answer(
                series=WITH_MIRRORS,
                conclusion="true of a crash; a power cut is tested on your own queues",
                observation="every confirmed message survived SIGKILL, which keeps the page cache",
                shown_by=("B7",),
            ),
            Answer(
                series=WITHOUT_MIRRORS,
                conclusion="true of a crash; in a power cut, true of quorum queues but not of classic queues",
                observation=(
                    "every confirmed message survived SIGKILL, which keeps the page cache; in a power cut, a "
                    "classic queue lost confirmed persistent messages and a quorum queue none (4.3.6)"
                ),
                shown_by=("B7", "B14", "G20"),
            ),
        ),
        "Mirrors copy messages when they are published, not when a consumer requests them.": (
            Answer(
                series=WITH_MIRRORS,
                conclusion="true",
                observation="a message confirmed just before the leader was killed was on the remaining nodes",
                shown_by=("N4",),
            ),
            NO_MIRRORS,
        ),
        "Mirroring costs bandwidth.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true, also of quorum queues; the amount was not measured",
                observation=(
                    "messages were copied to the other nodes: one confirmed just before the leader was killed survived"
                ),
                shown_by=("N4",),
            ),
        ),
        "`ha-mode: exactly` with 2 keeps a leader and one mirror, regardless of the number of brokers.": (
            Answer(
                series=WITH_MIRRORS,
                conclusion="true with three and with five brokers",
                observation="the queue had two replicas both before and after its mirror was killed",
                shown_by=("S10", "S12"),
            ),
            NO_MIRRORS,
        ),
        "A new mirror receives only new messages unless it is synchronised.": (
            Answer(
                series=WITH_MIRRORS,
                conclusion="true with `ha-sync-mode: manual`, the default",
                observation=(
                    "a replacement mirror was unsynchronised; two restarts kept all messages if the queue was "
                    "synchronised in between, and lost them if it was not and any mirror could be promoted"
                ),
                shown_by=("S10", "S1", "S2"),
            ),
            NO_MIRRORS,
        ),
        "An unsynchronised mirror takes over when the leader fails.": (
            Answer(
                series=WITH_MIRRORS,
                conclusion="true by default, and all messages are lost",
                observation=(
                    "an empty mirror was promoted and all 100 messages were lost; with `ha-promote-on-failure: "
                    "when-synced` the queue was unavailable until its leader returned, and kept every message"
                ),
                shown_by=("S4", "S5"),
            ),
            NO_MIRRORS,
        ),
        "An acknowledged message is removed from every mirror.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true, also of quorum queues",
                observation="the new leader delivered no acknowledged or purged message",
                shown_by=("S14",),
            ),
        ),
    },
    "Start and stop": {
        "The node that was stopped last must start first.": (
            Answer(
                series=("3.8", "4.1"),
                conclusion="true: nodes that start earlier wait for it",
                observation=(
                    "started first, it ran alone and lost nothing; the node stopped first served no clients "
                    "until it was up"
                ),
                shown_by=("B1", "B3"),
            ),
            Answer(
                series=("4.2", "4.3"),
                conclusion="false: any majority is enough, and no node serves alone",
                observation="a node started alone waited for the others (4.3.6)",
                shown_by=("B1", "B3", "B6"),
            ),
        ),
        "After a power cut, a node must be forced to boot.": (
            Answer(
                series=ALL_SERIES,
                conclusion="false, provided that every node returns",
                observation=(
                    "after a power cut on all hosts, the cluster booted by itself; after SIGKILL, a node started "
                    "alone waited for the others"
                ),
                shown_by=("G20", "B6"),
            ),
        ),
        "`force_boot` starts any node.": (
            Answer(
                series=ON_MNESIA,
                conclusion="true, but the cluster loses all changes made after that node stopped",
                observation=(
                    "the node stopped first was up alone after 16 s; a queue declared after its stop was lost on "
                    "all nodes, with its confirmed messages"
                ),
                shown_by=("B8",),
            ),
        ),
        "A node that starts too early waits for 30 s and fails.": (
            Answer(
                series=ON_MNESIA,
                conclusion="true, but by default only after ten such waits",
                observation=(
                    "with a shorter wait configured, it logged four waits and then the boot failure, and served "
                    "no clients"
                ),
                shown_by=("B2",),
            ),
        ),
        "`forget_cluster_node` helps when the node that was stopped last is permanently lost.": (
            Answer(
                series=WITH_MIRRORS,
                conclusion="true, with `--offline` on a stopped node",
                observation=(
                    "a remaining node was up after 16 s and led the mirrored queue with every message; data held "
                    "only on the lost node was gone"
                ),
                shown_by=("B9", "S11"),
            ),
        ),
    },
    "Members": {
        "Two of three nodes may fail.": (
            Answer(
                series=ON_MNESIA,
                conclusion="false with `pause_minority`",
                observation="a broker isolated from both others paused and served no clients",
                shown_by=("P2",),
            ),
            Answer(
                series=("4.2", "4.3"),
                conclusion="false",
                observation="a node started alone waited for the others and served no clients (4.3.6)",
                shown_by=("B6",),
            ),
        ),
        "Every node needs the same versions of Erlang and RabbitMQ.": (
            Answer(
                series=("3.8", "4.2"),
                conclusion="false during a rolling upgrade",
                observation=(
                    "with `--rmq-upgrade-to`, brokers of two versions serve clients together; lasting mixed "
                    "operation is not tested"
                ),
                shown_by=("R9",),
            ),
        ),
        "Every node needs the same Erlang cookie.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true",
                observation="a broker with a different cookie was rejected, and its peers logged the reason",
                shown_by=("C7",),
            ),
        ),
        "The cookie file must have mode 400.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true: only its owner may read it",
                observation="with mode 644 the broker did not start, and logged the reason",
                shown_by=("C15",),
            ),
        ),
        "`rabbitmqctl reset` removes a node from its cluster.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true",
                observation="its peers forgot it, and it rejoined with `join_cluster`",
                shown_by=("C4",),
            ),
        ),
        "`reset` purges a node.": (
            Answer(
                series=ON_MNESIA,
                conclusion="true, and the cluster loses data held only on that node",
                observation=(
                    "after its node was reset and rejoined, an unreplicated queue was gone; a mirrored queue "
                    "kept every message"
                ),
                shown_by=("C10",),
            ),
        ),
        "The cluster is named after its first node until `set_cluster_name` changes that.": (
            Answer(
                series=ALL_SERIES,
                conclusion="only the second half is true",
                observation=(
                    "without a cluster name, each node reports its own name; a name that was set survived a "
                    "restart on all nodes, unless `cluster_name` in `rabbitmq.conf` overrode it"
                ),
                shown_by=("C14",),
            ),
        ),
    },
    "Disc and RAM nodes": {
        "Durable data is also safe on RAM nodes.": (
            Answer(
                series=ON_MNESIA,
                conclusion="true of persistent messages across a restart, while a disc node is running",
                observation="after a restart, a RAM node had the 100 persistent messages out of 140",
                shown_by=("C12",),
            ),
        ),
        "One disc node is enough.": (
            Answer(
                series=ON_MNESIA,
                conclusion="only until it fails",
                observation="the RAM nodes kept serving and accepted declarations, but lost those when they restarted",
                shown_by=("C2",),
            ),
        ),
        "A cluster of only RAM nodes loses everything when it stops.": (
            Answer(
                series=ON_MNESIA,
                conclusion="true of everything that no disc node has stored",
                observation=(
                    "objects declared after the only disc node was killed were lost, with their confirmed "
                    "messages, when the RAM nodes restarted"
                ),
                shown_by=("C2",),
            ),
        ),
        "Declarations are faster on RAM nodes.": (
            Answer(
                series=ON_MNESIA,
                conclusion=NOT_TESTED,
                observation="the brokers of a run share one machine and disk, so their timings are not representative",
            ),
        ),
        "A RAM node cannot start alone.": (
            Answer(
                series=ON_MNESIA,
                conclusion="true",
                observation="it logged the boot failure and served no clients",
                shown_by=("B11",),
            ),
        ),
        "A node that joins or leaves must reach a disc node.": (
            Answer(
                series=ON_MNESIA,
                conclusion="false for joining; the last disc node cannot leave",
                observation=(
                    "a node joined through a RAM node; the only disc node refused `reset` and "
                    "`change_cluster_node_type ram`"
                ),
                shown_by=("C13",),
            ),
        ),
    },
    "Clients": {
        "Clients find another node through a list of addresses, DNS or a virtual IP.": (
            Answer(
                series=ALL_SERIES,
                conclusion="true of all three",
                observation="each kind of client was served again in time after its broker was killed",
                shown_by=("K9",),
            ),
        ),
        "`rabbitmqadmin publish` to a new exchange, then `get` from an undeclared queue, returns the message.": (
            Answer(
                series=ALL_SERIES,
                conclusion="false",
                observation="the exchange had no bindings, so the message was dropped, and the queue was not found",
                shown_by=("K11",),
            ),
        ),
    },
}

HEAD = """# What old how-tos say

Generated by `make claims` from `scripts/claims.py`. Do not edit this page.

Many how-tos for RabbitMQ with HAProxy and keepalived are ten years old and still in use. \
This page checks the claims of one
of them against the scenarios. Its stack is in [this folder](README.md).

Each answer applies to the release series on which its scenarios run. \
Observations are from 3.10.8 unless another version is given.
"""


def page() -> str:
    """Return the text of claims.md, with one table for each topic."""
    lines = [HEAD.rstrip("\n")]
    for title, claims in CLAIMS.items():
        lines.append(f"\n## {title}\n")
        lines.append("| claim | RabbitMQ | answer | observation | scenarios |")
        lines.append("|---|---|---|---|---|")
        for claim, (first_answer, *other_answers) in claims.items():
            lines.append(_format_row(claim, first_answer))
            lines += [_format_row("", answer) for answer in other_answers]
    return "\n".join(lines) + "\n"


def _format_row(claim: str, answer: Answer) -> str:
    links = ", ".join(f"[{name}](../../docs/scenarios.md#{name})" for name in answer.shown_by)
    return f"| {claim} | {format_series(answer.covered)} | {answer.conclusion} | {answer.observation} | {links} |"


def answers() -> Iterator[Answer]:
    for claims in CLAIMS.values():
        for claim_answers in claims.values():
            yield from claim_answers


def main(arguments: Sequence[str]) -> int:
    cited_ids: set[str] = set()
    for answer in answers():
        cited_ids.update(answer.shown_by)
    unknown = cited_ids - CATALOGUE.keys()
    if unknown:
        print(f"claims: unknown scenario ids: {', '.join(sorted(unknown))}", file=sys.stderr)
        return 1
    file = Path(arguments[0]) if arguments else FILE
    file.write_text(page(), encoding="utf-8")
    print(f"claims: {file} written")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
