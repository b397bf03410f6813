"""Peer settings that would keep brokers from forming a cluster are reported."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles
from pytest_rmqha.importers.common.discovery import find_peers
from tests.support.static_checks import check_members

BACKEND = "cluster_formation.peer_discovery_backend = "


def broker(number: int, text: str, place: str = "/mine", domain: str = "") -> MemberFiles:
    conf = ConfigFile(
        "rabbitmq.conf", Path(place) / "rabbitmq.conf", "/etc/rabbitmq/rabbitmq.conf", text.encode(), 0o644
    )
    known = {"HOSTNAME": f"mq{number}{domain}", **({"RABBITMQ_USE_LONGNAME": "true"} if domain else {})}
    return MemberFiles([conf], f"mq{number}", environment=known)


def list_peers(*names: str) -> str:
    return "".join(f"cluster_formation.classic_config.nodes.{n} = {name}\n" for n, name in enumerate(names, 1))


def pause_if_all_down(*names: str) -> str:
    listed = "".join(
        f"cluster_partition_handling.pause_if_all_down.nodes.{n} = {name}\n" for n, name in enumerate(names, 1)
    )
    return f"cluster_partition_handling = pause_if_all_down\n{listed}"


def list_findings(*texts: str, line: str = "4.2", domain: str = "") -> list[tuple[int, str]]:
    """Return the findings for one broker per file, or for three brokers if there is only one file."""
    shared = texts * 3 if len(texts) == 1 else texts
    places = ["/mine"] * 3 if len(texts) == 1 else [f"/mine/mq{n}" for n in range(1, len(texts) + 1)]
    members = {f"b{n}": broker(n, text, at, domain) for n, (text, at) in enumerate(zip(shared, places, strict=True), 1)}
    return [(finding.line, finding.text) for finding in check_members(members, {}, {}, line)]


@pytest.mark.parametrize(
    "texts",
    [
        (list_peers("rabbit@mq1", "rabbit@mq2", "rabbit@mq3"),),
        (list_peers("rabbit@mq1"),),
        (list_peers("rabbit@mq1", "rabbit@mq2", "rabbit@mq33"),),
        (
            "",
            list_peers("rabbit@mq1"),
            list_peers("rabbit@mq2"),
            list_peers("rabbit@mq5"),
            list_peers("rabbit@mq1", "rabbit@mq4"),
        ),
        (f"{BACKEND}classic\n{list_peers('rabbit@mq1')}",),
        (f"{BACKEND}consul",),
        (f"{BACKEND}rabbit_peer_discovery_dns",),
    ],
    ids=["all", "the first", "one is misspelt", "five in a chain", "another name", "consul", "dns"],
)
def test_valid_peer_list_or_discovery_service_has_no_findings(texts: tuple[str, ...]) -> None:
    assert list_findings(*texts) == []


def test_list_without_an_existing_peer_is_reported_with_its_line() -> None:
    valid_list = list_peers(*(f"rabbit@mq{n}" for n in range(1, 5)))
    findings = list_findings(
        valid_list, valid_list, valid_list, valid_list, f"heartbeat = 9\n{list_peers('rabbit@mq', 'rabbit@mq5')}"
    )

    text = (
        "rabbit@mq is not a broker of this stack, so a node with this list finds no peer and boots alone; "
        "the brokers are rabbit@mq1, rabbit@mq2, "
    )
    assert findings == [(2, f"{text}rabbit@mq3, rabbit@mq4, rabbit@mq5")]


def test_short_node_names_do_not_match_long_ones() -> None:
    ((line, text),) = list_findings(list_peers("rabbit@mq1", "rabbit@mq2", "rabbit@mq3"), domain=".a.org")

    assert (line, text.partition(",")[0]) == (1, "rabbit@mq1 is not a broker of this stack")
    assert list_findings(list_peers("rabbit@mq1.a.org"), domain=".a.org") == []


def test_missing_peer_list_is_reported_once() -> None:
    ((line, text),) = list_findings("heartbeat = 9\n")

    assert line == 0
    assert text.startswith("no peers are configured, so a broker boots alone unless its image joins it")


@pytest.mark.parametrize(
    ("backend", "line", "asked"),
    [("k8s", "4.0", ["Kubernetes"]), ("k8s", "4.1", []), ("rabbit_peer_discovery_aws", "4.3", ["AWS"])],
)
def test_unavailable_discovery_service_is_reported(backend: str, line: str, asked: list[str]) -> None:
    findings = list_findings(f"{BACKEND}{backend}", line=line)

    assert [text.partition(" needs ")[2].partition(",")[0] for _, text in findings] == asked


@pytest.mark.parametrize(
    ("names", "findings"),
    [
        (["rabbit@mq1", "rabbit@mq2"], []),
        (
            ["rabbit@mq1", "rabbit@qm2"],
            [(5, "rabbit@qm2 is not a broker of this stack, so pause_if_all_down ignores it; the brokers are")],
        ),
        (
            ["rabbit@qm1"],
            [
                (
                    4,
                    (
                        "rabbit@qm1 is not a broker of this stack, "
                        "so pause_if_all_down ignores it and no node ever pauses; the brokers are"
                    ),
                )
            ],
        ),
    ],
)
def test_unknown_nodes_in_pause_if_all_down_are_reported(names: list[str], findings: list[tuple[int, str]]) -> None:
    text = list_peers("rabbit@mq1", "rabbit@mq2") + pause_if_all_down(*names)

    assert list_findings(text, line="3.10") == [
        (n, f"{text} rabbit@mq1, rabbit@mq2, rabbit@mq3") for n, text in findings
    ]
    assert list_findings(text, line="4.3") == [], "4.3 has no such strategy"


@pytest.mark.parametrize(
    "backend", ["classic_config", "classic", "config", "rabbit_peer_discovery_classic_config", "dns"]
)
def test_listed_peers_count_under_each_name_of_the_classic_backend(backend):
    peers = find_peers(broker(1, f"{BACKEND}{backend}\n{list_peers('rabbit@mq1', 'rabbit@mq2')}"))

    assert peers == ([] if backend == "dns" else ["mq1", "mq2"])
