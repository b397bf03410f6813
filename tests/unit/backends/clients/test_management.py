"""What the management adapter asks for, so that the run's objects inherit nothing."""

from __future__ import annotations

import base64
import hashlib
from unittest.mock import Mock

import pytest
import requests

from pytest_rmqha.backends.clients import http
from pytest_rmqha.backends.clients.management import Management, Rejected, extract_words
from pytest_rmqha.errors import ConnectionClosed, RequestTimeout, ToolFailed, UnexpectedResponse
from tests.support.doubles.http_responses import respond

API = Management("127.0.0.1", "admin", "secret")


@pytest.fixture
def changes(monkeypatch):
    sent = []

    def request(method, url, **options):
        if method != "GET":
            sent.append((method, url.partition("/api/")[2], options["json"]))
        return respond(200, [{"name": "seeded"}])

    monkeypatch.setattr(http, "request", request)
    return sent


def test_own_vhost_states_its_queue_type_and_drops_the_defaults(changes):
    API.put_vhost("rmqha.a")

    assert changes == [
        ("PUT", "vhosts/rmqha.a", {"default_queue_type": "classic"}),
        ("DELETE", "parameters/vhost-limits/rmqha.a/seeded", None),
        ("DELETE", "parameters/operator_policy/rmqha.a/seeded", None),
    ]


def test_other_vhost_keeps_its_defaults(changes):
    API.put_vhost("/")
    API.put_queue("/", "orders", {})

    assert [(method, body.get("arguments", body)) for method, _, body in changes] == [("PUT", {}), ("PUT", {})]


def test_user_is_created_with_a_hash(changes):
    API.put_user("load", "weak")

    [(_, _, body)] = changes
    stored = base64.b64decode(body["password_hash"])
    assert "password" not in body
    assert stored[4:] == hashlib.sha256(stored[:4] + b"weak").digest()


@pytest.mark.parametrize(("status", "reason"), [(400, "limit of 3 is reached"), (500, None)])
def test_only_a_client_error_is_a_rejection(monkeypatch, status, reason):
    monkeypatch.setattr(http, "request", lambda *_, **__: respond(status, {"reason": "limit of 3 is reached"}))
    with pytest.raises(ToolFailed) as raised:
        API.put_vhost("rmqha.a")
    assert (raised.value.reason if isinstance(raised.value, Rejected) else None) == reason


@pytest.mark.parametrize("status", [200, 302, 401, 403, 404, 503])
def test_error_has_the_status_of_the_response(monkeypatch, status):
    response = requests.Response()
    response.status_code = status
    response.headers["Location"] = "https://mq.example/"
    monkeypatch.setattr(http, "request", lambda *_, **__: response)

    with pytest.raises(UnexpectedResponse) as raised:
        API.get("cluster-name")

    assert raised.value.status == status


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        (requests.ReadTimeout, RequestTimeout),
        (requests.ConnectTimeout, RequestTimeout),
        (requests.ConnectionError, ConnectionClosed),
    ],
)
def test_silence_differs_from_a_closed_connection(monkeypatch, failure, expected):
    monkeypatch.setattr(http, "request", Mock(side_effect=failure))

    with pytest.raises(expected):
        API.get("cluster-name")


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        (
            'Error:\n{{:badmatch, {:error, ~c"too short a password"}}, [{:m, 6, [file: ~c"m.erl"]}]}',
            "too short a password",
        ),
        ('{error,{no_such_vhost,<<"orders">>}}', "error no such vhost orders"),
        ("cannot create vhost 'a': limit is reached", "cannot create vhost 'a': limit is reached"),
    ],
)
def test_refusal_is_shown_in_words(answer, words):
    assert extract_words(answer) == words
