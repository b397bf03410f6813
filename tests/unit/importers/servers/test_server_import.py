"""Imports folders of server files in the layouts that their owners keep."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.describe import describe, format_description
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.topology import BY_DISCOVERY, BY_OPERATOR
from pytest_rmqha.rules.capacity.limits import count_clients
from pytest_rmqha.rules.capacity.stack import read_client_limits
from tests.support.inputs.server_folders import (
    BALANCER_PAIR,
    BROKERS,
    DISCOVERY,
    HOSTS,
    NET,
    get_addresses,
    make_haproxy,
    make_keepalived,
    write_and_load,
)

EXPORT = json.dumps({"rabbit_version": "3.12.4", "vhosts": [{"name": "shop"}]})
NONLOCAL = "net.ipv4.ip_nonlocal_bind"
SAME_ROUTER_ID_ON_TWO_INTERFACES = (
    make_keepalived(more="virtual_router_id 5") + "vrrp_instance b {\n interface ens4\n virtual_router_id 5\n}\n"
)


def get_files(deployment: Deployment, service: str) -> dict[str, ConfigFile]:
    return {file.target: file for file in deployment.services[service].files}


@pytest.mark.parametrize("layout", ["{}/etc/", "{}/", "hosts/{}/etc/"])
def test_layout_with_one_folder_per_host_is_imported(tmp_path: Path, layout: str) -> None:
    files = {"backup.txt": EXPORT}
    for name in BROKERS:
        files[layout.format(name) + "rabbitmq/rabbitmq.conf"] = f"# {name}\n{DISCOVERY}"
        files[layout.format(name) + "rabbitmq/enabled_plugins"] = "[rabbitmq_management]."
    for name in ("lb1", "lb2"):
        files[layout.format(name) + "haproxy/haproxy.cfg"] = make_haproxy()
        files[layout.format(name) + "keepalived/keepalived.conf"] = make_keepalived(vip=f"{NET}.99/22")
        files[layout.format(name) + "hosts"] = f"{HOSTS}{NET}.1 lb1\n198.18.9.2 lb2\n"

    deployment = write_and_load(tmp_path, files)

    topology = deployment.topology
    assert get_addresses(deployment) == {**BROKERS, "lb1": f"{NET}.1", "lb2": "198.18.9.2"}
    assert (topology.vip, topology.subnet, topology.other_subnets) == (f"{NET}.99", "198.18.4.0/22", ("198.18.9.0/24",))
    assert (topology.gateway, topology.joined_by, topology.is_sealed) == (f"{NET}.2", BY_DISCOVERY, True)
    assert [host.interface for host in topology.hosts] == ["eth0"] * 3 + ["ens3"] * 2
    assert get_files(deployment, "mq2")["/etc/rabbitmq/rabbitmq.conf"].text == f"# mq2\n{DISCOVERY}"
    assert (deployment.version, deployment.imported and deployment.imported.name) == ("3.12.4", "backup.txt")
    assert deployment.ignored == ()
    assert all("an address of its own in 198.18.4.0/22" in text for text in deployment.assumptions)
    assert ["several networks" in text for text in deployment.substitutions] == [True]


def test_brokers_without_files_get_only_the_management_plugin(tmp_path: Path) -> None:
    deployment = write_and_load(tmp_path, {"haproxy.cfg": make_haproxy(bind=f"{NET}.5:5672")})

    assert get_addresses(deployment) == {**BROKERS, "proxy": f"{NET}.5"}
    assert [file.content for file in deployment.services["mq1"].files] == [b"[rabbitmq_management].\n"]
    assert deployment.topology.joined_by == BY_OPERATOR
    assert describe(deployment).entry_point == f"one proxy: proxy ({NET}.5)"


def test_proxies_share_the_hosts_of_brokers(tmp_path: Path) -> None:
    files = {f"{name}/keepalived.conf": make_keepalived() for name in ("mq1", "mq2")}

    deployment = write_and_load(
        tmp_path, {**files, "haproxy.cfg": make_haproxy({f"s{name}": name for name in BROKERS})}
    )

    assert describe(deployment).rows == (
        ("mq1", f"{NET}.11", "ens3", "RabbitMQ, HAProxy, keepalived (mq1-proxy)"),
        ("mq2", f"{NET}.12", "ens3", "RabbitMQ, HAProxy, keepalived (mq2-proxy)"),
        ("mq3", f"{NET}.13", "eth0", "RabbitMQ"),
    )
    lines = format_description(describe(deployment))
    assert f"  entry point: VIP {NET}.99" in lines
    assert any(line.startswith("  assumed: No file states these addresses") for line in lines)


@pytest.mark.parametrize(
    "names",
    [
        ("keepalived-master.conf", "keepalived-backup.conf"),
        ("keepalived.conf.lb1", "keepalived.conf.lb2"),
        ("keepalived.conf", "keepalived.conf.backup"),
        ("keepalived/a/keepalived.conf", "keepalived/b/keepalived.conf"),
    ],
)
def test_flat_keepalived_files_are_placed_by_their_peers(tmp_path: Path, names: tuple[str, str]) -> None:
    texts = [make_keepalived(n, f"unicast_peer {{\n{NET}.{30 - n}\n}}") for n in (10, 20)]

    deployment = write_and_load(tmp_path, {"haproxy.cfg": make_haproxy(), **dict(zip(names, texts, strict=True))})

    files = [get_files(deployment, name)["/etc/keepalived/keepalived.conf"] for name in ("mq1-proxy", "mq2-proxy")]
    assert [(file.name, file.text) for file in files] == [("keepalived.conf", text) for text in texts]


@pytest.mark.parametrize("copy", ["keepalived.conf.backup", "keepalived.conf.bak", "old/keepalived.conf"])
def test_an_old_copy_is_not_a_second_proxy(tmp_path: Path, copy: str) -> None:
    deployment = write_and_load(
        tmp_path, {"haproxy.cfg": make_haproxy(), **dict.fromkeys(("keepalived.conf", copy), make_keepalived())}
    )

    assert (len(deployment.topology.balancers), deployment.ignored) == (1, (copy,))


def test_one_keepalived_file_names_its_hosts(tmp_path: Path) -> None:
    text = make_keepalived(more=f"@a unicast_src_ip {NET}.3\n@b unicast_src_ip {NET}.4")

    deployment = write_and_load(tmp_path, {"haproxy.cfg": make_haproxy(), "keepalived.conf": text})

    assert get_addresses(deployment) == {**BROKERS, "a": f"{NET}.3", "b": f"{NET}.4"}


@pytest.mark.parametrize("place", ["", "rabbitmq/", "brokers/"])
def test_classic_settings_with_long_names_are_shared(tmp_path: Path, place: str) -> None:
    nodes = ",".join(f"'rabbit@{name}.example.org'" for name in BROKERS)
    files = {
        f"{place}rabbitmq.config": f"[{{rabbit, [{{cluster_nodes, {{[{nodes}], disc}}}}]}}].",
        f"{place}rabbitmq-env.conf": "USE_LONGNAME=true\nMNESIA_BASE=/data/mq\n",
    }

    deployment = write_and_load(tmp_path, {**files, "haproxy.cfg": make_haproxy()})

    assert {b.hostname: b.address for b in deployment.topology.brokers} == {
        f"{n}.example.org": a for n, a in BROKERS.items()
    }
    assert {"/etc/rabbitmq/rabbitmq.config", "/data/mq/"} <= get_files(deployment, "mq3").keys()
    assert deployment.topology.joined_by == BY_DISCOVERY


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"rabbitmq.conf": DISCOVERY, "hosts": HOSTS}, rf"got {NET}.33 \(\S+lb2/haproxy.cfg:6\)"),
        ({"lb1/haproxy.cfg": make_haproxy()}, rf"^server in \S+lb2/haproxy.cfg:6: got {NET}.33.*correct this line"),
    ],
)
def test_a_mistyped_server_gets_no_broker(tmp_path: Path, files: dict[str, str], message: str) -> None:
    haproxy = make_haproxy({**BROKERS, "mq3": f"{NET}.33"})

    with pytest.raises(UserInputError, match=message):
        write_and_load(tmp_path, {**files, "lb2/haproxy.cfg": haproxy})
    deployment = write_and_load(tmp_path, {"rmqha.yaml": f"roles: {{{NET}.33: ignore}}"})

    assert {broker.service: broker.address for broker in deployment.topology.brokers} == BROKERS
    assert any(f"{NET}.33 is none of the brokers" in text for text in deployment.assumptions)


def test_servers_with_other_labels_are_paired_in_order(tmp_path: Path) -> None:
    haproxy = make_haproxy({f"node{name[-1]}": address for name, address in BROKERS.items()})

    deployment = write_and_load(tmp_path, {"haproxy.cfg": haproxy, "rabbitmq.conf": DISCOVERY})

    assert {broker.service: broker.address for broker in deployment.topology.brokers} == BROKERS
    assert sum("matched by their order" in text for text in deployment.assumptions) == 3


def test_settings_at_a_stated_path_are_the_main_file(tmp_path: Path) -> None:
    deployment = write_and_load(tmp_path, {"rabbitmq-env.conf": "CONFIG_FILE=/opt/mq/bus\n", "bus.conf": DISCOVERY})

    assert get_files(deployment, "mq1")["/opt/mq/bus.conf"].name == "rabbitmq.conf"
    assert describe(deployment).entry_point.startswith("list of brokers: mq1 (198.18.60.11), mq2")


def test_the_management_plugin_is_added_beside_the_users_file(tmp_path: Path) -> None:
    deployment = write_and_load(tmp_path, {"rabbitmq.conf": DISCOVERY, "enabled_plugins": "[rabbitmq_shovel]."})

    plugins = [(file.target, file.text) for file in deployment.services["mq1"].files if file.name == "enabled_plugins"]
    assert plugins == [("/run/rmqha/enabled_plugins", "[rabbitmq_shovel,rabbitmq_management].\n")]
    assert deployment.services["mq1"].settings == {"environment": {"RABBITMQ_ENABLED_PLUGINS_FILE": plugins[0][0]}}


@pytest.mark.parametrize(
    ("text", "expected"), [("% none", "[rabbitmq_management].\n"), ("[rabbitmq_shovel", "[rabbitmq_shovel")]
)
def test_a_plugin_list_is_completed_but_not_repaired(tmp_path: Path, text: str, expected: str) -> None:
    deployment = write_and_load(tmp_path, {"rabbitmq.conf": DISCOVERY, "enabled_plugins": text})

    assert [file.text for file in deployment.services["mq1"].files if file.name == "enabled_plugins"] == [expected]


def test_a_script_that_sets_policies_is_named_until_there_is_an_export(tmp_path: Path) -> None:
    files = {**BALANCER_PAIR, "ha.sh": "rabbitmqctl set_policy p . {}", "board.json": '{"rabbitmq_version": true}'}

    assert write_and_load(tmp_path, files).skipped_setup == ("ha.sh",)
    assert write_and_load(tmp_path, {"export.json": EXPORT}).skipped_setup == ()


def test_definitions_that_load_at_boot_are_not_imported_again(tmp_path: Path) -> None:
    deployment = write_and_load(
        tmp_path, {"rabbitmq.conf": f"{DISCOVERY}load_definitions = /etc/rabbitmq/a.json", "a.json": EXPORT}
    )

    assert (deployment.imported, deployment.version) == (None, "3.12.4")
    assert "/etc/rabbitmq/a.json" in get_files(deployment, "mq1")


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, ((NONLOCAL, "1"),)),
        ({"sysctl.conf": "vm.swappiness = 1\n"}, ()),
        ({"sysctl.d/9-ha.conf": f"{NONLOCAL}=1\n", "sysctl.conf": f"{NONLOCAL} = 0\n"}, ((NONLOCAL, "0"),)),
    ],
)
def test_nonlocal_bind_is_assumed_only_without_sysctl_files(
    tmp_path: Path, files: dict[str, str], expected: object
) -> None:
    deployment = write_and_load(
        tmp_path, {**BALANCER_PAIR, "haproxy.cfg": make_haproxy(bind=f"{NET}.99:5672"), **files}
    )

    assert deployment.topology.hosts[-1].sysctls == expected
    assert any(NONLOCAL in text for text in deployment.assumptions) == (not files)


def test_the_vip_is_the_one_that_leads_to_amqp(tmp_path: Path) -> None:
    files = {"keepalived.conf": make_keepalived(vip=f"{NET}.98\n{NET}.99")}

    assert (
        write_and_load(tmp_path, {**files, "haproxy.cfg": make_haproxy(bind=f"{NET}.99:5672")}).topology.vip
        == f"{NET}.99"
    )


def test_haproxy_gets_its_folders_variables_and_names(tmp_path: Path) -> None:
    more = "global\n chroot /srv/jail\n stats socket /var/run/lb/s\n pidfile /tmp/p\nlisten web\n server w web1:80"
    haproxy = make_haproxy({**BROKERS, "mq3": "${THIRD}"}, more=more)

    deployment = write_and_load(
        tmp_path, {"a/etc/haproxy/haproxy.cfg": haproxy, "a/etc/default/haproxy": f'THIRD="{NET}.30"\n'}
    )

    assert [*get_files(deployment, "a")] == ["/etc/haproxy/haproxy.cfg", "/srv/jail/", "/run/lb/"]
    assert deployment.topology.balancers[0].environment == (("THIRD", f"{NET}.30"),)
    assert get_addresses(deployment)["mq3"] == f"{NET}.30"
    assert deployment.topology.hosts[-1].hosts_file.endswith(" web1\n")


def test_nginx_is_opaque(tmp_path: Path) -> None:
    nginx = "stream {\n upstream a {\n server mq1:5672;\n server mq2:5672;\n # server mq9:5672;\n }\n}\n"

    deployment = write_and_load(tmp_path, {"nginx.conf": nginx, "rmqha.yaml": "entry_port: 5000"})

    topology = deployment.topology
    assert ([*deployment.services], [*get_files(deployment, "proxy")]) == (
        ["mq1", "mq2", "proxy"],
        ["/etc/nginx/nginx.conf"],
    )
    assert (topology.balancers[0].program, topology.entry_port) == ("nginx", 5000)
    assert topology.images == (("balancer", "nginx:stable"),)


@pytest.mark.slow
@pytest.mark.parametrize("etc", ["a/etc/", "a/"])
def test_only_what_the_programs_read_is_taken_from_a_whole_etc(tmp_path: Path, etc: str) -> None:
    (tmp_path / "outside.pem").write_text("outside")
    more = "global\n crt-base /etc/ssl/private\n ca-base /etc/ssl/certs"
    files: dict[str, str | Path] = {
        "haproxy/haproxy.cfg": Path("live.cfg"),
        "haproxy/live.cfg": make_haproxy(bind="*:5671 ssl crt lb.pem ca-file /etc/haproxy/out.pem", more=more),
        "haproxy/out.pem": tmp_path / "outside.pem",
        "keepalived/keepalived.conf": make_keepalived(more="notify /etc/keepalived/n.sh"),
        "keepalived/n.sh": "#!/bin/sh\ngrep x /etc/passwd /etc/shadow /etc; /usr/bin/perl",
        "hostname": "edge.example.org\n",
        "loop": Path("loop"),
        "up": Path(".."),
        **dict.fromkeys(("ssl/private/lb.pem", "ssl/private/other.key", "passwd", "group", "shadow", "perl/a"), "x"),
        **dict.fromkeys(("sysctl.d/keepalived.conf", "security/limits.d/rabbitmq.conf", "docker/a.json"), EXPORT),
        **{f"ssl/certs/{n}.pem": "x" for n in range(2100)},
    }

    deployment = write_and_load(tmp_path / "site", {etc + name: content for name, content in files.items()})

    assert get_files(deployment, "edge").keys() == {
        *("/etc/haproxy/haproxy.cfg", "/etc/ssl/private/lb.pem"),
        *("/etc/keepalived/keepalived.conf", "/etc/keepalived/n.sh"),
    }
    # passwd is not copied, but it is searched for keepalived's user.
    assert (deployment.imported, deployment.ignored) == (None, (f"{etc} (2109 files)",))


def test_overrides_state_what_the_files_do_not(tmp_path: Path) -> None:
    text = f"version: 3.10\nroles: {{a: broker, b: broker}}\nhosts:\n  b: {{address: {NET}.8, interface: bond0}}\n"

    deployment = write_and_load(tmp_path, {"rabbitmq.conf": "heartbeat = 5\n", "rmqha.yaml": text})

    assert [row[:3] for row in describe(deployment).rows] == [("a", f"{NET}.11", "eth0"), ("b", f"{NET}.8", "bond0")]
    assert (deployment.version, deployment.ignored) == ("3.10", ())


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"rabbitmq.config": "[{rabbit,\n[}]."}, r"^\S*rabbitmq.config:2: got a file that could not be parsed"),
        (
            {**BALANCER_PAIR, "rabbitmq.conf": "cluster_formation.peer_discovery_backend = aws"},
            "peer discovery in .*got aws",
        ),
        ({"notes.txt": ""}, "nothing recognisable .notes.txt"),
        ({"rabbitmq.conf": "heartbeat = 5"}, "no file that names a broker.*roles:"),
        ({**BALANCER_PAIR, "roles/mq/rabbitmq.conf.j2": ""}, "(?s)templates.*rmqha collect.*ansible-playbook"),
        ({"haproxy.cfg": "listen a\n server <%= @name %>:5672"}, "(?s)templates .haproxy.cfg.*rmqha collect"),
        ({"rabbitmq.conf": DISCOVERY, "keepalived.conf": make_keepalived()}, "keepalived on a host without"),
        (
            {**BALANCER_PAIR, "lb2/keepalived.conf": SAME_ROUTER_ID_ON_TWO_INTERFACES},
            "of lb2: got ens3 and ens4",
        ),
        ({**BALANCER_PAIR, "rabbitmq.conf": Path("/nowhere/rabbitmq.conf")}, "broken or leads out of the folder"),
        ({**BALANCER_PAIR, "mq1/etc/rabbitmq": Path("/nowhere")}, "etc/rabbitmq: got a link that is broken"),
        ({**BALANCER_PAIR, "a.json": EXPORT, "b.json": EXPORT + " "}, "a.json, b.json.*definitions: a.json"),
        ({**BALANCER_PAIR, "a.json": EXPORT[:-5]}, "a.json:1: got invalid JSON"),
        ({**BALANCER_PAIR, "rabbitmq-env.conf": "CONFIG_FILE=/opt/bus"}, "CONFIG_FILE in .*got /opt/bus"),
        (
            {**BALANCER_PAIR, "rmqha.yaml": f"vip: {NET}.7\nhosts: {{mq11: {{}}}}"},
            "(?s)keepalived manages.*Also.*write mq1",
        ),
        ({"haproxy.cfg": make_haproxy({"a": "127.0.0.1:5672", "b": "127.0.0.1:5673"})}, "one broker on each host"),
        ({"haproxy.cfg": make_haproxy({"a": "mq1:5671"})}, "add the broker's rabbitmq.conf"),
        ({"a/haproxy.cfg": make_haproxy(), "b/haproxy.cfg": make_haproxy({"x": "x", "y": "y"})}, "no broker in common"),
        (
            {"a/lb/haproxy.cfg": make_haproxy(), "b/lb/haproxy.cfg": make_haproxy(bind=":1")},
            "for the environment a, and with the series",
        ),
    ],
)
def test_refusals_say_what_to_do(tmp_path: Path, files: dict[str, str | Path], message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        write_and_load(tmp_path, files)


def test_a_compose_file_may_be_named_directly(tmp_path: Path) -> None:
    for name in ("a", "b"):
        (tmp_path / f"{name}.yaml").write_text(f"services:\n  {name}:\n    image: rabbitmq:3.13-management\n")

    assert [*load_deployment(tmp_path / "b.yaml").services] == ["b"]
    with pytest.raises(UserInputError, match="does not exist"):
        load_deployment(tmp_path / "c.yaml")


@pytest.mark.parametrize(
    ("files", "version", "sentence"),
    [
        ({}, "3.9.1", "The brokers run RabbitMQ 3.9.1, which vars.yml:1 names."),
        ({"rmqha.yaml": "version: 4.1"}, "4.1", "RabbitMQ 4.1 replaces 3.9.1, which vars.yml:1 names."),
        ({"Dockerfile": "FROM rabbitmq:3.12"}, "", ""),
    ],
)
def test_version_is_taken_from_scripts_that_agree(
    tmp_path: Path, files: dict[str, str], version: str, sentence: str
) -> None:
    common = {"vars.yml": "rabbitmq_version: '3.9.1'", "mq1/rabbitmq.conf": "", "mq2/rabbitmq.conf": ""}
    for name, text in {**common, **files}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)

    deployment = load_deployment(tmp_path)

    assert deployment.version == version
    assert sentence in " ".join(deployment.assumptions + deployment.substitutions)


@pytest.mark.parametrize("name", ["rabbitmq.conf", "rabbitmq.config"])
def test_template_of_the_broker_settings_is_named(tmp_path: Path, name: str) -> None:
    templates = ["cache/haproxy.cfg.j2", "mq/rabbitmq-env.conf.j2", f"mq/{name}.j2"]

    with pytest.raises(UserInputError) as caught:
        write_and_load(tmp_path, dict.fromkeys(templates, ""))

    assert f"mq/{name}.j2" in str(caught.value)
    assert "--version=SERIES" in str(caught.value)


@pytest.mark.parametrize("vip", [{}, {"lb/etc/keepalived/keepalived.conf": make_keepalived()}])
def test_unread_haproxy_files_with_servers_are_named(tmp_path: Path, vip: dict[str, str]) -> None:
    folder = "lb/etc/haproxy"
    files = {"rabbitmq.conf": DISCOVERY, f"{folder}/haproxy.cfg": "defaults\n mode tcp\n", **vip}

    with pytest.raises(UserInputError, match=rf"^[^\n]*{folder}/sites/mq\.cfg.*\n.*{folder}/conf\.d"):
        write_and_load(tmp_path, {**files, f"{folder}/sites/mq.cfg": make_haproxy()})

    (tmp_path / folder / "sites").rename(tmp_path / folder / "conf.d")
    assert len(load_deployment(tmp_path).topology.balancers) == 1


DATABASE = f"listen db\n bind :3306\n server db {NET}.90:3306\n"


@pytest.mark.parametrize("folder", ["lb/etc/haproxy", "lb/etc/kolla/haproxy", "haproxy"])
@pytest.mark.parametrize("main", ["defaults\n mode tcp\n", DATABASE])
def test_only_folder_with_listeners_is_assumed_to_be_loaded(tmp_path: Path, folder: str, main: str) -> None:
    fragments = {"mq.cfg": make_haproxy(), "web.cfg": "frontend web\n bind :80\n", "mq-backup.cfg": make_haproxy()}
    files = {f"{folder}/services.d/{name}": text for name, text in fragments.items()}

    deployment = write_and_load(tmp_path, {"rabbitmq.conf": DISCOVERY, f"{folder}/haproxy.cfg": main, **files})

    (balancer,) = Configuration.of_deployment(deployment).balancers.values()
    assert [file.origin.name for file in balancer] == ["haproxy.cfg", "mq.cfg", "web.cfg"]
    assert f"HAProxy also loads {folder}/services.d/*.cfg" in str(deployment.differences)


@pytest.mark.parametrize(("main", "fragment"), [(make_haproxy(), DATABASE), (make_haproxy(), make_haproxy())])
def test_further_folder_is_not_loaded_if_the_main_file_has_the_brokers(tmp_path, main, fragment):
    files = {"rabbitmq.conf": DISCOVERY, "haproxy/haproxy.cfg": main, "haproxy/services.d/a.cfg": fragment}

    (balancer,) = Configuration.of_deployment(write_and_load(tmp_path, files)).balancers.values()

    assert [file.name for file in balancer] == ["haproxy.cfg"]


@pytest.mark.parametrize(
    ("separator", "found"),
    [("\u00a0 =\u00a0 ", "no-break space"), ("\u200b = ", "zero width"), (": ", "not a setting")],
)
def test_refusal_names_the_broken_line_of_the_node_list(tmp_path: Path, separator: str, found: str) -> None:
    settings = separator.join(DISCOVERY.rsplit(" = ", 1))
    last_line = len(settings.splitlines())

    with pytest.raises(UserInputError, match=rf"rabbitmq\.conf:{last_line}: .*{found}") as caught:
        write_and_load(tmp_path, {"rabbitmq.conf": settings, "haproxy.cfg": make_haproxy(), "hosts": HOSTS})

    assert "haproxy.cfg" not in str(caught.value)


def test_old_haproxy_files_do_not_make_a_proxy(tmp_path: Path) -> None:
    files = {"rabbitmq.conf": DISCOVERY, "haproxy.cfg": "defaults\n", "old/mq.cfg": make_haproxy()}

    assert not write_and_load(tmp_path, files).topology.balancers


PROXY_HOSTS = f"{NET}.1 lb1\n{NET}.2 lb2\n{NET}.99 bus\n"


def load_proxies_without_keepalived(folder: Path, bind: str, hosts: str = PROXY_HOSTS) -> Configuration:
    haproxy = make_haproxy(bind=bind, more="global\n  maxconn 500")
    files = {"hosts": HOSTS + hosts, "lb1/haproxy.cfg": haproxy, "lb2/haproxy.cfg": haproxy}
    return Configuration.of_deployment(write_and_load(folder, files))


@pytest.mark.parametrize(("host", "hosts"), [(f"{NET}.99", PROXY_HOSTS), (f"{NET}.99", ""), ("bus", PROXY_HOSTS)])
def test_bound_address_of_no_host_is_taken_for_a_foreign_vip(tmp_path: Path, host: str, hosts: str) -> None:
    files = load_proxies_without_keepalived(tmp_path, f"{host}:5670", hosts)

    assert any(f"{NET}.99" in text and "Pacemaker" in text for text in files.deployment.assumptions)
    assert count_clients(read_client_limits(files).overall) == 500
    assert describe(files.deployment).entry_point == f"{NET}.99, which nothing in the folder manages"
    assert {obstacle.text for obstacle in files.site.obstacles} == {f"bind {host}:5670"}


@pytest.mark.parametrize("bind", ["*:5670", "0.0.0.0:5670", f"{NET}.1:5670", f"{NET}.99:5671,:5670"])
def test_proxies_that_listen_on_their_hosts_have_no_foreign_vip(tmp_path: Path, bind: str) -> None:
    files = load_proxies_without_keepalived(tmp_path, bind)

    assert not any("Pacemaker" in text for text in files.deployment.assumptions)
    assert count_clients(read_client_limits(files).overall) == 1000
    assert files.site.obstacles == []


def test_nginx_port_is_found_although_an_http_upstream_has_the_same_name(tmp_path: Path) -> None:
    stream = "stream { upstream mq { server mq1:5672; } server { listen 5670; proxy_pass mq; } }\n"
    http = "http { upstream mq { server mq1:15672; } }\n"

    assert write_and_load(tmp_path, {"nginx.conf": stream + http}).topology.entry_port == 5670


@pytest.mark.parametrize(
    ("files", "folders"),
    [
        ({"rabbitmq-env.conf": "MNESIA_DIR=/data\nQUORUM_DIR=/fast/mq/quorum"}, {"/data/", "/fast/mq/"}),
        ({"rabbitmq-env.conf": "MNESIA_BASE=/data\nSTREAM_DIR=/data/node/a/stream"}, {"/data/"}),
        ({"advanced.config": '[{ra, [{wal_data_dir, "/wal"}]}].'}, {"/wal/"}),
        ({"rabbitmq.conf": "log.connection.file = /logs/mq/connections.log"}, {"/logs/mq/"}),
    ],
)
def test_broker_gets_the_folders_that_it_writes_to(tmp_path: Path, files: dict[str, str], folders: set[str]) -> None:
    deployment = write_and_load(
        tmp_path, {"rabbitmq.conf": "heartbeat = 5", "rmqha.yaml": "roles: {a: broker}", **files}
    )

    assert {file.target for file in deployment.services["a"].files if file.target.endswith("/")} == folders
