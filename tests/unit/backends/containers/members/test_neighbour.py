"""The switch answers a server's pings, except those to a member or a VIP."""

import re

from pytest_rmqha.backends.containers.members import project
from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.backends.containers.network.hosts import _render_nft_commands
from tests.support.compositions import ENGINE, IMAGES
from tests.support.inputs.balancer_copies import load_project, load_servers
from tests.support.inputs.balancer_pair import on_both

RULE = re.compile(r"icmp type echo-request ip daddr != \{ (?P<excluded>.*?) \} dnat to (?P<neighbour>\S+);")
SECOND_VIP = "vrrp_instance WEB {\n interface eth0\n virtual_router_id 6\n virtual_ipaddress {\n 198.18.5.101\n }\n}\n"


def compose(configuration):
    return Composition(ENGINE, configuration, project.render_services(configuration.deployment.services), IMAGES, {})


def find_rule(composition, service):
    return RULE.search("\n".join(_render_nft_commands(composition.hosts.find(service))))


def test_neighbour_never_answers_for_a_member_or_a_vip(tmp_path):
    composition = compose(load_servers(tmp_path, *on_both("", SECOND_VIP)))

    rule = find_rule(composition, "east")

    own_addresses = {f"198.18.5.{host}" for host in (11, 12, 13, 21, 22, 100, 101)}
    assert set(rule["excluded"].split(", ")) == {"127.0.0.0/8", *own_addresses}
    assert rule["neighbour"] == composition.addresses.switch


def test_brokers_and_containers_have_no_neighbour(tmp_path):
    assert find_rule(compose(load_servers(tmp_path / "servers")), "mq1") is None
    assert find_rule(compose(load_project(tmp_path / "project")), "east") is None
