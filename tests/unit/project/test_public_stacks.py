"""What public stacks have is read as it is meant, and of their mistakes the first line that is named is the one to blame."""

from __future__ import annotations

import re
import ssl
from pathlib import Path

import pytest

from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.location import Location
from tests.mutation.blame import ITS_FILE, THE_LINE, changes, classify_first_suspect
from tests.mutation.harmless import CONTROLS, HARMLESS
from tests.mutation.mutant import REFERENCE, Harmless, Mutant
from tests.mutation.mutants import MUTANTS
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.support.read_folders import format_findings, format_suspects, locate_suspects, read

BY_ID = {stack.id: stack for stack in PUBLIC_STACKS}
HARMS = {stack.id: stack for stack in PUBLIC_STACKS if isinstance(stack, Mutant)}
SAID = {
    "quorum-loaded-alone": r"definitions\.json:\d+: warning: events: declared by the first broker before the others join",
    "nopreempt-weight": r"lb1/keepalived\.conf:15: warning: weight 2 of chk_haproxy cannot move the VIP",
    "master-and-nopreempt": r"lb1/keepalived\.conf:15: warning: weight -20 of chk_haproxy cannot move the VIP",
    "vip-of-one": r"lb2/keepalived\.conf:\d+: warning: no instance lists the VIP 198\.18\.40\.46, so lb2 never",
    "advanced-heartbeat": r"advanced\.config:6: warning: heartbeat is 0",
    "windows-definitions": r"definitions\.json:1: warning: begins with a byte order mark",
}
"""All that is said before a run; of the others nothing is."""


def written(name: str, place: Path) -> Path:
    return BY_ID[name].write(place / "config")


def test_each_has_a_name_of_its_own() -> None:
    assert len(BY_ID) == len(PUBLIC_STACKS)
    assert not BY_ID.keys() & {change.id for change in (*MUTANTS, *HARMLESS)}


@pytest.mark.parametrize("stack", PUBLIC_STACKS, ids=lambda stack: stack.id)
def test_the_control_of_its_line_is_asked_whatever_a_public_stack_is_asked(stack: Mutant | Harmless) -> None:
    assert stack.scenarios
    assert {*stack.scenarios} <= {*CONTROLS[stack.line].scenarios}


@pytest.mark.parametrize("name", BY_ID)
def test_nothing_false_is_said_before_a_run(name: str, tmp_path: Path) -> None:
    found = format_findings(written(name, tmp_path), line=BY_ID[name].line)

    if name in SAID:
        assert all(re.search(SAID[name].replace("lb1", r"lb\d"), line) for line in found.splitlines()), found
        assert re.search(SAID[name], found)
    else:
        assert found == ""


@pytest.mark.parametrize(
    ("name", "measure", "line"),
    [
        (
            "other-port-killall",
            "take-over",
            'lb1/keepalived.conf:9: script "/usr/bin/killall -0 haproxy" (only looks for',
        ),
        ("quorum-loaded-alone", "replicas", 'definitions.json:30: "x-queue-type": "quorum" (the first broker declares'),
        ("nopreempt-weight", "take-over", "lb1/keepalived.conf:15: weight 2 (with nopreempt"),
        ("advanced-heartbeat", "silent client", "advanced.config:6: {heartbeat, 0}, (a dead client"),
        (
            "advanced-partitions",
            "partition",
            "advanced.config:6: {cluster_partition_handling, ignore}, (only pause_minority",
        ),
    ],
)
def test_the_first_line_that_is_named_is_to_blame(name: str, measure: str, line: str, tmp_path: Path) -> None:
    folder = written(name, tmp_path)
    found = format_suspects(folder, measure)

    assert found.partition("; see ")[2].removeprefix("config/").startswith(line), found
    assert classify_first_suspect(HARMS[name], locate_suspects(folder, [measure])) == THE_LINE


def test_what_a_stack_has_besides_its_mistake_is_not_to_blame() -> None:
    stack = HARMS["nopreempt-weight"]
    priority = next(
        number
        for number, line in enumerate(
            (REFERENCE / "lb1/keepalived.conf").read_text().splitlines(), 2
        )  # below the weight
        if "priority 150" in line
    )

    assert classify_first_suspect(stack, [Location("lb1/keepalived.conf", priority)]) == ITS_FILE
    assert {*changes(HARMS["other-port-killall"])} == {"lb1/keepalived.conf", "lb2/keepalived.conf"}


@pytest.mark.parametrize(
    ("name", "measure"),
    [
        ("other-port", "connections served"),
        ("one-active", "connections spread"),
        ("one-active", "marked down"),
        ("one-keepalived-conf", "take-over"),
        ("one-keepalived-conf", "one holder"),
        ("tls-at-haproxy", "connections served"),
        ("quorum-loaded-late", "replicas"),
        ("two-vips", "take-over"),
        ("two-vips", "return"),
        ("time-outs-overridden", "idle client"),
        ("windows-definitions", "replicas"),
        ("erlang-terms", "partition"),
    ],
)
def test_nothing_of_a_stack_that_is_right_is_suspect(name: str, measure: str, tmp_path: Path) -> None:
    assert format_suspects(written(name, tmp_path), measure) == ""


@pytest.mark.parametrize(
    ("name", "amqp", "management"),
    [
        ("other-port", (5670, False), (15670, False)),
        ("one-active", (5672, False), (15672, False)),
        ("management-only", None, (15672, False)),
        ("tls-at-haproxy", (5671, True), (15671, True)),
    ],
)
def test_clients_come_in_where_its_own_do(
    name: str, amqp: tuple[int, bool] | None, management: tuple[int, bool], tmp_path: Path
) -> None:
    services = read(written(name, tmp_path))[1].services

    ways = (services.amqp_at_vip, services.management_at_vip)
    assert tuple(way and (way.port, way.tls) for way in ways) == (amqp, management)


def test_erlang_terms_say_what_the_reference_says(tmp_path: Path) -> None:
    terms, reference = (
        {key: one.value for key, one in read_settings(read(folder)[1].brokers["rmq1"]).values.items()}
        for folder in (written("erlang-terms", tmp_path), REFERENCE)
    )

    own_names = ("listeners.tcp.", "log.", "cluster_formation.randomized", "cluster_formation.node_type")
    assert {k: v for k, v in terms.items() if not k.startswith(own_names)} == {
        k: v for k, v in reference.items() if not k.startswith(own_names)
    }


def test_a_certificate_is_made_when_it_is_written(tmp_path: Path) -> None:
    stack = BY_ID["tls-at-haproxy"]
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(stack.write(tmp_path / "config") / "tls" / "rabbitmq.pem")

    assert "PRIVATE KEY" not in repr(stack)


def test_it_is_the_partners_nopreempt_that_makes_a_weight_useless(tmp_path: Path) -> None:
    found = format_suspects(written("master-and-nopreempt", tmp_path), "take-over")

    assert found.startswith("; see lb1/keepalived.conf:15: weight -20 (with nopreempt")
    assert "larger" not in found


def test_an_address_that_one_balancer_has_alone_is_named_on_both_sides(tmp_path: Path) -> None:
    found = format_suspects(written("vip-of-one", tmp_path), "take-over")

    assert re.findall(r"(lb\d)/keepalived.conf:\d+: virtual_ipaddress \{ 198.18.40.(\d+)", found) == [
        ("lb1", "46"),
        ("lb2", "45"),
    ]
