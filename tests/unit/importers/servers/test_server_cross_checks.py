"""Whatever the files of servers name is a member or an error, and following an error's advice leads to a plan."""

import io
import re
import subprocess
import tarfile
import zipfile

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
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

STREAM = """\
stream {
 upstream a { server mq1:5672; server mq2:5672; server mq3:5672; }
 server { listen 5670; proxy_pass a; }
}
"""
WITH_FURTHER_SERVERS = {**BROKERS, "x": f"{NET}.7", "y": "spare"}

SHORT_HOST_NAME = re.compile(r"mq\d")
"""Matches ``mq1``."""
FURTHER_SERVERS = re.compile(rf"{NET}.7 \(\S+haproxy.cfg:\d+\), spare \(")
"""Matches ``ADDRESS (lb1/haproxy.cfg:7), spare (``."""
ADVISED_ROLES = re.compile(r"roles: \{.*?\}")
"""Matches ``roles: {spare: broker}``."""
UNPACK_COMMAND = re.compile(r"to unpack them, run:\n(.*)")
"""Captures the line after the advice, which is a shell command."""
UNREAD_ARCHIVE = re.compile(r"The archive (\S+) is not read")
"""Captures ``config.tgz`` in ``The archive config.tgz is not read``."""


def make_console(servers=BROKERS, port=15672):
    """Return an HAProxy section that leads HTTP to this port of the servers."""
    lines = "".join(f"  server {name} {address}:{port} check\n" for name, address in servers.items())
    return f"listen console\n  mode http\n  bind :80\n{lines}"


def read_refusal(folder, files):
    """Return the message of the error with which these files are refused."""
    with pytest.raises(UserInputError) as caught:
        write_and_load(folder, files)
    return str(caught.value)


def get_brokers(deployment):
    return {broker.service: broker.address for broker in deployment.topology.brokers}


@pytest.mark.parametrize(
    ("port", "files"),
    [
        (15672, {}),
        (15671, {"rmqha.yaml": "roles: {mq1: broker, mq2: broker, mq3: broker}"}),
        (15672, {"rabbitmq.conf": DISCOVERY}),
        (15672, {"brokers/rabbitmq.conf": "heartbeat = 5"}),
        (8080, {"rabbitmq.conf": "management.tcp.port = 8080"}),
        (1883, {}),
    ],
)
def test_brokers_behind_another_port_get_the_proxys_addresses(tmp_path, port, files):
    deployment = write_and_load(tmp_path, {"haproxy.cfg": make_console(port=port), **files})

    assert get_brokers(deployment) == BROKERS


def test_named_brokers_are_paired_with_management_servers(tmp_path):
    roles = "roles: {a: broker, b: broker, c: broker}"

    deployment = write_and_load(tmp_path, {"haproxy.cfg": make_console(), "rmqha.yaml": roles})

    assert get_brokers(deployment) == {"a": BROKERS["mq1"], "b": BROKERS["mq2"], "c": BROKERS["mq3"]}


def test_servers_of_other_services_are_not_brokers(tmp_path):
    mosquitto = make_console({"mosquitto": f"{NET}.7"}, port=1883)

    deployment = write_and_load(tmp_path, {"haproxy.cfg": make_haproxy(more=mosquitto)})

    assert get_brokers(deployment) == BROKERS


@pytest.mark.parametrize(
    "files",
    [
        {"rabbitmq.conf": DISCOVERY, "haproxy.cfg": make_haproxy(WITH_FURTHER_SERVERS)},
        {"haproxy.cfg": make_haproxy(more=make_console(WITH_FURTHER_SERVERS))},
    ],
)
@pytest.mark.parametrize(("role", "count"), [("broker", 5), ("ignore", 3)])
def test_further_servers_are_named_with_roles_that_work(tmp_path, files, role, count):
    message = read_refusal(tmp_path, files)
    assert FURTHER_SERVERS.search(message)

    advice = ADVISED_ROLES.search(message).group()
    deployment = write_and_load(tmp_path, {"rmqha.yaml": advice.replace("broker", role)})

    brokers = get_brokers(deployment)
    assert len(brokers) == count
    assert BROKERS.items() <= brokers.items()


def test_a_disabled_server_needs_no_broker(tmp_path):
    haproxy = make_haproxy({**BROKERS, "x": f"{NET}.7:5672 disabled"})

    deployment = write_and_load(tmp_path, {"rabbitmq.conf": DISCOVERY, "haproxy.cfg": haproxy})

    assert get_brokers(deployment) == BROKERS


@pytest.mark.parametrize(
    ("files", "message"),
    [
        pytest.param(
            {"haproxy.cfg": make_haproxy({**BROKERS, "x": "[::ffff:198.18.7.7]:5672"})},
            r"server in \S+cfg:7",
            id="IPv6 address",
        ),
        pytest.param(
            {"haproxy.cfg": make_haproxy({**BROKERS, "x": '"${FOURTH}:5672"'})},
            r"server in \S+cfg:7.*default/haproxy",
            id="unset variable",
        ),
        pytest.param(
            {"haproxy.cfg": make_console({"a": "mq"}) + "  server b mq:15673\n"},
            "one broker on each host",
            id="two servers on one host",
        ),
        pytest.param(
            {"rabbitmq.conf": DISCOVERY.replace("rabbit@mq3", "mq3")},
            "conf:3: got mq3; expected NAME@HOST",
            id="peer without a node name",
        ),
        pytest.param(
            {"rabbitmq.conf": DISCOVERY.replace("mq3", "$(THIRD)")}, r"conf:3: got rabbit@\$", id="variable in a peer"
        ),
        pytest.param(
            {"rabbitmq.conf": DISCOVERY.replace("rabbit@mq3", "hare@mq2")},
            "conf:3: got hare@mq2, a second node",
            id="two nodes on one host",
        ),
        pytest.param(
            {f"{name}/rabbitmq.conf": DISCOVERY for name in ("mq1", "mq2", "third")},
            r"\(third to mq3\)",
            id="folder of no peer",
        ),
    ],
)
def test_peers_and_servers_without_a_member_are_named(tmp_path, files, message):
    assert re.search(message, read_refusal(tmp_path, files))


@pytest.mark.parametrize(
    ("hosts", "domain", "is_assumed"),
    [(HOSTS, "example.org", True), (SHORT_HOST_NAME.sub(r"\g<0>.corp.test", HOSTS), "corp.test", False)],
    ids=["short names in hosts", "long names in hosts"],
)
def test_long_node_names_get_a_domain(tmp_path, hosts, domain, is_assumed):
    deployment = write_and_load(tmp_path, {**BALANCER_PAIR, "hosts": hosts, "rabbitmq-env.conf": "USE_LONGNAME=true"})

    hostnames = [broker.hostname for broker in deployment.topology.brokers]
    assert hostnames == [f"{name}.{domain}" for name in BROKERS]
    assert any("no file states a domain" in text for text in deployment.assumptions) == is_assumed


@pytest.mark.parametrize(
    ("files", "text", "message"),
    [
        pytest.param(
            BALANCER_PAIR, "roles:\n  mq03: ignore", "rmqha.yaml:2: got mq03.*write mq3", id="role of a misspelt host"
        ),
        pytest.param(
            {"rabbitmq.conf": DISCOVERY},
            "roles:\n  edge: proxy",
            "rmqha.yaml:2: got edge: proxy",
            id="proxy without files",
        ),
        pytest.param(
            {f"site/{name}": text for name, text in BALANCER_PAIR.items()},
            "roles: {site: ignore}",
            "rmqha.yaml:1: got site",
            id="role of a parent folder",
        ),
        pytest.param(BALANCER_PAIR, "hosts:\n  mq11:", "rmqha.yaml:2: got mq11", id="unknown host"),
        pytest.param(
            BALANCER_PAIR,
            "hosts:\n  lb1:\n    address: 127.0.0.1",
            "address of lb1 in rmqha.yaml:3",
            id="loopback address",
        ),
        pytest.param(
            BALANCER_PAIR,
            "hosts:\n  mq1: {interface: a}\n  MQ1: {interface: b}",
            "interface of MQ1 in rmqha.yaml:3",
            id="one host in two spellings",
        ),
        pytest.param(BALANCER_PAIR, f"\nvip: {NET}.7", "vip in rmqha.yaml:2", id="another VIP"),
        pytest.param(
            BALANCER_PAIR,
            "\nentry_port: 5672",
            "entry_port in rmqha.yaml:2: got 5672; expected 5670",
            id="entry port that HAProxy lacks",
        ),
        pytest.param(
            {"rabbitmq.conf": DISCOVERY},
            "entry_port: 5670",
            "rmqha.yaml:1: got 5670; expected 5672",
            id="entry port without a proxy",
        ),
        pytest.param(
            {"nginx.conf": STREAM},
            "entry_port: 5000",
            "rmqha.yaml:1: got 5000; expected 5670",
            id="entry port that nginx lacks",
        ),
        pytest.param(
            BALANCER_PAIR,
            "roles: {a: x, b: y}\nhosts: {c: {address: v, interface: w w}}",
            "(?s)got 'x'.*got 'y'.*got 'v'.*got 'w w'",
            id="several errors at once",
        ),
    ],
)
def test_a_key_without_effect_is_an_error_with_its_line(tmp_path, files, text, message):
    assert re.search(message, read_refusal(tmp_path, {**files, "rmqha.yaml": text}))


@pytest.mark.parametrize("text", ["entry_port: 5670", "roles: {old: ignore}", "roles: {lb1: proxy, mq1: broker}"])
def test_a_key_may_repeat_what_is_derived(tmp_path, text):
    derived = write_and_load(tmp_path, {**BALANCER_PAIR, "old/haproxy.cfg": make_haproxy()})

    stated = write_and_load(tmp_path, {"rmqha.yaml": text})

    assert get_addresses(stated) == get_addresses(derived)


def test_keys_apply_under_any_name_of_a_host(tmp_path):
    files = {
        **BALANCER_PAIR,
        "haproxy.cfg": make_haproxy({name: name for name in BROKERS}),
        "lb2/etc/hostname": "edge",
        "lb3/keepalived.conf": make_keepalived(),
        "rmqha.yaml": f"roles: {{edge: ignore}}\nhosts: {{MQ1.corp.test: {{address: {NET}.8}}}}",
    }

    addresses = get_addresses(write_and_load(tmp_path, files))

    assert addresses["mq1"] == f"{NET}.8"
    assert list(addresses) == [*BROKERS, "lb1", "lb3"]


def pack(path, files):
    """Write an archive of these files, in the format that its suffix names."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".zip":
        with zipfile.ZipFile(path, "w") as archive:
            for name, text in files.items():
                archive.writestr(name, text)
        return

    mode = "w" if path.suffix == ".tar" else "w:gz"
    with tarfile.open(path, mode) as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("archive", "inside"),
    [
        ("{}.tgz", "etc/rabbitmq/rabbitmq.conf"),
        ("{}-etc.tar.gz", "./etc/rabbitmq/conf.d/10.conf"),
        ("{}/etc.tar", "etc/rabbitmq/rabbitmq.conf"),
        ("{}/rabbitmq.tgz", "rabbitmq.conf"),
        ("files of {}.tgz", "{}/etc/rabbitmq/rabbitmq.conf"),
    ],
)
@pytest.mark.parametrize("others", [{}, BALANCER_PAIR])
def test_archives_are_named_with_a_command_that_leads_to_a_plan(tmp_path, archive, inside, others):
    for name in BROKERS:
        pack(tmp_path / archive.format(name), {inside.format(name): f"# {name}\n{DISCOVERY}"})

    message = read_refusal(tmp_path, others)
    command = UNPACK_COMMAND.search(message).group(1)
    subprocess.run(["sh", "-c", command], check=True)

    deployment = load_deployment(tmp_path)
    assert list(get_brokers(deployment)) == list(BROKERS)
    assert any(file.text.startswith("# mq2") for file in deployment.services["mq2"].files)


def test_other_archives_are_named_or_skipped(tmp_path):
    pack(tmp_path / "app.zip", {"src/main.py": "", "examples/haproxy.cfg": ""})
    pack(tmp_path / "backup-2020.tgz", {"etc/haproxy/haproxy.cfg": ""})
    pack(tmp_path / "config.tgz", {"haproxy.cfg": "", "rabbitmq.conf": ""})
    pack(tmp_path / "tools.tgz", {"a/.cache/haproxy.cfg": ""})
    pack(tmp_path / "lb3.zip", {"keepalived.conf": make_keepalived()})

    message = read_refusal(tmp_path, {**BALANCER_PAIR, "lb4.7z": "7z"})
    assert re.search(r"got archives \(lb3.zip\).*\n.*unzip", message)

    deployment = write_and_load(tmp_path, {"rmqha.yaml": "roles: {lb3: ignore}"})
    unread = UNREAD_ARCHIVE.findall(" ".join(deployment.assumptions))
    assert unread == ["backup-2020.tgz", "config.tgz", "lb4.7z"]


@pytest.mark.parametrize(
    ("directive", "own_site", "expected"),
    [
        ("include conf.d/*.conf;", None, b""),
        ('include "/etc/nginx/conf.d/*";', None, b""),
        ("include ./conf.d/*.conf;", None, b""),
        ("include conf.d/*.conf;", "# ours", b"# ours"),
        ("include conf.d/*.stream; # include conf.d/*.conf;", None, None),
    ],
)
def test_nginx_never_includes_the_default_site_of_the_image(tmp_path, directive, own_site, expected):
    files = {"a/etc/nginx/nginx.conf": f"{STREAM}\nhttp {{\n{directive}\n}}\n"}
    if own_site:
        files["a/etc/nginx/conf.d/default.conf"] = own_site

    deployment = write_and_load(tmp_path, files)

    contents = {file.target: file.content for file in deployment.services["a"].files}
    assert contents.get("/etc/nginx/conf.d/default.conf") == expected
    is_listed = any("default.conf is emptied" in text for text in deployment.substitutions)
    assert is_listed == (expected == b"")


def test_nginx_gets_files_that_the_official_image_can_load(tmp_path):
    modules = "load_module modules/ngx_stream_module.so;\nload_module /usr/lib64/ngx_stream_js_module.so; # js\n"
    main = f"user http;\nload_module ngx_mail_module.so; events {{}}\n# load_module a.so;\n{STREAM}js_import a.js;\n"

    deployment = write_and_load(
        tmp_path, {"a/etc/nginx/nginx.conf": main, "a/etc/nginx/modules-enabled/50.conf": modules}
    )

    first_lines = {file.name: file.lines[:3] for file in deployment.services["a"].files}
    assert first_lines == {
        "nginx.conf": ["", " events {}", "# load_module a.so;"],
        "50.conf": ["", "load_module modules/ngx_stream_js_module.so; # js"],
    }
    assert any("without 'load_module modules/ngx_stream_module.so;'" in text for text in deployment.substitutions)
    assert list(get_brokers(deployment)) == list(BROKERS)
    assert deployment.topology.entry_port == 5670


def test_list_of_peers_is_blamed_if_it_names_one_broker_in_place_of_another(tmp_path):
    peers = DISCOVERY.replace("rabbit@mq3", "rabbit@mq2")

    with pytest.raises(UserInputError) as refusal:
        write_and_load(tmp_path, {"rabbitmq.conf": peers, "haproxy.cfg": make_haproxy(), "hosts": HOSTS})

    assert refusal.value.what.startswith("list of peers in ")
    assert refusal.value.got.startswith("rabbit@mq2 twice, and no node for the proxy's server ")
    [location] = refusal.value.locations
    assert location.line == len(peers.splitlines())
