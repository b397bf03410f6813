"""Secrets stay on the servers: the scripts that remove them run here, on temporary files."""

import base64
import os
import re
import shutil
import subprocess
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pytest_rmqha.servers.collect.substitutes import KEY_REMOVED, REDACT, normalise, substitute
from pytest_rmqha.servers.ssh.remote_files import READ_SCRIPT
from tests.support.inputs.certificates import make_pem

DATES = datetime(2020, 1, 2, tzinfo=UTC), datetime(2021, 3, 4, tzinfo=UTC)
COOKIES = ["ABCDEFGHIJKL", "KLMNO/b+c.d*e&f=", "KLMNO^b]c[d\\n$f(g", "KLMNO,'a' \"b\";[:c:]{1}|%s"]


@pytest.fixture
def redact(tmp_path):
    def run(content, cookie=""):
        (tmp_path / "file").write_bytes(content)
        (tmp_path / "cookie").write_text(cookie)
        command = ["sh", "-ec", REDACT, "sh", tmp_path / "file", tmp_path / "cookie"]
        return subprocess.run(command, capture_output=True, check=True).stdout

    return run


@pytest.mark.parametrize("kind", [b"PRIVATE KEY", b"RSA PRIVATE KEY", b"ENCRYPTED PRIVATE KEY"])
@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_only_the_certificate_of_a_combined_file_is_collected(redact, kind, newline):
    pem = make_pem(*DATES).replace(b"PRIVATE KEY", kind).replace(b"\n", newline)
    certificate, key = pem.split(b"-----BEGIN " + kind)
    assert redact(pem) == redact(b"-----BEGIN " + kind + key + certificate) == certificate + KEY_REMOVED + b"\n"


@pytest.mark.parametrize(
    "line", ["RABBITMQ_ERLANG_COOKIE=%s", "ERLANG_COOKIE: '%s'", 'ARGS="-setcookie %s +K true"', "--erlang-cookie=%s"]
)
def test_assigned_cookie_is_replaced(redact, line):
    assert redact((line % "short").encode()).decode() == line % "rmqha-substitute"


@pytest.mark.parametrize("cookie", COOKIES)
def test_long_cookie_is_replaced_anywhere(redact, cookie):
    assert redact(f"x {cookie} y\n".encode(), cookie) == b"x rmqha-substitute y\n"


@pytest.mark.parametrize("cookie", ["", "rabbit"])
def test_other_text_is_unchanged(redact, cookie):
    text = b"node = rabbit@mq1\n\nx\n# caf\xe9\r\nlast"
    assert redact(text, cookie) == text


@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
@pytest.mark.parametrize("cookie", COOKIES)
def test_cookie_is_in_no_command_line_and_no_environment(tmp_path, cookie):
    (tmp_path / ".erlang.cookie").write_text(f"{cookie}\n")
    (tmp_path / "join.sh").write_text(f"echo {cookie}\n")
    script = READ_SCRIPT.replace("~rabbitmq", str(tmp_path))
    trace = ["strace", "-f", "-v", "-s", "99999", "-e", "trace=execve", "-o", tmp_path / "trace"]
    command = [*trace, "sh", "-c", script, "sh", REDACT, tmp_path / "join.sh"]

    output = subprocess.run(command, env={"PATH": os.environ["PATH"]}, capture_output=True, check=True).stdout

    assert base64.b64decode(output.split()[-1][1:]) == b"echo rmqha-substitute\n"
    calls = (tmp_path / "trace").read_text()
    assert re.search(r'execve\("[^"]*/sed"', calls)
    assert cookie[:5] not in calls


def test_cookie_file_and_binary_files_are_not_collected(tmp_path):
    for name, content in {
        ".erlang.cookie": b"secret",
        "keys.p12": b"\0secret",
        "a $b'.conf": b"text",
        "empty": b"",
    }.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "link").symlink_to(tmp_path / ".erlang.cookie")
    script = READ_SCRIPT.replace("~rabbitmq", str(tmp_path))

    output = subprocess.run(
        ["sh", "-c", script, "sh", REDACT, *tmp_path.iterdir()], capture_output=True, check=True
    ).stdout

    contents = {base64.b64decode(line.split()[0]).split(b"/")[-1]: line.split()[-1] for line in output.splitlines()}
    assert contents == {b"keys.p12": b"-", b"a $b'.conf": b"+" + base64.b64encode(b"text"), b"empty": b"+"}


def issue(name, key, signer):
    subject, issuer = (x509.Name.from_rfc4514_string(f"CN={common_name}") for common_name in (name, "ca"))
    builder = x509.CertificateBuilder(issuer, subject, key.public_key(), 7, *DATES)
    builder = builder.add_extension(x509.BasicConstraints(ca=name == "ca", path_length=None), True)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), False)
    return builder.sign(signer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@pytest.mark.slow
def test_reissued_chain_verifies_and_keeps_its_names_and_dates():
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    original = issue("bus.test", key, ca_key) + KEY_REMOVED + b"\n"

    copy = substitute(original)

    leaf, ca = map(x509.load_pem_x509_certificate, (copy, substitute(issue("ca", ca_key, ca_key))))
    leaf.verify_directly_issued_by(ca)
    assert leaf.public_key() == serialization.load_pem_private_key(copy, None).public_key()
    assert (leaf.not_valid_before_utc, leaf.not_valid_after_utc) == DATES
    assert [*leaf.extensions] == [*x509.load_pem_x509_certificate(original).extensions]
    assert normalise(copy) == normalise(original) != normalise(issue("other.test", key, ca_key) + KEY_REMOVED + b"\n")


@pytest.mark.parametrize(
    "before", [b"", b"-----BEGIN CERTIFICATE-----\nMIIB\n"], ids=["alone", "after_cut_certificate"]
)
def test_encrypted_key_stays_on_the_server(redact, before):
    key = b"-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nqhkiG9w0\n-----END RSA PRIVATE KEY-----\n"

    collected = redact(before + key)

    assert KEY_REMOVED in collected
    assert b"qhkiG9w0" not in collected
