"""Two brokers and a balancer, with production settings that a run adapts to."""

from __future__ import annotations

from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology
from tests.support.member_files import make_config_file

MQ1, MQ2, LB, VIP = (f"198.18.0.{number}" for number in (1, 2, 11, 100))
BROKERS = BrokerSpec("mq1", "mq1", MQ1), BrokerSpec("mq2", "mq2", MQ2)
TOPOLOGY = Topology("t", BROKERS, (BalancerSpec("lb", "lb", LB),), VIP, "198.18.0.0/24", "198.18.0.254", "stack")
TLS = "listeners.ssl.1 = 5671\nssl_options.cacertfile = /ca.pem\nssl_options.verify = verify_peer\n"
DNS = "resolvers site\n nameserver a {}\nlisten mq\n bind :5672\n default-server resolvers site\n"


def make_haproxy_cfg(bind=":5672", more=""):
    return f"listen mq\n bind {bind}\n server a mq1:5672\n{more}"


def make_members(rabbitmq="", haproxy=None, second=None):
    return {
        "mq1": [make_config_file("rabbitmq.conf", rabbitmq)],
        "mq2": [make_config_file("rabbitmq.conf", rabbitmq if second is None else second)],
        "lb": [make_config_file("haproxy.cfg", haproxy or make_haproxy_cfg())],
    }
