"""No edit is drafted that works only because of something which the copy supplies."""

import json
import shutil

import pytest

from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.rules.engine.deployment_examples import compose_project
from pytest_rmqha.rules.engine.examples import LOAD_DEFINITIONS
from tests.mutation.run_mutants import CASES
from tests.support.inputs.fix_folders import TYPICAL_PAIR, apply_rules, copy_example, open_workspace, replace_text

MEMBERSHIP = "haproxy.no-membership-check"
PROCESS_CHECK = "keepalived.process-only-command"
HAPROXY_MOUNT = "./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"
SETTINGS_MOUNT = "./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"
BITNAMI = {"image": "bitnami/rabbitmq:3.13.7", "environment": {"RABBITMQ_NODE_NAME": "rabbit"}}
BROKERS = ("bus1", "bus2", "bus3")


def open_project(tmp_path, broker, packages=""):
    """Return a Compose project of three such brokers. With ``packages``, its proxies are built, and run keepalived."""
    folder = tmp_path / "project"
    folder.mkdir()
    servers = "".join(f"  server {name} {name}:5672 check\n" for name in BROKERS)
    (folder / "haproxy.cfg").write_text(f"listen amqp\n  bind :5672\n{servers}")
    (folder / "plugins").write_text("[rabbitmq_management].\n")
    (folder / "rabbitmq.conf").write_text("heartbeat = 10\n")
    services = {name: {"hostname": name, **broker} for name in BROKERS}
    for name in ("gw1", "gw2"):
        services[name] = {"image": "haproxy:2.8", "volumes": [HAPROXY_MOUNT]}
        if packages:
            shutil.copytree(TYPICAL_PAIR / name, folder / name)
            (folder / name / "Dockerfile").write_text(f"FROM haproxy:2.8\nRUN apt-get install -y {packages}\n")
            keepalived_mount = f"./{name}/keepalived.conf:/etc/keepalived/keepalived.conf"
            services[name] = {"build": name, "volumes": [HAPROXY_MOUNT, keepalived_mount]}
    (folder / "compose.yaml").write_text(json.dumps({"services": services}))
    return open_workspace(tmp_path / "copy", folder)


@pytest.mark.parametrize(
    "broker",
    [
        {"image": "rabbitmq:3.13"},
        {"image": "rabbitmq:3.13-management", "environment": {"RABBITMQ_ENABLED_PLUGINS": "rabbitmq_shovel"}},
        BITNAMI,
    ],
)
def test_check_of_the_management_api_is_not_drafted_if_only_the_copy_has_it(broker, tmp_path):
    with pytest.raises(NotEditable, match="do not enable on bus1, bus2, bus3"):
        apply_rules(open_project(tmp_path, broker), MEMBERSHIP)


@pytest.mark.parametrize(
    "broker",
    [
        {"image": "rabbitmq:3.13-management"},
        {"image": "rabbitmq:3.13", "volumes": ["./plugins:/etc/rabbitmq/enabled_plugins"]},
        {**BITNAMI, "volumes": ["./plugins:/bitnami/rabbitmq/conf/enabled_plugins"]},
    ],
)
def test_check_of_the_management_api_is_drafted_if_the_project_enables_it(broker, tmp_path):
    (decision,) = apply_rules(open_project(tmp_path, broker), MEMBERSHIP)

    assert b"port 15672" in decision.after["haproxy.cfg"].content


@pytest.mark.parametrize("rule_id", [MEMBERSHIP, "haproxy.read-only-check"])
def test_servers_without_the_management_plugin_get_no_check_of_it(rule_id, tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    (folder / "enabled_plugins").write_text("[rabbitmq_prometheus].\n")

    with pytest.raises(NotEditable, match="management API"):
        apply_rules(open_workspace(tmp_path / "copy", folder), rule_id, series="4.3")


def test_dormant_check_of_a_missing_management_api_is_not_switched_on(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    (folder / "enabled_plugins").unlink()
    replace_text(folder / "haproxy.cfg", ":5672 check", ":5672 port 15672")

    with pytest.raises(NotEditable, match="management API"):
        apply_rules(open_workspace(tmp_path / "copy", folder), "haproxy.unchecked-amqp-server")


def test_curl_is_not_drafted_for_an_image_that_may_lack_it(tmp_path):
    with pytest.raises(NotEditable, match="needs curl"):
        apply_rules(open_project(tmp_path, {"image": "rabbitmq:3.13"}, "keepalived"), PROCESS_CHECK)


def test_check_that_the_copy_runs_in_another_image_is_a_decision(tmp_path):
    (decision,) = apply_rules(open_project(tmp_path, {"image": "rabbitmq:3.13"}, "keepalived curl"), PROCESS_CHECK)

    assert "another image" in decision.reach.doubts[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "rule_id", "missing"),
    [
        ("K15a", "keepalived.process-only-script", "haproxy.cfg"),
        ("R22", "rabbitmq.expects-proxy-protocol", "haproxy.cfg"),
        ("R22a", "haproxy.sends-proxy-protocol", "rabbitmq.conf"),
    ],
)
def test_users_file_is_not_adapted_to_a_file_of_the_reference(case, rule_id, missing, tmp_path):
    folder = CASES[case].write(tmp_path / "stack")
    (folder / missing).unlink()

    with pytest.raises(NotEditable, match="the folder"):
        apply_rules(open_workspace(tmp_path / "copy", "--config", folder), rule_id)


@pytest.mark.parametrize("missing", ["check_haproxy.sh", "haproxy.cfg"])
def test_check_that_passes_with_a_file_of_the_reference_is_a_decision(missing, tmp_path):
    folder = CASES["K10"].write(tmp_path / "stack")
    (folder / missing).unlink()

    (decision,) = apply_rules(open_workspace(tmp_path / "copy", "--config", folder), "keepalived.weight-with-nopreempt")

    assert decision.reach.doubts[0].endswith(f"the reference's {missing}")


@pytest.mark.parametrize(("image", "is_decision"), [("rabbitmq:3.13", False), ("acme/rabbitmq:3.13", True)])
def test_setting_is_a_decision_if_an_unread_image_may_have_it(image, is_decision, tmp_path):
    workspace = open_project(tmp_path, {"image": image, "volumes": [SETTINGS_MOUNT]})

    (repair,) = apply_rules(workspace, "rabbitmq.partition-strategy")

    assert repair.needs_decision == is_decision


def test_proxy_protocol_stays_if_an_unread_image_may_expect_it(tmp_path):
    open_project(tmp_path, {"image": "acme/rabbitmq:3.13", "volumes": [SETTINGS_MOUNT]})
    replace_text(tmp_path / "project/haproxy.cfg", " check", " check send-proxy")

    with pytest.raises(NotEditable, match="was not read"):
        apply_rules(open_workspace(tmp_path / "second", tmp_path / "project"), "haproxy.sends-proxy-protocol")


@pytest.mark.parametrize(("script", "is_decision"), [("true", False), ("rabbitmqctl set_policy ttl . $TTL", True)])
def test_new_policy_is_a_decision_if_a_skipped_script_sets_others(script, is_decision, tmp_path):
    queue = {"vhost": "/", "name": "orders", "durable": True, "auto_delete": False, "arguments": {}}
    folder = tmp_path / "project"
    (folder / "etc").mkdir(parents=True)
    (folder / "compose.yaml").write_text(compose_project("volumes: [./etc:/etc/rabbitmq]")["compose.yaml"])
    (folder / "etc/rabbitmq.conf").write_text(f"{LOAD_DEFINITIONS}\n")
    (folder / "etc/definitions.json").write_text(json.dumps({"vhosts": [{"name": "/"}], "queues": [queue]}))
    (folder / "setup.sh").write_text(script)

    (repair,) = apply_rules(open_workspace(tmp_path / "copy", folder), "definitions.unmirrored-queue")

    assert repair.needs_decision == is_decision


def open_pair_with_notes(tmp_path, notes):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    (folder / "notes").write_text(notes)
    return open_workspace(tmp_path / "copy", folder)


@pytest.mark.parametrize(
    "command", ["docker run -d -p 5672:5672 haproxy:2.8", "sudo podman run -d \\\r\n  acme/haproxy\r\n"]
)
def test_local_request_is_not_drafted_for_an_isolated_haproxy(command, tmp_path):
    with pytest.raises(NotEditable, match="notes starts HAProxy in a container"):
        apply_rules(open_pair_with_notes(tmp_path, command), PROCESS_CHECK)


def test_local_request_is_drafted_if_no_command_leaves_an_isolated_haproxy(tmp_path):
    commands = [
        "docker run -d --network host haproxy:2.8",
        "docker run --rm haproxy:2.8 haproxy -c -f /haproxy.cfg",
        "docker run -d prom/haproxy-exporter",
        "# docker run -d haproxy",
    ]

    (repair,) = apply_rules(open_pair_with_notes(tmp_path, "\n".join(commands)), PROCESS_CHECK)

    assert b"monitor-uri" in repair.after["haproxy.cfg"].content
