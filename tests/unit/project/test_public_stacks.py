"""Stacks modelled on public ones are read correctly, and a diagnosis names their mistake first."""

from __future__ import annotations

import re
import ssl
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from tests.mutation.blame import ITS_FILE, THE_LINE, changes, classify_first_suspect
from tests.mutation.harmless import CONTROLS, HARMLESS
from tests.mutation.mutant import REFERENCE, Harmless, Mutant
from tests.mutation.mutants import MUTANTS
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.support.inputs.read_folders import format_findings, format_suspects, locate_suspects, read

BY_ID = {stack.id: stack for stack in PUBLIC_STACKS}
MUTANTS_BY_ID = {stack.id: stack for stack in PUBLIC_STACKS if isinstance(stack, Mutant)}
EXPECTED_FINDINGS = {
    "quorum-loaded-alone": (
        r"definitions\.json:\d+: warning: events: declared by the first broker before the others join"
    ),
    "nopreempt-weight": r"lb1/keepalived\.conf:15: warning: weight 2 of chk_haproxy cannot move the VIP",
    "master-and-nopreempt": r"lb1/keepalived\.conf:15: warning: weight -20 of chk_haproxy cannot move the VIP",
    "vip-of-one": r"lb2/keepalived\.conf:\d+: warning: the balancers disagree on the VIP: it is 198\.18\.40\.45 on lb2",
    "advanced-heartbeat": r"advanced\.config:6: warning: heartbeat is 0",
    "windows-definitions": r"definitions\.json:1: warning: begins with a byte order mark",
}
"""The findings before a run. Stacks that are not listed have none."""


def write_stack(name: str, place: Path) -> Path:
    return BY_ID[name].write(place / "config")


def test_stack_ids_are_unique() -> None:
    assert len(BY_ID) == len(PUBLIC_STACKS)
    assert not BY_ID.keys() & {change.id for change in (*MUTANTS, *HARMLESS)}


@pytest.mark.parametrize("stack", PUBLIC_STACKS, ids=lambda stack: stack.id)
def test_control_runs_every_scenario_of_the_public_stacks(stack: Mutant | Harmless) -> None:
    assert stack.scenarios
    assert {*stack.scenarios} <= {*CONTROLS[stack.series].scenarios}


@pytest.mark.slow
@pytest.mark.parametrize("name", BY_ID)
def test_preflight_reports_only_the_expected_findings(name: str, tmp_path: Path) -> None:
    findings = format_findings(write_stack(name, tmp_path), line=BY_ID[name].series)

    if name in EXPECTED_FINDINGS:
        assert all(
            re.search(EXPECTED_FINDINGS[name].replace("lb1", r"lb\d"), line) for line in findings.splitlines()
        ), findings
        assert re.search(EXPECTED_FINDINGS[name], findings)
    else:
        assert findings == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "measure", "line"),
    [
        (
            "other-port-killall",
            "take-over",
            'lb1/keepalived.conf:9: script "/usr/bin/killall -0 haproxy" (only looks for',
        ),
        (
            "quorum-loaded-alone",
            "replicas",
            'definitions.json:30: queue events in vhost orders: "x-queue-type": "quorum" (the first broker declares',
        ),
        ("nopreempt-weight", "take-over", "lb1/keepalived.conf:15: weight 2 (with nopreempt"),
        ("advanced-heartbeat", "silent client", "advanced.config:6: {heartbeat, 0}, (a dead client"),
        (
            "advanced-partitions",
            "partition",
            "advanced.config:6: {cluster_partition_handling, ignore}, (only pause_minority",
        ),
    ],
)
def test_faulty_line_is_blamed_first(name: str, measure: str, line: str, tmp_path: Path) -> None:
    folder = write_stack(name, tmp_path)
    suspects = format_suspects(folder, measure)

    assert suspects.partition("; see ")[2].removeprefix("config/").startswith(line), suspects
    assert classify_first_suspect(MUTANTS_BY_ID[name], locate_suspects(folder, [measure])) == THE_LINE


def test_harmless_settings_beside_the_mistake_are_not_blamed() -> None:
    stack = MUTANTS_BY_ID["nopreempt-weight"]
    priority = next(
        number
        for number, line in enumerate(
            (REFERENCE / "lb1/keepalived.conf").read_text().splitlines(), 2
        )  # below the weight
        if "priority 150" in line
    )

    assert classify_first_suspect(stack, [Location("lb1/keepalived.conf", priority)]) == ITS_FILE
    assert {*changes(MUTANTS_BY_ID["other-port-killall"])} == {"lb1/keepalived.conf", "lb2/keepalived.conf"}


@pytest.mark.slow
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
def test_sound_stack_has_no_suspects(name: str, measure: str, tmp_path: Path) -> None:
    assert format_suspects(write_stack(name, tmp_path), measure) == ""


@pytest.mark.parametrize(
    ("name", "amqp", "management"),
    [
        ("other-port", (5670, False), (15670, False)),
        ("one-active", (5672, False), (15672, False)),
        ("management-only", None, (15672, False)),
        ("tls-at-haproxy", (5671, True), (15671, True)),
    ],
)
def test_clients_use_the_ports_that_the_stack_configures(
    name: str, amqp: tuple[int, bool] | None, management: tuple[int, bool], tmp_path: Path
) -> None:
    services = read(write_stack(name, tmp_path))[1].services

    endpoints = (services.amqp_at_vip, services.management_at_vip)
    assert tuple(endpoint and (endpoint.port, endpoint.tls) for endpoint in endpoints) == (amqp, management)


def test_erlang_terms_give_the_same_settings_as_the_reference(tmp_path: Path) -> None:
    terms, reference = (
        {key: setting.value for key, setting in read_settings(read(folder)[1].brokers["rmq1"]).values.items()}
        for folder in (write_stack("erlang-terms", tmp_path), REFERENCE)
    )

    own_names = ("listeners.tcp.", "log.", "cluster_formation.randomized", "cluster_formation.node_type")
    assert {key: value for key, value in terms.items() if not key.startswith(own_names)} == {
        key: value for key, value in reference.items() if not key.startswith(own_names)
    }


def test_writing_a_stack_generates_its_certificate(tmp_path: Path) -> None:
    stack = BY_ID["tls-at-haproxy"]
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(stack.write(tmp_path / "config") / "tls" / "rabbitmq.pem")

    assert "PRIVATE KEY" not in repr(stack)


def test_nopreempt_of_the_partner_is_blamed_for_an_ineffective_weight(tmp_path: Path) -> None:
    suspects = format_suspects(write_stack("master-and-nopreempt", tmp_path), "take-over")

    assert suspects.startswith("; see lb1/keepalived.conf:15: weight -20 (with nopreempt")
    assert "larger" not in suspects


def test_address_of_only_one_balancer_is_blamed_on_both(tmp_path: Path) -> None:
    suspects = format_suspects(write_stack("vip-of-one", tmp_path), "take-over")

    assert re.findall(r"(lb\d)/keepalived.conf:\d+: virtual_ipaddress \{ 198.18.40.(\d+)", suspects) == [
        ("lb1", "46"),
        ("lb2", "45"),
    ]
