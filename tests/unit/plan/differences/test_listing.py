"""The answer to a pull request lists every difference in effect, and no secret."""

import json
import shutil
from dataclasses import asdict
from datetime import date
from pathlib import Path

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.model.setting_changes import ListedDifference, Program
from pytest_rmqha.plan.inputs import read_inputs
from pytest_rmqha.report.ci.markdown import format_plan_markdown
from pytest_rmqha.report.ci.saved_plan import SavedPlan
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import format_differences
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.settings import resolve_without_ini

ROOT = Path(__file__).parents[4]
SERVERS = ROOT / "examples/five-hosts"
COMPOSE = ROOT / "tests/mutation/ordinary_stacks/one-proxy"
KUBERNETES = ROOT / "examples/kubernetes/statefulset"
OPERATOR = ROOT / "examples/kubernetes/operator"
SECRET = "lanternfish"
"""A plain word, which only its place can show to be a secret."""
QUEUES = [{"vhost": "orders", "name": name, "arguments": {"x-queue-type": "quorum"}} for name in ("paid", "sent")]
EXCHANGE = {"vhost": "orders", "name": "in", "type": "direct"}
BINDINGS = [
    {"vhost": "orders", "source": "in", "destination": name, "destination_type": "queue", "routing_key": name}
    for name in ("paid", "sent")
]


class Change:
    """Two copies of a stack, of which the tested one is edited."""

    def __init__(self, root, stack):
        self.old = shutil.copytree(stack, root / "deployed" / "config")
        self.new = shutil.copytree(stack, root / "tested" / "config")

    def replace(self, name, before, after):
        text = (self.new / name).read_text()
        assert before in text
        (self.new / name).write_text(text.replace(before, after))

    def append(self, name, text, *, to_both=False):
        for folder in (self.new, self.old) if to_both else (self.new,):
            (folder / name).parent.mkdir(exist_ok=True)
            with (folder / name).open("a") as file:
                file.write(text)

    def define(self, *, to_both=False, **sections):
        for folder in (self.new, self.old) if to_both else (self.new,):
            definitions = json.loads((folder / "definitions.json").read_text())
            for section, entries in sections.items():
                definitions.setdefault(section, []).extend(entries)
            (folder / "definitions.json").write_text(json.dumps(definitions))

    def read(self):
        settings = resolve_without_ini({"deployment": str(self.new), "config_base": str(self.old)}, {})
        topology = get_backend(settings).preview_topology(settings)
        return read_inputs(settings, lambda: topology, CATALOGUE, date.today())

    def list_values(self):
        return [(each.key, each.before, each.after) for each in self.read().deployed.listed_differences]


@pytest.fixture
def change(tmp_path):
    return Change(tmp_path, SERVERS)


@pytest.mark.parametrize(
    ("name", "before", "after", "expected"),
    [
        ("haproxy.cfg", "timeout client 3m", "timeout client 180000 # the same", []),
        ("haproxy.cfg", "balance roundrobin", "retries 3\n balance roundrobin", []),
        ("haproxy.cfg", ":5672 check", ":5672 inter 1000 check", []),
        ("haproxy.cfg", "inter 1s", "inter 9s", [("server inter", "1s", "9s")] * 3),
        ("haproxy.cfg", "listen amqp", "listen rabbit", [("name", "amqp", "rabbit")]),
        ("haproxy.cfg", "server mq1 ", "server first ", [("name", "mq1", "first")]),
        (
            "haproxy.cfg",
            "expect binary 01",
            "expect binary 02",
            [("tcp-check", "expect binary 01", "expect binary 02")],
        ),
        ("edge1/keepalived.conf", "    nopreempt\n", "", [("nopreempt", "", None)]),
        ("edge1/keepalived.conf", "advert_int 1", "advert_int 3", [("advert_int", "1", "3")]),
        ("enabled_plugins", "[", "[rabbitmq_top,", [("rabbitmq_top", None, "enabled")]),
        ("advanced.config", "[", "[ % reviewed\n", []),
        ("check_haproxy.sh", "\nexec ", "\nsleep 1\nexec ", [("line", None, "sleep 1")]),
        ("definitions.json", '"read": ".*"', '"read": "^paid$"', [("read", '".*"', '"^paid$"')]),
    ],
)
def test_edit_is_listed_by_its_effect(change, name, before, after, expected):
    change.replace(name, before, after)
    assert change.list_values() == expected


def test_order_of_a_check_is_a_difference(change):
    send = "    tcp-check send-binary 414d515000000901\n"
    expect = "    tcp-check expect binary 01\n"
    change.replace("haproxy.cfg", send + expect, expect + send)
    assert {key for key, _before, _after in change.list_values()} == {"tcp-check"}


def test_named_defaults_do_not_hide_those_that_a_server_has(change):
    for folder in (change.old, change.new):
        file = folder / "haproxy.cfg"
        file.write_text(file.read_text().replace("server mq1 ", "default-server name slow inter 5s\n server mq1 "))
    change.replace("haproxy.cfg", "inter 1s", "inter 9s")
    assert change.list_values() == [("server inter", "1s", "9s")] * 3


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("other/net.yaml", "ingress: [{}]\n", "ingress: []\n"),
        ("other/unit.conf", "[Unit]\n[Service]\nRestart=always\n", "[Unit]\nRestart=always\n[Service]\n"),
        ("check_haproxy.sh", "tell \\\n now\n", "tell \\\n# a comment ends the command\n now\n"),
    ],
)
def test_structure_of_a_file_is_a_difference(change, name, before, after):
    change.append(name, before, to_both=True)
    change.replace(name, before, after)
    assert change.list_values()


def test_missing_include_does_not_repeat_a_difference_as_text(change):
    change.append("edge1/keepalived.conf", "include /etc/keepalived/site.conf\n", to_both=True)
    change.replace("edge1/keepalived.conf", "advert_int 1", "advert_int 3")
    assert change.list_values() == [("advert_int", "1", "3")]


def test_members_share_a_difference_that_has_its_line(change):
    change.append("rabbitmq.conf", "max_message_size = 2097152\n")
    [difference] = change.read().deployed.listed_differences
    last_line = len((change.new / "rabbitmq.conf").read_text().splitlines())
    assert (len(difference.members), difference.file, difference.line) == (3, "rabbitmq.conf", last_line)


def test_changed_address_is_listed_for_the_hosts_and_not_called_untested(change):
    change.append("hosts", "198.18.70.98 db\n", to_both=True)
    change.replace("hosts", "70.98", "70.99")
    assert change.list_values() == [("db", "198.18.70.98", "198.18.70.99")]
    assert change.read().deployed.list_new_assumptions() == ()


def test_routes_and_effective_policies_are_listed(change):
    change.define(queues=QUEUES, exchanges=[EXCHANGE], bindings=BINDINGS, to_both=True)
    change.replace("definitions.json", '"direct"', '"fanout"')
    policy = {"vhost": "orders", "name": "cap", "pattern": "^paid", "priority": 99, "definition": {"max-length": 5}}
    change.define(policies=[policy])

    values = change.list_values()

    assert ("effective route of key paid", "paid", "paid, sent") in values
    assert values.count(("effective policy max-length", None, "5")) == 1


def define_shovel(change):
    value = {"src-uri": f"amqp://audit:{SECRET}@mq1/orders", "src-queue": "paid", "novel": SECRET}
    change.define(parameters=[{"component": "shovel", "vhost": "orders", "name": "audit", "value": value}])


def test_shovel_is_listed_with_its_source(change):
    define_shovel(change)
    assert ("src-queue", None, '"paid"') in change.list_values()


@pytest.mark.parametrize(
    ("stack", "edit"),
    [
        (SERVERS, define_shovel),
        (SERVERS, lambda change: change.define(users=[{"name": "new", "password": SECRET}])),
        (SERVERS, lambda change: change.define(bindings=[BINDINGS[0] | {"arguments": {"tenant": SECRET}}])),
        (SERVERS, lambda change: change.append("rabbitmq.conf", f"novel.setting = {SECRET}\n")),
        (SERVERS, lambda change: change.replace("advanced.config", "[{", f'[{{app, [{{login, "{SECRET}"}}]}}, {{')),
        (SERVERS, lambda change: change.append("haproxy.cfg", f" stats auth admin:{SECRET}\n")),
        (SERVERS, lambda change: change.append("haproxy.cfg", f"userlist all\n user ops password {SECRET}\n")),
        (SERVERS, lambda change: change.replace("haproxy.cfg", ":5672 check", f":5672 check agent-send {SECRET}")),
        (SERVERS, lambda change: change.replace("haproxy.cfg", ":5672 check", f":5672 {SECRET}")),
        (SERVERS, lambda change: change.replace("edge1/keepalived.conf", "nopreempt", f"x {{ auth_pass {SECRET} }}")),
        (SERVERS, lambda change: change.replace("edge1/keepalived.conf", "nopreempt", f'notify "/bin/tell {SECRET}"')),
        (SERVERS, lambda change: change.append("check_haproxy.sh", f"tell {SECRET} # {SECRET}\n")),
        (SERVERS, lambda change: change.append("check_haproxy.sh", f"login <<END\n{SECRET}\nEND\n")),
        (SERVERS, lambda change: change.append("check_haproxy.sh", f"# it's new\nlogin ops \\\n  {SECRET}\n")),
        (SERVERS, lambda change: change.append("check_haproxy.sh", f'echo "ops\n{SECRET}" | login\n')),
        (SERVERS, lambda change: change.define(global_parameters=[{"name": "hook", "value": {"match": SECRET}}])),
        (SERVERS, lambda change: change.append("other/db", f"{SECRET}\nLOGIN={SECRET}\n{SECRET}==\n")),
        (COMPOSE, lambda change: change.replace("compose.yaml", "sample-only-cookie-92", SECRET)),
        (COMPOSE, lambda change: change.replace("compose.yaml", "environment:", f"environment:\n    DbName: {SECRET}")),
        (KUBERNETES, lambda change: change.replace("brokers.yaml", "value: shop", f"value: {SECRET}")),
        (KUBERNETES, lambda change: change.append("s.yaml", f"kind: Secret\nstringData: {{name: {SECRET}}}\n")),
    ],
)
def test_secret_is_a_difference_that_is_not_shown(tmp_path, stack, edit):
    change = Change(tmp_path, stack)
    edit(change)
    listed = json.dumps([asdict(difference) for difference in change.read().deployed.listed_differences])
    assert "***" in listed
    assert SECRET not in listed


def test_number_in_a_variable_is_shown_only_if_its_name_is_that_of_an_amount(tmp_path):
    change = Change(tmp_path, COMPOSE)
    change.replace("compose.yaml", "environment:", "environment:\n    SHOP_CODE: '4711'\n    ERL_MAX_PORTS: '9000'")
    assert {after for _key, _before, after in change.list_values()} == {"***", "9000"}


def test_changed_key_is_listed_without_a_digest(change):
    change.append("other/tls.key", "old", to_both=True)
    change.append("other/tls.key", "new")
    assert change.list_values() == [("content", "***", "***")]


@pytest.mark.parametrize(
    ("stack", "edit"),
    [
        (SERVERS, lambda change: change.append("nftables.conf", "tcp dport 5672 drop\n")),
        (SERVERS, lambda change: change.define(queues=[QUEUES[0] | {"arguments": {"x-novel": 1}}])),
        (SERVERS, lambda change: change.replace("definitions.json", '"read":', '"novel": 1, "read":')),
        (SERVERS, lambda change: change.replace("haproxy.cfg", ":5672 check", ":5672 check ws h2")),
        (KUBERNETES, lambda change: change.replace("brokers.yaml", "DoNotSchedule", "ScheduleAnyway")),
        (COMPOSE, lambda change: change.replace("compose.yaml", "services:", "services:\n  db: {image: redis}")),
    ],
)
def test_difference_that_no_rule_understands_is_listed_and_can_affect_anything(tmp_path, stack, edit):
    change = Change(tmp_path, stack)
    edit(change)
    inputs = change.read()
    assert inputs.deployed.listed_differences
    assert inputs.impact.areas & {Area.OTHER_FILES, Area.OTHER_RABBITMQ, Area.OTHER_HAPROXY}


def test_embedded_setting_is_listed_once(tmp_path):
    change = Change(tmp_path, KUBERNETES)
    change.replace("settings.yaml", "heartbeat = 20", "heartbeat = 30")
    assert change.list_values() == [("heartbeat", "20", "30")]


def test_new_queue_resource_keeps_its_small_selection(tmp_path):
    change = Change(tmp_path, OPERATOR)
    queue = next(text for text in (change.new / "topology.yaml").read_text().split("---") if "kind: Queue" in text)
    change.append("more.yaml", queue.replace("\n  name: ", "\n  name: more-"))
    assert change.read().impact.areas in ({Area.TESTED_QUEUES}, {Area.QUEUES})


def test_application_beside_the_containers_is_no_difference(tmp_path):
    change = Change(tmp_path, COMPOSE)
    change.append("app/main.py", "print()\n")
    assert change.list_values() == []


def test_long_list_is_counted_in_short_outputs_and_whole_in_the_others():
    differences = [
        ListedDifference(program=Program.DEFINITIONS, scope=f"queue q{number}", key="x", before="0", after=f"v{number}")
        for number in range(100)
    ]
    short = format_differences(differences)
    shown = sum("→" in line for line in short)
    assert short[-1].endswith(f": {100 - shown}")
    assert sum("→" in line for line in format_differences(differences, verbose=True)) == 100
    assert format_plan_markdown(ENGLISH, SavedPlan(exit_code=0, differences=differences)).count("→") == 100
