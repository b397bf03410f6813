"""Which production settings a run adapts to, and which lines it cannot adapt to."""

from __future__ import annotations

import pytest

from pytest_rmqha.deployment.copy.site_settings import read_site_settings
from tests.support.inputs.production_settings import (
    DNS,
    LB,
    MQ1,
    TLS,
    TOPOLOGY,
    VIP,
    make_haproxy_cfg,
    make_members,
)

OPTIONAL = TLS + "ssl_options.fail_if_no_peer_cert = false\n"


def read(*arguments, **options):
    return read_site_settings(TOPOLOGY, make_members(*arguments, **options))


def test_plain_stack_needs_no_adaptation():
    site = read()
    assert not (site.notes or site.obstacles or site.expect_proxy or site.trust_files or site.nameservers)


@pytest.mark.parametrize(
    "line",
    [
        "default_queue_type = quorum",
        "proxy_protocol = true",
        "credential_validator.validation_backend = rabbit_credential_validator_min_password_length",
        "default_limits.vhosts.1.max_queues = 1",
        "default_policies.operator.a.max_length = 5",
        "vhost_max = 1",
    ],
)
def test_adaptation_is_listed_with_its_line(line):
    assert [(note.kind, note.names) for note in read(f"heartbeat = 20\n{line}\n").notes] == [
        ("assumption", ("mine/rabbitmq.conf:2",))
    ]


def test_proxy_header_is_sent_only_directly_to_brokers_that_expect_it():
    assert read("proxy_protocol = true\nlisteners.ssl.1 = 5671\n", second="").expect_proxy == {(MQ1, 5672), (MQ1, 5671)}
    assert read(haproxy=make_haproxy_cfg(more=" server b mq2:5672 send-proxy\n")).expect_proxy == set()


@pytest.mark.parametrize(("host", "expected"), [("", {LB, VIP}), (VIP, {VIP}), ("127.0.0.1", set())])
def test_header_goes_to_the_addresses_of_a_bind_that_accepts_it(host, expected):
    assert read(haproxy=make_haproxy_cfg(f"{host}:5672 accept-proxy")).expect_proxy == {
        (address, 5672) for address in expected
    }


def test_ca_is_added_to_all_verifiers_only_if_a_certificate_is_required():
    required = "global\n ca-base /ssl\n" + make_haproxy_cfg(
        ":5671 ssl crt /a.pem ca-file ca.pem crl-file r.pem verify required"
    )
    assert read(OPTIONAL).trust_files == {}
    assert read(TLS).trust_files.keys() == {"mq1", "mq2"}
    trust_files = read(OPTIONAL, required + " server b mq2:5671 ssl verify required ca-file brokers.pem\n").trust_files
    assert [(file.path, file.is_crl) for file in trust_files["lb"]] == [("/ssl/ca.pem", False), ("/ssl/r.pem", True)]
    assert [file.path for file in trust_files["mq1"]] == ["/ca.pem"]


@pytest.mark.parametrize(
    ("address", "expected"),
    [("198.18.9.9:53", [("198.18.9.9", 53)]), ("udp@127.0.0.1:8600", [("127.0.0.1", 8600)]), ("127.0.0.11:53", None)],
)
def test_name_servers_are_replaced(address, expected):
    site = read(haproxy=DNS.format(address) + " server a mq1:5672\n")
    assert (site.nameservers.get("lb"), site.obstacles) == (expected, [])


def test_misspelt_name_among_known_ones_is_left_to_the_scenarios():
    site = read(haproxy=DNS.format("198.18.9.9:53") + " server a mq1.plant.test:5672\n server b qm2.plant.test:5672\n")
    assert (site.names, site.obstacles) == ({"mq1.plant.test": MQ1}, [])


@pytest.mark.parametrize(
    ("rabbitmq", "haproxy", "position"),
    [
        (TLS + "ssl_options.crl_check = peer\nlisteners.tcp = none\n", None, "rabbitmq.conf:4"),
        (TLS + "ssl_options.crl_check = true\n", make_haproxy_cfg(more=" server b mq2:5671\n"), "rabbitmq.conf:4"),
        (
            "",
            make_haproxy_cfg(":5671 ssl ca-file /c verify required", " acl ours ssl_c_s_dn(CN) shop\n"),
            "haproxy.cfg:4",
        ),
        ("", DNS.format("tcp@198.18.9.9:53") + " server a mq1:5672\n", "haproxy.cfg:2"),
        ("", DNS.format("198.18.9.9:53") + " server-template a 3 _amqp._tcp.plant.test\n", "haproxy.cfg:6"),
    ],
)
def test_obstacle_is_named_once(rabbitmq, haproxy, position):
    assert [obstacle.position for obstacle in read(rabbitmq, haproxy).obstacles] == [f"mine/{position}"]


def test_revocation_check_on_an_unused_listener_is_no_obstacle():
    assert read(TLS + "ssl_options.crl_check = peer\n").obstacles == []


@pytest.mark.parametrize(("condition", "expected"), [("", {LB, VIP}), (" if { src 198.18.7.0/24 }", set())])
def test_header_goes_to_a_frontend_that_always_expects_it(condition, expected):
    rule = f" tcp-request connection expect-proxy layer4{condition}\n"
    assert read(haproxy=make_haproxy_cfg(more=rule)).expect_proxy == {(address, 5672) for address in expected}
