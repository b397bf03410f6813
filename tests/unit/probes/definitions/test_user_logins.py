"""G29: the stand-ins are as strict as the users, and only a refusal that a setting explains counts."""

from __future__ import annotations

import base64
import json
import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.topology import Services
from pytest_rmqha.probes.definitions import entry_logins
from pytest_rmqha.probes.definitions.entry_logins import (
    ADMITTED,
    REFUSED,
    check_logins,
    find_other_users,
    list_logins,
    try_logins,
)
from pytest_rmqha.rules.rabbitmq.local_users import LOCAL_USER
from tests.support.stages import make_stage

NO_CONNECTIONS = {"max-connections": 0}


class Broker:
    """Admits a stand-in by what it has been given, unless the entry point has a fixed ``answer``."""

    service = hostname = name = address = "rmq1"
    services = Services()

    def __init__(self, users, *, local=(), limited=(), closed_vhosts=(), answer=None):
        self.api = self
        self.users, self.answer = users, answer
        self.local, self.limited, self.closed_vhosts = set(local), set(limited), closed_vhosts
        self.stand_ins = {}

    def __str__(self):
        return self.name

    def answers(self):
        return True

    def evaluate(self, expression):
        listed = re.findall(r"<<([\d, ]+)>>", expression)
        names = {bytes(map(int, numbers.split(","))).decode() for numbers in listed}
        self.local = self.local | names if "++" in expression else self.local - names
        return base64.b64encode(json.dumps(sorted(self.local)).encode()).decode()

    def get(self, section, _timeout):
        return {
            "permissions": [{"user": user, "vhost": "shop"} for user in self.users],
            "users": [{"name": user, "limits": NO_CONNECTIONS if user in self.limited else []} for user in self.users],
            "vhost-limits": [{"vhost": vhost, "value": NO_CONNECTIONS} for vhost in self.closed_vhosts],
        }[section]

    def put_user(self, user, _password):
        self.stand_ins[user] = set()

    def ask(self, method, path, body=None, timeout=None):
        match method, path.split("/"):
            case "PUT", ["permissions", vhost, user]:
                self.stand_ins[user].add(vhost)
            case "PUT", ["user-limits", user, _]:
                self.limited.add(user)
            case "DELETE", ["users", user]:
                del self.stand_ins[user]

    def log_in(self, *command, within):
        if isinstance(self.answer, Exception):
            raise self.answer
        return json.dumps([self.answer or self._decide(**login) for login in json.loads(command[-1])[-1]])

    def _decide(self, user, vhost):
        is_restricted = user in self.local | self.limited or vhost in self.closed_vhosts
        return ADMITTED if vhost in self.stand_ins[user] and not is_restricted else REFUSED


@pytest.fixture(autouse=True)
def invented_logins(monkeypatch):
    """The logins of health checks whose users the run has created."""
    logins = []
    monkeypatch.setattr(entry_logins, "list_invented_logins", lambda _configuration: logins)
    return logins


def make_file(name, text):
    return ConfigFile(name, Path(name), f"/etc/rabbitmq/{name}", text.encode(), 0o644)


def prepare(broker, settings="", definitions=None):
    files = [make_file("rabbitmq.conf", settings)]
    stage = make_stage(nodes=[broker], config_files={"rmq1": files})
    defined = [make_file("definitions.json", json.dumps(definitions or {}, indent=1))]
    stage.stack.configuration = SimpleNamespace(brokers={"rmq1": files}, definitions=defined, unread_definitions="")
    stage.stack.client = SimpleNamespace(run=broker.log_in)
    return stage


def run(broker, settings="", definitions=None):
    stage = prepare(broker, settings, definitions)
    results = try_logins(stage, list_logins(stage))
    return check_logins(stage, results), list(results.list_notes())


def test_only_user_that_is_local_fails_at_its_line_whatever_guest_and_the_run_may_do():
    broker = Broker(["app", "guest", "rmqha-admin"], local=["app"])

    verdict, _notes = run(broker, "heartbeat = 20\nloopback_users.app = true\n")

    assert verdict.outcome is Outcome.BROKEN
    assert [(location.line, location.rule) for location in verdict.locations] == [(2, LOCAL_USER)]


@pytest.mark.parametrize(
    ("restriction", "definitions"),
    [
        ({"limited": ["app"]}, {"users": [{"name": "app", "limits": NO_CONNECTIONS}]}),
        (
            {"closed_vhosts": ["shop"]},
            {"parameters": [{"component": "vhost-limits", "vhost": "shop", "value": NO_CONNECTIONS}]},
        ),
    ],
)
def test_limit_that_admits_nobody_fails_at_its_line(restriction, definitions):
    verdict, _notes = run(Broker(["app"], **restriction), definitions=definitions)

    assert verdict.outcome is Outcome.BROKEN
    assert "max-connections" in json.dumps(definitions, indent=1).splitlines()[verdict.locations[0].line - 1]


def test_user_that_the_run_has_made_up_for_a_health_check_proves_nothing(invented_logins):
    invented_logins.append(SimpleNamespace(user="monitor"))
    broker = Broker(["app", "monitor"], local=["app"])

    verdict, _notes = run(broker)

    assert verdict.outcome is not Outcome.HELD
    assert "monitor" in find_other_users(prepare(broker))


def test_pass_lists_the_user_that_cannot_log_in():
    verdict, notes = run(Broker(["app", "ops"], local=["ops"]))

    assert verdict.outcome is Outcome.HELD
    assert "user ops" in verdict.reason
    assert [note.names for note in notes if note.kind == KNOWN_RISK] == [("user ops in vhost shop",)]


def test_local_user_passes_if_the_entry_point_reaches_the_broker_on_its_own_host():
    verdict, notes = run(Broker(["app"], local=["app"], answer=ADMITTED))

    assert verdict.outcome is Outcome.HELD
    assert KNOWN_RISK not in [note.kind for note in notes]


@pytest.mark.parametrize(("local", "answer"), [([], REFUSED), (["app"], "TimeoutError timed out")])
def test_failure_that_says_nothing_about_the_user_is_undecided(local, answer):
    verdict, notes = run(Broker(["app"], local=local, answer=answer))

    assert verdict.outcome is Outcome.UNDECIDED
    assert [note.kind for note in notes] == [NOT_TESTED]


def test_sample_has_the_one_user_without_a_restriction(monkeypatch):
    monkeypatch.setattr(entry_logins, "MAX_LOGINS", 2)

    verdict, _notes = run(Broker(["a", "b", "c", "d"], local=["a", "b", "c"]))

    assert verdict.outcome is Outcome.HELD
    assert "not tested: user b" in verdict.reason


def test_broker_is_restored_after_an_error():
    broker = Broker(["app"], local=["app"], answer=ToolFailed("no answer"))

    with pytest.raises(ToolFailed):
        run(broker)

    assert (broker.local, broker.stand_ins) == ({"app"}, {})


@pytest.mark.parametrize(
    ("settings", "has_others"),
    [("", False), ("auth_backends.1 = cache", False), ("auth_backends.1 = ldap\nauth_backends.2 = internal", True)],
)
def test_external_backend_may_have_users_that_the_copy_lacks(settings, has_others):
    assert bool(find_other_users(prepare(Broker([]), settings))) is has_others
