"""Of a balancer's files, the plan states what is proven as a defect, and what is only likely as a risk."""

from pathlib import Path

import pytest
import yaml

from tests.support.inputs.balancer_pair import (
    COMMAND,
    EAST,
    HAPROXY,
    HAPROXY_TEXT,
    WEST,
    list_all_findings,
    list_balancer_findings,
    on_both,
    summarise_findings,
    with_script,
    write_pair,
)

BIND = "bind :5672"
OWN_BIND = (HAPROXY, BIND, "bind 198.18.5.21:5680")
WEB = (HAPROXY, "", "listen web\n    bind :80\n    server web1 198.18.5.41:8080 check\n")
NBPROC = (HAPROXY, "maxconn 4000", "nbproc 2")
ON_HAPROXY_3_5 = ("rmqha.yaml", "", "haproxy_version: 3.5\n")
PREEMPTING_STANDBY = (WEST, "    nopreempt\n", "")
SMALL_WEIGHT = [PREEMPTING_STANDBY, *on_both("interval 1", "weight -20")]
STOP_HAPROXY = (EAST, "nopreempt", 'nopreempt\n    notify_backup "/bin/systemctl stop haproxy"')
SECOND_VIP = on_both("", "vrrp_instance TWO {\nvirtual_router_id 6\nvirtual_ipaddress {\n198.18.5.101/24\n}\n}\n")
RESOLVERS = [
    (HAPROXY, "", "resolvers docker\n    nameserver docker 127.0.0.11:53\n"),
    (HAPROXY, "default-server", "default-server resolvers docker"),
]


def in_amqp(*lines):
    return [(HAPROXY, BIND, "\n    ".join([BIND, *lines]))]


def check_by_http(*lines):
    amqp_check = "option tcp-check\n    tcp-check send-binary 414d515000000901\n    tcp-check expect binary 01"
    return [(HAPROXY, amqp_check, "\n    ".join(lines)), (HAPROXY, "5672 check", "5672 check port 15672")]


def in_global_defs(line):
    return on_both("vrrp_script", f"global_defs {{\n{line}\n}}\nvrrp_script")


def on_failure(command):
    return with_script(f"#!/bin/sh\n{COMMAND} || {command}\n")


def with_peers(of_east, of_west):
    peers = {EAST: of_east, WEST: of_west}
    return [(file, "nopreempt", f"nopreempt\nunicast_peer {{\n{peer}\n}}") for file, peer in peers.items()]


def build_project(image="haproxy:2.8", *, has_fixed_addresses=False):
    services = {"proxy": {"image": image, "volumes": ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}}
    for number in (1, 2, 3):
        broker = {"image": "rabbitmq:3.13-management", "hostname": f"mq{number}"}
        if has_fixed_addresses:
            broker["networks"] = {"default": {"ipv4_address": f"198.18.5.1{number}"}}
        services[f"mq{number}"] = broker
    return {"compose.yaml": yaml.safe_dump({"services": services}), HAPROXY: HAPROXY_TEXT}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (in_amqp("timeout client 50"), "defect short-idle-timeout"),
        (in_amqp("timeout client 30s"), "defect short-idle-timeout"),
        (in_amqp("timeout client 50s"), "risk short-idle-timeout"),
        (in_amqp("timeout tunnel 50s"), "risk short-tunnel-timeout"),
        ([(HAPROXY, "mq3:5672 check", "mq3:5672 check inter soon fall 30")], None),
        ([(HAPROXY, "", "listen page\nmode http\nbind 127.0.0.1:81\nstats uri / a\n")], "risk split-stats-uri"),
        ([(EAST, "198.18.5.100/24", "198.18.5.100/24\n198.18.5.101/24")], "risk address-mismatch"),
        (in_amqp("timeout client 90s"), "risk short-idle-timeout"),
        (in_amqp("timeout tunnel 9s"), "defect short-tunnel-timeout"),
        (in_amqp("timeout client 10s", "timeout tunnel 0"), "defect short-idle-timeout"),
        (in_amqp("timeout client 10s", "timeout tunnel 1h"), None),
        (in_amqp("option redispatch 0"), "risk retries-off"),
        (in_amqp("option redispatch -1"), None),
        ([(HAPROXY, "mq3:5672 check", "mq3:5672 agent-check agent-port 9777")], "defect unchecked-server"),
        (check_by_http("option httpchk GET /api/health/checks/local-alarms"), "defect check-without-login"),
        (check_by_http("option httpchk /api/health/checks/local-alarms"), "risk check-without-method"),
        (check_by_http("option httpchk", "http-check send uri /api/aliveness-test/a"), "risk check-without-method"),
        (check_by_http("option httpchk", "http-check send meth GET uri /api/overview"), "defect check-without-login"),
        (check_by_http("option httpchk /api/overview"), None),
        (check_by_http("option httpchk GET /api/index.html"), None),
        (in_amqp("timeout connect 1m"), "risk long-connect-timeout"),
        (in_amqp("maxconn 20"), "risk low-maxconn"),
        (in_amqp("default-server maxconn 20"), "risk low-maxconn"),
        (in_amqp("retries 0"), "risk retries-off"),
        (in_amqp("balance source"), "risk uneven-algorithm"),
        (in_amqp("default-server rise 60"), "risk slow-rise"),
        (in_amqp("default-server send-proxy"), "defect sends-proxy-protocol"),
        (in_amqp("tcp-request content reject"), "defect rejects-clients"),
        (in_amqp("tcp-request connection accept", "tcp-request content reject"), "defect rejects-clients"),
        (in_amqp("tcp-request content accept", "tcp-request connection reject"), "defect rejects-clients"),
        (in_amqp("tcp-request content accept", "tcp-request content reject"), None),
        (in_amqp("tcp-request content accept if { src 198.19.0.0/16 }", "tcp-request content reject"), None),
        (in_amqp("tcp-request connection reject unless { src 198.19.0.0/16 }"), None),
        ([(HAPROXY, "    option redispatch\n", "")], "risk no-redispatch"),
        ([(HAPROXY, "mq3:5672 check", "mq3:5673 check")], "defect closed-server-port"),
        ([(HAPROXY, "mq3:5672 check", "mq3:5672 check port 9200")], "risk closed-server-port"),
        ([(HAPROXY, "mq3:5672 check", "mq3:5672 check fall 30")], "defect slow-check"),
        ([(HAPROXY, "mq3:5672 check", "mq3:5672 check disabled")], "risk server-disabled"),
        (
            [(HAPROXY, "", "backend old\n    option httpchk\n    server mq1 mq1:5672 check\n")],
            "warning http-check-of-amqp",
        ),
        ([OWN_BIND], "defect bind-misses-vip"),
        (in_amqp("bind 127.0.0.1:5680"), None),
        ([WEB], None),
        ([NBPROC], "risk removed-keyword"),
        ([(HAPROXY, "maxconn 4000", "master-worker"), ON_HAPROXY_3_5], "defect removed-keyword"),
        ([(HAPROXY, "maxconn 4000", "master-worker"), ("rmqha.yaml", "", "haproxy_version: 3.4\n")], None),
        ([(HAPROXY, "maxconn 4000", "master-worker no-exit-on-failure"), ON_HAPROXY_3_5], None),
        ([*in_amqp("dispatch 198.18.5.9:5672"), ON_HAPROXY_3_5], "defect removed-keyword"),
        ([*in_amqp("option transparent"), ON_HAPROXY_3_5], "defect removed-keyword"),
        ([NBPROC, ("rmqha.yaml", "", "haproxy_version: 2.2\n")], None),
        ([(HAPROXY, "maxconn 4000", ".if version_before(2.5)\nnbproc 2\n.endif")], None),
        (SMALL_WEIGHT, "defect small-weight"),
        ([PREEMPTING_STANDBY, *on_both("interval 1", "weight 20")], "defect small-weight"),
        ([PREEMPTING_STANDBY, *on_both("interval 1", "weight -60")], None),
        ([*SMALL_WEIGHT, *on_failure("systemctl restart haproxy")], "defect small-weight"),
        ([*SMALL_WEIGHT, *on_failure("/opt/react")], "risk small-weight"),
        ([*SMALL_WEIGHT, *on_failure("systemctl stop keepalived")], "risk script-stops-keepalived"),
        ([(EAST, "        probe", "        prob")], "defect unknown-check"),
        ([(EAST, "        probe", "        probe\n        other")], "warning unknown-check"),
        ([(EAST, COMMAND, "/bin/nc -z localhost 5672")], "defect connect-only-command"),
        (with_script("#!/bin/sh\npidof haproxy && /opt/ask\n"), "risk process-only-script"),
        ([(EAST, "interval 1", "interval 30")], "defect slow-check"),
        ([(EAST, "interval 1", "interval 6")], "risk slow-check"),
        (on_both("nopreempt", "nopreempt\nadvert_int 5"), "defect slow-takeover"),
        (on_both("nopreempt", "nopreempt\nadvert_int 3"), "risk slow-takeover"),
        (on_both("nopreempt", "nopreempt\nadvert_int 2"), None),
        (on_both("nopreempt", "nopreempt\nadvert_int 4\ndown_timer_adverts 1"), None),
        (on_both("nopreempt", "nopreempt\ndown_timer_adverts 20"), "defect slow-takeover"),
        (in_global_defs("vrrp_down_timer_adverts 20"), "defect slow-takeover"),
        (in_global_defs("vrrp_strict"), "defect drops-vip-traffic"),
        (in_global_defs("vrrp_strict false"), "risk drops-vip-traffic"),
        ([*on_both("nopreempt", ""), (EAST, "priority 150", ""), (EAST, "BACKUP", "MASTER")], "defect preemption"),
        ([(EAST, "nopreempt", "nopreempt\nno_accept")], "defect drops-vip-traffic"),
        ([STOP_HAPROXY], "defect notify-command-stops-haproxy"),
        (SECOND_VIP, "defect instance-without-check"),
        ([*SECOND_VIP, WEB], "risk instance-without-check"),
        ([*SECOND_VIP, (HAPROXY, BIND, "bind 198.18.5.100:5672")], None),
        (with_peers("198.18.5.23", "198.18.5.21"), "defect wrong-unicast-peer"),
        (with_peers("198.19.5.22", "198.19.5.21"), "warning wrong-unicast-peer"),
        (on_both("198.18.5.100/24", "198.18.6.100/24"), "risk vip-off-subnet"),
        (on_both("198.18.5.100/24", "198.18.50.100"), "risk vip-off-subnet"),
        (on_both("198.18.5.100/24", "198.18.5.100/32"), None),
        (on_both("198.18.5.100/24", "198.18.50.100/16"), None),
    ],
)
def test_finding_has_the_kind_that_the_files_support(changes, expected, tmp_path):
    findings = summarise_findings(write_pair(tmp_path, changes))

    if PREEMPTING_STANDBY in changes:  # the standby's own weight is another matter
        findings = {finding for finding in findings if not finding.endswith("weight-with-nopreempt")}
    assert findings == ({expected} if expected else set())


@pytest.mark.parametrize(
    ("project", "changes", "expected"),
    [
        (build_project(), [], {"risk name-resolved-once"}),
        (build_project(), RESOLVERS, set()),
        (build_project(has_fixed_addresses=True), [], set()),
        (build_project("haproxy:1.7"), [*RESOLVERS, NBPROC], set()),
        (build_project("haproxy:2.8-alpine"), [*RESOLVERS, NBPROC], {"defect removed-keyword"}),
        (build_project("haproxy:latest"), [*RESOLVERS, NBPROC], {"risk removed-keyword"}),
    ],
)
def test_compose_project_is_judged_by_its_addresses_and_its_image(project, changes, expected, tmp_path):
    assert summarise_findings(write_pair(tmp_path, changes, project)) == expected


@pytest.mark.parametrize(
    ("hosts", "global_defs", "in_instance", "is_defect"),
    [
        ([EAST, WEST], "vrrp_higher_prio_send_advert true", "", False),
        ([EAST, WEST], "", "higher_prio_send_advert\ngarp_master_refresh 0", False),
        ([EAST], "vrrp_higher_prio_send_advert true", "", True),
        ([EAST, WEST], "vrrp_higher_prio_send_advert true", "higher_prio_send_advert off", True),
        ([EAST, WEST], "vrrp_higher_prio_send_advert\nvrrp_strict", "", True),
        ([EAST, WEST], "vrrp_higher_prio_send_advert", "garp_lower_prio_repeat 0", True),
    ],
)
def test_last_advert_of_the_loser_replaces_garp_refresh(hosts, global_defs, in_instance, is_defect, tmp_path):
    changes = on_both("garp_master_refresh 5", in_instance)
    changes += [(host, "vrrp_script", f"global_defs {{\n{global_defs}\n}}\nvrrp_script") for host in hosts]

    findings = list_balancer_findings(write_pair(tmp_path, changes))

    assert {finding.kind for finding in findings if "garp" in finding.rule} == ({"defect"} if is_defect else set())


def test_last_advert_is_no_remedy_if_the_partner_sends_none(tmp_path):
    changes = [(EAST, "garp_master_refresh 5", "higher_prio_send_advert")]

    assert summarise_findings(write_pair(tmp_path, changes)) == {"defect no-garp-refresh"}


def set_refresh(text):
    return on_both("garp_master_refresh 5", text)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (set_refresh("garp_master_refresh 11"), {"defect slow-garp-refresh"}),
        (set_refresh("garp_master_refresh 10"), {"risk slow-garp-refresh"}),
        (set_refresh("garp_master_refresh 9"), {"risk slow-garp-refresh"}),
        (set_refresh("garp_master_refresh 8"), set()),
        ([*set_refresh(""), *in_global_defs("vrrp_garp_master_refresh 30")], {"defect slow-garp-refresh"}),
        (in_global_defs("vrrp_garp_master_refresh 30"), set()),
        (set_refresh("garp_master_refresh 30\nhigher_prio_send_advert"), set()),
        (set_refresh("garp_master_refresh 30\nuse_vmac"), set()),
    ],
)
def test_refresh_is_judged_by_the_limit_for_the_recovery(changes, expected, tmp_path):
    assert summarise_findings(write_pair(tmp_path, changes)) == expected


def test_byte_order_mark_is_a_defect_where_haproxy_reads_it(tmp_path):
    folder = write_pair(tmp_path, [(HAPROXY, "global", "\ufeffglobal"), (EAST, "vrrp_script", "\ufeff\nvrrp_script")])

    findings = [finding for finding in list_all_findings(folder) if finding.rule == "files.byte-order-mark"]

    assert {Path(finding.file).name: finding.kind for finding in findings} == {
        "haproxy.cfg": "defect",
        "keepalived.conf": None,
    }


def test_risk_says_what_it_depends_on(tmp_path):
    [finding] = list_balancer_findings(write_pair(tmp_path, in_amqp("maxconn 20")))

    assert finding.statement.endswith("the harm depends on the number of clients")


def test_removed_keyword_is_a_risk_if_the_files_state_no_version(tmp_path):
    [finding] = list_balancer_findings(write_pair(tmp_path, [NBPROC]))

    assert finding.kind == "risk"
    assert "HAProxy rejects nbproc from 2.5 on, so it starts only if yours is older" in finding.text


@pytest.mark.parametrize(("mistyped", "right"), [(EAST, "west"), (WEST, "east")])
def test_disagreement_on_the_vip_names_both_addresses(mistyped, right, tmp_path):
    [finding] = list_balancer_findings(write_pair(tmp_path, [(mistyped, "5.100", "5.10")]))

    assert finding.kind == "defect"
    assert f"198.18.5.100 on {right}" in finding.text
    assert "198.18.5.10 on " in finding.text


def test_subject_names_the_block_and_the_balancer(tmp_path):
    findings = list_balancer_findings(write_pair(tmp_path, [*SECOND_VIP, (EAST, "interval 1", "interval 30")]))

    subjects = {finding.subject for finding in findings}
    assert subjects == {"vrrp_script probe on east", "vrrp_instance TWO on east", "vrrp_instance TWO on west"}
