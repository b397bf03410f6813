"""A certificate that works only because the copy issues it again is a known risk, which openssl confirms."""

from __future__ import annotations

import shlex
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.certificate_chains import list_certificate_risks
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.notes import Note
from tests.support.advice import write_files

BROKER_SETTINGS = """\
listeners.ssl.default = 5671
ssl_options.certfile = /etc/rabbitmq/node.pem
ssl_options.keyfile = /etc/rabbitmq/node.key
ssl_options.cacertfile = /etc/rabbitmq/ca.pem
"""
HAPROXY = "listen amqp\n bind :5672 {bind}\n server mq mq:5671 ssl ca-file /etc/haproxy/ca.pem {server}\n"


class Issued(NamedTuple):
    name: x509.Name
    key: ec.EllipticCurvePrivateKey
    pem: str


def issue(common_name: str, issuer: Issued | None = None, last_year: int = 2999) -> Issued:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string(f"CN={common_name}")
    signer = issuer or Issued(name, key, "")
    dates = datetime(2020, 1, 1, tzinfo=UTC), datetime(last_year, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(signer.name, name, key.public_key(), x509.random_serial_number(), *dates)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    pem = builder.sign(signer.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return Issued(name, key, pem.decode())


ROOT = issue("root")
EXPIRED_ROOT = issue("old root", last_year=2021)
INTERMEDIATE = issue("intermediate", ROOT)
EXPIRED_INTERMEDIATE = issue("old intermediate", ROOT, last_year=2021)
STRANGER = issue("mq", issue("other root")).pem


def list_risks(folder: Path, changes: dict[str, str]) -> list[Note]:
    files = {
        "mq/etc/rabbitmq/rabbitmq.conf": BROKER_SETTINGS,
        "mq/etc/rabbitmq/node.pem": issue("mq", ROOT).pem,
        "mq/etc/rabbitmq/ca.pem": ROOT.pem,
        "lb/etc/haproxy/haproxy.cfg": HAPROXY.format(bind="", server=""),
        "lb/etc/haproxy/ca.pem": ROOT.pem,
    }
    write_files(folder, files | changes)
    risks = list_certificate_risks(Configuration.of_deployment(load_deployment(folder)))
    return [risk for risk in risks if "openssl" in risk.text]


def is_confirmed(risk: Note) -> bool:
    _, _, command = risk.text.partition("run: ")
    result = subprocess.run(shlex.split(command), capture_output=True, text=True, check=False)
    return "verification failed" in result.stdout + result.stderr


@pytest.mark.parametrize(
    ("certificate", "authorities"),
    [
        pytest.param(STRANGER, ROOT.pem, id="another CA"),
        pytest.param(issue("mq", issue("root")).pem, ROOT.pem, id="another CA of the same name"),
        pytest.param(issue("mq").pem, ROOT.pem, id="self-signed"),
        pytest.param(issue("mq", INTERMEDIATE).pem, ROOT.pem, id="missing intermediate"),
        pytest.param(issue("mq", INTERMEDIATE).pem, INTERMEDIATE.pem, id="missing root"),
        pytest.param(issue("mq", EXPIRED_INTERMEDIATE).pem + EXPIRED_INTERMEDIATE.pem, ROOT.pem, id="old intermediate"),
        pytest.param(issue("mq", EXPIRED_ROOT).pem, EXPIRED_ROOT.pem, id="old root"),
    ],
)
def test_broken_chain_is_a_risk_with_its_line(tmp_path: Path, certificate: str, authorities: str) -> None:
    changes = {
        "mq/etc/rabbitmq/node.pem": certificate,
        "mq/etc/rabbitmq/ca.pem": authorities,
        "lb/etc/haproxy/ca.pem": authorities,
    }

    [risk] = list_risks(tmp_path / "my stack", changes)

    assert [name.endswith("rabbitmq.conf:2") for name in risk.names] == [True]
    assert is_confirmed(risk)


def test_wrong_ca_of_the_balancer_is_a_risk_although_the_brokers_have_the_right_one(tmp_path: Path) -> None:
    [risk] = list_risks(tmp_path, {"lb/etc/haproxy/ca.pem": issue("other root").pem})

    assert "to a CA in /etc/haproxy/ca.pem" in risk.text
    assert is_confirmed(risk)


@pytest.mark.parametrize(("place", "count"), [("server", 1), ("bind", 0)])
def test_balancers_certificate_counts_only_towards_the_brokers(tmp_path: Path, place: str, count: int) -> None:
    options = {"bind": "", "server": "", place: "ssl crt /etc/haproxy/lb.pem"}
    changes = {"lb/etc/haproxy/haproxy.cfg": HAPROXY.format(**options), "lb/etc/haproxy/lb.pem": STRANGER}

    assert [is_confirmed(risk) for risk in list_risks(tmp_path, changes)] == [True] * count


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({}, id="signed by the root"),
        pytest.param({"node.pem": issue("mq", INTERMEDIATE).pem + INTERMEDIATE.pem}, id="whole chain"),
        pytest.param(
            {"node.pem": issue("mq", INTERMEDIATE).pem, "ca.pem": INTERMEDIATE.pem + ROOT.pem}, id="chain among the CAs"
        ),
        pytest.param({"node.pem": STRANGER, "node.key": "a key"}, id="not issued again"),
        pytest.param({"node.pem": "-----BEGIN CERTIFICATE-----\n"}, id="unreadable"),
    ],
)
def test_certificate_that_the_copy_does_not_heal_is_no_risk(tmp_path: Path, changes: dict[str, str]) -> None:
    assert list_risks(tmp_path, {f"mq/etc/rabbitmq/{name}": text for name, text in changes.items()}) == []
