"""The property of leads: whatever a secret looks like and wherever it stands, no lead has it.

Every report and the manifest take a lead's words from the ``Lead``, so these tests search all of its fields. They
turn the masking of known secrets off, because it must not be needed.
"""

import json
import random
import string
from dataclasses import asdict

import pytest

from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.rules.leads import quoting, ranking
from tests.support.member_files import make_config_file

SEEDS = range(3)
AROUND = {
    "haproxy.cfg": "global\n    maxconn 100\nlisten amqp\n    bind :5672\n    server mq1 mq1:5672\n    LINE\n",
    "keepalived.conf": "vrrp_instance VI_1 {\n    state BACKUP\n    LINE\n}\n",
    "check.sh": "#!/bin/sh\nLINE\n",
    "rabbitmq.conf": "heartbeat = 20\nLINE\n",
    "advanced.config": "[{kernel, [{net_ticktime, 10}]}, {some_plugin, [LINE]}].\n",
    "rabbitmq-env.conf": 'SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10 LINE"\n',
    "definitions.json": '{"policies": [{"vhost": "/", "name": "p", "pattern": "", "definition": {LINE}}]}',
}
"""A file of each kind, with a place for one more setting."""
LINES = {
    "haproxy.cfg": [
        "UNKNOWN SECRET",
        "UNKNOWN on SECRET",
        "option UNKNOWN SECRET",
        "set-var proc.key str(SECRET)",
        "set-var-fmt proc.limit SECRET",
        "tcp-request content set-var(txn.limit) int(SECRET)",
        "http-request set-var(txn.SECRET) int(1)",
        "tcp-check send SECRET",
        "tcp-check expect string SECRET",
        "option httpchk GET /health?key=SECRET",
        "stats auth admin:SECRET",
        "monitor fail if { path /SECRET }",
        "lua-load /etc/haproxy/login.lua timeout SECRET",
        "dynamic-cookie-key SECRET",
        "server mq2 mq2:5672 check agent-check agent-send SECRET inter 2s",
        "server mq2 mq2:5672 check UNKNOWN SECRET",
        "default-server UNKNOWN SECRET",
        "bind :5671 ssl UNKNOWN SECRET",
    ],
    "keepalived.conf": [
        "UNKNOWN SECRET",
        'startup_script "/etc/keepalived/notify.sh admin SECRET"',
        "shutdown_script /etc/keepalived/notify.sh port SECRET",
        "notify_master '/bin/post {\"text\": 1} SECRET'",
        "notify_master /bin/post { SECRET }",
        "authentication {\n auth_pass SECRET\n UNKNOWN 1\n }",
        "track_script {\n SECRET weight 2\n }",
        "$KEY=SECRET\n UNKNOWN $KEY",
    ],
    "check.sh": ["curl -u admin:SECRET http://127.0.0.1:8405/SECRET"],
    "rabbitmq.conf": [
        "UNKNOWN = SECRET",
        "UNKNOWN.pin = SECRET",
        "default_pass = SECRET\nUNKNOWN = $(default_pass)",
        "auth_http.user_path = http://admin:SECRET@198.18.0.9/",
        "cluster_formation.consul.refresh_code = SECRET",
    ],
    "advanced.config": [
        '{UNKNOWN, "SECRET"}',
        "{UNKNOWN, 'SECRET'}",
        '{UNKNOWN, <<"SECRET">>}',
        '{UNKNOWN, [{login, {"admin", "SECRET"}}]}',
        "{UNKNOWN, [{'SECRET', true}]}",
        "{UNKNOWN, {'SECRET', admin}}",
    ],
    "rabbitmq-env.conf": ["-rabbit UNKNOWN 'SECRET'", "-setcookie SECRET -rabbit UNKNOWN 1"],
    "definitions.json": ['"UNKNOWN": "SECRET"', '"UNKNOWN": ["SECRET"]', '"message-ttl": {"uri": "SECRET"}'],
}
CASES = [(name, line) for name, lines in LINES.items() for line in lines]


@pytest.fixture(autouse=True)
def no_masking(monkeypatch):
    monkeypatch.setattr(quoting, "clean", lambda text: text)


def draw(chance, alphabet, length):
    return "".join(chance.choices(alphabet, k=length))


def make_secrets(chance):
    """Return secrets that look like a number, a time, a size, an option and a token."""
    number = str(chance.randrange(10_000, 10**9))
    word = draw(chance, string.ascii_lowercase, 8)
    token = draw(chance, string.ascii_letters + string.digits, 20)
    return [number, f"{number}s", f"{number}MB", word, f"agent-{word}", token]


def read(name, line):
    file = make_config_file(name, AROUND[name].replace("LINE", line))
    if name == "definitions.json":
        return ranking.StackFiles({}, [file])
    return ranking.StackFiles({"host": [file]})


def find_leads_of_each_basis(name, line, other_line):
    """Return the leads with the line in the stack and in the deployed files, and the quote of every setting."""
    with_line = read(name, line)
    unknown = BrokenLink(FailureMode.UNKNOWN)
    leads = []
    for other in (read(name, other_line), read(name, "")):
        leads += ranking.find_leads(unknown, "", with_line, deployed=other)
        leads += ranking.find_leads(unknown, "", other, deployed=with_line)
    return [*map(asdict, leads), *(setting.quote for setting in with_line.settings)]


@pytest.mark.parametrize(("name", "template"), CASES)
def test_no_lead_has_the_secret(name, template):
    for seed in SEEDS:
        chance = random.Random(f"{seed} {template}")
        line = template.replace("UNKNOWN", f"x{draw(chance, string.ascii_lowercase, 6)}q")
        for secret in make_secrets(chance):
            leads = find_leads_of_each_basis(name, line.replace("SECRET", secret), line.replace("SECRET", "other"))

            assert leads
            assert secret not in json.dumps(leads)
