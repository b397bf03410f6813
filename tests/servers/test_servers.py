"""Collecting, and one fault with its undo timer, on containers that imitate servers. ``make test-all`` runs this."""

import signal
import stat

from cryptography import x509

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.importers.loader import load_deployment
from tests.servers.imitation import COOKIE, HOSTS

PEM = "/etc/ssl/private/edge.pem"


def test_collected_folder_describes_the_servers_without_their_keys(servers, folder):
    topology = load_deployment(folder).topology
    original, copy = servers.run("edge1", f"cat {PEM}"), (folder / f"edge1{PEM}").read_text()
    files = [path for path in folder.rglob("*") if path.is_file()]

    assert {host.name: host.address for host in topology.hosts} == {name: servers.addresses[name] for name in HOSTS}
    assert topology.vip == servers.vip
    assert not any(secret in path.read_text() for path in files for secret in (COOKIE, original.splitlines()[1]))
    assert {stat.S_IMODE(path.stat().st_mode) for path in files} == {0o600, 0o700}
    assert "PRIVATE KEY" in copy
    assert len({x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc for pem in (original, copy)}) == 1


def test_check_names_only_the_file_that_has_drifted(servers, folder, rmqha):
    servers.run("edge2", "cp -p /etc/haproxy/haproxy.cfg /run/saved; echo '# edited' >>/etc/haproxy/haproxy.cfg")
    checked = rmqha("collect", "--check", folder)
    servers.run("edge2", "cp -p /run/saved /etc/haproxy/haproxy.cfg; systemctl reload haproxy")

    assert checked.returncode == 1
    assert "edge2/etc/haproxy/haproxy.cfg: differs" in checked.stdout
    assert "1 difference between" in checked.stdout


def test_fault_undoes_itself_after_the_controller_is_killed(servers, folder, python, rmqha):
    def list_stopped():
        return servers.run("edge1", "systemctl is-active haproxy || true") + servers.run(
            "edge2", "systemctl is-active haproxy || true"
        )

    assert python("-m", "tests.servers.dying_controller", folder, "kill-haproxy", 10).returncode == -signal.SIGKILL

    assert list_stopped().split().count("active") == 1
    await_match(
        list_stopped, lambda states: states.split() == ["active"] * 2, what="the undo timer", within=seconds(15)
    )
    assert "rmqha-admin" in servers.run("mq1", "rabbitmqctl list_users")
    assert rmqha("clean", "--servers", folder).returncode == 0
    assert "rmqha" not in servers.run("mq1", "rabbitmqctl list_users; rabbitmqctl list_vhosts")
