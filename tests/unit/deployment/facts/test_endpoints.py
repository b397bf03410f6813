"""The AMQP and management endpoints are derived from the user's files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from pytest_rmqha.deployment.facts.endpoints import find_services, find_unrelated_servers, format_header_lines
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.formats.haproxy.binds import listens
from pytest_rmqha.formats.rabbitmq.listeners import read_listeners
from pytest_rmqha.model.topology import ServiceEndpoint, Services
from tests.support.inputs.read_folders import read
from tests.support.member_files import make_config_file

VIP = "192.0.2.100"
SERVERS = "  server a 192.0.2.1:5672 check\n"
PAGES = "  server a 192.0.2.1:15672 check\n"


def read_services(*haproxy: str, rabbitmq: str = "") -> Services:
    brokers = {f"rmq{n}": [make_config_file("rabbitmq.conf", rabbitmq)] for n in (1, 2, 3)}
    balancers: Mapping[str, Sequence[ConfigFile]] = {
        f"lb{n}": [make_config_file("haproxy.cfg", text)] for n, text in enumerate(haproxy, 1)
    }
    return find_services(brokers, balancers, VIP)


@pytest.mark.parametrize(
    ("haproxy", "amqp", "management"),
    [
        (
            "listen mq\n  bind *:5670\n" + SERVERS + "listen ui\n  bind *:15670\n" + PAGES,
            ServiceEndpoint(5670),
            ServiceEndpoint(15670),
        ),
        (
            "frontend f\n  bind :5671 ssl crt /a.pem\n  default_backend b\nbackend b\n" + SERVERS,
            ServiceEndpoint(5671, True),
            None,
        ),
        ("listen ui\n  mode http\n  bind 192.0.2.100:15672\n" + PAGES, None, ServiceEndpoint(15672)),
        ("listen mq\n  bind *:5671 ssl crt /a.pem\n  bind *:5672\n" + SERVERS, ServiceEndpoint(5672), None),
        ("listen mq\n  bind 127.0.0.1:5672\n  bind 192.0.2.100:5673\n" + SERVERS, ServiceEndpoint(5673), None),
        ("listen mq\n  bind *:5672\n  server a 192.0.2.1 check\n", ServiceEndpoint(5672), None),
        ("listen mq\n  bind *:6000\n  server-template a 3 mq.local:5672 check\n", ServiceEndpoint(6000), None),
        ("listen mq\n  mode http\n  bind *:5672\n" + SERVERS, ServiceEndpoint(5672), None),
        ("listen mq\n  bind *:5672\n  server a 192.0.2.1:5699 check\n", ServiceEndpoint(5672), None),
        ("listen mq\n  disabled\n  bind *:5670\n" + SERVERS, ServiceEndpoint(5672), None),
        ("listen mq\n  bind *:$PORT\n" + SERVERS, ServiceEndpoint(5672), ServiceEndpoint(15672)),
        ("listen mq\n  bind *:5672\n" + PAGES, ServiceEndpoint(5672), ServiceEndpoint(5672)),
        ("listen web\n  bind *:443\n  server a 192.0.2.7:80\n", ServiceEndpoint(5672), None),
    ],
    ids=[
        "other ports",
        "TLS ends at haproxy",
        "management only",
        "the clear way first",
        "the VIP's address first",
        "the client's port",
        "a template",
        "a wrong mode",
        "a wrong server",
        "nothing in service",
        "a variable",
        "a wrong backend",
        "something else",
    ],
)
def test_endpoints_of_the_vip_are_read_from_haproxy(
    haproxy: str, amqp: ServiceEndpoint | None, management: ServiceEndpoint | None
) -> None:
    services = read_services(haproxy, haproxy)
    assert (services.amqp_at_vip, services.management_at_vip) == (amqp, management)


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        (Services(), []),
        (Services(amqp_at_vip=ServiceEndpoint(5671, True)), ["at the VIP: AMQP on 5671 with TLS"]),
        (
            Services(management_at_vip=ServiceEndpoint(80, prefix="/mq")),
            ["at the VIP: the management API on 80 under /mq"],
        ),
        (Services(management_at_vip=None), []),
        (
            Services(amqp_at_vip=None),
            ["AMQP is not behind the VIP: the test clients try each broker in turn"],
        ),
    ],
)
def test_header_names_unusual_endpoints(services: Services, expected: list[str]) -> None:
    assert format_header_lines(services) == expected


def test_unused_endpoint_is_reported_with_its_line() -> None:
    more = (
        "  bind :5671 ssl crt /a.pem\n"
        "listen mqtt\n"
        "  bind :1883\n"
        "  server a 192.0.2.1:1883\n"
        "frontend state\n"
        "  bind :80\n"
    )
    cfg = "listen mq\n" + SERVERS + "  bind :5672\n  bind 127.0.0.1:5673\n" + more
    services = read_services(cfg, cfg)

    assert services.others == ("port 1883 (mine/haproxy.cfg:7)",)
    assert format_header_lines(services) == [f"behind the VIP but not tested: {', '.join(services.others)}"]


def test_management_routed_by_host_name_is_reported_and_not_judged() -> None:
    web = (
        "frontend web\n"
        "  mode http\n"
        "  bind :443\n"
        "  use_backend ui if { hdr(host) mq.example.org }\n"
        "  default_backend shop\n"
    )
    ends = "backend ui\n" + PAGES + "backend shop\n  server a 192.0.2.9:80\n"
    services = read_services(web + ends + "listen mq\n  bind :5672\n" + SERVERS)

    assert (services.management_at_vip, services.others) == (None, ("port 443 (mine/haproxy.cfg:3)",))


@pytest.mark.parametrize(
    ("redirect", "is_endpoint"),
    [
        ("redirect scheme https code 301 if !{ ssl_fc }", False),
        ("http-request redirect scheme https unless { ssl_fc }", False),
        ("acl acme path_beg /.well-known/\n  http-request redirect scheme https if !acme !{ ssl_fc }", False),
        ("http-request redirect location https://%[hdr(host)]%[path] if { dst_port 80 }", False),
        ("acl shop hdr(host) shop.example.org\n  redirect scheme https if shop !{ ssl_fc }", True),
        ("redirect location /cluster/ if { path / }", True),
    ],
)
def test_port_that_redirects_to_tls_is_not_an_endpoint(redirect: str, is_endpoint: bool) -> None:
    ui = "listen ui\n  mode http\n  bind :80\n  bind :443 ssl crt /a.pem\n"
    assert read_services(f"{ui}  {redirect}\n{PAGES}").management_at_vip == (
        ServiceEndpoint(80) if is_endpoint else ServiceEndpoint(443, tls=True)
    )
    assert read_services(
        f"frontend f\n{ui[10:]}  default_backend b\nbackend b\n  mode http\n  {redirect}\n{PAGES}"
    ).management_at_vip == (ServiceEndpoint(80) if is_endpoint else ServiceEndpoint(443, tls=True))


@pytest.mark.parametrize(
    ("condition", "is_endpoint"),
    [
        ("if { req.ssl_sni -i mq.example.org }", False),
        ("if mine or { path_beg /mq }", False),
        ("if !mine", True),
        ("unless mine", True),
        ("if { dst_port 443 }", True),
        ("if mine || TRUE", True),
    ],
)
def test_client_that_connects_by_address_takes_the_default_route(condition: str, is_endpoint: bool) -> None:
    frontend = f"frontend f\n  bind :443\n  acl mine hdr(host) mq.example.org\n  use_backend ui {condition}\n"
    services = read_services(
        f"{frontend}  default_backend shop\nbackend ui\n{PAGES}backend shop\n  server a 192.0.2.9:80\n"
    )

    assert services.management_at_vip == (ServiceEndpoint(443) if is_endpoint else None)


@pytest.mark.parametrize(
    ("choice", "amqp", "management"),
    [
        (
            "use_backend ui if { dst_port 15670 }\n  use_backend mq if { dst_port 5670 }",
            ServiceEndpoint(5670),
            ServiceEndpoint(15670),
        ),
        (
            "acl is_ui dst_port 15000:\n  use_backend ui if is_ui\n  default_backend mq",
            ServiceEndpoint(5670),
            ServiceEndpoint(15670),
        ),
        ("use_backend mq if { dst_port lt 6000 }\n  default_backend ui", ServiceEndpoint(5670), ServiceEndpoint(15670)),
        ("use_backend mq unless { dst_port :100 }\n  default_backend ui", ServiceEndpoint(5670), None),
    ],
)
def test_one_frontend_may_choose_the_service_by_the_port(
    choice: str, amqp: ServiceEndpoint, management: ServiceEndpoint | None
) -> None:
    frontend = f"frontend all\n  bind :5670\n  bind :15670\n  {choice}\n"
    services = read_services(f"{frontend}backend mq\n{SERVERS}backend ui\n{PAGES}")

    assert (services.amqp_at_vip, services.management_at_vip) == (amqp, management)


def test_other_services_are_distinguished_from_brokers_and_mistyped_brokers() -> None:
    amqp = (
        "listen mq\n  bind :5672\n  server a 192.0.2.1:5672\n  server lost 192.0.2.77:5672\n  server late rmq1:5699\n"
    )
    more = (
        "  server same rmq1.example.org\n"
        "  server sorry 127.0.0.1:9081 backup\n"
        "listen mqtt\n"
        "  server a rmq1.example.org:1883\n"
    )
    web = (
        "frontend web\n"
        "  default_backend shop\n"
        "backend shop\n"
        "  server a ipv4@192.0.2.9:80\n"
        "  server-template b 2 shop.local:${PORT}\n"
        "  server c $HOST:80\n"
    )
    files = [make_config_file("haproxy.cfg", amqp + more + web)]

    services = find_unrelated_servers(files, {"PORT": "81"}, {"rmq1", "192.0.2.1"}, {5672})
    assert services == {"mq/sorry", "shop/a", "shop/b1", "shop/b2"}


def test_unknown_address_among_brokers_is_judged_as_a_mistake() -> None:
    """Otherwise a broker's server with a mistyped address and port would go unchecked."""
    mistyped = "listen mq\n  bind :5672\n  server a 192.0.2.1:5672\n  server b 192.0.2.77:5673\n"

    assert not find_unrelated_servers([make_config_file("haproxy.cfg", mistyped)], {}, {"rmq1", "192.0.2.1"}, {5672})


def test_servers_without_a_frontend_are_not_awaited() -> None:
    """An example is the backend of a cluster that the team is about to move to."""
    frontend = "frontend mq\n  bind :5672\n  default_backend {}\n"
    ends = "backend old\n  server a 192.0.2.1:5672\nbackend new\n  server-template b 2 mq-new:5672\n"

    def find_unrelated(name: str) -> frozenset[str]:
        return find_unrelated_servers(
            [make_config_file("haproxy.cfg", frontend.format(name) + ends)], {}, {"192.0.2.1"}, {5672}
        )

    assert find_unrelated("old") == {"new/b1", "new/b2"}
    assert find_unrelated("ne%[ssl_fc_sni]") == {"old/a"}
    assert find_unrelated("%[dst_port,map_int(/etc/haproxy/ports.map)]") == frozenset()


def test_other_services_on_broker_hosts_are_not_mistaken_for_brokers() -> None:
    """OpenStack's controllers have databases and web services beside the broker, and a run starts the broker only."""
    other = (
        "listen db\n"
        "  bind :3306\n"
        "  server a 192.0.2.1:3306 check\n"
        "  server b rmq2:3306 backup\n"
        "backend web\n"
        "  server a rmq1:5000\n"
    )
    config = (
        "listen mq\n"
        "  bind :5672\n"
        "  server a 192.0.2.1:5673\n"
        "listen metrics\n"
        "  bind :9000\n"
        "  server a rmq1:15692\n"
        "  server b rmq2:9001\n"
    )
    files, hosts = [make_config_file("haproxy.cfg", other + config)], {"rmq1", "rmq2", "192.0.2.1"}

    assert find_unrelated_servers(files, {}, hosts, {5672}, {15692, 9001}) == {"db/a", "db/b", "web/a"}


@pytest.mark.parametrize(("count", "names"), [("${N}-3", 0), ("x", 0), ("2-3", 2), ("1-9999999999", 10_000)])
def test_expansion_of_a_server_template_is_bounded(count: str, names: int) -> None:
    shop = f"backend shop\n  server-template s {count} shop.example.org:80\n"

    assert len(find_unrelated_servers([make_config_file("haproxy.cfg", shop)], {}, {"rmq1"}, {5672})) == names


def test_endpoint_without_a_certificate_is_preferred() -> None:
    with_client_certificate = (
        "listen mq\n  bind :5671 ssl crt /a.pem ca-file /ca.pem verify required\n  bind :5673 ssl crt /a.pem\n"
    )
    assert read_services(with_client_certificate + SERVERS).amqp_at_vip == ServiceEndpoint(5673, tls=True)


def test_bind_with_the_proxy_protocol_is_used_only_if_there_is_no_other() -> None:
    with_proxy_protocol = "listen mq\n" + SERVERS + "  bind :5672 accept-proxy\n"
    assert read_services(with_proxy_protocol + "  bind :5673\n").amqp_at_vip == ServiceEndpoint(5673)
    assert read_services(with_proxy_protocol).amqp_at_vip == ServiceEndpoint(5672)


def test_variables_of_the_balancers_count() -> None:
    cfg = [make_config_file("haproxy.cfg", 'listen mq\n  bind "*:${PORT}"\n  server a "$BROKER:5672"\n')]
    services = find_services({"a": []}, {"lb1": cfg}, VIP, {"lb1": {"PORT": "5670"}})

    assert services.amqp_at_vip == ServiceEndpoint(5670)
    assert (listens(cfg, {"PORT": "5670"}).ports, listens(cfg).unparsed) == (
        {5670},
        ('mine/haproxy.cfg:2: bind "*:${PORT}"',),
    )


def test_endpoint_common_to_both_balancers_is_used() -> None:
    one_port, two_ports = "listen mq\n  bind *:5680\n" + SERVERS, "listen mq\n  bind *:5672,*:5680\n" + SERVERS
    assert read_services(two_ports, one_port).amqp_at_vip == ServiceEndpoint(5680)


def test_a_broker_that_speaks_tls_itself_is_passed_through_or_wrapped_by_haproxy() -> None:
    conf = "listeners.tcp = none\nlisteners.ssl.default = 5671\n"
    passed = "listen mq\n  bind *:5671\n  server a 192.0.2.1:5671 check\n"
    wrapped = "listen mq\n  bind *:5672\n  default-server ssl verify none\n  server a 192.0.2.1:5671 check\n"

    assert read_services(passed, rabbitmq=conf).amqp_at_vip == ServiceEndpoint(5671, tls=True)
    assert read_services(wrapped, rabbitmq=conf).amqp_at_vip == ServiceEndpoint(5672)
    assert read_services(passed, rabbitmq=conf).amqp == ServiceEndpoint(5671, tls=True)


def test_server_on_the_default_amqp_port_counts_if_brokers_use_another() -> None:
    wrong = "listen mq\n  bind *:5670\n" + SERVERS + "listen ui\n  bind *:80\n" + PAGES
    services = read_services(wrong, rabbitmq="listeners.tcp.default = 5673\n")

    assert (services.amqp, services.amqp_at_vip, services.management_at_vip) == (
        ServiceEndpoint(5673),
        ServiceEndpoint(5670),
        ServiceEndpoint(80),
    )


def test_management_path_prefix_applies_to_every_endpoint() -> None:
    services = read_services("listen ui\n  bind *:15672\n" + PAGES, rabbitmq="management.path_prefix = /mq/\n")

    assert services.management.url("192.0.2.1") == "http://192.0.2.1:15672/mq"
    assert services.management_at_vip == services.management


@pytest.mark.parametrize(
    ("conf", "amqp", "management"),
    [
        ("", [ServiceEndpoint(5672)], [ServiceEndpoint(15672)]),
        (
            "listeners.tcp.1 = 192.0.2.1:5673\nmanagement.tcp.port = 8080\n",
            [ServiceEndpoint(5673)],
            [ServiceEndpoint(8080)],
        ),
        (
            "listeners.tcp.a = 127.0.0.1:5672\nlisteners.tcp.b = 192.0.2.1:5680\n",
            [ServiceEndpoint(5680), ServiceEndpoint(5672)],
            [ServiceEndpoint(15672)],
        ),
        (
            "listeners.ssl.default = 5671\n",
            [ServiceEndpoint(5672), ServiceEndpoint(5671, True)],
            [ServiceEndpoint(15672)],
        ),
        ("management.ssl.port = 15671\n", [ServiceEndpoint(5672)], [ServiceEndpoint(15671, True)]),
        ("management.ssl.cacertfile = /ca.pem\n", [ServiceEndpoint(5672)], [ServiceEndpoint(15672, True)]),
        (
            "management.listener.port = 15671\nmanagement.listener.ssl = true\n",
            [ServiceEndpoint(5672)],
            [ServiceEndpoint(15671, True)],
        ),
        (
            "management.tcp.port = 80\nmanagement.ssl.port = 443\n",
            [ServiceEndpoint(5672)],
            [ServiceEndpoint(80), ServiceEndpoint(443, True)],
        ),
    ],
)
def test_broker_endpoints_are_read_from_its_settings(
    conf: str, amqp: list[ServiceEndpoint], management: list[ServiceEndpoint]
) -> None:
    services = read_listeners([make_config_file("rabbitmq.conf", conf)])
    assert ([*services.amqp], [*services.management]) == (amqp, management)


def test_port_setting_overrides_the_port_variable() -> None:
    env = ConfigFile("rabbitmq-env.conf", Path("e"), BROKER_TARGETS["rabbitmq-env.conf"], b"NODE_PORT=5673\n", 0o644)
    conf = make_config_file("rabbitmq.conf", "listeners.tcp.default = 5680\n")

    assert read_listeners([env]).amqp == (ServiceEndpoint(5673),)
    assert read_listeners([env], {"RABBITMQ_NODE_PORT": "5674"}).amqp == (ServiceEndpoint(5674),)
    assert read_listeners([env, conf]).amqp == (ServiceEndpoint(5680),)


def test_variable_that_binds_all_brokers_to_loopback_is_refused() -> None:
    on_loopback = {"RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1"}

    with pytest.raises(
        UserInputError, match=r"AMQP address from RABBITMQ_NODE_IP_ADDRESS in the Compose file: got 127\.0\.0\.1"
    ):
        find_services({"a": [], "b": []}, {}, None, {"a": on_loopback, "b": on_loopback})
    assert read_listeners([make_config_file("rabbitmq.conf", "listeners.tcp.1 = 5680")], on_loopback).amqp == (
        ServiceEndpoint(5680),
    )
    assert read_listeners([], {"RABBITMQ_NODE_IP_ADDRESS": "0.0.0.0"}).amqp == (ServiceEndpoint(5672),)


def test_deviating_listener_of_one_broker_does_not_apply_to_the_others() -> None:
    usual, other = (
        [make_config_file("rabbitmq.conf", "")],
        [make_config_file("rabbitmq.conf", "listeners.tcp.default = 5673\n")],
    )
    assert find_services({"a": other, "b": usual, "c": usual}, {}, None).amqp == ServiceEndpoint(5672)


@pytest.mark.parametrize(
    ("conf", "line"),
    [
        ("# ours\nlisteners.tcp = none\n", r"rabbitmq\.conf:2.*listeners\.tcp = none"),
    ],
)
def test_brokers_that_admit_no_client_are_refused_with_the_line(conf: str, line: str) -> None:
    with pytest.raises(UserInputError, match=line):
        read_listeners([make_config_file("rabbitmq.conf", conf)])


def test_bind_that_requires_a_certificate_is_used_if_there_is_no_other() -> None:
    cfg = "listen mq\n  bind *:5671 ssl crt /a.pem ca-file /ca.pem verify required\n" + SERVERS
    assert read_services(cfg).amqp_at_vip == ServiceEndpoint(5671, tls=True)


def with_two_vips(folder: Path, amqp: str, management: str = ":15672") -> Services:
    (folder / "keepalived.conf").write_text("vrrp_instance a {\nvirtual_ipaddress {\n198.18.40.46\n198.18.40.47\n}\n}")
    (folder / "haproxy.cfg").write_text(f"listen mq\n  bind {amqp}\n{SERVERS}listen ui\n  bind {management}\n{PAGES}")
    return read(folder)[1].services


def test_bind_on_another_vip_is_reported_and_not_judged(tmp_path: Path) -> None:
    services = with_two_vips(tmp_path, "198.18.40.46:5672,198.18.40.47:5672", "198.18.40.47:15672")

    assert (services.amqp_at_vip, services.management_at_vip) == (ServiceEndpoint(5672), None)
    assert services.others == ("port 15672 of 198.18.40.47 (haproxy.cfg:5)",)


@pytest.mark.parametrize("other_lines", ["", ",127.0.0.1:5672"])
def test_amqp_at_another_vip_alone_is_refused_with_its_address(other_lines: str, tmp_path: Path) -> None:
    with pytest.raises(UserInputError, match=r"haproxy\.cfg:2: .*a different VIP.*'vip: 198\.18\.40\.47' in"):
        with_two_vips(tmp_path, f"198.18.40.47:5672{other_lines}")


def test_amqp_at_a_balancers_own_address_is_left_to_the_run(tmp_path: Path) -> None:
    assert with_two_vips(tmp_path, "198.18.40.43:5672") == Services()


@pytest.mark.parametrize(
    ("server", "bind", "expected"),
    [
        ("abnsz@in", "abnsz@in", ServiceEndpoint(5670)),
        ("abns@in send-proxy-v2", "abns@in accept-proxy", ServiceEndpoint(5670)),
        ("unix@/run/in.sock", "/run/in.sock", ServiceEndpoint(5670)),
        ("/run/in.sock", "stream+unix@/run/in.sock", ServiceEndpoint(5670)),
        ("127.0.0.1:7000", "127.0.0.1:7000", ServiceEndpoint(5670)),
        ("abns@in send-proxy", "abns@in accept-proxy ssl crt /a.pem", ServiceEndpoint(5670, True)),
        ("abns@in ssl", "abns@in ssl crt /a.pem verify required", ServiceEndpoint(5670)),
        ("abns@a\nlisten between\n  bind abns@a\n  server s abns@in", "abns@in", ServiceEndpoint(5670)),
        ("abns@a\nlisten ring\n  bind abns@a\n  server s abns@a", "abns@in", None),
        ("abns@in", "abnsz@in", None),
        ("abns@in", "abns@in\n  disabled", None),
    ],
)
def test_a_chain_of_proxies_is_followed(server: str, bind: str, expected: ServiceEndpoint | None) -> None:
    inner = f"frontend inner\n  bind {bind}\n  default_backend mq\nbackend mq\n{SERVERS}"
    services = read_services(
        f"listen outer\n  bind :5670\n  server s {server}\n{inner}listen ui\n  bind :15672\n{PAGES}"
    )

    assert services.amqp_at_vip == expected


def test_intermediate_proxy_needs_no_health_check() -> None:
    outer = "listen outer\n  bind :5670\n  server s abns@in\n  server checked abns@in check\n  server typo abns@im\n"
    files = [make_config_file("haproxy.cfg", f"{outer}listen inner\n  bind abns@in\n{SERVERS}")]

    assert find_unrelated_servers(files, {}, {"192.0.2.1"}, {5672}) == {"outer/s"}


@pytest.mark.parametrize(
    ("rabbitmq", "port", "amqp"),
    [
        ("", None, None),
        ("", 5000, ServiceEndpoint(5000)),
        ("listeners.ssl.default = 5671\n", 5671, ServiceEndpoint(5671, True)),
        ("listeners.tcp = none\nlisteners.ssl.default = 5671\n", 5000, ServiceEndpoint(5000, True)),
    ],
)
def test_an_opaque_proxy_passes_amqp_through(rabbitmq: str, port: int | None, amqp: ServiceEndpoint | None) -> None:
    services = find_services({"rmq1": [make_config_file("rabbitmq.conf", rabbitmq)]}, {}, None, entry_port=port)

    assert (services.amqp_at_vip, services.management_at_vip) == (amqp, None)


def test_without_a_vip_a_bind_on_the_proxys_own_address_is_used() -> None:
    haproxy = "listen mq\n  bind 127.0.0.1:5672\n  bind 198.18.0.9:5673\n  server a 198.18.0.1:5672 check\n"

    services = find_services({"rmq1": []}, {"lb1": [make_config_file("haproxy.cfg", haproxy)]}, None)

    assert services.amqp_at_vip == ServiceEndpoint(5673)
    assert format_header_lines(services, "the proxy") == ["at the proxy: AMQP on 5673"]
