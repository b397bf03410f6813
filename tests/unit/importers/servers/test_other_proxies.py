"""An HAProxy that forwards no AMQP is not the entry point, but one whose AMQP is merely broken is."""

import pytest

from tests.support.inputs.server_folders import BROKERS, DISCOVERY, HOSTS, make_haproxy, make_keepalived, write_and_load

CLUSTER = {"rabbitmq.conf": DISCOVERY, "hosts": HOSTS}
WEB = (
    "listen ui\n mode http\n bind :80\n server mq1 mq1:15672\n"
    "listen git\n bind :2222\n server git 198.18.7.77:22\n"
    "listen database\n bind :5432\n server db 198.18.7.78:5432\n"
)
BY_HOST_NAME = (
    "frontend web\n mode http\n bind :80\n use_backend ui if { hdr(host) -i mq.example.org }\n default_backend shop\n"
    "backend shop\n mode http\n server shop 198.18.7.79:8080\n"
    "backend ui\n mode http\n server mq1 mq1:15672\n"
)
WRONG_PORT = make_haproxy({name: f"{address}:5673" for name, address in BROKERS.items()})


@pytest.mark.parametrize(
    ("files", "proxies"),
    [
        ({"web/haproxy.cfg": WEB}, []),
        ({"web/haproxy.cfg": BY_HOST_NAME, "web/keepalived.conf": make_keepalived()}, []),
        ({"web/haproxy.cfg": WEB, "web/keepalived.conf": make_keepalived()}, ["web"]),
        ({"web/haproxy.cfg": WEB, "lb/haproxy.cfg": make_haproxy()}, ["lb"]),
        ({"web/haproxy.cfg": WEB, "rmqha.yaml": "roles: {web: balancer}\n"}, ["web"]),
        ({"web/haproxy.cfg": WEB, "rmqha.yaml": "hosts: {web: {address: 198.18.7.80}}\n"}, []),
        ({"lb/haproxy.cfg": WRONG_PORT}, ["lb"]),
        (
            {
                "lb1/haproxy.cfg": make_haproxy(),
                "lb1/keepalived.conf": make_keepalived(),
                "lb2/haproxy.cfg": WEB,
                "lb2/keepalived.conf": make_keepalived(90),
            },
            ["lb1", "lb2"],
        ),
    ],
    ids=[
        "alone",
        "with a VIP",
        "management behind a VIP",
        "beside another",
        "stated",
        "collected",
        "wrong port",
        "shares the VIP",
    ],
)
def test_only_proxies_that_clients_can_use_are_members(tmp_path, files, proxies):
    deployment = write_and_load(tmp_path, CLUSTER | files)

    assert [balancer.service for balancer in deployment.topology.balancers] == proxies
    assert len(deployment.topology.brokers) == len(BROKERS)
