"""Order, white space, line ends, comments and a BOM do not change an agreement or a Compose file."""

from __future__ import annotations

from dataclasses import asdict
from datetime import date
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import Deviation
from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.settings import resolve
from tests.support.inputs.file_variants import BLANKS, COMMENT_TEXT, ENCODINGS, QUICK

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
def reformatted_yaml(draw: st.DrawFn, text: str) -> bytes:
    """The same YAML in block style, with keys and entries in any order."""
    generator = draw(st.randoms(use_true_random=True))
    gap, comment = draw(BLANKS) or " ", f"#{draw(COMMENT_TEXT)}"

    def lines(node: object, indent: str) -> list[str]:
        assert isinstance(node, (dict, list))
        parts = (
            [(f"{key}:", child) for key, child in node.items()]
            if isinstance(node, dict)
            else [("-", child) for child in node]
        )
        output = []
        for head, value in generator.sample(parts, len(parts)):
            output += generator.sample(("", gap, comment, gap + comment), generator.randrange(2))
            trailer = generator.choice(("", gap, gap + comment))
            if isinstance(value, (dict, list)):
                output += [indent + head + trailer, *lines(value, indent + " " * generator.randint(1, 4))]
            else:
                quote = generator.choice(("'", '"') if "#" in str(value) else ("'", '"', ""))
                output.append(f"{indent}{head}{gap}{quote}{value}{quote}{trailer}")
        return output

    end = draw(st.sampled_from(("\n", "\r\n")))
    return (end.join(lines(yaml.safe_load(text), "")) + generator.choice(("", end))).encode(draw(ENCODINGS))


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("typed") / "theirs.yaml"


def load_topology(file: Path, content: bytes) -> Topology:
    file.write_bytes(content)
    options, here = {"topology": str(file)}, file.parent
    settings = resolve(lambda setting: options.get(setting.name), {}, lambda _: None, here=here, beside_ini=here)
    return declared_topology(settings, with_docker=False)


def in_any_order(topology: Topology) -> object:
    members = {
        member.service: {**asdict(member), "environment": dict(member.environment), "hosts": {*member.hosts}}
        for member in topology.members
    }
    hosts = {*topology.declared_hosts}
    return {**asdict(topology), "brokers": None, "balancers": None, "declared_hosts": hosts, "members": members}


@QUICK
@given(content=reformatted_yaml(AGREED))
def test_yaml_formatting_does_not_change_an_agreement(file: Path, content: bytes) -> None:
    file.write_bytes(content)

    agreement = read_agreement(file, CATALOGUE)

    assert agreement.objectives == {("silent_partition", "publishing"): 40, ("silent_partition", "delivery"): 50.5}
    assert agreement.deviations == (Deviation("P2", "publishing", 80, "Müller", "ticket #7", date(2027, 3, 31)),)


@pytest.mark.slow
@QUICK
@given(content=reformatted_yaml(COMPOSED))
def test_yaml_formatting_does_not_change_a_compose_file(file: Path, content: bytes) -> None:
    topology = load_topology(file, content)

    assert dict(topology.member("a").environment) == {"WORDS": "one two", "TABBED": "a\tb"}
    assert in_any_order(topology) == in_any_order(load_topology(file, COMPOSED.encode()))
