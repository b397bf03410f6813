"""Order, white space, line ends, comments and a BOM do not change an agreement or a Compose file."""

from __future__ import annotations

from dataclasses import asdict
from datetime import date
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.config.agreement.reader import read_agreement
from pytest_rmqha.config.agreement.terms import Deviation
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.settings import resolve
from tests.support.file_variants import BLANKS, COMMENT_TEXT, ENCODINGS, QUICK

AGREED = """
objectives:
  - {situation: silent_partition, measure: publishing, seconds: 40}
  - {situation: silent_partition, measure: delivery, seconds: 50.5}
deviations:
  - {scenario: P2, measure: publishing, seconds: 80, owner: Müller, reason: "ticket #7", expires: 2027-03-31}
"""
COMPOSED = """
services:
  a:
    hostname: mq-a
    labels: [rmqha.role=broker, rmqha.node-type=disc]
    environment: {WORDS: one two, TABBED: "a\\tb"}
    networks: {stack: {ipv4_address: 198.18.40.40}}
  b: {hostname: mq-b, labels: {rmqha.role: broker}, networks: {stack: {ipv4_address: 198.18.40.41}}}
  lb:
    hostname: lb
    labels: {rmqha.role: balancer, rmqha.vip: 198.18.40.46}
    networks: {stack: {ipv4_address: 198.18.40.43}}
networks: {stack: {ipam: {config: [{subnet: 198.18.40.0/24}]}}}
"""


@st.composite
def retyped(draw: st.DrawFn, text: str) -> bytes:
    """The same YAML in block style, with keys and entries in any order."""
    hand = draw(st.randoms(use_true_random=True))
    gap, comment = draw(BLANKS) or " ", f"#{draw(COMMENT_TEXT)}"

    def lines(node: object, indent: str) -> list[str]:
        assert isinstance(node, (dict, list))
        parts = [(f"{k}:", v) for k, v in node.items()] if isinstance(node, dict) else [("-", v) for v in node]
        found = []
        for head, value in hand.sample(parts, len(parts)):
            found += hand.sample(("", gap, comment, gap + comment), hand.randrange(2))
            behind = hand.choice(("", gap, gap + comment))
            if isinstance(value, (dict, list)):
                found += [indent + head + behind, *lines(value, indent + " " * hand.randint(1, 4))]
            else:
                quote = hand.choice(("'", '"') if "#" in str(value) else ("'", '"', ""))
                found.append(f"{indent}{head}{gap}{quote}{value}{quote}{behind}")
        return found

    end = draw(st.sampled_from(("\n", "\r\n")))
    return (end.join(lines(yaml.safe_load(text), "")) + hand.choice(("", end))).encode(draw(ENCODINGS))


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("typed") / "theirs.yaml"


def declared(file: Path, content: bytes) -> Topology:
    file.write_bytes(content)
    asked, here = {"topology": str(file)}, file.parent
    settings = resolve(lambda knob: asked.get(knob.name), {}, lambda _: None, here=here, beside_ini=here)
    return declared_topology(settings, with_docker=False)


def in_any_order(topology: Topology) -> object:
    members = {
        m.service: {**asdict(m), "environment": dict(m.environment), "hosts": {*m.hosts}} for m in topology.members
    }
    hosts = {*topology.declared_hosts}
    return {**asdict(topology), "brokers": None, "balancers": None, "declared_hosts": hosts, "members": members}


@QUICK
@given(content=retyped(AGREED))
def test_yaml_formatting_does_not_change_an_agreement(file: Path, content: bytes) -> None:
    file.write_bytes(content)

    found = read_agreement(file, CATALOGUE)

    assert found.objectives == {("silent_partition", "publishing"): 40, ("silent_partition", "delivery"): 50.5}
    assert found.deviations == (Deviation("P2", "publishing", 80, "Müller", "ticket #7", date(2027, 3, 31)),)


@QUICK
@given(content=retyped(COMPOSED))
def test_yaml_formatting_does_not_change_a_compose_file(file: Path, content: bytes) -> None:
    found = declared(file, content)

    assert dict(found.member("a").environment) == {"WORDS": "one two", "TABBED": "a\tb"}
    assert in_any_order(found) == in_any_order(declared(file, COMPOSED.encode()))
