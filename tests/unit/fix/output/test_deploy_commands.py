"""The commands that deploy a patch suit the deployment. A live test runs those for Compose."""

import shutil

import pytest

from pytest_rmqha.fix.output.deploy_commands import STANDBY_FIRST, format_deployment
from pytest_rmqha.rollout.platforms.protocol import IMPORT_FROM_INPUT
from tests.support.inputs.balanced_project import plan_deployment, write_project
from tests.support.inputs.fix_folders import EXAMPLES, PRINTED, apply_rules, open_workspace, replace_text

RESTART = "docker compose restart --no-deps"
RECREATE = "docker compose up -d --no-deps --force-recreate"


@pytest.fixture
def project(tmp_path, monkeypatch):
    folder = write_project(tmp_path / "my stack")
    monkeypatch.chdir(folder)
    return folder


@pytest.fixture
def deploy(tmp_path):
    def list_commands(folder, *patterns, **replacement):
        lines = plan_deployment(folder, tmp_path / "scratch", *patterns, **replacement)
        assert "scratch" not in "".join(lines)
        return [line for line in lines if not line.startswith("#")]

    return list_commands


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "commands"),
    [
        ("built/haproxy.cfg", ["docker compose build built", f"{RECREATE} built", f"{RECREATE} built-vrrp"]),
        ("built-vrrp/keepalived.conf", [f"{RESTART} built-vrrp"]),
        ("folder/haproxy.cfg", ["docker compose kill -s USR2 folder"]),
        ("folder*/*", ["docker compose kill -s USR2 folder", "docker compose kill -s HUP folder-vrrp"]),
        ("single/haproxy.cfg", [f"{RESTART} single"]),
        ("single-vrrp/keepalived.conf", [f"{RESTART} single-vrrp", f"{RESTART} single"]),
        ("definitions.json", [f"docker compose exec -T bus {IMPORT_FROM_INPUT} < definitions.json"]),
        ("nothing", []),
    ],
)
def test_each_container_gets_the_command_that_applies_the_changed_file(project, deploy, pattern, commands):
    assert deploy(project, pattern) == commands


def test_definitions_come_first_and_brokers_last(project, tmp_path):
    lines = plan_deployment(project, tmp_path / "scratch", "*.json", "*.conf", "[fs]*/haproxy.cfg")

    assert [line for line in lines if line.startswith("#")] == [
        "# Import the definitions. Run this on the Docker host.",
        STANDBY_FIRST,
        "# Reload HAProxy on folder. Run this on the Docker host.",
        "# Restart single. Run this on the Docker host.",
        "# Drain and restart bus. Run this on the Docker host.",
    ]
    assert lines[-4:] == [
        "docker compose exec -T bus rabbitmq-upgrade await_online_quorum_plus_one",
        "docker compose exec -T bus rabbitmq-upgrade drain",
        f"{RESTART} bus",
        "until docker compose exec -T bus rabbitmqctl await_startup; do sleep 5; done",
    ]


def test_commands_enter_the_users_folder_and_name_an_unusual_file(project, deploy, monkeypatch):
    (project / "compose.yaml").rename(project / "docker-compose.prod.yml")
    monkeypatch.chdir(project.parent)

    commands = deploy(project, "single/haproxy.cfg")

    assert commands == ["cd './my stack'", "docker compose -f docker-compose.prod.yml restart --no-deps single", "cd -"]


def test_keepalived_behind_a_start_script_is_restarted(project, deploy):
    replace_text(project / "compose.yaml", "[keepalived, --dont-fork, --log-console]", "[/start.sh]")

    assert deploy(project, "folder-vrrp/keepalived.conf") == [f"{RESTART} folder-vrrp"]


def write_plain_project(folder, proxy, broker="image: rabbitmq:4.3-management"):
    (folder / "compose.yaml").write_text(f"services:\n  bus: {{{broker}}}\n  gate: {{{proxy}}}\n")
    for name in ("folder", "folder-vrrp", "single", "single-vrrp"):
        shutil.rmtree(folder / name)
    replace_text(folder / "built/haproxy.cfg", "198.18.7.10", "bus")


def test_one_container_with_both_programs_is_restarted(project, deploy):
    write_plain_project(project, "image: haproxy:lts, volumes: [./built:/etc/haproxy, ./built-vrrp:/etc/keepalived]")

    assert deploy(project, "built/haproxy.cfg") == [f"{RESTART} gate"]


def test_manually_built_image_gets_its_build_command(project, deploy):
    write_plain_project(project, "image: our-haproxy")

    assert deploy(project, "built/haproxy.cfg") == ["docker build -t our-haproxy built", f"{RECREATE} gate"]


def test_a_brokers_image_is_built_before_it_is_drained(project, deploy):
    write_plain_project(project, "build: ./built", broker="build: .")
    (project / "Dockerfile").write_text("FROM rabbitmq:4.3-management\nCOPY *.conf *.json /etc/rabbitmq/\n")

    commands = deploy(project, "*.json", "*.conf")

    assert commands[1:3] == ["docker compose build bus"] * 2, "once for the definitions, and once for the settings"
    assert commands[4:6] == ["docker compose exec -T bus rabbitmq-upgrade drain", f"{RECREATE} bus"]


def test_servers_get_systemctl_and_the_files_to_copy(tmp_path):
    patterns = "haproxy.cfg", "edge1/keepalived.conf"

    lines = plan_deployment(EXAMPLES / "five-hosts", tmp_path / "scratch", *patterns, old="\n", new=" \n")

    assert lines[1:6] == [
        "# Reload HAProxy and keepalived on edge1. Run this as root on edge1.",
        "# First copy haproxy.cfg to /etc/haproxy/haproxy.cfg.",
        "# First copy edge1/keepalived.conf to /etc/keepalived/keepalived.conf.",
        "systemctl reload haproxy",
        "systemctl reload keepalived",
    ]


def test_a_configuration_folder_does_not_claim_to_know_the_hosts(tmp_path):
    workspace = open_workspace(tmp_path, "--config", PRINTED, "--version", "3.10")
    (repair,) = apply_rules(workspace, "keepalived.preemption")

    lines = format_deployment(repair.files_before, repair.files_after, workspace.folder, PRINTED)

    assert lines[1:4] == [
        "# Reload keepalived on lb1. Run this as root on the server that lb1 stands for.",
        "# First copy lb1/keepalived.conf to /etc/keepalived/keepalived.conf.",
        "systemctl reload keepalived",
    ]


@pytest.mark.parametrize(
    ("name", "old", "new", "commands"),
    [
        ("operator/topology.yaml", "name: invoices", "name: bills", ["kubectl apply -f topology.yaml"]),
        (
            "operator/cluster.yaml",
            "additionalConfig: |\n",
            "additionalConfig: |\n      channel_max = 99\n",
            ["kubectl apply -f cluster.yaml"],
        ),
        (
            "statefulset/settings.yaml",
            "rabbitmq.conf: |\n",
            "rabbitmq.conf: |\n    channel_max = 99\n",
            [
                "kubectl apply -f settings.yaml",
                "kubectl rollout restart statefulset/orders",
                "kubectl rollout status statefulset/orders",
            ],
        ),
    ],
)
def test_kubernetes_resources_are_applied_once(deploy, monkeypatch, name, old, new, commands):
    path = EXAMPLES / "kubernetes" / name
    monkeypatch.chdir(path.parent)

    assert deploy(path.parent, path.name, old=old, new=new) == commands


def test_an_export_is_imported_in_a_pod_of_the_right_namespace(tmp_path, deploy, monkeypatch):
    folder = shutil.copytree(EXAMPLES / "kubernetes/operator", tmp_path / "stack")
    (folder / "rmqha.yaml").write_text("definitions: export.json\n")
    (folder / "export.json").write_text('{"vhosts": [{"name": "first-edition"}]}')
    monkeypatch.chdir(folder)

    commands = deploy(folder, "export.json")

    assert commands == [f"kubectl --namespace messaging exec -i orders-server-0 -- {IMPORT_FROM_INPUT} < export.json"]
