"""A team adopts the gate with the plan's draft. Harmless changes then pass the plan, and harmful ones fail it."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import jsonschema
import pytest
import yaml

from pytest_rmqha.agreement.model import AgreementFile
from pytest_rmqha.formats.yaml_models import build_schema
from pytest_rmqha.report.wording.known_draft import format_draft
from pytest_rmqha.results.known.comparison import compare, has_new
from tests.support.inputs.fix_folders import RULES_BY_ID, apply_rules, copy_example, open_workspace, replace_text
from tests.support.inputs.fix_folders import TYPICAL_PAIR as PAIR
from tests.support.known_failures import append_draft, read_baseline

ORDINARY = Path(__file__).parents[2] / "mutation/ordinary_stacks"
COMPOSE = ORDINARY / "one-proxy"
LEGACY = ORDINARY / "legacy-pair"


def edit(pattern, old, new):
    def change(folder):
        files = list(folder.glob(pattern))
        assert files
        for file in files:
            replace_text(file, old, new)

    return change


def append(name, text):
    return lambda folder: (folder / name).write_text((folder / name).read_text() + text)


def move(old, new):
    return lambda folder: (folder / old).rename(folder / new)


def delete(name):
    return lambda folder: (folder / name).unlink()


def split_haproxy(folder):
    shutil.copy(folder / "haproxy.cfg", folder / "gw1")
    shutil.move(folder / "haproxy.cfg", folder / "gw2")


def haproxy(old, new):
    return edit("haproxy.cfg", old, new)


def keepalived(old, new):
    return edit("*/keepalived.conf", old, new)


def server(number):
    return f"    server bus{number} 198.18.81.1{number}:5672 check inter 5s rise 2 fall 3\n"


def add_broker(number):
    return [
        append("haproxy.cfg", server(number)),
        append("hosts", f"198.18.81.1{number} bus{number}\n"),
        append("rabbitmq.conf", f"cluster_formation.classic_config.nodes.{number} = rabbit@bus{number}\n"),
    ]


def add_queue(name, arguments):
    queue = {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": arguments}
    return edit("definitions.json", '"queues": [', f'"queues": [{json.dumps(queue)},')


class Repository:
    """A copy of a stack, with its agreement."""

    def __init__(self, stack, tmp_path):
        self.folder = copy_example(stack, tmp_path)
        self.agreement = tmp_path / "agreement.yaml"
        self.terms = None

    def change(self, *changes):
        for change in changes:
            change(self.folder)

    def append(self, text):
        self.terms = append_draft(self.agreement, text)

    def draft(self):
        baseline = read_baseline(self.folder, self.terms)
        return format_draft(baseline, compare(baseline))

    def plan(self):
        return compare(read_baseline(self.folder, self.terms))


@pytest.fixture(scope="module")
def first_drafts():
    """Provide the drafts that have been made, by the stack and its earlier changes. Most tests begin with the same."""
    return {}


@pytest.fixture(scope="module")
def agreement_schema():
    schema = build_schema(AgreementFile)
    return jsonschema.validators.validator_for(schema)(schema)


@pytest.fixture
def adopt(tmp_path, first_drafts):
    def adopt_gate(stack, *earlier_changes):
        repository = Repository(stack, tmp_path)
        repository.change(*earlier_changes)
        if (stack, earlier_changes) not in first_drafts:
            first_drafts[stack, earlier_changes] = repository.draft()
        repository.append(first_drafts[stack, earlier_changes])
        return repository

    return adopt_gate


def list_causes(items, standing):
    return {cause for item in items if item.standing == standing for cause in item.causes}


QUORUM = {"x-queue-type": "quorum"}
TRACKING = "    track_script {\n        chk_haproxy\n    }\n"
HARMLESS = {
    "comment and order": [PAIR, haproxy(server(1), "# managed by ops\n"), append("haproxy.cfg", server(1))],
    "renamed section": [PAIR, haproxy("listen rabbit", "listen amqp")],
    "renamed servers": [PAIR, haproxy("server bus", "server node")],
    "renamed balancer": [PAIR, move("gw1", "lb1"), edit("hosts", "gw1", "lb1")],
    "renamed instance and check": [PAIR, keepalived("VI_1", "AMQP"), keepalived("chk_haproxy", "alive")],
    "renamed service": [COMPOSE, edit("compose.yaml", "  proxy:", "  edge:")],
    "renamed file": [COMPOSE, move("haproxy.cfg", "lb.cfg"), edit("compose.yaml", "./haproxy.cfg", "./lb.cfg")],
    "newer image": [COMPOSE, edit("compose.yaml", "haproxy:2.6", "haproxy:2.8.9")],
    "a file for each host": [PAIR, split_haproxy],
    "frontend and backend": [
        PAIR,
        haproxy("listen rabbit\n    bind *:5672", "frontend in\n bind *:5672\n default_backend out\nbackend out"),
    ],
    "timers in default-server": [
        PAIR,
        haproxy(" inter 5s rise 2 fall 3", ""),
        haproxy("bind *:5672", "bind *:5672\n default-server inter 5000"),
    ],
    "timeout in the section": [PAIR, append("haproxy.cfg", "    timeout client 50000\n")],
    "better timeout": [PAIR, haproxy("50s", "55s")],
    "timeout that is only a risk": [PAIR, haproxy("50s", "100s")],
    "better checks": [PAIR, haproxy("inter 5s", "inter 4s")],
    "more brokers": [PAIR, *add_broker(4), *add_broker(5)],
    "fewer web servers": [PAIR, haproxy("server web2", "# server web2")],
    "quorum queue": [COMPOSE, add_queue("x", QUORUM)],
    "settings for a further broker": [
        ORDINARY / "join-script",
        edit(
            "compose.yaml",
            "- hub2:/var",
            "- ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf\n"
            "      - ./definitions.json:/etc/rabbitmq/definitions.json\n      - hub2:/var",
        ),
    ],
    "spacing": [LEGACY, edit("rabbitmq.conf", " = ", "=")],
}
HARMFUL = {
    "slower checks": [PAIR, haproxy("inter 5s rise 2 fall 3", "inter 10m rise 2 fall 30")],
    "slower check of one server": [PAIR, haproxy(server(2), server(2).replace("5s", "6s"))],
    "slower checks with fastinter": [PAIR, haproxy("inter 5s", "inter 10m fastinter 1s")],
    "timeout in milliseconds": [PAIR, haproxy("50s", "50")],
    "longer heartbeat": [PAIR, append("rabbitmq.conf", "heartbeat = 600\n")],
    "other partition strategy": [LEGACY, edit("rabbitmq.conf", "autoheal", "ignore")],
    "second listener": [PAIR, append("haproxy.cfg", f"listen r2\n bind *:5673\n{server(1)}{server(2)}{server(3)}")],
    "further classic queue": [COMPOSE, add_queue("x", {})],
    "renamed classic queue": [COMPOSE, edit("definitions.json", "emails", "mails")],
    "no tracking": [PAIR, keepalived(TRACKING, "")],
    "misspelt tracking": [PAIR, keepalived("track_script", "track_scripts")],
    "definitions not loaded": [COMPOSE, edit("rabbitmq.conf", "load_definitions", "# load_definitions")],
    "one server": [COMPOSE, haproxy("server mq2", "# server mq2"), haproxy("server mq3", "# server mq3")],
    "disabled server": [COMPOSE, haproxy("mq3:5672", "mq3:5672 disabled")],
    "fewer servers on one host": [PAIR, split_haproxy, edit("gw2/haproxy.cfg", server(3), "")],
    "one keepalived": [PAIR, delete("gw2/keepalived.conf")],
    "two brokers": [
        PAIR,
        haproxy(server(3), ""),
        edit("hosts", "198.18.81.13 bus3\n", ""),
        edit("rabbitmq.conf", "cluster_formation.classic_config.nodes.3", "#"),
    ],
}
BROKEN = {
    "no setting": [PAIR, append("rabbitmq.conf", "heartbeat 9\n"), haproxy("50s", "3h")],
    "unclosed block": [PAIR, edit("gw2/keepalived.conf", "weight 2\n}", "weight 2")],
    "undefined backend": [COMPOSE, haproxy("bind *:5672", "bind *:5672\n default_backend broker\nbackend brokers")],
}


@pytest.mark.parametrize("name", HARMLESS)
def test_harmless_change_passes(adopt, name):
    stack, *changes = HARMLESS[name]
    repository = adopt(stack)

    repository.change(*changes)

    assert {item.standing for item in repository.plan()} <= {"known", "not_checked"}


@pytest.mark.parametrize("name", HARMFUL)
def test_harmful_change_fails_without_a_repair_until_its_draft_is_appended(adopt, agreement_schema, name):
    stack, *changes = HARMFUL[name]
    repository = adopt(stack)

    repository.change(*changes)

    baseline = read_baseline(repository.folder, repository.terms)
    items = compare(baseline)
    assert has_new(items)
    assert list_causes(items, "repaired") == set()
    repository.append(format_draft(baseline, items))
    assert not has_new(repository.plan())
    entries = json.dumps(yaml.safe_load(repository.agreement.read_text()), default=str)
    agreement_schema.validate(json.loads(entries))


@pytest.mark.parametrize("name", BROKEN)
def test_broken_file_fails_without_a_repair(adopt, name):
    stack, *changes = BROKEN[name]
    repository = adopt(stack)

    repository.change(*changes)

    items = repository.plan()
    assert has_new(items)
    assert list_causes(items, "repaired") == set()


@pytest.mark.parametrize("on_second_host", ["3h", "25s"])
def test_defect_that_spreads_to_the_second_balancer_is_new(adopt, on_second_host):
    repository = adopt(PAIR, haproxy("50s", "20s"), split_haproxy, edit("gw2/haproxy.cfg", "20s", on_second_host))

    repository.change(edit("gw2/haproxy.cfg", on_second_host, "20s"))

    assert list_causes(repository.plan(), "new") == {"haproxy.short-idle-timeout"}


@pytest.mark.parametrize(
    ("stack", "defect", "file", "values"),
    [
        (COMPOSE, add_queue("x", QUORUM | {"x-message-ttl": 2000}), "definitions.json", ("2000", "3000", "1000")),
        (PAIR, keepalived("advert_int 1", "advert_int 6"), "*/keepalived.conf", ("int 6", "int 5", "int 7")),
        (PAIR, keepalived("interval 2", "interval 30"), "*/keepalived.conf", ("val 30", "val 20", "val 40")),
    ],
)
def test_better_value_is_known_and_a_worse_one_is_new(adopt, stack, defect, file, values):
    listed, better, worse = values
    repository = adopt(stack, defect)

    repository.change(edit(file, listed, better))
    assert {item.standing for item in repository.plan()} == {"known"}
    repository.change(edit(file, better, worse))
    assert has_new(repository.plan())


@pytest.mark.parametrize(("stack", "series"), [(PAIR, "4.3"), (COMPOSE, "4.3"), (LEGACY, "3.10")])
def test_own_remedies_pass_as_repairs(adopt, tmp_path, stack, series):
    repository = adopt(stack)
    rules = [RULES_BY_ID[cause] for cause in sorted(list_causes(repository.plan(), "known"))]
    editable = [rule.id for rule in rules if rule.edit and not rule.has_question]
    workspace = open_workspace(tmp_path / "scratch", repository.folder)

    apply_rules(workspace, *editable, series=series)

    items = compare(read_baseline(workspace.folder, repository.terms))
    # A queue that gets a mirror is better off, but somebody must accept the races of mirrors.
    assert list_causes(items, "new") == ({"definitions.mirrored-queues"} if stack == LEGACY else set())
    assert list_causes(items, "repaired") >= set(editable)


@pytest.mark.parametrize(("name", "standing"), [("audit", "repaired"), ("other", "removed")])
def test_queue_is_repaired_only_if_it_is_still_there(adopt, name, standing):
    repository = adopt(COMPOSE, add_queue("audit", {}))

    shutil.copy(COMPOSE / "definitions.json", repository.folder)
    repository.change(add_queue(name, QUORUM))

    assert {item.standing for item in repository.plan()} == {"known", standing}


def test_queue_that_exchanges_its_defect_for_another_is_not_repaired(adopt):
    repository = adopt(COMPOSE, add_queue("x", QUORUM | {"x-quorum-initial-group-size": 1}))

    shutil.copy(COMPOSE / "definitions.json", repository.folder)
    repository.change(add_queue("x", {}))

    assert {item.standing for item in repository.plan()} == {"new", "known", "not_checked"}


def test_listed_finding_that_is_only_a_risk_is_neither_new_nor_repaired(adopt):
    repository = adopt(PAIR, haproxy("50s", "17s"))
    replace_text(repository.agreement, "at_least: 17", "at_least: 50")
    repository.append("")

    repository.change(haproxy("17s", "50s"))

    items = repository.plan()
    assert {item.standing for item in items} == {"known", "not_checked"}
    assert list_causes(items, "not_checked") == {"haproxy.short-idle-timeout"}


def test_list_of_causes_must_say_what_it_was_made_for(adopt):
    repository = adopt(COMPOSE)

    repository.terms = replace(repository.terms, made_for={})

    assert list_causes(repository.plan(), "new") == {"made_for"}


def test_renamed_check_script_is_the_same_value(adopt):
    def write_script(folder):
        (folder / "alive.sh").write_text("#!/bin/sh\nkillall -0 haproxy\n")
        (folder / "alive.sh").chmod(0o755)

    repository = adopt(PAIR, write_script, keepalived("/usr/bin/killall -0 haproxy", "/etc/keepalived/alive.sh"))

    repository.change(move("alive.sh", "check.sh"), keepalived("alive.sh", "check.sh"))

    assert {item.standing for item in repository.plan()} == {"known"}


def test_defect_of_the_brokers_containers_survives_a_rename_but_must_not_spread(adopt):
    repository = adopt(COMPOSE, edit("compose.yaml", ", mq3:/var/lib/rabbitmq", ""))

    repository.change(*(edit(name, "mq3", "third") for name in ("compose.yaml", "haproxy.cfg", "rabbitmq.conf")))
    assert {item.standing for item in repository.plan()} == {"known"}
    repository.change(edit("compose.yaml", ", mq2:/var/lib/rabbitmq", ""))
    assert has_new(repository.plan())


def test_draft_has_no_secret(adopt):
    repository = adopt(PAIR, keepalived("-0 haproxy", "-0 haproxy --password=sample-only-77"))

    assert "keepalived.process-only-command" in repository.agreement.read_text()
    assert "sample-only" not in repository.agreement.read_text()
    assert not has_new(repository.plan())


@pytest.mark.parametrize(
    ("deviation", "cause", "standing"),
    [
        ("G13, measure: failover, seconds: 5, expires: 2099-01-01", "deployment.single-proxy", "known"),
        ("G13, measure: failover, seconds: 5, expires: 2020-01-01", "deployment.single-proxy", "expired"),
        ("V12, measure: noticed, seconds: 30, expires: 2099-01-01", "haproxy.slow-check", "known"),
        ("V12, measure: noticed, seconds: 20, expires: 2099-01-01", "haproxy.slow-check", "new"),
    ],
)
def test_deviation_satisfies_the_plan_within_its_limits(tmp_path, deviation, cause, standing):
    repository = Repository(COMPOSE, tmp_path)

    repository.append(f"deviations: [{{scenario: {deviation}, owner: ops, reason: later}}]")

    assert {item.standing for item in repository.plan() if cause in item.causes} == {standing}
