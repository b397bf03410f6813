"""The export of the definitions has the internal exchanges on every version."""

import pytest

from pytest_rmqha.backends.clients.management import Management

EVENTS = {"vhost": "shop", "name": "events", "internal": False}
ROUTER = {"vhost": "shop", "name": "router", "internal": True}
TRACE = {"vhost": "shop", "name": "amq.rabbitmq.trace", "internal": True}


@pytest.mark.parametrize(
    ("version", "exported"), [("4.2.5", [EVENTS, ROUTER]), ("4.3.6", [EVENTS]), ("4.3.9", [EVENTS, ROUTER])]
)
def test_internal_exchange_is_listed_once(monkeypatch, version, exported):
    answers = {
        "definitions": {"rabbitmq_version": version, "exchanges": exported},
        "exchanges": [EVENTS, ROUTER, TRACE],
    }
    api = Management("127.0.0.1", "user", "password")
    monkeypatch.setattr(api, "get", lambda path, timeout: answers[path.partition("?")[0]])

    assert api.definitions()["exchanges"] == [EVENTS, ROUTER]
