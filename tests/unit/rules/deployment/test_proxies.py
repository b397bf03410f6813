"""An HAProxy beside a broker needs a port of its own, and one behind a VIP needs more than one broker."""

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.deployment_examples import shared_hosts
from pytest_rmqha.rules.engine.stack_findings import list_findings

PAGE = "frontend page\n    mode http\n    bind 127.0.0.1:8405\n    monitor-uri /alive\n"
MONITOR_FAIL = "    monitor fail if { nbsrv(amqp) lt 1 }\n"
COMPARISON = """\
    monitor fail if { nbsrv(amqp) eq 0 } { nbsrv(balancers) gt 0 }
frontend has_brokers
    mode http
    bind :8406
    monitor-uri /brokers
    monitor fail if { nbsrv(amqp) eq 0 }
backend balancers
    option httpchk GET /brokers
    server rmq1 198.18.0.1:8406 check
    server rmq2 198.18.0.2:8406 check
    server rmq3 198.18.0.3:8406 check
"""


def find_defects(folder, files, name, **appended):
    """Return the files of the defects. Each keyword appends to the files with that stem, and ADDRESS is the host's."""
    for path, text in files.items():
        (folder / path).parent.mkdir(exist_ok=True)
        addition = appended.get((folder / path).stem, "").replace("ADDRESS", f"198.18.0.{path[3]}")
        (folder / path).write_text(text + addition)
    findings = list_findings(Configuration.of_deployment(load_deployment(folder)), Series("4.3"))
    return {each.file for each in findings if each.rule == f"deployment.{name}" and each.kind == "defect"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bind", "listener", "defects"),
    [
        ("198.18.0.9:5672", "", 3),
        (":5672", "listeners.tcp.default = ADDRESS:5672\n", 3),
        ("198.18.0.9:5672", "listeners.tcp.default = ADDRESS:5672\n", 0),
    ],
)
def test_port_is_shared_only_if_the_addresses_overlap(tmp_path, bind, listener, defects):
    assert len(find_defects(tmp_path, shared_hosts(bind=bind), "port-of-broker", rabbitmq=listener)) == defects


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "haproxy", "defects"),
    [
        ("curl -f http://127.0.0.1:8405/alive", PAGE, 3),
        ("curl -f http://127.0.0.1:8405/alive", PAGE + MONITOR_FAIL, 0),
        ("curl -f http://127.0.0.1:8405/alive", PAGE + COMPARISON, 0),
        ("rabbitmq-diagnostics check_running", "", 0),
        ("pidof haproxy", "    server spare 198.18.0.2:5672 check backup\n", 1),
    ],
    ids=["page", "page that follows the broker", "page that compares", "check of the broker", "backup"],
)
def test_only_broker_is_a_defect_if_the_vip_stays_without_it(tmp_path, command, haproxy, defects):
    files = shared_hosts(only_own_broker=True)
    for path in [path for path in files if path.endswith("keepalived.conf")]:
        instance = files[path].replace("interface eth0", "interface eth0\n    track_script {\n        chk\n    }")
        files[path] = f'vrrp_script chk {{\n    script "{command}"\n}}\n{instance}'

    assert len(find_defects(tmp_path, files, "proxy-with-one-broker", haproxy=haproxy)) == defects
