"""A rollout touches only what changed, waits for the stack's timers, and refuses what it cannot follow."""

from __future__ import annotations

import shutil
from dataclasses import replace

import pytest

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.release import list_obstacles
from pytest_rmqha.importers.compose.selection.files import read_project
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.rollout.duration import estimate_rollout
from pytest_rmqha.rollout.steps import DEFINITIONS, RolloutStep, plan_start, plan_steps
from pytest_rmqha.rollout.timers import time_health_checks, time_step, time_vrrp
from tests.support.inputs.configurations import read_configuration

REFERENCE = shipped.compose_folder() / "reference"
PROJECT = """\
services:
  mq1: &broker
    image: rabbitmq:4.3-management
    environment: {RABBITMQ_ERLANG_COOKIE: made-up, RABBITMQ_DEFAULT_PASS: first}
  mq2: *broker
  mq3: *broker
  proxy:
    image: haproxy:lts
    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro]
"""
IN_A_FOLDER = ("./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg", ".:/usr/local/etc/haproxy")
HAPROXY = "listen amqp\n  mode tcp\n  bind :5672\n" + "".join(f"  server mq{n} mq{n}:5672 check\n" for n in (1, 2, 3))


@pytest.fixture
def edited(tmp_path):
    """Return the reference configuration with some text replaced in the files that match a pattern."""
    topology = from_compose(read_project([shipped.topology_file("3node")]), "3node")

    def read(pattern="none", old="", new=""):
        folder = shutil.copytree(REFERENCE, tmp_path / str(len([*tmp_path.iterdir()])))
        for file in folder.glob(pattern):
            file.write_text(file.read_text().replace(old, new))
        return read_configuration(topology, [REFERENCE, folder], folder)

    return read


@pytest.fixture
def project(tmp_path):
    def read(old="", new="", haproxy=HAPROXY):
        (folder := tmp_path / str(len([*tmp_path.iterdir()]))).mkdir()
        for name, text in (("compose.yaml", PROJECT), ("haproxy.cfg", haproxy)):
            (folder / name).write_text(text.replace(old, new))
        return Configuration.of_deployment(load_deployment(folder))

    return read


@pytest.mark.parametrize(
    ("change", "steps"),
    [
        ((), []),
        (("definitions.json", "orders-app", "shop"), ["import the definitions"]),
        (("topology.json", "quorum.orders", "quorum.sales"), ["import the definitions"]),
        (("haproxy.cfg", "3m", "5m"), ["reload HAProxy on lb1", "reload HAProxy on lb2"]),
        (("lb2/keepalived.conf", "priority", "priority "), ["reload keepalived on lb2"]),
        (("check_haproxy.sh", "time 1", "time 2"), ["reload keepalived on lb1", "reload keepalived on lb2"]),
        (("rabbitmq.conf", "heartbeat = 20", "heartbeat = 9"), [f"drain and restart rmq{n}" for n in (1, 2, 3)]),
    ],
)
def test_only_what_has_changed_is_touched(edited, change, steps):
    old, new = edited(), edited(*change)

    assert list(map(str, plan_steps(old, new))) == steps
    assert not list_obstacles(old, new)


def test_a_step_names_its_files_its_command_and_the_changed_line(edited):
    step = plan_steps(edited(), edited("lb?/keepalived.conf", "router_id 111", "router_id 112"))[0]

    assert [file.target for file in step.files] == ["/etc/keepalived/keepalived.conf"]
    assert step.commands == ("systemctl reload keepalived",)
    (location,) = step.locations
    assert step.files[0].lines[location.line - 1].strip() == "virtual_router_id 112"
    assert "112" not in location.text, "any line may be a secret"


def test_keepalived_file_named_in_a_comment_does_not_reload_haproxy(edited):
    comment = "haproxy.cfg", "global\n", "# see /etc/keepalived/keepalived.conf\nglobal\n"
    old, new = edited(*comment), edited(*comment)
    balancer = new.members["lb1"]
    new.members["lb1"] = balancer.with_files(
        replace(file, content=file.content.replace(b"router_id 111", b"router_id 9")) for file in balancer
    )

    assert list(map(str, plan_steps(old, new))) == ["reload keepalived on lb1"]


def test_haproxy_without_a_master_process_is_restarted(project):
    single_file, folder = IN_A_FOLDER
    command = f"{single_file}:ro]", f"{folder}]\n    command: sh -c 'haproxy -f /usr/local/etc/haproxy/haproxy.cfg'"

    (step,) = plan_steps(project(*command), project(*command, haproxy=f"{HAPROXY}  maxconn 9\n"))

    assert step.commands == ("docker compose restart --no-deps proxy",)


def test_a_changed_variable_recreates_the_containers_without_showing_its_value(project):
    steps = plan_steps(project(), project("first", "second"))

    assert list(map(str, steps)) == [f"drain and recreate mq{n}" for n in (1, 2, 3)]
    assert "docker compose up -d --no-deps --force-recreate mq1" in steps[0].commands
    assert "second" not in repr(steps)


def test_haproxy_with_a_mounted_folder_is_reloaded_by_a_signal(project):
    (step,) = plan_steps(project(*IN_A_FOLDER), project(*IN_A_FOLDER, haproxy=f"{HAPROXY}  maxconn 9\n"))

    assert str(step) == "reload HAProxy on proxy"
    assert step.commands == ("docker compose kill -s USR2 proxy",)


def test_haproxy_with_a_mounted_file_is_restarted_also_in_the_rehearsal(project):
    (step,) = plan_steps(project(), project("check", "check inter 1s"))

    assert str(step) == "restart proxy"
    assert step.commands == ("docker compose restart --no-deps proxy",)


def test_a_proxy_that_has_exited_is_started_instead_of_reloaded(project):
    new = project(*IN_A_FOLDER, haproxy=f"{HAPROXY}  maxconn 9\n")
    (reload,) = plan_steps(project(*IN_A_FOLDER), new)

    step = plan_start(reload, new)

    assert (step.reloads, step.commands) == ((), ("docker compose restart --no-deps proxy",))


@pytest.mark.parametrize(
    ("old", "new", "obstacle"),
    [
        ("haproxy:lts", "haproxy:3.2", "the images"),
        ("bind :5672", "bind :5680", "the port that clients connect to"),
        ("  mq3: *broker\n", "  mq3: *broker\n  mq4: *broker\n", "the members, their addresses or the entry point"),
    ],
)
def test_change_that_cannot_be_rolled_out_is_named(project, old, new, obstacle):
    assert list_obstacles(project(), project(old, new)) == [obstacle]


def test_the_longer_timers_of_the_two_configurations_count(edited):
    reference = edited()

    assert (time_health_checks(reference), time_vrrp(reference)) == (5.5, 8)
    assert time_health_checks(reference, edited("haproxy.cfg", "inter 1s", "inter 10s")) == 25
    assert time_vrrp(edited("lb2/keepalived.conf", "advert_int 1", "advert_int 5"), reference) == 24


def test_haproxys_defaults_apply_and_a_stack_without_keepalived_has_no_vrrp_timer(project):
    assert (time_health_checks(project()), time_vrrp(project())) == (8, 0)


@pytest.mark.parametrize(
    ("pattern", "old", "new", "next_check", "keepalived"),
    [
        ("haproxy.cfg", "timeout client 3m", "timeout client 4m", 0, 0),
        ("haproxy.cfg", "maxconn 8000", "maxconn 9000", 0, 0),
        ("haproxy.cfg", "frontend amqp", "# clients\nfrontend amqp", 0, 0),
        ("lb2/keepalived.conf", "vrrp_instance", "# the VIP\nvrrp_instance", 0, 0),
        ("definitions.json", '"priority": 1', '"priority": 2', 0, 0),
        ("definitions.json", '"users": [', '"users": [{"name": "new", "password_hash": "", "tags": ""},', 0, 0),
        ("haproxy.cfg", "monitor-uri /alive", "monitor-uri /up", 0, 8),
        ("lb2/keepalived.conf", "nopreempt", "preempt_delay 60", 0, 68),
        ("haproxy.cfg", "connect port 5672", "connect port 5673", 4, 8),
        ("haproxy.cfg", "timeout check 2s", "timeout check 9s", 11, 8),
        ("haproxy.cfg", "maxconn 8000", "maxconn 8000\n    unknown-keyword 1", 4, 8),
        ("definitions.json", '"read": ".*"', '"read": "^$"', 4, 8),
        ("check_haproxy.sh", "/alive", "/up", 4, 8),
        ("rabbitmq.conf", "heartbeat = 20", "heartbeat = 30", 4, 0),
    ],
)
def test_step_awaits_only_the_timers_that_govern_its_change(edited, pattern, old, new, next_check, keepalived):
    deployed, tested = edited(), edited(pattern, old, new)

    timers = time_step(plan_steps(deployed, tested)[0], deployed, tested)

    assert (timers.next_check, timers.keepalived) == (next_check, keepalived)


def test_new_limit_in_the_definitions_awaits_the_checks(edited):
    limit = '{"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-connections": 0}}'
    deployed = edited()
    tested = edited("definitions.json", '"users": [', f'"parameters": [{limit}], "users": [')

    assert time_step(plan_steps(deployed, tested)[0], deployed, tested).next_check == 4


def test_new_policy_awaits_a_check_that_publishes(edited):
    checking = edited("check_haproxy.sh", "/alive", "/api/aliveness-test/%2F")
    changed = edited("definitions.json", '"priority": 1', '"priority": 2')

    assert time_step(RolloutStep(DEFINITIONS, "", ()), checking, changed).keepalived == 8


def test_check_that_passes_through_a_changed_frontend_is_awaited(project):
    chained = HAPROXY + "listen outer\n  bind :5671\n  server inner 127.0.0.1:5672 check inter 30s\n"
    deployed = project(*IN_A_FOLDER, haproxy=chained)
    tested = project(*IN_A_FOLDER, haproxy=chained.replace("bind :5672", "bind :5672 accept-proxy"))

    (step,) = plan_steps(deployed, tested)

    assert time_step(step, deployed, tested).next_check == 60


def test_slow_check_of_an_unchanged_backend_is_not_awaited(project):
    slow = HAPROXY + "listen management\n  bind :15672\n  server mq1 mq1:15672 check inter 30s\n"
    deployed = project(*IN_A_FOLDER, haproxy=slow)
    tested = project(*IN_A_FOLDER, haproxy=slow.replace("5672 check\n", "5672 check inter 3s\n"))

    (step,) = plan_steps(deployed, tested)

    assert time_step(step, deployed, tested).next_check == 6


def test_estimate_follows_the_steps_and_their_timers(edited):
    deployed = edited()
    changes = [
        ("definitions.json", '"priority": 1', '"priority": 2'),
        ("haproxy.cfg", "maxconn 8000", "maxconn 9000"),
        ("haproxy.cfg", "inter 1s", "inter 10s"),
        ("rabbitmq.conf", "heartbeat = 20", "heartbeat = 30"),
        ("advanced.config", "net_ticktime, 8", "net_ticktime, 9"),
    ]

    estimates = [estimate_rollout(deployed, edited(*change)) for change in changes]

    assert estimates == sorted(set(estimates))
