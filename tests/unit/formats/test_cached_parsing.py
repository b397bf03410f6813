"""A file is parsed only once, but members that share it still get what their host name and variables make of it."""

from pathlib import Path

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.formats.references import find_references


def make_file(target, text):
    return ConfigFile(Path(target).name, Path("mine", Path(target).name), target, text.encode(), 0o644)


def test_haproxy_cfg_follows_the_variables():
    file = make_file("/etc/haproxy/haproxy.cfg", 'listen "$NAME"\n')

    assert [read_sections(file, {"NAME": name})[1].name for name in ("a", "b", "a")] == ["a", "b", "a"]


def test_keepalived_conf_follows_the_host_name():
    file = make_file("/etc/keepalived/keepalived.conf", "vrrp_instance VI_1 {\n@lb1 priority 150\nstate BACKUP\n}\n")

    assert [read_vrrp([file], host).instances[0].priority for host in ("lb1", "lb2", "lb1")] == [150, 100, 150]


def test_paths_in_rabbitmq_conf_follow_the_variables():
    file = make_file("/etc/rabbitmq/rabbitmq.conf", "ssl_options.keyfile = /certs/$(HOSTNAME).pem\n")

    assert find_references(file, {"HOSTNAME": "mq1"}) == ("/certs/mq1.pem",)
    assert find_references(file, {"HOSTNAME": "mq2"}) == ("/certs/mq2.pem",)
