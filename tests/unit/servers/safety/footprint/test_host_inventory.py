"""Whatever a fault ends, starts or deploys needs consent, unless it belongs to the stack, the run or the system."""

import mmap
import os
import re
import subprocess
from dataclasses import replace

import pytest

from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.faults.vip import haproxy_killed
from pytest_rmqha.servers.collect import processes, survey
from pytest_rmqha.servers.safety import foreign_state
from pytest_rmqha.servers.safety.comparison import compare
from pytest_rmqha.servers.safety.footprint import footprint, pending_updates, reboot, startability, unmanaged
from pytest_rmqha.servers.safety.foreign_state import read_foreign_state
from pytest_rmqha.servers.safety.proposal import propose
from pytest_rmqha.servers.services import ServerBalancer, ServerServices
from pytest_rmqha.servers.units import SystemdManager
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fake_servers import BROKERS, FakeConnection
from tests.support.doubles.fake_site import OTHER_VIP, make_queue

IDLE = ("alive", "shell", "terminal")
STOPPED = {"ActiveState": "inactive"}
EXITED = {"Result": "success", "ExecMainCode": 1, "ExecMainStartTimestampMonotonic": 1}


def list_unagreed(site, kind="reboot", hosts=("mq1",), **options):
    policy = site.inspect(**options).policy
    return policy.list_unagreed([FaultKind(kind)], [policy.servers[host] for host in hosts])


def test_system_run_and_idle_logins_need_no_consent(site):
    host = site.hosts["mq1"]
    host.start(2, "kthreadd", "", parent=0)
    host.start(3, "kworker/0:1", "", parent=2)
    host.start(500, "sshd", "session-1.scope", parent=50)
    host.start(501, "sh", "session-1.scope", parent=500)
    host.start(510, "sshd", "session-3.scope", parent=50)
    host.start(511, "sh", "session-3.scope", parent=510)
    host.own_shells = ["501", "511"]
    host.start(502, "ip", "session-1.scope", parent=500)
    host.start(600, "sshd", "session-2.scope", parent=50)
    host.start(601, "bash", "session-2.scope", parent=600, traits=IDLE)
    host.start(602, "python3", "session-2.scope", parent=601, traits=())
    host.start(700, "node_exporter", "exporter.service")
    host.start(800, "logrotate", "logrotate.service")
    host.units["logrotate.service"] |= {"UnitFileState": "static", "TriggeredBy": "logrotate.timer"}
    host.units["logrotate.timer"] = {}
    del host.units[""]

    assert list_unagreed(site) == []


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["session-2.scope", "ssh.service", "cron.service", "user@1000.service", "init.scope"])
def test_job_is_named_after_its_first_process(site, unit):
    host = site.hosts["mq1"]
    host.start(60, "cron", "cron.service")
    host.start(900, "sh", unit)
    host.start(901, "backup.sh", unit, parent=900)
    host.start(902, "gzip", unit, parent=901, age=1)

    assert list_unagreed(site) == ["process:backup.sh"]
    assert list_unagreed(site, "broker") == []
    assert list_unagreed(site, also_affect="process:backup.sh") == []


def test_login_shell_that_runs_a_loop_of_builtins_is_not_idle(site):
    site.hosts["mq1"].start(900, "bash", "session-2.scope", traits=(*IDLE, "busy"))
    assert list_unagreed(site) == ["process:bash"]


def test_shell_that_reads_from_a_pipe_is_not_idle(site):
    site.hosts["mq1"].start(900, "bash", "session-2.scope", traits=("alive", "shell"))
    site.hosts["mq1"].start(901, "sleep", "session-2.scope", parent=900, age=3)
    assert list_unagreed(site) == ["process:bash"]


@pytest.mark.parametrize(
    ("properties", "name"),
    [
        ({"UnitFileState": "static"}, "service:import"),
        ({"UnitFileState": "enabled", "WantedBy": "batch.target"}, "service:import"),
        ({"UnitFileState": "transient", "Type": "oneshot"}, "service:import"),
        ({"UnitFileState": "enabled-runtime", "WantedBy": "multi-user.target"}, "service:import"),
        (STOPPED | {"UnitFileState": "disabled"}, "process:loader"),
    ],
)
def test_process_of_a_unit_that_no_boot_would_start_is_named(site, properties, name):
    site.hosts["mq1"].start(900, "loader", "import.service")
    site.hosts["mq1"].units["import.service"] |= properties
    assert list_unagreed(site) == [name]


def test_ssh_server_that_was_started_by_hand_is_named(site):
    site.hosts["mq1"].units["ssh.service"]["UnitFileState"] = "disabled"
    assert list_unagreed(site) == ["service:ssh"]


def test_tunnel_of_an_ssh_session_is_named(site):
    site.hosts["mq1"].start(600, "sshd", "session-2.scope", parent=50, listen="127.0.0.1:9000")
    assert list_unagreed(site) == ["service:sshd"]


def test_file_system_that_was_mounted_by_hand_is_named(site):
    for name, where, since in [("a", "/mnt/my keys", 9), ("b", "/run/user/0", 9), ("c", "/etc/hosts", 0)]:
        properties = {"UnitFileState": "", "Where": where, "ActiveEnterTimestampMonotonic": since}
        site.hosts["mq1"].units[f"{name}.mount"] = properties
    assert list_unagreed(site) == ["mount:/mnt/my%20keys"]


def test_file_system_that_only_the_next_boot_mounts_is_named(site):
    site.hosts["mq1"].units["srv-exports.mount"] = STOPPED | {"Where": "/srv/exports"}
    assert list_unagreed(site) == ["mount:/srv/exports"]


def test_task_that_a_heal_would_repeat_is_named(site):
    host = site.hosts["mq1"]
    host.start(900, "java", "worker.service")
    host.units["rabbitmq-server.service"]["RequiredBy"] = "worker.service"
    host.units["worker.service"]["Requires"] = "migrate.service"
    host.units["migrate.service"] = STOPPED | EXITED | {"Type": "oneshot", "ExecMainExitTimestampMonotonic": 9}
    assert list_unagreed(site, "broker") == ["service:migrate", "service:worker"]


def test_timer_that_a_reboot_would_remove_is_named(site):
    site.hosts["mq1"].units["report.timer"] = {"UnitFileState": "transient"}
    assert list_unagreed(site) == ["service:report.timer"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("properties", "is_named"),
    [
        ({}, True),
        (EXITED | {"ExecMainExitTimestampMonotonic": 60_000_000}, True),
        (EXITED | {"Type": "oneshot", "RemainAfterExit": "yes"}, True),
        (EXITED | {"Type": "oneshot", "ExecMainExitTimestampMonotonic": 60_000_000}, False),
        ({"ConditionResult": "no", "ConditionTimestampMonotonic": 0}, True),
        ({"ConditionResult": "no", "ConditionTimestampMonotonic": 7}, False),
        ({"LoadState": "masked"}, False),
        ({"LoadState": "masked", "UnitFileState": "masked-runtime"}, True),
    ],
)
def test_stopped_unit_that_a_boot_would_start_is_named(site, properties, is_named):
    units = site.hosts["mq1"].units
    units["default.target"] = {"Wants": "shop.target"}
    units["shop.target"] = {"Requires": "billing.service"}
    units["billing.service"] = STOPPED | properties

    assert list_unagreed(site) == (["service:billing"] if is_named else [])


def test_stopped_unit_that_starts_with_a_program_is_named(site):
    site.hosts["mq1"].units["rabbitmq-server.service"]["Wants"] = "billing.service"
    assert list_unagreed(site, "broker") == ["service:billing"]


def test_haproxy_that_stops_with_keepalived_widens_its_footprint(site):
    site.add_frontend("postgres", "127.0.0.1:5432")
    assert list_unagreed(site, "keepalived", ["edge1"]) == []

    site.hosts["edge1"].units["keepalived.service"]["RequiredBy"] = "haproxy.service"
    assert list_unagreed(site, "keepalived", ["edge1"]) == ["frontend:postgres"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "answer", "kind", "names"),
    [
        (pending_updates.KERNELS_SCRIPT, "6.1.0-9\n6.1.0-10\n", "reboot", ["update:kernel"]),
        (pending_updates.KERNELS_SCRIPT, "6.1.0-9\n", "reboot", []),
        (pending_updates.REPLACED_SCRIPT, "/usr/bin/beam.smp (deleted)\n", "broker", ["update:rabbitmq"]),
        (pending_updates.REPLACED_SCRIPT, "", "broker", ["update:rabbitmq"]),
        (pending_updates.PACKAGE_SCRIPT, "installed 3.10.25-1\n", "broker", ["update:rabbitmq"]),
        (pending_updates.PACKAGE_SCRIPT, "unpacked 4.0.5-1\n", "broker", ["update:rabbitmq"]),
        (pending_updates.PACKAGE_SCRIPT, "half-configured 3.10.8-1\n", "broker", ["update:rabbitmq"]),
        (pending_updates.PACKAGE_SCRIPT, "config-files 3.8.9-3\n", "broker", []),
        (pending_updates.PACKAGE_SCRIPT, "installed 1:3.10.8-1.1+deb12u1\n", "broker", []),
    ],
)
def test_update_that_a_restart_would_deploy_is_named(site, script, answer, kind, names):
    site.hosts["mq1"].answers[script] = answer
    assert list_unagreed(site, kind) == names


def test_version_that_has_changed_during_the_run_is_unexpected(site):
    inspection = site.inspect()
    site.hosts["mq2"].facts["identity"][2] = "3.10.25"

    [difference] = compare(inspection.state, read_foreign_state(inspection.hosts), inspection.expectations)

    assert difference.text == "on mq2, rabbitmq was 3.10.8 and is 3.10.25" and not difference.is_expected


def test_objects_that_are_not_durable_are_lost_with_their_brokers(site):
    site.transient_exchanges = [["/", "audit, old"], ["rmqha.1", "own"]]
    site.queues = [make_queue(durable=False), make_queue(name="reply", durable=False, exclusive=True)]
    everything = ["exchange:%2F/audit%2C%20old", "queue:%2F/jobs"]

    assert list_unagreed(site, "broker", ["mq2"]) == []
    assert list_unagreed(site, "broker", ["mq1"]) == ["queue:%2F/jobs"]
    assert list_unagreed(site, "broker", BROKERS) == list_unagreed(site, "links", ["mq2"]) == everything
    assert f"--also-affect {','.join(everything)}" in propose(site.inspect()).summary
    assert list_unagreed(site, "broker", BROKERS, also_affect=",".join(everything)) == []


@pytest.mark.parametrize("agreed", [None, "exchange:%2F/audit"])
def test_loss_of_an_exchange_is_expected_only_if_it_was_agreed(site, agreed):
    site.transient_exchanges = [["/", "audit"]]
    site.definitions["exchanges"] = [{"vhost": "/", "name": "audit", "durable": False}]
    site.definitions["bindings"] = [{"vhost": "/", "source": "audit", "destination": "a", "destination_type": "queue"}]
    inspection = site.inspect(also_affect=agreed)
    after = replace(inspection.state, definitions={"vhosts": [{"name": "/"}]})

    differences = compare(inspection.state, after, inspection.expectations)

    assert [difference.is_expected for difference in differences] == [agreed is not None] * 2


@pytest.mark.parametrize("script", [reboot.ACTIVE_UNITS, pending_updates.KERNELS_SCRIPT], ids=["units", "kernel"])
def test_empty_answer_is_refused(site, script):
    site.hosts["mq1"].answers[script] = ""
    with pytest.raises(UserInputError, match="did not"):
        site.inspect()


def test_unit_without_a_description_is_not_taken_to_have_no_dependents():
    with pytest.raises(ToolFailed, match="did not describe"):
        processes.list_dependents(FakeConnection("mq1"), "haproxy.service")


@pytest.mark.parametrize("printed", [r"worker@a\x2db.service", r'"worker@a\\x2db.service"'])
def test_dependent_with_an_escaped_name_is_named(site, printed):
    site.hosts["mq1"].start(900, "java", r"worker@a\x2db.service")
    site.hosts["mq1"].units["rabbitmq-server.service"]["RequiredBy"] = printed
    assert list_unagreed(site, "broker") == ["service:worker@a_x2db"]


def test_system_daemon_that_was_started_from_a_login_is_named(site):
    site.hosts["mq1"].start(900, "dhclient", "session-2.scope", listen="0.0.0.0:68")
    site.hosts["mq1"].start(901, "chronyd", "chrony.service", listen="0.0.0.0:123")
    site.hosts["mq1"].start(902, "epmd", "session-2.scope")
    assert list_unagreed(site) == ["process:dhclient"]


def test_transient_queue_on_an_unknown_node_may_be_lost_with_any(site):
    site.queues = [make_queue(durable=False, node=None)]
    assert list_unagreed(site, "broker", ["mq2"]) == ["queue:%2F/jobs"]


@pytest.mark.parametrize("state", ["transient", "enabled"])
def test_dry_run_says_that_a_transient_unit_cannot_be_started_again(site, state):
    site.hosts["mq1"].units["worker.service"] = {"UnitFileState": state}
    site.hosts["mq1"].units["rabbitmq-server.service"]["RequiredBy"] = "worker.service"

    assert list_unagreed(site, "broker") == ["service:worker"]
    assert ("CANNOT BE STARTED AGAIN" in propose(site.inspect()).summary) == (state == "transient")


def test_program_in_a_transient_unit_is_refused(site):
    site.hosts["edge1"].units["haproxy.service"]["UnitFileState"] = "transient"
    assert "is a transient unit" in survey.survey_host(site.connect("edge1")).programs["haproxy"].obstacle


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "answer", "name"),
    [
        (unmanaged.CRON_SCRIPT, "/etc/cron.d/my job\n", "cron:/etc/cron.d/my%20job"),
        (unmanaged.RC_LOCAL_SCRIPT, "pending\n", "service:rc-local"),
        (unmanaged.ROUTES_SCRIPT, "198.19.7.0/24\n", "route:198.19.7.0/24"),
        (unmanaged.MEMORY_FILES_SCRIPT, "/dev/shm/key\n", "files:/dev/shm"),
    ],
    ids=["cron", "rc.local", "route", "files"],
)
def test_what_systemd_does_not_manage_is_named_for_a_reboot(site, script, answer, name):
    site.hosts["mq1"].answers[script] = answer
    assert list_unagreed(site) == [name]
    assert list_unagreed(site, "broker") == list_unagreed(site, also_affect=name) == []


def run_script(script, *arguments):
    return subprocess.check_output(["sh", "-c", script, "sh", *arguments], text=True).splitlines()


@pytest.fixture
def replace_tool(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    def install(name, script):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    return install


def test_cron_script_prints_only_the_paths_of_tables_that_run_at_boot(tmp_path):
    (tmp_path / "boot").write_text(" @reboot import --password secret\n")
    (tmp_path / "daily").write_text("# @reboot old\n@daily report\n")
    assert run_script(unmanaged.CRON_SCRIPT, tmp_path, tmp_path / "absent") == [str(tmp_path / "boot")]


def test_routes_script_prints_each_destination(replace_tool):
    replace_tool("ip", "echo unicast default via 198.19.0.1; echo blackhole 198.19.7.0/24 scope global")
    assert run_script(unmanaged.ROUTES_SCRIPT) == ["198.19.7.0/24"]


@pytest.mark.skipif(not os.access("/proc/self/maps", os.R_OK), reason="the script runs on Linux")
def test_memory_script_omits_a_file_that_is_mapped(tmp_path):
    assert run_script(unmanaged.MEMORY_FILES_SCRIPT, tmp_path) == []
    path = tmp_path / "data"
    path.write_text("data")
    assert run_script(unmanaged.MEMORY_FILES_SCRIPT, tmp_path) == [str(path)]
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0):
        assert run_script(unmanaged.MEMORY_FILES_SCRIPT, tmp_path) == []


@pytest.mark.parametrize("tool", ["grep", "ip", "find"])
def test_script_fails_if_its_tool_cannot_read(tmp_path, replace_tool, tool):
    scripts = {"grep": unmanaged.CRON_SCRIPT, "ip": unmanaged.ROUTES_SCRIPT, "find": unmanaged.MEMORY_FILES_SCRIPT}
    replace_tool(tool, "exit 2")
    with pytest.raises(subprocess.CalledProcessError):
        run_script(scripts[tool], tmp_path)


def make_services(site):
    servers = site.inspect().policy.servers
    return ServerServices(SystemdManager(servers, {"mq1": ("rabbitmq",), "edge1": ("haproxy", "keepalived")}), {}, None)


def test_heal_and_timer_start_every_unit_that_has_stopped(site):
    host = site.hosts["mq1"]
    host.start(900, "java", "worker.service")
    host.units["rabbitmq-server.service"]["RequiredBy"] = "worker.service unused.service"
    services = make_services(site)

    services.stop("mq1")
    host.units["worker.service"] |= STOPPED
    services.start("mq1")

    timer, _stop, heal, _disarm = services.servers["mq1"].ssh.changes
    for command in (timer, heal):
        assert "systemctl start --no-block worker.service" in command and "unused" not in command


def test_timer_is_disarmed_although_something_else_has_restarted_haproxy(site):
    services = make_services(site)
    fault = haproxy_killed(ServerBalancer("edge1", "edge1", OTHER_VIP, services, None, None), Vip(OTHER_VIP, ()))

    fault.inject()
    assert services.servers["edge1"].ssh.timers
    fault.heal()  # the fake's unit is always running

    assert not services.servers["edge1"].ssh.timers and not services.servers["edge1"].armed


def test_running_service_of_a_package_that_no_boot_would_start_is_named(site):
    host = site.hosts["mq1"]
    host.start(900, "loader", "import.service")
    host.units["import.service"] |= {"UnitFileState": "static", "FragmentPath": "/lib/systemd/system/import.service"}
    assert list_unagreed(site) == ["service:import"]


def test_unit_that_is_enabled_only_until_the_next_boot_is_named(site):
    site.hosts["mq1"].units["default.target"] = {"Wants": "import.service"}
    site.hosts["mq1"].units["import.service"] = {"UnitFileState": "enabled-runtime"}
    assert list_unagreed(site) == ["service:import"]


def test_job_in_another_ssh_session_is_not_attributed_to_the_run(site):
    host = site.hosts["mq1"]
    host.start(500, "sshd", "session-1.scope", parent=50)
    host.start(501, "sh", "session-1.scope", parent=500)
    host.own_shells = ["501"]
    host.start(600, "sshd", "session-2.scope", parent=50)
    host.start(601, "rsync", "session-2.scope", parent=600)
    assert list_unagreed(site) == ["process:rsync"]


def test_process_is_not_taken_for_a_kernel_thread_by_its_name(site):
    site.hosts["mq1"].start(900, "kthreadd", "session-2.scope")
    site.hosts["mq1"].start(901, "loader", "session-2.scope", parent=900)
    assert "with loader" in propose(site.inspect()).summary


def test_every_process_counts_if_the_list_of_live_processes_is_missing(site):
    site.hosts["mq1"].start(900, "loader", "session-2.scope")
    for process in site.hosts["mq1"].processes.values():
        process.traits = ()
    assert list_unagreed(site) == ["process:loader"]


FROM_PACKAGE = {"FragmentPath": "/lib/systemd/system/daemon.service"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("properties", "is_named"),
    [
        ({"BusName": "org.example.Daemon"}, True),
        ({"BusName": "org.example.Daemon", "UnitFileState": "static"}, True),
        ({"BusName": "org.example.Daemon", "UnitFileState": "static"} | FROM_PACKAGE, False),
        ({"TriggeredBy": "stopped.timer"}, True),
        ({"TriggeredBy": "stopped.timer active.socket"}, False),
    ],
)
def test_service_counts_as_on_demand_only_if_something_would_start_it(site, properties, is_named):
    host = site.hosts["mq1"]
    host.start(900, "daemon", "daemon.service")
    host.units["daemon.service"] |= {"UnitFileState": "disabled"} | properties
    host.units["active.socket"] = {}
    assert list_unagreed(site) == (["service:daemon"] if is_named else [])

    inspection = site.inspect()
    del host.units["daemon.service"]
    [difference] = compare(inspection.state, read_foreign_state(inspection.hosts), inspection.expectations)
    assert difference.is_expected != is_named


def test_disabled_service_that_the_bus_starts_needs_no_consent(site):
    host = site.hosts["mq1"]
    host.start(900, "upowerd", "upower.service")
    host.units["upower.service"] |= {"UnitFileState": "disabled", "BusName": "org.freedesktop.UPower"}
    host.answers[startability.BUS_SERVICES_SCRIPT] = "upower.service\n"
    assert list_unagreed(site) == []


def test_bus_script_prints_the_unit_of_each_file(tmp_path):
    (tmp_path / "org.example.service").write_text("[D-BUS Service]\nName=org.example\nSystemdService=example.service\n")
    assert run_script(startability.BUS_SERVICES_SCRIPT, tmp_path, tmp_path / "absent") == ["example.service"]


def test_enabled_service_without_its_program_is_named(site):
    host = site.hosts["mq1"]
    host.start(900, "sync", "sync.service")
    host.answers[startability.MISSING_FILES_SCRIPT] = "sync.service /opt/sync\n"

    assert list_unagreed(site) == ["service:sync"]
    assert list_unagreed(site, "broker") == []
    assert "because /opt/sync does not exist" in propose(site.inspect()).summary


@pytest.mark.parametrize("state", ["masked", "not-found"])
def test_running_service_without_its_unit_is_named(site, state):
    site.hosts["mq1"].start(900, "sync", "sync.service")
    site.hosts["mq1"].units["sync.service"]["LoadState"] = state
    assert list_unagreed(site) == ["service:sync"]


@pytest.mark.parametrize(
    ("line", "missing"),
    [
        ("ExecStart={ path=/absent/my app ; argv[]=app secret ; ignore_errors=no ; pid=7 }", "/absent/my app"),
        ("ExecStartPre={ path=/absent/check ; argv[]=check ; ignore_errors=no ; pid=7 }", "/absent/check"),
        ("ExecStartPre={ path=/absent/check ; argv[]=check ; ignore_errors=yes ; pid=7 }", None),
        ("ExecStart={ path=/bin/sh ; argv[]=/bin/sh /absent ; ignore_errors=no ; pid=7 }", None),
        ("ExecStart={ path=udevadm ; argv[]=udevadm ; ignore_errors=no ; pid=7 }", None),
        ("WorkingDirectory=/absent", "/absent"),
        ("WorkingDirectory=!/absent", None),
        ("EnvironmentFiles=/absent/my env (ignore_errors=no)", "/absent/my env"),
        ("EnvironmentFiles=/absent/env (ignore_errors=yes)", None),
        ("EnvironmentFiles=/absent/*.env (ignore_errors=no)", None),
    ],
)
def test_files_script_prints_only_the_paths_that_a_start_needs(replace_tool, line, missing):
    replace_tool("systemctl", f"echo MainPID=0; echo '{line}'")
    expected = [f"app.service {missing}"] if missing else []
    assert run_script(startability.MISSING_FILES_SCRIPT, "app.service") == expected


@pytest.mark.parametrize("setting", ["OnFailure", "OnSuccess"])
def test_unit_that_starts_when_a_program_ends_is_named(site, setting):
    units = site.hosts["edge1"].units
    units["haproxy.service"][setting] = "page.service masked.service keepalived.service"
    units["page.service"] = STOPPED | FROM_PACKAGE | {"UnitFileState": "static", "Wants": "modem.service"}
    units["masked.service"] = STOPPED | {"UnitFileState": "masked", "LoadState": "masked"}

    assert list_unagreed(site, "haproxy", ["edge1"]) == ["service:modem", "service:page"]
    assert list_unagreed(site, "keepalived", ["edge1"]) == []


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["FailureAction", "SuccessAction", "StartLimitAction"])
@pytest.mark.parametrize(("action", "names"), [("reboot-force", ["action:reboot-force"]), ("none", [])])
def test_action_on_the_host_when_a_program_ends_is_named(site, setting, action, names):
    site.hosts["edge1"].units["haproxy.service"][setting] = action

    assert list_unagreed(site, "haproxy", ["edge1"]) == names
    assert list_unagreed(site, "keepalived", ["edge1"]) == []


def test_unit_that_starts_when_a_dependent_ends_is_named(site):
    units = site.hosts["mq1"].units
    units["rabbitmq-server.service"]["RequiredBy"] = "worker.service"
    units["worker.service"] = {"OnFailure": "page.service"}
    units["page.service"] = STOPPED | {"UnitFileState": "static", "OnSuccess": "failover.service"}
    assert list_unagreed(site, "broker") == ["service:failover", "service:page", "service:worker"]


@pytest.mark.parametrize(
    ("script", "tool"),
    [
        (footprint.ADDRESSES_SCRIPT, "ip"),
        (footprint.ADDRESSES_SCRIPT, "awk"),
        (foreign_state.ADDRESSES, "ip"),
        (pending_updates.KERNELS_SCRIPT, "uname"),
        (pending_updates.PACKAGE_SCRIPT, "dpkg-query"),
        (startability.MISSING_FILES_SCRIPT, "systemctl"),
    ],
    ids=["addresses", "selection", "audit", "kernel", "package", "files"],
)
def test_failure_of_a_tool_is_not_an_empty_inventory(replace_tool, script, tool):
    replace_tool("ip", "true")
    replace_tool(tool, "exit 2")
    with pytest.raises(subprocess.CalledProcessError):
        run_script(script, "app.service")


def test_package_script_tells_an_absent_package_from_a_corrupt_database(replace_tool):
    replace_tool("dpkg-query", "exit 1")
    replace_tool("rpm", "echo installed 4.0.5")
    assert run_script(pending_updates.PACKAGE_SCRIPT) == ["installed 4.0.5"]

    not_installed = "echo package rabbitmq-server is not installed; exit 1"
    replace_tool("rpm", not_installed)
    assert run_script(pending_updates.PACKAGE_SCRIPT) == []

    replace_tool("rpm", f"echo error: cannot open Packages database >&2; {not_installed}")
    with pytest.raises(subprocess.CalledProcessError):
        run_script(pending_updates.PACKAGE_SCRIPT)


def test_plugins_that_a_restart_would_start_or_end_are_named(site):
    facts = site.hosts["mq1"].restart_facts
    facts["enabled_plugins"] = ["rabbitmq_management", "rabbitmq_shovel"]
    facts["running_plugins"] = ["rabbitmq_management", "rabbitmq_mqtt"]
    names = ["plugin:rabbitmq_mqtt", "plugin:rabbitmq_shovel"]

    assert list_unagreed(site, "broker") == list_unagreed(site, "links", ["mq2"]) == names
    assert list_unagreed(site, "broker", ["mq2"]) == list_unagreed(site, also_affect=",".join(names)) == []


@pytest.mark.parametrize(
    ("in_force", "configured", "follows_memory", "is_named"),
    [
        (1000, 1000, False, False),
        (1001, 1000, False, True),
        (1001, 1000, True, False),
        (2000, 1000, True, True),
        (1000, None, False, False),
    ],
)
def test_limit_that_a_restart_would_reset_is_named(site, in_force, configured, follows_memory, is_named):
    limit = {"in_force": in_force, "configured": configured, "follows_memory": follows_memory}
    site.hosts["mq1"].restart_facts["limits"] = [{"name": "disk_free_limit"} | limit]
    assert list_unagreed(site, "broker") == (["setting:disk_free_limit"] if is_named else [])


def test_listener_that_was_opened_at_run_time_is_named(site):
    site.hosts["mq1"].restart_facts["added_ports"] = [5673]
    assert list_unagreed(site, "broker") == ["port:5673"]


def test_firehose_tracer_is_named(site):
    site.hosts["mq1"].restart_facts["traced_vhosts"] = ["orders"]
    assert list_unagreed(site, "broker") == ["setting:trace_vhosts"]


def test_command_that_a_drop_in_adds_to_the_stop_is_named(site):
    site.hosts["edge1"].answers[footprint.STOP_HOOKS_SCRIPT] = lambda *command: (
        "/etc/a.conf" * ("haproxy" in command[-1])
    )
    assert list_unagreed(site, "haproxy", ["edge1"]) == ["hook:haproxy"]
    assert list_unagreed(site, "keepalived", ["edge1"]) == []


def test_lasting_program_that_the_broker_has_started_is_named(site):
    host = site.hosts["mq1"]
    host.start(110, "sh", "rabbitmq-server.service", parent=101)
    host.start(111, "df", "rabbitmq-server.service", parent=110, age=0)
    host.start(112, "sampler", "rabbitmq-server.service", parent=110)
    assert list_unagreed(site, "broker") == ["process:sampler"]


def test_unit_that_stops_when_it_is_no_longer_needed_is_named(site):
    host = site.hosts["mq1"]
    host.start(900, "recorder", "recorder.service")
    host.start(901, "exporter", "exporter.service")
    host.units["recorder.service"]["StopWhenUnneeded"] = "yes"
    host.units["rabbitmq-server.service"]["Wants"] = "recorder.service exporter.service"
    assert list_unagreed(site, "broker") == ["service:recorder"]


@pytest.mark.parametrize("target", ["reboot.target", "default.target"])
def test_unit_in_the_folder_of_packages_belongs_to_the_system_only_if_a_package_owns_it(site, target):
    host = site.hosts["mq1"]
    for name in ("purge.service", "systemd-reboot.service"):
        host.units[name] = STOPPED | {"UnitFileState": "static", "FragmentPath": f"/lib/systemd/system/{name}"}
    host.units[target] = {"Wants": "purge.service systemd-reboot.service", "UnitFileState": "static"}
    host.answers[reboot.PACKAGED_UNITS] = "systemd-reboot.service\n"
    host.answers[reboot.ACTIVE_UNITS] = "ssh.service\n"
    assert list_unagreed(site) == ["service:purge"]


def test_service_that_listens_in_a_network_of_its_own_is_named(site):
    host = site.hosts["mq1"]
    host.start(900, "cache", "cache.service")
    host.answers[processes.PRIVATE_LISTENERS_SCRIPT] = (
        'tcp LISTEN 0 9 127.0.0.1:8611 *:* users:(("cache",pid=900,fd=3))'
    )
    assert list_unagreed(site) == ["service:cache"]


def test_dry_run_names_a_durable_queue_with_transient_messages(site):
    site.queues = [make_queue(name="invoices", messages=25)]
    assert re.search(r"could harm other queues: .*invoices.* has transient messages", propose(site.inspect()).summary)
