"""No fault is aimed by a guess, and following the advice of a refusal removes it."""

import json
import re
import shutil
import subprocess

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.execution.lifecycle import load_files, read_settings
from pytest_rmqha.importers.collected_model import Collected, SshAccess
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.servers import addresses, backend
from pytest_rmqha.servers.collect import drift, programs, survey
from pytest_rmqha.servers.safety.proposal import propose
from pytest_rmqha.servers.ssh import ssh
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from tests.support.advice import User
from tests.support.doubles.fake_servers import RECORD, install_program, make_broker
from tests.support.doubles.fake_site import OTHER_VIP, VIP, format_instance
from tests.support.inputs.server_folders import BALANCER_PAIR, HOSTS, NET, make_haproxy, make_keepalived, write_and_load

OWN_VIP = f"{NET}.99"
DATABASE_VIP = f"{NET}.98"
DATABASE_INSTANCE = format_instance("database", 52, DATABASE_VIP)
STACK = {**BALANCER_PAIR, "hosts": HOSTS, "rmqha.yaml": "version: '3.10'\n"}
TWO_VIPS = {f"{host}/keepalived.conf": DATABASE_INSTANCE + make_keepalived() for host in ("lb1", "lb2")}
SECOND_ADDRESS = "198.18.71.11"


def follow_advice(folder, words):
    """Follow the refusal's alternative that has these words, and return the deployment that then loads."""
    with pytest.raises(UserInputError, match="no fault is aimed by a guess") as refusal:
        load_deployment(folder, is_copy=False)
    [advice] = [advice for advice in refusal.value.advice if words in str(advice)]
    User(folder, pytest.MonkeyPatch()).follow(advice)
    return load_deployment(folder, is_copy=False)


@pytest.mark.parametrize(
    "bind",
    [
        "*:5672",
        f"{OWN_VIP}:5672,{DATABASE_VIP}:5672",
        f"*:5672,{DATABASE_VIP}:5673",
        f"bus.test:5672,{DATABASE_VIP}:5673",
    ],
)
def test_one_of_several_vips_must_be_stated(tmp_path, bind):
    copy = write_and_load(tmp_path, STACK | TWO_VIPS | {"haproxy.cfg": make_haproxy(bind=bind)})

    assert copy.topology.vip == DATABASE_VIP
    assert follow_advice(tmp_path, f"{OWN_VIP} (vrrp_instance a").topology.vip == OWN_VIP


@pytest.mark.parametrize("files", [{}, TWO_VIPS | {"haproxy.cfg": make_haproxy(bind=f"{OWN_VIP}:5672")}])
def test_only_candidate_need_not_be_stated(tmp_path, files):
    write_and_load(tmp_path, STACK | files)
    assert load_deployment(tmp_path, is_copy=False).topology.vip == OWN_VIP


def test_run_on_servers_is_refused_before_any_connection(site, monkeypatch):
    site.keepalived = format_instance("database", 52, OTHER_VIP)
    site.read_files()
    stated = json.loads((site.folder / "rmqha.yaml").read_text())
    del stated["vip"]
    (site.folder / "rmqha.yaml").write_text(json.dumps(stated))
    (site.folder / "servers.yaml").write_text(RECORD)
    monkeypatch.delattr(survey, "connect")

    with pytest.raises(UserInputError, match=f"VIP of the stack: got {OTHER_VIP} or {VIP}"):
        load_files(read_settings(servers=site.folder, confirm="orders"))


def test_dry_run_prints_the_vip(site):
    assert f"The stack's VIP is {VIP}, of the VRRP instance rabbitmq." in propose(site.inspect()).summary


def test_one_of_several_entry_ports_must_be_stated(tmp_path):
    write_and_load(tmp_path, STACK | {"haproxy.cfg": make_haproxy(bind="*:5672,*:5673")})
    deployment = follow_advice(tmp_path, "entry_port: 5673")
    assert Configuration.of_deployment(deployment).services.front.port == 5673


def test_tls_port_beside_a_plain_one_is_no_candidate(tmp_path):
    write_and_load(tmp_path, STACK | {"haproxy.cfg": make_haproxy(bind="*:5672\n  bind *:5671 ssl")})
    deployment = load_deployment(tmp_path, is_copy=False)
    assert Configuration.of_deployment(deployment).services.front.port == 5672


@pytest.mark.parametrize(("role", "balancers"), [("ignore", {"lb1", "lb2"}), ("proxy", {"db1", "lb1", "lb2"})])
def test_haproxy_without_amqp_needs_a_role(tmp_path, role, balancers):
    database = f"listen postgres\n  bind *:5432\n  server one {NET}.50:5432\n"
    stated = f"hosts:\n  db1: {{address: {NET}.60}}\nroles:\n  mq1: broker\n"
    write_and_load(tmp_path, STACK | {"db1/haproxy.cfg": database, "rmqha.yaml": stated})
    deployment = follow_advice(tmp_path, f"db1: {role}")
    assert {balancer.service for balancer in deployment.topology.balancers} == balancers


def test_only_a_copy_is_limited_to_one_interface(tmp_path):
    stated = "hosts:\n  lb1: {interface: ens4}\n"
    with pytest.raises(UserInputError) as refusal:
        write_and_load(tmp_path, STACK | {"rmqha.yaml": stated})
    assert refusal.value.code == "several_interfaces"

    hosts = load_deployment(tmp_path, is_copy=False).topology.hosts
    assert [host.interface for host in hosts if host.name == "lb1"] == ["ens3"]


def test_address_of_another_host_is_refused(site):
    site.hosts["edge1"].name, site.hosts["edge2"].name = "edge2", "edge1"
    hosts = [survey.survey_host(site.connect(name)) for name in site.hosts]
    with pytest.raises(UserInputError, match=r"edge1: its address, 198\.18\.70\.21, belongs to edge2"):
        backend._match_members(hosts, site.read_files().topology, read_settings(version="3.10"))


def make_record(address):
    return Collected(cluster="orders", hosts={"mq1": {"ssh": "mq1", "address": address}})


def make_host_with_two_addresses(resolved):
    host = make_broker("mq1").survey
    host.addresses[SECOND_ADDRESS] = "eth1"
    host.ssh.answers["getent"] = resolved
    return host


@pytest.mark.parametrize(("resolved", "address"), [(SECOND_ADDRESS, SECOND_ADDRESS), ("127.0.1.1", "")])
def test_collect_records_only_an_address_that_it_has_observed(resolved, address):
    host = make_host_with_two_addresses(resolved)
    assert addresses.find_address(host, [host]) == address


@pytest.mark.parametrize("recorded", ["", "198.18.70.11"], ids=["left-open", "guessed-by-an-earlier-collect"])
def test_one_of_several_addresses_must_be_stated_by_the_user(tmp_path, recorded):
    host = make_host_with_two_addresses("127.0.1.1")
    (tmp_path / "rmqha.yaml").write_text(f"hosts:\n  mq1: {{address: {recorded}}}\n")

    with pytest.raises(UserInputError, match=f"got 198.18.70.11 or {SECOND_ADDRESS}") as refusal:
        addresses.require_stated_addresses([host], make_record(recorded), read_overrides(tmp_path))
    assert ("In servers.yaml, replace" in str(refusal.value)) == bool(recorded)

    [advised_line] = re.findall(r"(?m)^  mq1: .*eth0}$", str(refusal.value))
    (tmp_path / "rmqha.yaml").write_text(f"hosts:\n{advised_line}\n")
    addresses.require_stated_addresses([host], make_record(""), read_overrides(tmp_path))
    assert list(drift.compare_records(make_record(recorded), make_record(""))) == []


@pytest.mark.parametrize(
    ("name", "mode", "verified", "is_still_main", "is_run"),
    [
        ("haproxy", 0o755, True, True, True),
        ("haproxy", 0o755, False, True, False),
        ("haproxy", 0o755, True, False, False),
        ("haproxy", 0o775, True, True, False),
        ("other", 0o755, True, True, False),
    ],
    ids=["identified", "not-main", "pid-reused", "writable", "other-binary"],
)
def test_only_an_identified_binary_is_run(tmp_path, monkeypatch, name, mode, verified, is_still_main, is_run):
    binary = tmp_path / name
    shutil.copy(shutil.which("cat"), binary)  # with -v, it prints its input
    binary.chmod(mode)
    with subprocess.Popen([binary], stdin=subprocess.PIPE) as process:
        pid = str(process.pid)
        install_program(monkeypatch, tmp_path, "systemctl", f"echo MainPID={pid if is_still_main else 0}")
        arguments = ["haproxy", "haproxy.service", pid, "5", pid if verified else "0"]
        command = ["sh", "-c", programs.DETAILS_SCRIPT, "sh", *arguments]
        output = subprocess.run(command, input="it ran\n", capture_output=True, text=True, check=True).stdout

    belongs_to_root = binary.stat().st_uid == 0
    assert ("it ran" in output) == (is_run and belongs_to_root)


@pytest.mark.parametrize("place", [{"unit": "user@1000.service"}, {"unit": "lxc.service", "namespace": 2}])
def test_process_outside_a_unit_of_its_own_is_not_verified(site, place):
    site.hosts["mq1"].start(700, "systemd", place["unit"])
    site.hosts["mq1"].start(701, "haproxy", **place)
    connection = site.connect("mq1")

    survey.survey_host(connection)

    [command] = [command for command in connection.commands if " sh haproxy " in command]
    assert command.endswith(" 701 500 0")


def test_command_line_in_a_container_names_no_file_to_collect(site):
    site.hosts["mq1"].start(700, "haproxy", "lxc.service", namespace=2)
    assert survey.survey_host(site.connect("mq1")).programs["haproxy"].arguments == ()


def test_broker_in_a_container_is_named(site):
    site.hosts["mq1"].processes[100].namespace = 2
    site.hosts["mq1"].answers["rabbitmqctl eval"] = ToolFailed("rabbitmqctl: not found")
    with pytest.raises(UserInputError, match=r"(?s)it runs in a container.*test their Compose project"):
        survey.on_each([site.connect("mq1")], survey.survey_host)


def test_haproxy_that_is_stopped_on_the_standby_is_named(site):
    standby = site.hosts["edge2"]
    del standby.processes[200], standby.processes[201]
    standby.answers[survey.HOST_SCRIPT] = f"{standby.format_host()}\nbackends"
    with pytest.raises(ToolFailed, match=r"edge2: haproxy is configured, but not running.*notify script"):
        backend._require_identified(survey.survey_host(site.connect("edge2")))


def test_silent_host_gets_fewer_attempts_than_ufw_allows(tmp_path, monkeypatch):
    install_program(monkeypatch, tmp_path, "ssh", "echo Connection refused >&2; exit 255")
    connection = ssh.SshConnection(SshAccess(ssh="198.18.0.1"))
    for second in range(31):
        monkeypatch.setattr(ssh, "now", lambda second=second: float(second))
        with pytest.raises(Unreachable, match="Connection refused"):
            connection.run("true")

    assert len((tmp_path / "calls").read_text().splitlines()) == 4
