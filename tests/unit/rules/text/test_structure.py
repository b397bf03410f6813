"""A file whose structure is broken is a defect, and unusual but valid syntax is not."""

import pytest
import yaml

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.haproxy.parser import expand_words
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.stack_check import make_warning, match_configuration
from pytest_rmqha.rules.text import structure
from tests.support.inputs.balancer_pair import EAST, HAPROXY, HAPROXY_TEXT, write_pair
from tests.support.inputs.read_folders import read_stack
from tests.support.inputs.server_folders import DISCOVERY, make_haproxy, write_and_load

RULES = [rule for rule in ALL_RULES if rule.finder and rule.finder.__module__ == structure.__name__]
ENVIRONMENT = "east/etc/default/haproxy"
FRONTEND = "frontend more\nbind :5680\n"


def find(folder):
    stack = read_stack(folder)
    return match_configuration(RULES, stack.files, stack.settings.series)


@pytest.mark.parametrize(
    ("file", "text", "rule", "line"),
    [
        (EAST, "global_defs {", "keepalived.broken-structure", 19),
        (EAST, "}", "keepalived.broken-structure", 19),
        (EAST, "<<<<<<< HEAD", "keepalived.broken-structure", 19),
        (HAPROXY, FRONTEND + "default_backend AMQP", "haproxy.undefined-backend", 24),
        (HAPROXY, FRONTEND + "use_backend alive if TRUE", "haproxy.undefined-backend", 24),
        (HAPROXY, "=======", "haproxy.broken-structure", 22),
        (HAPROXY, "Listen web", "haproxy.misspelt-keyword", 22),
        (HAPROXY, "  Swordfish", "haproxy.misspelt-keyword", 22),
        (HAPROXY, "lisen web", "haproxy.misspelt-keyword", 22),
        (HAPROXY, "  option TCPlog", "haproxy.misspelt-keyword", 22),
        (HAPROXY, "  tcp-check Connect", "haproxy.misspelt-keyword", 22),
        (HAPROXY, "  server web 198.18.0.9:80 Check", "haproxy.misspelt-keyword", 22),
        (EAST, "Vrrp_instance WEB {\nstate BACKUP\n}", "keepalived.misspelt-block", 19),
        (EAST, "vrrp_scipt web {\ninterval 1\n}", "keepalived.misspelt-block", 19),
        (HAPROXY, "\u00a0 option tcplog", "haproxy.misspelt-keyword", 22),
        (HAPROXY, "timeout client 3H", "haproxy.invalid-duration", 22),
        (HAPROXY, "default-server inter 1.5s", "haproxy.invalid-duration", 22),
        (HAPROXY, ".if 1", "haproxy.broken-structure", 22),
        (HAPROXY, ".endif", "haproxy.broken-structure", 22),
        ("rabbitmq.conf", "default_pass hunter22", "rabbitmq.not-a-setting", 2),
        ("rabbitmq.conf", "a = '''\nb\n'''\n=======", "rabbitmq.not-a-setting", 5),
        ("advanced.config", "[{rabbit, []}]", "rabbitmq.invalid-terms", 1),
        ("enabled_plugins", "[rabbitmq_management rabbitmq_top].", "rabbitmq.invalid-terms", 1),
    ],
)
def test_broken_structure_is_a_defect(file, text, rule, line, tmp_path):
    matches = find(write_pair(tmp_path, [(file, "", text + "\n")]))

    assert {(match.rule.id, match.number, match.kind) for match in matches} == {(rule, line, "defect")}
    assert "hunter22" not in make_warning(matches[0]).text
    assert "swordfish" not in make_warning(matches[0]).text.lower()


@pytest.mark.parametrize(
    "additions",
    [
        {EAST: 'vrrp_script x\n{ # {\nscript "grep \\"}\\" a" ! }\nunknown_word\n}'},
        {EAST: "global_defs {\ninclude end.conf", "east/etc/keepalived/end.conf": "}"},
        {EAST: "@other global_defs {\n}"},
        {EAST: "~SEQ(N, 1, 1) global_defs {\n}"},
        {HAPROXY: FRONTEND + 'use_backend mq_%[dst_port]\ndefault_backend "$POOL"\nbalanse source'},
        {HAPROXY: 'timeout client "$IDLE"\nserver inter 5S:80 inter 500\n# Listen\n.if 0\nListen a\n.endif'},
        {HAPROXY: "timeout client 3hours\nserver Check 198.18.0.9:80 inter 1m30s cookie Port"},
        {HAPROXY: 'timeout client "$IDLE"', ENVIRONMENT: "IDLE=3m # minutes"},
        {HAPROXY: 'timeout client "$IDLE"', ENVIRONMENT: "IDLE=***"},
        {HAPROXY: 'timeout client "$IDLE$UNIT"', ENVIRONMENT: "IDLE=3"},
        {EAST: "bfd_instance B {\nneighbor_ip 198.18.0.9\n}\nvrrp_track_process p {\nprocess haproxy\n}"},
        {HAPROXY: FRONTEND + "use_backend amqp\ndefault-server check\nbacklog 5"},
        {HAPROXY: FRONTEND + "default_backend gone\ndefault_backend amqp"},
        {HAPROXY: FRONTEND + "disabled\ndefault_backend gone"},
        {HAPROXY: FRONTEND + ".if 0\ndefault_backend gone\n.else\n.endif"},
        {HAPROXY: FRONTEND + 'default_backend pool\nbackend "$POOL"'},
        {HAPROXY: FRONTEND + "default_backend pool", "conf.d/pool.cfg": "backend pool"},
        {"rabbitmq.conf": "include site/*.conf\n # it's\na = '''\nit's\n'''\nb = 'c\nd'\nunknown.word = 1\r"},
        {"advanced.config": '[{rabbit, [{cluster_name, ~"orders"}]}].'},
    ],
)
def test_valid_structure_is_not_reported(additions, tmp_path):
    changes = [(file, "", text + "\n") for file, text in additions.items()]

    assert find(write_pair(tmp_path, changes)) == []


@pytest.mark.parametrize("assignments", ["IDLE=180000 # three minutes", "BASE=3m\nIDLE=$BASE", "IDLE=3M"])
def test_variable_that_holds_no_duration_is_a_defect(assignments, tmp_path):
    changes = [(HAPROXY, "", 'timeout client "${IDLE}"\n'), (ENVIRONMENT, "", assignments)]

    (match,) = find(write_pair(tmp_path, changes))

    assert (match.rule.id, match.number, match.kind) == ("haproxy.invalid-duration", 22, "defect")
    assert match.detail.startswith("the value of IDLE is not a duration")


@pytest.mark.parametrize(
    ("written", "read"), [("15min", "15m"), ("1m30s", "1m"), ("5mS", "5m"), ("5MS", "5ms"), ('"$IDLE"', "3m")]
)
def test_text_after_a_unit_is_ignored(written, read):
    assert expand_words(f"timeout client {written}", {"IDLE": "3m # minutes"}) == ["timeout", "client", read]


@pytest.mark.parametrize(
    ("right", "slip"), [("listen", "Listen"), ("listen", "lsiten"), ("5s", "5S"), ("5s", "5sec"), ("inter", "Inter")]
)
def test_slip_neither_hides_nor_invents_other_findings(right, slip, tmp_path):
    text = "listen web\n  bind :80\n  mode http\n" + make_haproxy().replace(" check", " check inter 5s")

    def list_other_findings(name, haproxy):
        deployment = write_and_load(tmp_path / name, {"rabbitmq.conf": DISCOVERY, "haproxy.cfg": haproxy})
        others = [rule for rule in ALL_RULES if rule not in RULES and rule.program == "haproxy"]
        matches = match_configuration(others, Configuration.of_deployment(deployment), Series("4.3"))
        return [(match.rule.id, match.number, match.kind) for match in matches]

    assert list_other_findings("slip", text.replace(right, slip)) == list_other_findings("right", text) != []


def test_backend_that_another_file_may_define_is_only_a_risk(tmp_path):
    services = {name: {"image": "rabbitmq:3.13-management", "hostname": name} for name in ("mq1", "mq2", "mq3")}
    services["proxy"] = {
        "image": "haproxy:2.8",
        "volumes": ["./haproxy.cfg:/etc/haproxy/haproxy.cfg"],
        "command": "haproxy -f /etc/haproxy/haproxy.cfg -f /opt/pool.cfg",
    }
    files = {"compose.yaml": yaml.safe_dump({"services": services}), HAPROXY: HAPROXY_TEXT}

    (match,) = find(write_pair(tmp_path, [(HAPROXY, "", FRONTEND + "default_backend pool\n")], files))

    assert match.kind == "risk"
