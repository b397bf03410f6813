"""The deployed files show which ports, logins, limits and timeouts a change takes from clients, and which it keeps."""

import json

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.changes.losses import list_losses
from pytest_rmqha.rules.changes.revision import Revision
from tests.support.inputs.balancer_pair import FILES, HAPROXY, HAPROXY_TEXT, on_both, write_pair
from tests.support.inputs.kubernetes_folders import copy_resources

CONF = "rabbitmq.conf"
VIP = "198.18.5.100"
BROKERS = ", on every broker"
BALANCERS = ", on every balancer"
TLS_BIND = "bind :5671 ssl crt /etc/haproxy/mq.pem"
MQTT_PROXY = (HAPROXY, "", "listen mqtt\n    bind :1883\n    server mq1 mq1:1883\n")
BROKER_TLS = "listeners.ssl.default = 5671"
SENDS_HEADER = [(HAPROXY, "default-server", "default-server send-proxy-v2"), (CONF, "", "proxy_protocol = true\n")]


def read_revision(folder):
    return Revision(Configuration.of_deployment(load_deployment(folder)), Series("3.13"))


@pytest.fixture(scope="module")
def unchanged(tmp_path_factory):
    return read_revision(write_pair(tmp_path_factory.mktemp("unchanged"), [], FILES))


@pytest.fixture
def compare(tmp_path, unchanged):
    """Return a function that returns the losses between two variants of a stack."""

    def read_variant(name, changes, files):
        if not changes and files is FILES:
            return unchanged
        return read_revision(write_pair(tmp_path / name, changes, files))

    def list_between(deployed, tested, files=FILES):
        return list_losses(read_variant("deployed", deployed, files), read_variant("tested", tested, files))

    return list_between


def name(losses):
    return [loss.subject for loss in losses if loss.needs_confirmation]


def conf(*lines):
    return [(CONF, "", "".join(f"{line}\n" for line in lines))]


def terms(text):
    return [("advanced.config", "", f"[{{rabbit, [{text}]}}].\n")]


def plugins(*names):
    return [("enabled_plugins", "", f"[{', '.join(f'rabbitmq_{name}' for name in ('management', *names))}].\n")]


def edit(old, new):
    return [(HAPROXY, old, new)]


def admit(*networks):
    return add_to_listener(f"acl known src {' '.join(networks)}\n    tcp-request connection reject unless known")


def limit_unit(line):
    drop_in = "etc/systemd/system/rabbitmq-server.service.d/limits.conf"
    return [(f"{host}/{drop_in}", "", f"[Service]\n{line}\n") for host in ("mq1", "mq2", "mq3")]


def add_to_listener(line):
    return edit("bind :5672", f"bind :5672\n    {line}")


@pytest.mark.parametrize(
    ("deployed", "tested", "subject"),
    [
        ([], conf("consumer_timeout = 1800"), "consumer_timeout: 30 min -> 1.8 s"),
        (conf("consumer_timeout = 86400000"), [], "consumer_timeout: 24 h -> 30 min"),
        (
            terms("{consumer_timeout, undefined}"),
            conf("consumer_timeout = 60000"),
            "consumer_timeout: unlimited -> 1 min",
        ),
        (conf("channel_max = 500"), conf("channel_max = 500") + terms("{channel_max, 50}"), "channel_max: 500 -> 50"),
        ([], conf("heartbeat = 5"), "heartbeat: 1 min -> 5 s"),
        ([], conf("handshake_timeout = 10"), "handshake_timeout: 10 s -> 0.01 s"),
        ([], conf("max_message_size = 1048576"), "max_message_size: 128 MiB -> 1 MiB"),
        ([], conf("frame_max = 8192"), "frame_max: 128 KiB -> 8 KiB"),
        ([], conf("connection_max = 100"), "connections to each AMQP listener: 4000 -> 100"),
        (
            [],
            conf("vm_memory_high_watermark.relative = 0.04"),
            "vm_memory_high_watermark: 40% of its memory -> 4% of its memory",
        ),
        ([], conf("vm_memory_high_watermark.absolute = 2MB"), "vm_memory_high_watermark: 40% of its memory -> 2 MB"),
        (
            conf("disk_free_limit.absolute = 2GB"),
            conf("disk_free_limit.absolute = 20GB"),
            "disk_free_limit: 2 GB -> 20 GB",
        ),
        (
            conf(BROKER_TLS),
            conf(BROKER_TLS, "ssl_options.versions.1 = tlsv1.3"),
            "AMQP with TLS at port 5671: needs TLS 1.3",
        ),
        (
            [],
            conf("mqtt.max_session_expiry_interval_seconds = 60"),
            "mqtt.max_session_expiry_interval_seconds: 24 h -> 1 min",
        ),
        (conf(BROKER_TLS), [], "AMQP with TLS at port 5671: closed"),
        ([], conf(BROKER_TLS, "listeners.tcp = none"), "AMQP at port 5672: closed"),
        ([], conf("listeners.tcp.1 = 127.0.0.1:5672"), "AMQP at port 5672: closed"),
        ([], conf("proxy_protocol = true"), "AMQP at port 5672: needs a PROXY header"),
        (
            conf(BROKER_TLS),
            conf(BROKER_TLS, "ssl_options.verify = verify_peer", "ssl_options.fail_if_no_peer_cert = true"),
            "AMQP with TLS at port 5671: needs a client certificate",
        ),
        ([*plugins("mqtt"), MQTT_PROXY], [*plugins(), MQTT_PROXY], "MQTT at port 1883: closed"),
        (plugins("web_stomp"), plugins("stomp"), "Web STOMP at port 15674: closed"),
        (plugins("stream"), plugins("stream") + conf("stream.listeners.tcp.1 = 5553"), "stream at port 5552: closed"),
        ([], conf("auth_mechanisms.1 = PLAIN"), "logins with the mechanism AMQPLAIN: removed"),
        (conf("auth_backends.1 = ldap", "auth_backends.2 = internal"), [], "logins with the backend ldap: removed"),
        ([], conf("loopback_users.app = true"), "logins of the user app from other hosts: refused"),
        ([], terms('{loopback_users, [<<"guest">>, <<"app">>]}'), "logins of the user app from other hosts: refused"),
    ],
)
def test_change_of_the_brokers_is_one_loss(compare, deployed, tested, subject):
    assert name(compare(deployed, tested)) == [subject + BROKERS]


@pytest.mark.parametrize(
    ("deployed", "tested", "subject"),
    [
        ([], edit("maxconn 4000", "maxconn 400"), "connections to port 5672: 4000 -> 400"),
        ([], edit("mode tcp", "mode tcp\n    maxconn 40"), "connections to port 5672: 4000 -> 40"),
        ([], edit("default-server", "default-server maxconn 10"), "connections to port 5672: 4000 -> 30"),
        (edit("    maxconn 4000\n", ""), edit("4000", "100"), "connections to port 5672: unlimited -> 100"),
        ([], edit("timeout server 5m", "timeout server 30000"), "idle time on port 5672: 5 min -> 30 s"),
        ([], add_to_listener("timeout tunnel 10s"), "idle time on port 5672: 5 min -> 10 s"),
        (add_to_listener("timeout tunnel 3h"), [], "idle time on port 5672: 3 h -> 5 min"),
        ([], edit("bind :5672", "bind :5673"), f"AMQP at port 5672 of {VIP}: closed"),
        ([], edit("bind :5672", "bind 198.18.5.21:5672"), f"AMQP at port 5672 of {VIP}: closed"),
        ([], edit("5672 check", "5672 check weight 0"), f"AMQP at port 5672 of {VIP}: closed"),
        ([], edit("default-server", "default-server disabled"), f"AMQP at port 5672 of {VIP}: closed"),
        (add_to_listener(TLS_BIND), [], f"AMQP with TLS at port 5671 of {VIP}: closed"),
        ([], edit("bind :5672", TLS_BIND.replace("5671", "5672")), f"AMQP at port 5672 of {VIP}: needs TLS"),
        ([], edit("bind :5672", "bind :5672 accept-proxy"), f"AMQP at port 5672 of {VIP}: needs a PROXY header"),
        (
            add_to_listener(TLS_BIND),
            add_to_listener(f"{TLS_BIND} verify required"),
            f"AMQP with TLS at port 5671 of {VIP}: needs a client certificate",
        ),
        (
            add_to_listener(TLS_BIND),
            add_to_listener(TLS_BIND) + edit("global", "global\n    ssl-default-bind-options ssl-min-ver TLSv1.3"),
            f"AMQP with TLS at port 5671 of {VIP}: needs TLS 1.3",
        ),
        ([], edit("connect 3s", "connect 3"), "time to reach a broker from port 5672: 3 s -> 0.003 s"),
        ([], add_to_listener("rate-limit sessions 5"), "new connections per second to port 5672: unlimited -> 5"),
        ([], edit("global", "global\n    maxconnrate 9"), "new connections per second to port 5672: unlimited -> 9"),
        (
            [],
            admit("198.18.5.0/24"),
            "clients of port 5672 from 0.0.0.0 to 198.18.4.255, 198.18.6.0 to 255.255.255.255: refused",
        ),
        (admit("198.18.5.0/24", "198.19.0.7"), admit("198.18.5.0/24"), "clients of port 5672 from 198.19.0.7: refused"),
        ([], admit("-f", "/etc/haproxy/known.lst"), "clients of port 5672 from any address: may be refused"),
        ([*plugins("mqtt"), MQTT_PROXY], plugins("mqtt"), f"MQTT at port 1883 of {VIP}: closed"),
    ],
)
def test_change_of_the_balancers_is_one_loss(compare, deployed, tested, subject):
    assert name(compare(deployed, tested)) == [subject + BALANCERS]


@pytest.mark.parametrize(
    ("deployed", "tested"),
    [
        ([], edit("maxconn 4000", "maxconn 401")),
        ([], edit("connect 3s", "connect 200ms")),
        ([], edit("mq1:5672 check", "mq1:5672 check weight 0") + edit("mq2:5672 check", "mq2:5672 check disabled")),
        ([], edit("default-server", "default-server weight 0") + edit("5672 check", "5672 check weight 10")),
        ([], edit("default-server", "default-server weight 0") + add_to_listener("use-server mq1 if TRUE")),
        ([], add_to_listener("rate-limit sessions 500")),
        (admit("198.18.5.0/24"), admit("198.18.0.0/16", "198.19.0.7")),
        (
            admit("198.18.4.0/24", "198.18.5.0/24"),
            add_to_listener("tcp-request connection accept if { src 198.18.4.0/23 }\n  tcp-request connection reject"),
        ),
        ([], edit("mode http", "mode http\n    tcp-request connection reject unless { src 127.0.0.1 }")),
        (add_to_listener(TLS_BIND), add_to_listener(f"{TLS_BIND} ssl-min-ver TLSv1.2")),
        (add_to_listener("maxconn 500"), add_to_listener("maxconn 500") + edit("4000", "400")),
        (edit("    maxconn 4000\n", ""), []),
        (conf("connection_max = 100000"), conf("connection_max = 5000")),
        ([], edit("5m", "300000") + edit("listen amqp", "listen brokers")),
        ([], edit("5m", "10s") + add_to_listener("timeout tunnel 5m")),
        ([], edit("mode http", "mode http\n    timeout client 1s\n    maxconn 5")),
        ([], edit("inter 1s", "inter 100ms") + on_both("garp_master_refresh 5", "advert_int 0.1")),
        ([], edit("bind :5672", f"bind {VIP}:5672")),
        ([*plugins(), MQTT_PROXY], plugins()),
        (plugins("mqtt"), plugins("web_mqtt") + conf("mqtt.listeners.tcp.default = 1883")),
        (conf("consumer_timeout = 3600000"), terms("{consumer_timeout, 3600000}")),
        (conf("heartbeat = 0", "channel_max = 0"), []),
        ([], conf("disk_free_limit.absolute = 4GB", "vm_memory_high_watermark.absolute = 1GiB")),
        (conf("vm_memory_high_watermark.absolute = 64GB"), conf("vm_memory_high_watermark.relative = 0.5")),
        (conf("loopback_users = none"), conf("loopback_users.guest = true")),
        (conf("auth_backends.1 = internal"), conf("auth_backends.1 = cache", "auth_cache.cached_backend = internal")),
        (
            conf(BROKER_TLS),
            conf(BROKER_TLS, "ssl_options.verify = verify_peer", "ssl_options.fail_if_no_peer_cert = false"),
        ),
    ],
)
def test_change_takes_nothing_away(compare, deployed, tested):
    assert name(compare(deployed, tested)) == []


def test_loss_cites_both_lines(compare):
    (loss,) = compare([], add_to_listener("maxconn 40"))
    assert (loss.before.position, loss.before.text) == ("haproxy.cfg:2", "maxconn 4000")
    assert (loss.after.position, loss.after.text) == ("haproxy.cfg:11", "maxconn 40")


OWN_BACKEND = edit("    option tcp-check", "    default_backend brokers\nbackend brokers\n    option tcp-check")
ROLES = [("rmqha.yaml", "", "roles: {mq1: broker, mq2: broker, mq3: broker}\n")]
CHAIN = edit("    option tcp-check", "    server next abns@mq\nlisten inner\n    bind abns@mq\n    option tcp-check")


@pytest.mark.parametrize(
    ("layout", "old", "new", "line"),
    [
        ([], "5672 check", "5672 weight 0", "server mq3 mq3:5672 weight 0"),
        ([], "5672 check", "5672 disabled", "server mq3 mq3:5672 disabled"),
        ([], "inter 1s on-marked-down shutdown-sessions", "weight 0", "default-server weight 0"),
        (OWN_BACKEND + ROLES, "\nbackend brokers", "\nbackend brokers\n    disabled", "disabled"),
        (CHAIN, "next abns@mq", "next abns@mq weight 0", "server next abns@mq weight 0"),
    ],
)
def test_port_without_a_server_in_service_cites_the_line_that_withdraws_them(compare, layout, old, new, line):
    (loss,) = compare(layout, layout + edit(old, new))
    assert loss.subject == f"AMQP at port 5672 of {VIP}: closed{BALANCERS}"
    assert (loss.before.text, loss.after.text) == ("bind :5672", line)


def test_loss_on_one_host_names_it(compare):
    files = {name: text for name, text in FILES.items() if name != HAPROXY}
    files |= {f"{host}/etc/haproxy/haproxy.cfg": HAPROXY_TEXT for host in ("east", "west")}
    losses = compare([], [("west/etc/haproxy/haproxy.cfg", "4000", "40")], files)
    assert name(losses) == ["connections to port 5672: 4000 -> 40, on west"]


def test_moved_vip_is_one_loss(compare):
    (loss,) = compare([], on_both(VIP, "198.18.5.101"))
    assert loss.subject == f"the VIP {VIP}: gone"
    assert loss.before.text.startswith(VIP)
    assert loss.after.text.startswith("198.18.5.101")


@pytest.mark.parametrize(
    ("deployed", "tested", "subjects"),
    [
        ("LimitNOFILE=65536", "LimitNOFILE=1024:4096", ["open files of the process: 65536 -> 1024"]),
        ("LimitNOFILE=1048576", "LimitNOFILE=65536", []),
        ("MemoryMax=8G", "MemoryMax=8M", ["memory of the process: 8 GiB -> 8 MiB"]),
        ("Restart=always", "MemoryMax=4G", []),
    ],
)
def test_limits_of_the_brokers_unit_are_compared(compare, deployed, tested, subjects):
    files = {name: text for name, text in FILES.items() if name != CONF}
    files |= {f"{host}/etc/rabbitmq/{CONF}": FILES[CONF] for host in ("mq1", "mq2", "mq3")}
    losses = compare(limit_unit(deployed), limit_unit(tested), files)
    assert name(losses) == [subject + BROKERS for subject in subjects]


@pytest.mark.parametrize(
    ("remaining", "subjects"), [((), [f"plugin rabbitmq_shovel: disabled{BROKERS}"]), (("shovel_management",), [])]
)
def test_plugin_that_the_definitions_need_must_stay(compare, remaining, subjects):
    ends = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
    shovel = {"vhost": "/", "component": "shovel", "name": "copy", "value": ends}
    export = [("export.json", "", json.dumps({"rabbit_version": "3.13.7", "queues": [], "parameters": [shovel]}))]
    assert name(compare(export + plugins("shovel", "federation"), export + plugins(*remaining))) == subjects


def test_moved_ports_for_management_and_statistics_are_only_listed(compare):
    statistics = "listen stats\n    mode http\n    bind :8404\n    stats enable\n"
    tested = [(HAPROXY, "", statistics.replace("8404", "8406")), *conf("management.tcp.port = 15000")]
    losses = compare([(HAPROXY, "", statistics)], tested)
    assert name(losses) == []
    assert [loss.text for loss in losses] == [
        "On every balancer, port 8404 closes",
        "On every broker, the management port 15672 closes",
    ]


NGINX = """\
events { worker_connections 4096; }
stream {
  proxy_timeout 1h;
  upstream mq { server mq1:5672; server mq2:5672; }
  server { listen 5672; proxy_pass mq; }
  server { listen 5673; proxy_pass mq; }
}
"""


@pytest.mark.parametrize(
    ("old", "new", "subjects"),
    [
        ("  server { listen 5673; proxy_pass mq; }\n", "", ["AMQP at port 5673: closed"]),
        ("listen 5673;", "listen 5673; proxy_timeout 30s;", ["idle time on port 5673: 1 h -> 30 s"]),
        ("4096", "40", ["connections to ports 5672, 5673: 2048 -> 20"]),
        ("1h", "3600", []),
        (":5672;", ":5672 down;", ["AMQP at port 5672: closed", "AMQP at port 5673: closed"]),
        ("mq1:5672;", "mq1:5672 down;", []),
    ],
)
def test_nginx_is_compared_too(compare, old, new, subjects):
    losses = compare([], [("nginx.conf", old, new)], {"nginx.conf": NGINX, "rmqha.yaml": "entry_port: 5672\n"})
    assert name(losses) == [subject + BALANCERS for subject in subjects]


COMPOSE = """\
services:
  mq:
    image: rabbitmq:3.13-management
    hostname: mq
    ports: ["5672:5672", "15672:15672"]
"""
UNPUBLISHED = "AMQP at port 5672 of the Docker host: closed"


@pytest.mark.parametrize(
    ("old", "new", "subjects"),
    [
        ('"5672:5672", ', "", [UNPUBLISHED]),
        ('"5672:5672"', '"5673:5672"', [UNPUBLISHED]),
        ('"5672:5672"', '"127.0.0.1:5672:5672"', [UNPUBLISHED]),
        ('"5672:5672"', "{target: 5672, published: 5672, host_ip: 0.0.0.0}", []),
        ('"5672:5672"', '"5671-5672:5671-5672/tcp"', []),
        ("15672:15672", "8080:15672", []),
        ("    ports:", "    mem_limit: 128m\n    ports:", [f"memory of the process: unlimited -> 128 MiB{BROKERS}"]),
        ("    ports:", "    mem_limit: 1.5g\n    ulimits: {nofile: {soft: 65536, hard: 65536}}\n    ports:", []),
    ],
)
def test_published_port_of_compose_is_compared(compare, old, new, subjects):
    assert name(compare([], [("compose.yaml", old, new)], {"compose.yaml": COMPOSE})) == subjects


def test_port_that_the_owner_of_a_shared_network_publishes_is_compared(compare):
    proxy = """\
  lb:
    image: haproxy:2.8
    network_mode: service:net
    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg]
  net:
    image: busybox
    ports: ["5000:5672"]
"""
    files = {"compose.yaml": COMPOSE + proxy, HAPROXY: "listen amqp\n  bind :5672\n  server mq mq:5672 check\n"}
    (loss,) = compare([], [("compose.yaml", "5000:", "5001:")], files)
    assert (loss.subject, loss.before.position) == (UNPUBLISHED.replace("5672", "5000"), "compose.yaml:12")
    assert loss.after.text == "ports: 5001:5672"


SERVICE = """\
apiVersion: v1
kind: Service
metadata: {name: clients}
spec:
  selector: {app.kubernetes.io/name: orders}
  ports:
    - {name: amqp, port: 5672}
    - {name: ui, port: 15672}
"""


@pytest.mark.parametrize(
    ("old", "new", "is_lost"),
    [
        ("port: 5672", "port: 5673, targetPort: 5672", True),
        ("name: clients", "name: renamed", True),
        ("io/name: orders", "io/name: order", True),
        ("port: 15672", "port: 80, targetPort: 15672", False),
        ("spec:", "spec:\n  type: LoadBalancer", False),
    ],
)
def test_service_of_kubernetes_is_compared(tmp_path, old, new, is_lost):
    revisions = []
    for folder_name, service in (("deployed", SERVICE), ("tested", SERVICE.replace(old, new))):
        folder = copy_resources(tmp_path / folder_name, "operator")
        (folder / "service.yaml").write_text(service)
        revisions.append(read_revision(folder))
    expected = ["AMQP at port 5672 of the Service clients: closed"] if is_lost else []
    assert name(list_losses(*revisions)) == expected


@pytest.mark.parametrize(
    ("flags", "first_line", "outcome"),
    [
        ("-f", "# clients", "refused"),
        ("-n -f", "# clients", "refused"),
        ("-m ip -f", "# clients", "refused"),
        ("-f", "app.example", "may be refused"),
    ],
)
def test_network_that_leaves_a_list_in_a_file_is_refused(compare, flags, first_line, outcome):
    def admit_from_file(*networks):
        return [*admit(flags, "/etc/haproxy/known.lst"), ("known.lst", "", "\n".join([first_line, *networks]))]

    losses = compare(admit_from_file("198.18.5.0/24", "198.19.0.0/24"), admit_from_file("198.18.5.0/24"))

    assert name(losses) == [f"clients of port 5672 from 198.19.0.0 to 198.19.0.255: {outcome}{BALANCERS}"]


def with_certificate(options="crt /etc/certs/mq.pem", port=5671):
    return add_to_listener(f"bind :{port} ssl {options}")


def broker_files(owner="ssl_options", key="keyfile", path="/etc/certs/mq.pem"):
    return conf(f"{owner}.{key} = {path}")


CRT_LIST = with_certificate("crt-list /etc/haproxy/certs.lst")
BROKER_LISTENER = conf(BROKER_TLS)


@pytest.mark.slow
@pytest.mark.parametrize(
    "build",
    [
        lambda path: with_certificate(f"crt {path}"),
        lambda path: with_certificate(f"crt /etc/certs/own.pem ca-file {path} verify optional"),
        lambda path: [*CRT_LIST, ("certs.lst", "", f"{path}\n")],
        lambda path: with_certificate("crt mq.pem") + edit("global", f"global\n    crt-base {path[:-7]}"),
        lambda path: edit("default-server", f"default-server ca-file {path}"),
        lambda path: BROKER_LISTENER + broker_files(path=path),
        lambda path: BROKER_LISTENER + terms(f'{{ssl_options, [{{cacertfile, "{path}"}}]}}'),
        lambda path: conf("management.ssl.port = 15671") + broker_files("management.ssl", "certfile", path),
    ],
)
def test_file_of_a_listener_is_replaced_by_one_that_only_the_change_names(compare, build):
    (loss,) = compare(build("/etc/certs/mq.pem"), build("/etc/cetrs/mq.pem"))

    assert loss.subject.startswith("file of a listener: /etc/certs/mq.pem -> /etc/cetrs/mq.pem, on every")
    assert loss.before.line and loss.after.line


@pytest.mark.slow
@pytest.mark.parametrize(
    ("deployed", "tested"),
    [
        (with_certificate(), with_certificate() + with_certificate("crt /etc/certs/new.pem", 5673)),
        (with_certificate(), with_certificate("crt /etc/certs/")),
        (with_certificate(), [*with_certificate("crt /etc/haproxy/new.pem"), ("new.pem", "", "text")]),
        (with_certificate(), with_certificate("crt mq.pem") + edit("global", "global\n    crt-base /etc/certs")),
        (
            with_certificate() + with_certificate("crt /etc/certs/other.pem", 5673),
            with_certificate() + with_certificate(port=5673),
        ),
        (broker_files(), BROKER_LISTENER + broker_files(path="/etc/certs/new.pem")),
    ],
)
def test_file_of_a_new_listener_or_one_that_the_host_has_is_no_loss(compare, deployed, tested):
    assert name(compare(deployed, tested)) == []


def test_proxy_protocol_that_both_sides_drop_endangers_only_the_rollout(compare):
    (loss,) = compare(SENDS_HEADER, [])

    assert loss.subject == "PROXY protocol from the balancers to port 5672: on -> off"
    assert (loss.before.text, loss.after) == ("proxy_protocol = true", None)


def test_proxy_protocol_that_both_sides_add_also_locks_out_direct_clients(compare):
    assert name(compare([], SENDS_HEADER)) == [
        f"AMQP at port 5672: needs a PROXY header{BROKERS}",
        "PROXY protocol from the balancers to port 5672: off -> on",
    ]


def test_proxy_protocol_that_only_the_brokers_drop_cites_the_removed_line(compare):
    listener = conf("listeners.tcp.default = 5672")

    (loss,) = compare(SENDS_HEADER + listener, SENDS_HEADER[:1] + listener)

    assert loss.subject == f"AMQP at port 5672: needs a connection without a PROXY header{BROKERS}"
    assert (loss.before.text, loss.after) == ("proxy_protocol = true", None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "deployed", "tested", "change"),
    [
        ("4.3", [], conf("max_channels_per_connection = 4"), "2047 -> 4"),
        ("4.3", conf("channel_max = 4"), conf("max_channels_per_connection = 4"), ""),
        ("4.3", conf("max_channels_per_connection = 30000"), [], "30000 -> 2047"),
        ("4.3", [], conf("max_channels_per_connection = 2047") + terms("{channel_max, 4}"), "2047 -> 4"),
        ("4.4", [], conf("channel_max = 200"), ""),
        ("4.4.0", [], conf("channel_max = 200"), "2047 -> 200"),
        ("4.4.1", conf("channel_max = 4096"), [], "4096 -> 256"),
    ],
)
def test_channel_limit_has_the_names_and_the_default_of_its_release(tmp_path, version, deployed, tested, change):
    def read(folder, changes):
        files = read_revision(write_pair(tmp_path / folder, [*changes, ("rmqha.yaml", "3.13", version)])).files
        return Revision(files, Series(version[:3]))

    losses = list_losses(read("deployed", deployed), read("tested", tested))

    assert name(losses) == ([f"channel_max: {change}{BROKERS}"] if change else [])
