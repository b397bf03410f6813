"""A file in one host's folder serves no other host, while a file in a shared folder serves all of them."""

import pytest

from tests.support.inputs.server_folders import BROKERS, DISCOVERY, NET, make_haproxy, make_keepalived, write_and_load

CERTIFICATE = "/etc/haproxy/certs/site.pem"
SCRIPT = "/etc/keepalived/notify.sh"
KEY = "/etc/rabbitmq/tls/server.key"
HAPROXY = make_haproxy(bind=f"*:5671 ssl crt {CERTIFICATE}")
KEEPALIVED = make_keepalived(more=f"notify {SCRIPT}")
LAYOUTS = {
    "folders": {"haproxy.cfg": HAPROXY, "lb1/keepalived.conf": KEEPALIVED, "lb2/keepalived.conf": KEEPALIVED},
    "tags": {"haproxy.cfg": HAPROXY, "keepalived-lb1.conf": KEEPALIVED, "keepalived-lb2.conf": KEEPALIVED},
    "conditions": {
        "haproxy.cfg": HAPROXY,
        "keepalived.conf": make_keepalived(more=f"notify {SCRIPT}\n @lb1 priority 101\n @lb2 priority 90"),
    },
    "roles": {
        "haproxy.cfg": HAPROXY,
        "keepalived.conf": KEEPALIVED,
        "rmqha.yaml": "roles: {lb1: balancer, lb2: balancer}\n",
    },
}
each_layout = pytest.mark.parametrize("layout", LAYOUTS.values(), ids=LAYOUTS)


def make_files(folder):
    return {f"{folder}/certs/site.pem": folder, f"{folder}/notify.sh": f"#!/bin/sh\n# {folder}\n"}


def get_texts(deployment, host, targets=(CERTIFICATE, SCRIPT)):
    return [file.text for file in deployment.services[host].files if file.target in targets]


@each_layout
@pytest.mark.parametrize("folder", ["lb1", "tls/lb1.example.org", "lb1-scripts", "certs_LB1"])
def test_balancer_gets_no_file_from_the_folder_of_another(tmp_path, layout, folder):
    files = make_files(folder)

    deployment = write_and_load(tmp_path, layout | files)

    assert set(get_texts(deployment, "lb1")) == set(files.values())
    assert get_texts(deployment, "lb2") == []


@each_layout
@pytest.mark.parametrize("parent", ["", "tls/"])
def test_each_balancer_gets_the_files_of_its_own_folder(tmp_path, layout, parent):
    deployment = write_and_load(tmp_path, layout | make_files(f"{parent}lb1") | make_files(f"{parent}lb2"))

    for host in ("lb1", "lb2"):
        assert set(get_texts(deployment, host)) == set(make_files(parent + host).values())


@pytest.mark.parametrize(
    "names", [{"conf.d/peers.conf": DISCOVERY}, {"haproxy.cfg": make_haproxy()}], ids=["peers", "servers"]
)
def test_broker_gets_no_key_from_the_folder_of_another(tmp_path, names):
    files = {"rabbitmq.conf": f"ssl_options.keyfile = {KEY}\n", "mq1/server.key": "of mq1", **names}

    deployment = write_and_load(tmp_path, files)

    assert {host: get_texts(deployment, host, [KEY]) for host in BROKERS} == {"mq1": ["of mq1"], "mq2": [], "mq3": []}


def test_host_with_the_etc_of_an_application_is_no_shared_folder(tmp_path):
    files = {f"lb1{CERTIFICATE}": "of lb1", "lb1/opt/monitor/etc/monitor.ini": ""}
    for host in ("lb1", "lb2"):
        files[f"{host}/etc/haproxy/haproxy.cfg"] = HAPROXY

    deployment = write_and_load(tmp_path, files)

    assert get_texts(deployment, "lb2") == []
    assert get_texts(deployment, "lb1") == ["of lb1"]


@pytest.mark.parametrize(
    "folder",
    ["common", "lb", "haproxy", "tls/example.org", "tls/mq.example.org", "files/usr/local", "certs/localhost", "mq1"],
)
def test_shared_folder_serves_every_balancer(tmp_path, folder):
    """Neither the VIP's names, nor the domain of an e-mail address, nor another server's name is that of a balancer."""
    other_names = {
        "hosts": f"{NET}.99 mq.example.org lb\n",
        "haproxy.cfg": f"{HAPROXY}backend statistics\n  server haproxy 127.0.0.1:8404\n  server local localhost:80\n",
        "lb1/keepalived.conf": f"global_defs {{\n notification_email_from rabbitmq@example.org\n}}\n{KEEPALIVED}",
    }
    files = make_files(folder)

    deployment = write_and_load(tmp_path, LAYOUTS["folders"] | other_names | files)

    for host in ("lb1", "lb2"):
        assert set(get_texts(deployment, host)) == set(files.values())


def test_folder_that_is_named_by_an_address_serves_only_that_broker(tmp_path):
    files = {
        "rabbitmq.conf": f"ssl_options.keyfile = {KEY}\n{DISCOVERY}",
        "hosts": "".join(f"{NET}.1{number} {host}\n" for number, host in enumerate(BROKERS, start=1)),
        f"certs/{NET}.11/server.key": "of mq1",
    }

    deployment = write_and_load(tmp_path, files)

    assert {host: get_texts(deployment, host, [KEY]) for host in BROKERS} == {"mq1": ["of mq1"], "mq2": [], "mq3": []}


def test_copy_in_an_unrelated_folder_of_the_host_does_not_win(tmp_path):
    files = make_files("common") | make_files("backup/lb1")

    deployment = write_and_load(tmp_path, LAYOUTS["folders"] | files)

    assert "backup/lb1" not in get_texts(deployment, "lb1")


def test_folder_that_the_configuration_itself_names_serves_every_balancer(tmp_path):
    target = "/etc/letsencrypt/live/lb1/site.pem"
    files = {"haproxy.cfg": HAPROXY.replace(CERTIFICATE, target), "certs/lb1/site.pem": "for both"}

    deployment = write_and_load(tmp_path, LAYOUTS["folders"] | files)

    assert get_texts(deployment, "lb2", [target]) == ["for both"]


def test_folder_of_a_program_is_not_that_of_a_host_with_its_name(tmp_path):
    target = "/etc/ssl/private/server.key"
    files = {
        "rabbitmq.conf": f"ssl_options.keyfile = {target}\n{DISCOVERY.replace('@mq1', '@rabbitmq')}",
        "certs/rabbitmq/server.key": "for all",
    }

    deployment = write_and_load(tmp_path, files)

    assert get_texts(deployment, "mq2", [target]) == ["for all"]


@pytest.mark.parametrize("shared", ["common", "."])
def test_own_file_wins_and_the_other_host_gets_the_shared_one(tmp_path, shared):
    deployment = write_and_load(tmp_path, LAYOUTS["folders"] | make_files(shared) | make_files("tls/lb1"))

    assert set(get_texts(deployment, "lb1")) == set(make_files("tls/lb1").values())
    assert set(get_texts(deployment, "lb2")) == set(make_files(shared).values())


def test_folder_of_an_ignored_host_serves_no_other(tmp_path):
    files = {"lb3/keepalived.conf": KEEPALIVED, "rmqha.yaml": "roles: {lb3: ignore}\n"} | make_files("tls/lb3")

    deployment = write_and_load(tmp_path, LAYOUTS["folders"] | files)

    assert get_texts(deployment, "lb1") == get_texts(deployment, "lb2") == []


def test_folder_that_is_named_after_a_server_label_serves_only_that_broker(tmp_path):
    files = {
        "rabbitmq.conf": f"ssl_options.keyfile = {KEY}\n{DISCOVERY}",
        "haproxy.cfg": make_haproxy({"first": "mq1", "second": "mq2", "third": "mq3"}),
        "tls/first/server.key": "of mq1",
    }

    deployment = write_and_load(tmp_path, files)

    assert {host: get_texts(deployment, host, [KEY]) for host in BROKERS} == {"mq1": ["of mq1"], "mq2": [], "mq3": []}


def test_longest_host_name_owns_a_folder(tmp_path):
    files = {"haproxy.cfg": HAPROXY, "lb/keepalived.conf": KEEPALIVED, "lb-2/keepalived.conf": KEEPALIVED}

    deployment = write_and_load(tmp_path, files | make_files("lb-2-files"))

    assert get_texts(deployment, "lb") == []
    assert len(get_texts(deployment, "lb-2")) == 2


def test_host_that_gets_no_file_is_told_why(tmp_path):
    deployment = write_and_load(tmp_path, LAYOUTS["folders"] | make_files("lb1-files"))

    assert any(text.startswith("lb2:") and "lb1-files/notify.sh" in text for text in deployment.assumptions)


@each_layout
def test_file_at_the_advised_path_ends_an_ambiguity(tmp_path, layout):
    files = make_files("one") | make_files("two") | {f"lb1{CERTIFICATE}": "own"}

    deployment = write_and_load(tmp_path, layout | files)

    assert get_texts(deployment, "lb1", [CERTIFICATE]) == ["own"]
    assert get_texts(deployment, "lb2", [CERTIFICATE]) == []
