"""Whatever a fault ends, starts or deploys needs consent, unless it belongs to the stack, the run or the system."""

from dataclasses import replace

import pytest

from pytest_rmqha.backends.servers import pending_updates
from pytest_rmqha.backends.servers.comparison import compare
from pytest_rmqha.backends.servers.foreign_state import read_foreign_state
from pytest_rmqha.backends.servers.proposal import propose
from pytest_rmqha.backends.servers.services import ServerBalancer, ServerServices
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.faults.vip import haproxy_killed
from tests.support.fake_servers import BROKERS
from tests.support.fake_site import OTHER_VIP, make_queue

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
    del host.units[""]

    assert list_unagreed(site) == []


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


@pytest.mark.parametrize(
    ("script", "answer", "kind", "names"),
    [
        (pending_updates.KERNELS_SCRIPT, "6.1.0-9\n6.1.0-10\n", "reboot", ["update:kernel"]),
        (pending_updates.KERNELS_SCRIPT, "6.1.0-9\n", "reboot", []),
        (pending_updates.REPLACED_SCRIPT, "/usr/bin/beam.smp (deleted)\n", "broker", ["update:rabbitmq"]),
        (pending_updates.PACKAGE_SCRIPT, "3.10.25-1\n", "broker", ["update:rabbitmq"]),
        (pending_updates.PACKAGE_SCRIPT, "1:3.10.8-1.1+deb12u1\n", "broker", []),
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


def make_services(site):
    servers = site.inspect().policy.servers
    return ServerServices(servers, {"mq1": ("rabbitmq",), "edge1": ("haproxy", "keepalived")}, {}, None)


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
    fault = haproxy_killed(ServerBalancer("edge1", "edge1", OTHER_VIP, services, None, None), None)

    fault.inject()
    assert services.servers["edge1"].ssh.timers
    fault.heal()  # the fake's unit is always running

    assert not services.servers["edge1"].ssh.timers and not services.servers["edge1"].armed
