"""Sound deployments without keepalived, rabbitmq.conf or peer discovery have no findings."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles
from pytest_rmqha.rules.preflight.logins import require_password_login
from tests.support.static_checks import check_members

HAPROXY = "defaults\n  timeout client 3h\n  timeout server 3h\nlisten amqp\n  bind :5672\n  server a mq1:5672 check\n"
NGINX = "events {}\nstream { upstream mq { server mq1:5672; } server { listen 5672; proxy_pass mq; } }\n"


def make_file(target: str, text: str) -> ConfigFile:
    name = Path(target).name
    return ConfigFile(name, Path("/mine") / name, target, text.encode(), 0o644)


PROXIES = {
    "none": {},
    "one HAProxy": {"lb1": [make_file("/usr/local/etc/haproxy/haproxy.cfg", HAPROXY)]},
    "two HAProxies": {name: [make_file("/etc/haproxy/haproxy.cfg", HAPROXY)] for name in ("lb1", "lb2")},
    "nginx": {"lb1": [make_file("/etc/nginx/nginx.conf", NGINX)]},
}


@pytest.mark.parametrize("series", ["3.10", "4.3"])
@pytest.mark.parametrize("files", [[], [make_file("/etc/rabbitmq/rabbitmq.conf", "heartbeat = 30\n")]])
@pytest.mark.parametrize("proxies", PROXIES)
def test_brokers_that_are_joined_by_hand_have_no_findings(proxies: str, files: list[ConfigFile], series: str) -> None:
    brokers = {name: MemberFiles(files, name) for name in ("mq1", "mq2", "mq3")}
    addresses = {name: f"198.18.0.{number}" for number, name in enumerate(PROXIES[proxies], 10)}

    assert check_members(brokers, PROXIES[proxies], addresses, series, by_hand=True) == []
    require_password_login(brokers["mq1"])
