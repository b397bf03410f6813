"""Secrets are found by their value, however they are written, and nothing else is."""

from __future__ import annotations

import base64
import html
import json
import shlex
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote, quote_plus

import pytest

from pytest_rmqha.base.masking import known
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.base.masking.words import find_secrets, find_secrets_in_data
from pytest_rmqha.errors import HarnessError, UserInputError

SECRET = """a"b'<é>& \\%/+9z"""


@pytest.mark.parametrize(
    "written",
    [
        str,
        json.dumps,
        lambda value: json.dumps(value, ensure_ascii=False),
        html.escape,
        repr,
        shlex.quote,
        quote,
        quote_plus,
        lambda value: quote(value, safe=""),
        lambda value: quote(value, safe="").lower(),
        lambda value: base64.b64encode(value.encode()).decode(),
    ],
)
def test_secret_is_masked_in_every_encoding(written: Callable[[str], str]) -> None:
    text = written(SECRET)
    assert Values([SECRET]).masked(f"said {text} twice") in ("said *** twice", 'said "***" twice', "said '***' twice")


@pytest.mark.parametrize("user", ["a", "ab", "abc"])
@pytest.mark.parametrize("encode", [base64.b64encode, base64.urlsafe_b64encode])
def test_masked_base64_login_reveals_at_most_the_user_name(user: str, encode: Callable[[bytes], bytes]) -> None:
    login = encode(f"{user}:{SECRET}".encode()).decode()

    masked = Values([SECRET]).masked(f'"\\n{login}"')

    shown = masked.removeprefix('"\\n').removesuffix('***"')
    assert login.startswith(shown)
    assert len(shown) * 6 < len(f"{user}:") * 8 + 6, masked


def test_a_long_secret_is_found_within_a_word_and_a_plain_word_is_not() -> None:
    values = Values(["hunter2xyz", "elgato", "12345678"])

    assert values.masked(r"a\nhunter2xyz_ elgato elgatos 12345678 9123456789") == r"a\n***_ *** elgatos *** 9123456789"


def test_common_password_is_not_masked_in_reports() -> None:
    known.learn(["a", "abc", "guest", "bitnami", "default", "gate", "passed"])
    manifest = {"outcome": "passed", "profile": {"value": "gate", "source": "default"}, "user": "guest", "n": 3}

    assert known.masked_data(manifest) == manifest
    assert known.clean("a guest of abc") == "a guest of abc"
    assert known.clean("read ./bitnami/a.conf") == "read ./bitnami/a.conf"


def test_a_plain_word_is_masked_in_messages_and_stays_in_code() -> None:
    known.learn(["elgato"])

    assert known.clean("haproxy: elgato?") == "haproxy: ***?"
    assert known.masked("elgato = elgato()") == "elgato = elgato()"


def test_data_is_masked_in_its_texts_and_keeps_its_keys() -> None:
    known.learn(["hunter2xyz"])

    masked = known.masked_data({"hunter2xyz": ("x=hunter2xyz", 1, None), "text": "default_pass = other"})

    assert masked == {"hunter2xyz": ["x=***", 1, None], "text": "default_pass = ***"}


def test_errors_name_the_key_and_hide_the_value() -> None:
    known.learn(["hunter2xyz"])

    assert str(HarnessError("compose: hunter2xyz, default_pass=x")) == "compose: ***, default_pass=***"
    refused = str(UserInputError("rabbitmq.conf:3", "default_pass = other", "a key", "correct it"))
    assert refused.startswith("rabbitmq.conf:3: got default_pass = ***")


def test_private_key_is_masked_in_any_text() -> None:
    body = "\n".join(("MIIEvQIBADANBgkqhkiG9w0BAQ", "qhkiG9w0BAQEFAASCBKcwggSjA", "short="))
    key = f"-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----"

    assert known.masked(f"is {key} it") == "is -----BEGIN PRIVATE KEY-----***\n-----END PRIVATE KEY----- it"
    assert "MII" not in known.masked(json.dumps(key))
    assert known.masked("no BEGIN PRIVATE KEY----- in this file") == "no BEGIN PRIVATE KEY----- in this file"


def test_secrets_are_read_from_the_environment_and_the_command_line() -> None:
    environment = {"DEPLOY_TOKEN": "tok en-1234", "PASSWORD_FILE": "/run/pass-1234", "URL": "amqp://a:url-1234@b"}

    known.learn_environment(environment, ["--api-password", "opt-1234", "--x-token=two words-1"])

    text = "tok en-1234 /run/pass-1234 url-1234 opt-1234 two words-1"
    assert known.masked(text) == "*** /run/pass-1234 *** *** ***"


def test_name_of_a_plugin_is_no_secret_after_a_path_that_ends_in_script() -> None:
    known.learn_environment({}, ["--rootdir=/srv/upgrade-script", "-o", "cache_dir=cache", "-p", "rmqha"])

    assert known.clean("to repeat: rmqha upgrade") == "to repeat: rmqha upgrade"


def test_masking_a_file_keeps_its_other_bytes(tmp_path: Path) -> None:
    known.learn(["hunter2xyz"])
    file = tmp_path / "picture"
    file.write_bytes(b"\xff\x00hunter2xyz\r\n\xfe")

    known.mask_file(file)

    assert file.read_bytes() == b"\xff\x00***\r\n\xfe"


def test_only_objects_of_the_named_module_are_changed() -> None:
    known.learn(["hunter2xyz"])
    foreign, own_data = SimpleNamespace(text="hunter2xyz"), [("a", "hunter2xyz")]

    assert known.mask_within(foreign, "_pytest.").text == "hunter2xyz"
    assert known.mask_within(foreign, "types").text == "***"
    assert known.mask_within(own_data, "_pytest.") == [("a", "***")]


def test_secrets_in_data_are_found_by_their_keys() -> None:
    data = {
        "users": [{"name": "ops", "password": "p1"}],
        "environment": ["API_TOKEN=a b"],
        "PASS": 7,
        "pass_file": "/x",
    }

    assert set(find_secrets_in_data(data)) >= {"p1", "a b", "7"}
    assert not {"ops", "/x"} & set(find_secrets_in_data(data))


def test_an_nginx_upstream_is_not_a_password() -> None:
    assert list(find_secrets("server { listen 5675; proxy_pass brokers; }")) == []
    assert set(find_secrets("setenv PROXY_PASS correct-horse")) == {"correct-horse"}


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\n    ", " ", r"\n", r"\\n"])
@pytest.mark.parametrize("lines_of_another_key", [[], ["Proc-Type: 4,ENCRYPTED"]])
@pytest.mark.parametrize("kind", ["RSA", "SM2"])
def test_encrypted_private_key_is_masked(newline, lines_of_another_key, kind):
    known.learn(lines_of_another_key)
    begin = f"-----BEGIN {kind} PRIVATE KEY-----"
    end = f"-----END {kind} PRIVATE KEY-----"
    body = ["Proc-Type: 4,ENCRYPTED", "DEK-Info: AES-256-CBC,0A1B2C3D", "", "qhkiG9w0BAQEFAASCBKcwggSjA", "short="]

    assert known.masked(newline.join([begin, *body, end])) == f"{begin}***{newline}{end}"


@pytest.mark.parametrize(
    "template",
    [
        r'send "PUT / HTTP/1.0\r\nAuthorization: Basic SECRET\r\nContent-Type: application/json\r\n\r\n"',
        r'send "GET / HTTP/1.0\r\nAuthorization: Basic SECRET\r\n\r\n"',
        r"httpchk GET / HTTP/1.1\r\nX-Token:\ SECRET\r\nHost:\ mq.example:15672\r\nAccept:\ */*",
        r'send "GET / HTTP/1.0\r\nAuthorization: Bearer SECRET\r\nX-Api-Key: SECRET\r\nCookie: SECRET\r\n"',
    ],
)
def test_only_the_secrets_of_a_request_are_masked(template):
    line = template.replace("SECRET", "b3BzOnR1bGlw")
    expected = template.replace("SECRET", "***")

    assert known.clean(line) == expected
    known.learn(find_secrets(line))
    assert known.clean(line) == known.clean(expected) == expected


@pytest.mark.parametrize(
    "rest", [r"\r\nX-Signature:\ tulip", r"\r\nHost:\ mq\r\n\r\ntulip", r"\r\nHost:\ ops:tulip@mq", r"\ntulip"]
)
def test_unknown_text_after_a_secret_stays_masked(rest):
    assert known.clean(rf"X-Token:\ b3BzOnR1bGlw{rest}") == r"X-Token:\ ***"


@pytest.mark.parametrize("line", ["DB_PASSWORD=VALUE1", "setenv DB_PASSWORD in", "user a password inside groups b"])
def test_secret_that_only_resembles_advice_is_masked(line: str) -> None:
    assert "***" in str(HarnessError(line))


@pytest.mark.parametrize(
    ("line", "secret"),
    [
        (" cookie hash    : {}", "c29tZXRoaW5nIDE2Ynl0ZQ=="),
        (" * Erlang cookie hash: {}", "c29tZXRoaW5nIDE2Ynl0ZQ=="),
        ('{{amqp_params_network,<<"shop">>,<<"{}">>,<<"/">>', "marmalade"),
        ('{{other_bind, {{"cn=a", "{}"}}}}', "standby"),
        ('{{plaintext,<<"{}">>}}', "marmalade"),
        ('<<"PLAIN">>,<<{}>>,<<"en_US">>', "0,97,0,115,101,99"),
        ("login with password '{}' failed", "marmalade"),
        ("refused the token: {}, retrying", "marmalade"),
        ("the password is {}.", "Zanzibar77q"),
    ],
)
def test_secret_that_no_file_has_is_masked_in_a_log(line: str, secret: str) -> None:
    assert known.clean_log(line.format(secret)) == line.format("***")


@pytest.mark.parametrize(
    "line",
    [
        "the password is incorrect",
        "only supports 'password', 'insecure-password'",
        "Cookie file /var/lib/rabbitmq/.erlang.cookie must be",
    ],
)
def test_sentence_about_a_secret_stays_readable_in_a_log(line: str) -> None:
    assert known.clean_log(line) == line


def test_password_that_is_a_word_of_ours_is_masked_where_a_program_quotes_it() -> None:
    known.learn(["production"])

    assert known.clean_log("unknown keyword 'production'") == "unknown keyword '***'"
    assert known.clean_log("not fit for production") == "not fit for production"
