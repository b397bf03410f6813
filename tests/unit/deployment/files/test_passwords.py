"""Passwords in configuration files are hidden in messages and masked in saved evidence."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_rmqha.backends.common import evidence
from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.words import redact
from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.deployment.files.passwords import extract_secrets, mask_complaint, register_secrets
from pytest_rmqha.formats.config_file import ConfigFile
from tests.support.rewritten import generate_variants

REFERENCE = Path(__file__).resolve().parents[4] / "compose" / "reference"


def file(text: str, name: str = "check.sh") -> ConfigFile:
    return ConfigFile(name, Path(name), f"/etc/{name}", text.encode(), 0o644)


@pytest.mark.parametrize(
    ("line", "password", "shown"),
    [
        ("auth_pass hunter2x", "hunter2x", "auth_pass ***"),
        ("a { auth_type PASS auth_pass hunter2x}", "hunter2x", "a { auth_type PASS auth_pass ***"),
        ("default_pass = Sup3r S3cret # old", "Sup3r S3cret", "default_pass = *** # old"),
        ("default_pass=Sup3r", "Sup3r", "default_pass=***"),
        ("ssl_options.password = 't0p!'", "t0p!", "ssl_options.password = '***'"),
        ("default_users.ops.password = t0p!", "t0p!", "default_users.ops.password = ***"),
        ('{default_pass, <<"Sup3r">>}', "Sup3r", '{default_pass, <<"***">>}'),
        ('{"password_hash":"a/b==","tags":""}', "a/b==", '{"password_hash":"***","tags":""}'),
        ('{"src-uri": "amqp://ops:Sup3r@rmq1"}', "Sup3r", '{"src-uri": "amqp://ops:***@rmq1"}'),
        ("stats auth ops:a:b", "a:b", "stats auth ops:***"),
        ('stats auth "ops:my pass"', "my pass", 'stats auth "ops:***"'),
        ("user tiger password $6$k6y3", "$6$k6y3", "user tiger password ***"),
        ("user scott insecure-password elgato", "elgato", "user scott insecure-password ***"),
        ("exec curl -u monitor:hunter2x http://[::1]/", "hunter2x", "exec curl -u monitor:*** http://[::1]/"),
        ("curl -fsSu monitor:hunter2x x", "hunter2x", "curl -fsSu monitor:*** x"),
        ('curl --user="monitor:hunter2x" x', "hunter2x", 'curl --user="monitor:***" x'),
        ('MONITOR_PASSWORD="hunter 2x" check', "hunter 2x", 'MONITOR_PASSWORD="***" check'),
        ("export RABBIT_PASS=hunter2x", "hunter2x", "export RABBIT_PASS=***"),
        ("rabbitmqadmin -u monitor -p hunter2x list", "hunter2x", "rabbitmqadmin -u monitor -p *** list"),
        ("rabbitmqctl authenticate_user ops hunter2x", "hunter2x", "rabbitmqctl authenticate_user ops ***"),
        ("hdr Authorization Basic\\ Z3Vlc3Q=", "Z3Vlc3Q=", "hdr Authorization Basic\\ ***"),
        ("hdr Authorization Bearer\\ eyJhbGciOiJIUzI1", "eyJhbGciOiJIUzI1", "hdr Authorization Bearer\\ ***"),
        ('SERVER_ARGS="-setcookie c00kie -smp"', "c00kie", 'SERVER_ARGS="-setcookie *** -smp"'),
        ("{cookie, 'c00kie'}", "c00kie", "{cookie, '***'}"),
        ("default_pass = encrypted:a/b==", "a/b==", "default_pass = ***"),
        ("url = https://x/d.json?token=t0ken", "t0ken", "url = https://x/d.json?token=***"),
        ("setenv MONITOR_PASSWORD hunter2x", "hunter2x", "setenv MONITOR_PASSWORD ***"),
        ('hdr Authorization "Basic Z3Vlc3Q="', "Z3Vlc3Q=", 'hdr Authorization "Basic ***"'),
        ("http-request set-header X-Api-Key hunter2x if a", "hunter2x", "http-request set-header X-Api-Key *** if a"),
        ("httpchk GET / HTTP/1.1\\r\\nX-Token:\\ hunter2x", "hunter2x", "httpchk GET / HTTP/1.1\\r\\nX-Token:\\ ***"),
        ('script "/x/check.sh -p hunter2x"', "hunter2x", 'script "/x/check.sh -p ***"'),
        ('notify "/x/tell.sh --token hunter2x"', "hunter2x", 'notify "/x/tell.sh --token ***"'),
        ('misc_path "mysql -uops -phunter2x -h db"', "hunter2x", 'misc_path "mysql -uops -p*** -h db"'),
        ("acl known req.hdr(X-Api-Key) -m str hunter2x", "hunter2x", "acl known req.hdr(X-Api-Key) -m str ***"),
        ("tcp-check send AUTH\\ hunter2x\\r\\n", "hunter2x", "tcp-check send AUTH\\ ***\\r\\n"),
        ("cluster_formation.aws.access_key_id = AKIA123", "AKIA123", "cluster_formation.aws.access_key_id = ***"),
        ("      ADMIN_PASSWORD: hunter2x", "hunter2x", "      ADMIN_PASSWORD: ***"),
        ("ci:hunter2x@registry.example/mirror", "hunter2x", "ci:***@registry.example/mirror"),
    ],
)
def test_password_is_found_by_its_keyword(line: str, password: str, shown: str) -> None:
    assert redact(line) == shown
    assert password in extract_secrets([file(line)])


@pytest.mark.parametrize(
    "line",
    [
        "password_hashing_module = rabbit_password_hashing_sha512",
        '"hashing_algorithm": "rabbit_password_hashing_sha256", "tags": ""',
        '"password_hash": "", "name": "guest"',
        "server rmq1 198.18.40.40:5672 check inter 1s",
        "default_user = guest",
        "auth_type PASS",
        "docker run -u 1000:1000 image",
        "http://127.0.0.1:8405/alive",
        "http-request set-header X-Token %[src]",
        'script "rabbitmqctl -p shop list_queues"',
        'script "/x/check.sh -p 5672"',
        'script "/x/check.sh -port amqp -path x"',
        "acl has_token req.hdr(X-Token) -m found",
        "http-request deny if { hdr_cnt(Authorization) gt 1 }",
        "acl known hdr_sub(cookie) SERVERID=rmq1",
        'misc_path "mysql -P3306 -h db"',
        "clients that send auth frames twice",
        "cluster_formation.k8s.token_path = /var/run/token",
        "pytest -p no:cacheprovider suites/",
        "  its password: docker exec rmqha-1-rmq1-1 cat /run/rmqha/admin",
        "haproxy of lb1: http://a:1/x, user and password: docker exec lb1 cat /etc/default/haproxy",
        "rmqha/broker:3.10@sha256:0123456789abcdef",
        "rabbit@rmq1:5672 is down, see rabbit@rmq2.log",
        "Error when reading /var/lib/rabbitmq/.erlang.cookie: eacces",
    ],
)
def test_text_without_a_password_is_unchanged(line: str) -> None:
    assert redact(line) == line
    assert extract_secrets([file(line)]) == frozenset()


def test_comment_defines_no_password() -> None:
    assert extract_secrets([file("# The password = is asked of the vault\n! auth_pass x1y2z3\n")]) == frozenset()


@pytest.mark.parametrize(
    ("name", "comments", "lines"),
    [
        ("keepalived.conf", "#!", ("auth_pass hunter2x", "auth_type PASS", "@lb1 auth_pass t0p!secret")),
        ("haproxy.cfg", "#", ("stats auth ops:hunter2x", "user a password t0p!secret", "mode http")),
        ("rabbitmq.conf", "#", ("default_pass = hunter2x", "ssl_options.password = 't0p!secret'", "heartbeat = 9")),
    ],
)
def test_white_space_comments_order_and_encoding_hide_no_password(
    name: str, comments: str, lines: tuple[str, ...]
) -> None:
    for number, text in enumerate(generate_variants([(lines[0], lines[1:])], comments)):
        encoding = ("utf-8", "utf-8-sig", "utf-16")[number % 3]
        secrets = extract_secrets([ConfigFile(name, Path(name), f"/etc/{name}", text.encode(encoding), 0o644)])
        assert {"hunter2x", "t0p!secret"} <= secrets


def test_reference_defines_no_password() -> None:
    for member, role in (("rmq1", "broker"), ("lb1", "balancer")):
        secrets = extract_secrets(load_member_files([REFERENCE], member, role).values())
        assert all(value.startswith("${STATS_PASSWORD") for value in secrets)


def test_a_stated_password_is_masked_as_a_whole_word() -> None:
    mask = Secrets().mask

    assert mask("curl -u monitor:hunter2x http", ["hunter2x"]) == "curl -u monitor:*** http"
    assert mask("zebras and zebra", ["zebra"]) == "zebras and ***"
    assert mask("a $6$x.y+ b", ["$6$x.y+"]) == "a *** b"
    assert mask(r'"my\"pass"', ['my"pass']) == '"***"'
    assert mask("yaks-er and yaks", ["yaks", "yaks-er"]) == "*** and ***"


def test_short_or_common_password_is_not_masked() -> None:
    text = "user guest of rabbitmq has password abc, true"

    assert Secrets().mask(text, ["guest", "abc", "rabbitmq", "password", "true", ""]) == text


def test_the_runs_own_secrets_are_masked_anywhere() -> None:
    secrets = Secrets(cookie="c00kie")

    assert secrets.mask("xc00kiex") == "x***x"


def test_dump_masks_the_passwords_of_the_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept: list[str] = []

    def collect(
        _engine: object, _topology: object, _cluster: object, _folder: Path, mask: Any, *_a: Any, **_k: Any
    ) -> None:
        kept.append(mask("sh -c curl -u monitor:hunter2x; cookie c00kie; user guest"))

    monkeypatch.setattr(evidence, "collect", collect)
    files = {"rmq1": [], "lb1": [file("curl -u monitor:hunter2x http://[::1]"), file("curl -u guest:guest x", "b.sh")]}
    stack = SimpleNamespace(
        dump_policy="on-failure",
        reports=tmp_path,
        secrets=Secrets(cookie="c00kie"),
        config_files=files,
        engine=None,
        topology=None,
        cluster=None,
        logs=SimpleNamespace(earlier={}),
    )

    stack._build_mask = lambda: Stack._build_mask(cast(Stack, stack))

    Stack.dump(cast(Stack, stack), "red", "it broke")

    assert kept == ["sh -c curl -u monitor:***; cookie ***; user guest"]


@pytest.mark.parametrize("kind", ["RSA", "SM2"])
def test_lines_of_an_encrypted_key_are_secrets(kind):
    key = f"-----BEGIN {kind} PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nqhkiG9w0\n-----END {kind} PRIVATE KEY-----\n"

    assert "qhkiG9w0" in extract_secrets([file(key, "key.pem")])


def test_variable_that_holds_an_ordinary_word_as_a_password_is_masked() -> None:
    text = "$PW=keepalived\n$SERVICE=keepalived\nauth_pass $PW\n"
    conf = file(text, "keepalived.conf")

    assert Secrets().mask(text, extract_secrets([conf])) == text.replace("$PW=keepalived", "$PW=***")


@pytest.mark.parametrize("secret", ["Zanzibar77q", "marmalade", "correct-horse-battery", "48213"])
def test_secret_stays_masked_although_a_damaged_line_shows_it(secret: str) -> None:
    register_secrets([file(f"auth_pass {secret}\n{secret}\n", "keepalived.conf")])

    assert clean(f"unexpected {secret} here") == "unexpected *** here"


@pytest.mark.parametrize(
    ("line", "complaint", "masked"),
    [
        ("user ops insecure-password purple marmalade", "unknown keyword 'marmalade'", "unknown keyword '***'"),
        ("stats auht ops:Zanzibar", "cannot parse ops:Zanzibar here", "cannot parse ops:*** here"),
        ("stats auth ops keyword", "unknown keyword 'keyword'", "unknown keyword '***'"),
        ("blance roundrobin", "unknown keyword 'blance'", "unknown keyword 'blance'"),
    ],
)
def test_complaint_hides_what_a_quote_of_its_line_hides(line: str, complaint: str, masked: str) -> None:
    assert mask_complaint(complaint, file(f"global\n{line}\n", "haproxy.cfg"), 2) == masked
