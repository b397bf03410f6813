"""A change is placed by its effect, and whatever cannot be placed can affect any scenario."""

import json
import re
import shutil
from datetime import date
from pathlib import Path

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.plan.inputs import read_inputs
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.settings import resolve_without_ini

ROOT = Path(__file__).parents[4]
EXAMPLE = ROOT / "examples" / "five-hosts"
COMPOSE = ROOT / "tests" / "mutation" / "ordinary_stacks" / "one-proxy"
QUORUM = {"vhost": "orders", "name": "paid", "durable": True, "arguments": {"x-queue-type": "quorum"}}
MQ1 = "    server mq1 198.18.70.11:5672 check\n"
MQ2 = "    server mq2 198.18.70.12:5672 check\n"
MANAGEMENT = "listen ui\n  mode http\n  bind :15672\n  server mq1 198.18.70.11:15672 check inter 2s\n"
KNOWN_FAILURE = """
known_failures:
  - cause: G19
    owner: ops
    reason: planned
    expires: 2999-01-01
    effects:
      - {scenario: G19, check: nothing_confirmed_is_lost, subjects: [queue paid in vhost orders]}
"""


class Checkout:
    def __init__(self, root):
        self.root = root
        self.config = root / "config"
        shutil.copytree(EXAMPLE, self.config)
        self.define("queues", QUORUM)

    def replace(self, name, old, new):
        file = self.config / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def append(self, name, text):
        with (self.config / name).open("a") as file:
            file.write(text)

    def define(self, section, entry):
        file = self.config / "definitions.json"
        definitions = json.loads(file.read_text())
        definitions.setdefault(section, []).append(entry)
        file.write_text(json.dumps(definitions))


@pytest.fixture
def old(tmp_path):
    return Checkout(tmp_path / "deployed")


@pytest.fixture
def new(tmp_path):
    return Checkout(tmp_path / "tested")


@pytest.fixture
def find_impact(old, new):
    def find(**options):
        options = {"deployment": new.config, "config_base": old.config, **options}
        settings = resolve_without_ini({name: str(value) for name, value in options.items()}, {})
        topology = get_backend(settings).preview_topology(settings)
        return read_inputs(settings, lambda: topology, CATALOGUE, date.today()).impact

    return find


@pytest.mark.parametrize(
    ("name", "before", "after", "areas"),
    [
        ("haproxy.cfg", "listen amqp", "# reviewed\nlisten rabbit", []),
        ("haproxy.cfg", MQ1 + MQ2, MQ2 + MQ1, []),
        ("haproxy.cfg", "timeout client 3m", "timeout client 180000", []),
        ("haproxy.cfg", "balance roundrobin", "balance roundrobin\n  retries 3", []),
        ("haproxy.cfg", "listen amqp", "listen page\n mode http\n bind :81\n stats enable\nlisten amqp", ["web_ports"]),
        ("haproxy.cfg", "timeout client 3m", "timeout client 4m", ["client_timeouts"]),
        ("haproxy.cfg", "inter 1s", "inter 2s", ["broker_failover"]),
        ("haproxy.cfg", MQ1, MQ1.replace("check", "check backup"), ["other_haproxy"]),
        ("haproxy.cfg", "balance roundrobin", "balance roundrobin\n  option nolinger", ["other_haproxy"]),
        ("haproxy.cfg", "monitor-uri /brokers", "monitor-uri /up", ["other_haproxy"]),
        ("haproxy.cfg", "monitor-uri /alive", "monitor-uri /up", ["other_haproxy"]),
        ("haproxy.cfg", "    retries 3\n", ".if defined(SITE)\n retries 3\n.endif\n", ["other_haproxy"]),
        ("edge1/keepalived.conf", "vrrp_instance rabbitmq", "! reviewed\nvrrp_instance VI_1", []),
        ("edge1/keepalived.conf", "advert_int 1", "advert_int 2", ["vrrp"]),
        ("edge1/keepalived.conf", "priority 150", "priority 160", ["tracking"]),
        ("edge1/keepalived.conf", "advert_int 1", "advert_int 1\n use_vmac", ["other_keepalived"]),
        ("check_haproxy.sh", "\nexec ", "\n# reviewed\nexec ", []),
        ("check_haproxy.sh", "\nexec ", "\nsleep 1\nexec ", ["other_files"]),
        ("check_haproxy.sh", "\n", "\r\n", ["other_files"]),
        ("enabled_plugins", "[", "[rabbitmq_top,", ["monitoring"]),
        ("enabled_plugins", "[", "[rabbitmq_sharding,", ["other_rabbitmq"]),
        ("hosts", "198.18.70.11", "# reviewed\n198.18.70.11", []),
        ("hosts", "198.18.70.11", "198.18.70.99 db\n198.18.70.11", ["hosts"]),
        ("definitions.json", '"read": ".*"', '"read": "^paid$"', ["access"]),
        ("definitions.json", '"quorum"', '"quorum", "x-max-length": 9000000', ["queues"]),
    ],
)
def test_edit_is_placed_by_its_effect(new, find_impact, name, before, after, areas):
    new.replace(name, before, after)
    assert sorted(find_impact().areas - {Area.ONE_BALANCER}) == areas


@pytest.mark.parametrize(
    ("line", "area"),
    [("log.console.level = error", Area.MONITORING), ("raft.wal_max_size_bytes = 9", Area.OTHER_RABBITMQ)],
)
def test_setting_of_the_brokers_is_placed_only_if_it_is_listed(new, find_impact, line, area):
    new.append("rabbitmq.conf", f"{line}\n")
    assert find_impact().areas == {area}


@pytest.mark.parametrize("stack", [COMPOSE, ROOT / "examples/kubernetes/statefulset"], ids=["Compose", "Kubernetes"])
def test_only_a_new_image_tells_two_checkouts_of_containers_apart(tmp_path, find_impact, stack):
    folders = {name: shutil.copytree(stack, tmp_path / name / "stack") for name in ("deployment", "config_base")}
    assert find_impact(**folders).areas == set()

    bumped = shutil.copytree(stack, tmp_path / "bumped" / "stack")
    for file in bumped.glob("*.y*ml"):
        file.write_text(re.sub(r"(rabbitmq:\d+\.\d+)(\.\d+)?", r"\1.99", file.read_text()))
    assert find_impact(**folders | {"deployment": bumped}).areas == {Area.HOSTS}


def test_health_check_of_another_port_of_the_brokers_needs_their_faults(old, new, find_impact):
    old.append("haproxy.cfg", MANAGEMENT)
    new.append("haproxy.cfg", MANAGEMENT.replace("2s", "9s"))
    assert find_impact().areas == {Area.BROKER_FAILOVER}


@pytest.mark.parametrize(("port", "areas"), [(15674, {Area.PORTS}), (15672, {Area.WEB_PORTS})])
def test_web_port_that_carries_messages_is_a_messaging_port(old, new, find_impact, port, areas):
    sections = f"frontend ws\n mode http\n bind :81\n default_backend b\nbackend b\n mode http\n server a mq1:{port}\n"
    for checkout in (old, new):
        checkout.replace("enabled_plugins", "[", "[rabbitmq_web_stomp,")
        checkout.append("haproxy.cfg", sections)
    new.replace("haproxy.cfg", "bind :81", "bind :81\n http-request deny")
    assert find_impact().areas == areas


def test_change_of_one_balancer_needs_its_turn_as_the_holder(new, find_impact):
    shutil.copy(new.config / "haproxy.cfg", new.config / "edge2")
    new.replace("edge2/haproxy.cfg", "maxconn 8000", "maxconn 9000")
    assert find_impact().areas == {Area.CAPACITY, Area.ONE_BALANCER}


@pytest.mark.parametrize(
    ("section", "entry", "areas"),
    [
        ("queues", {**QUORUM, "name": "sent"}, ["tested_queues"]),
        ("queues", {**QUORUM, "name": "sent", "arguments": {"x-queue-type": "stream"}}, ["queues"]),
        ("queues", {"vhost": "orders", "name": "sent", "durable": False}, ["queues"]),
        ("exchanges", {"vhost": "orders", "name": "in", "type": "topic", "durable": True}, ["routes"]),
        ("exchanges", {"vhost": "orders", "name": "in", "type": "topic", "durable": False}, ["queues", "routes"]),
        ("policies", {"vhost": "orders", "name": "p", "pattern": "^z", "definition": {"expires": 9}}, ["queues"]),
        ("vhosts", {"name": "new", "limits": [], "metadata": {"default_queue_type": "quorum"}}, ["access"]),
        ("parameters", {"vhost": "orders", "name": "p", "component": "novel", "value": {}}, ["other_rabbitmq"]),
    ],
)
def test_new_definition_needs_faults_unless_its_kind_is_tested(new, find_impact, section, entry, areas):
    new.define(section, entry)
    assert sorted(find_impact().areas) == areas


def test_queue_of_a_kind_that_is_known_to_fail_needs_the_faults(old, new, find_impact):
    new.define("queues", {**QUORUM, "name": "sent"})
    for checkout in (old, new):
        (checkout.root / "agreement.yaml").write_text(KNOWN_FAILURE)
    assert find_impact(agreement=new.root / "agreement.yaml").areas == {Area.QUEUES}


@pytest.mark.parametrize(
    ("deployed_text", "areas"),
    [
        ("known_failures: []\n# rmqha\n", []),
        ("known_failures: []\n# rmqha, formerly\n", ["agreement", "harness"]),
        (None, ["unknown_agreement", "unknown_harness"]),
    ],
)
def test_agreement_and_pin_are_compared_with_the_deployed_checkout(old, new, find_impact, deployed_text, areas):
    for name in ("agreement.yaml", "requirements.txt"):
        (new.root / name).write_text("known_failures: []\n# rmqha\n")
        if deployed_text:
            (old.root / name).write_text(deployed_text)

    impact = find_impact(agreement=new.root / "agreement.yaml")

    assert (sorted(impact.areas), impact.not_compared) == (areas, ())


@pytest.mark.parametrize("name", ["azure-pipelines.yml", "Makefile", ".gitlab/ci/rabbitmq.yml"])
def test_other_pipeline_pins_the_version_too(old, new, find_impact, name):
    for checkout, version in ((old, 1), (new, 2)):
        file = checkout.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"pip install pytest-rmqha=={version}\n")
    assert find_impact().areas == {Area.HARNESS}


def test_agreement_in_the_repository_is_unknown_without_a_deployed_checkout(tmp_path, old, new, find_impact):
    (new.root / ".git").mkdir()
    (new.root / "agreement.yaml").write_text("known_failures: []\n")
    base = old.config.rename(new.root / "deployed")
    assert find_impact(agreement=new.root / "agreement.yaml", config_base=base).areas == {Area.UNKNOWN_AGREEMENT}


def test_what_is_not_kept_with_the_files_is_named(tmp_path, find_impact):
    (tmp_path / "agreement.yaml").write_text("known_failures: []\n")
    impact = find_impact(agreement=tmp_path / "agreement.yaml")
    assert (impact.areas, impact.not_compared) == (set(), (Area.AGREEMENT, Area.HARNESS))
