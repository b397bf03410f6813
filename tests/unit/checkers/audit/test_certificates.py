"""The validity period of certificates, as OpenSSL encodes it."""

from __future__ import annotations

import importlib
import ssl
import subprocess
import time
from datetime import UTC, datetime, timedelta

import pytest

from pytest_rmqha.backends.containers.members.certificate import generate_certificates, generate_pem
from pytest_rmqha.checkers.audit.certificates import Certificate, read_chain
from tests.support.inputs.certificates import make_pem

START, END = datetime(1999, 2, 3, 4, 5, tzinfo=UTC), datetime(2051, 6, 7, 8, 9, tzinfo=UTC)
SECOND = timedelta(seconds=1)


@pytest.fixture(scope="module")
def certificate():
    return read_chain(make_pem(START, END))[0]


def test_both_encodings_of_a_date_are_read(certificate):
    assert (certificate.not_before, certificate.not_after) == (START, END)


@pytest.mark.parametrize(
    ("now", "problem"),
    [
        (START - SECOND, "is not valid before 1999-02-03 04:05 UTC"),
        (START, ""),
        (END, ""),
        (END + SECOND, "expired on 2051-06-07 08:09 UTC"),
    ],
)
def test_invalidity_names_the_date(certificate, now, problem):
    assert certificate.describe_invalidity(now) == problem


@pytest.mark.parametrize(("days", "warns"), [(31, False), (30, True), (0, True), (-1, False)])
def test_warning_begins_thirty_days_ahead(certificate, days, warns):
    assert certificate.expires_soon(END - timedelta(days=days)) == warns


def test_root_after_the_first_certificate_is_ignored(certificate):
    assert len(read_chain(make_pem(START, END) + make_pem(START, START, "root"))) == 1


def test_generated_certificate_is_recognised(certificate):
    assert read_chain(generate_pem())[0].is_generated
    assert not certificate.is_generated


@pytest.mark.parametrize("length", [0, 1, 5, 40])
def test_truncated_certificate_is_rejected(certificate, length):
    with pytest.raises(ValueError, match=r"."):
        Certificate.from_der(certificate.der[:length])


def test_no_other_certificate_replaces_an_unreadable_first_one(certificate):
    damaged = ssl.DER_cert_to_PEM_cert(certificate.der[:40]).encode()
    sound = ssl.DER_cert_to_PEM_cert(certificate.der).encode()

    assert read_chain(damaged + sound) == []
    assert read_chain(sound + damaged) == [certificate]


def test_unknown_version_is_rejected():
    version_3 = b"\xa0\x03\x02\x01\x02"
    generated = read_chain(generate_pem())[0]

    with pytest.raises(ValueError, match="version"):
        Certificate.from_der(generated.der.replace(version_3, version_3[:-1] + b"\x07", 1))


@pytest.mark.filterwarnings("error")
def test_serial_number_zero_is_read_without_a_warning(tmp_path):
    command = "openssl req -x509 -newkey ed25519 -nodes -keyout key -subj /CN=bus.test -set_serial 0"
    pem = subprocess.run(command.split(), cwd=tmp_path, capture_output=True, check=True).stdout

    assert len(read_chain(pem)) == 1


def test_generated_certificates_are_valid_on_a_clock_that_is_behind(tmp_path):
    (tmp_path / "all.pem").write_bytes(generate_certificates().pem)
    (tmp_path / "ca.pem").write_bytes(generate_certificates().authority)
    command = ["openssl", "verify", "-attime", f"{time.time() - 86400:.0f}", "-CAfile", "ca.pem", "all.pem"]

    assert subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout == "all.pem: OK\n"


def test_certificate_that_cannot_be_decoded_leaves_the_check_undecided(certificate):
    probes = importlib.import_module("pytest_rmqha.probes.ports.certificates")
    sound = ssl.DER_cert_to_PEM_cert(certificate.der).encode()
    damaged = ssl.DER_cert_to_PEM_cert(certificate.der[:40]).encode()

    def judge(served):
        port = probes._build_port("lb1", 5671, served, [], [])
        return probes.check_certificates([port], certificate.not_before).outcome.name

    assert (judge(sound), judge(sound + damaged)) == ("HELD", "UNDECIDED")
