"""haproxy.cfg is read as HAProxy reads it: inheritance, timeouts, backup servers and health checks."""

from __future__ import annotations

import pytest

from pytest_rmqha.formats.haproxy.binds import listens, read_binds
from pytest_rmqha.formats.haproxy.parser import read_sections, split_words
from pytest_rmqha.formats.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.model.findings.finding import UNCHECKED
from tests.support.rewritten import file, generate_variants
from tests.support.static_checks import check_members

SHORT = "defaults\n  timeout client 50000\n  timeout server 50s\n"
AMQP = "listen amqp\n  bind :5672\n  server rmq1 192.0.2.1:5672 check\n"
FRONT = "frontend f\n  bind :5670\n  default_backend b\n"
BACK = "backend b\n  timeout tunnel 1h\n  server a 192.0.2.1:5672\nbackend web\n  timeout server 1s\n"


def limits(text: str) -> list[tuple[int, str, float]]:
    return find_idle_timeouts(file("haproxy.cfg", text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (SHORT + AMQP, [(2, "client", 50), (3, "server", 50)]),
        (SHORT + AMQP + "  timeout client 3h\n", [(3, "server", 50), (7, "client", 10800)]),
        (SHORT + AMQP + "  timeout tunnel 2h\n", [(7, "tunnel", 7200)]),
        ("defaults\n  timeout tunnel 1h\n" + SHORT + AMQP, [(4, "client", 50), (5, "server", 50)]),
        ("defaults a\n  timeout client 1h\n" + SHORT + AMQP.replace("amqp", "amqp from a"), [(2, "client", 3600)]),
        (
            "defaults a\n  timeout client 1h\ndefaults b from a\n  timeout server 2h\n" + AMQP,
            [(2, "client", 3600), (4, "server", 7200)],
        ),
        (SHORT + AMQP + "  timeout client 0\n  timeout server 0\n", []),
        (
            SHORT + FRONT.replace("frontend", "listen") + BACK.replace("tunnel", "server"),
            [(2, "client", 50), (8, "server", 3600)],
        ),
        (SHORT + "listen page\n  mode http\n  bind :80\n" + AMQP + "  timeout tunnel 1d\n", [(10, "tunnel", 86400)]),
        (SHORT + "  mode http\n" + AMQP, []),
        (SHORT + "  mode http\n" + AMQP + "  mode tcp\n  timeout server 1m\n", [(2, "client", 50), (9, "server", 60)]),
        ("defaults\n  timeout client 5s\n" + FRONT + BACK, [(7, "tunnel", 3600)]),
        ('defaults\n  timeout client "50s" # 3h\n' + AMQP, [(2, "client", 50)]),
    ],
)
def test_only_the_timeouts_in_force_for_amqp_count(text: str, expected: list[tuple[int, str, float]]) -> None:
    assert limits(text) == expected


def test_timeouts_that_the_amqp_section_overrides_are_no_warning() -> None:
    cfg = file("haproxy.cfg", SHORT + AMQP + "  timeout client 3h\n  timeout server 3h\n")
    conf = file("rabbitmq.conf", "heartbeat = 30\n")
    assert check_members({"rmq1": [conf]}, {"lb1": [cfg]}, {}, "3.10") == []


def test_lines_under_a_condition_are_named() -> None:
    cfg = file("haproxy.cfg", f"{AMQP}  .if defined(FAST) # x\n  timeout client 3h\n  .endif\n")
    (finding,) = check_members({}, {"lb1": [cfg]}, {}, "3.10")

    assert (finding.line, finding.severity) == (4, UNCHECKED)
    assert finding.text.startswith(".if defined(FAST) # x is not evaluated")


def test_timeouts_of_another_service_are_no_warning_where_amqp_has_a_port_of_its_own() -> None:
    other = "listen sql\n  bind :3306\n  timeout client 9s\n  server a 192.0.2.1:3306\n"
    cfg = file("haproxy.cfg", other + "listen mq\n  bind :5670\n  timeout client 3h\n  server a 192.0.2.1:5673\n")
    conf = file("rabbitmq.conf", "listeners.tcp.default = 5673\n")
    assert check_members({"rmq1": [conf]}, {"lb1": [cfg]}, {}, "3.10") == []


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('  server "a b" x\\ y # z', ["server", "a b", "x y"]),
        ("mode tcp#http", ["mode", "tcp"]),
        ("a '# \"' b\\#c", ["a", '# "', "b#c"]),
        ("\t\r", []),
    ],
)
def test_line_is_split_into_words(line: str, words: list[str]) -> None:
    assert split_words(line) == words


def list_backups(cfg):
    names = []
    for section in read_sections(cfg):
        names += [server.words[1] for server in section.servers if server.is_backup]
    return names


def test_backup_servers_are_recognised() -> None:
    text = (
        "backend b\n  server one :5672 check\n  server two :5672 check backup # x\n  server backup :5672\n"
        "listen l\n  default-server backup\n  server four :1\n  server five :1 no-backup\n  #server six :1 backup\n"
    )
    assert list_backups(file("haproxy.cfg", text)) == ["two", "four"]


CHECKED = "backend web\n  option httpchk {}\n  server rmq1 192.0.2.1:15672 check\n"


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (CHECKED.format("GET /api/health/checks/alarms"), 2),
        (CHECKED.format("") + "  http-check send meth GET uri /api/aliveness-test/%2F\n", 4),
        ("defaults\n  option httpchk GET /api/overview\n" + CHECKED.replace("  option httpchk {}\n", ""), 2),
        ("defaults\n  option httpchk GET /api/overview\n" + CHECKED.replace("httpchk {}", "tcp-check"), 0),
        (CHECKED.format("GET /"), 0),
        (CHECKED.format("GET /api/health/checks/ready-to-serve-clients"), 0),
        (CHECKED.format(r"GET /api/overview HTTP/1.1\r\nAuthorization:\ Basic\ ${CHECK}"), 0),
        (CHECKED.format("GET /api/overview") + "  http-check send hdr authorization x\n", 0),
        (CHECKED.format("GET /api/overview") + "  http-check expect status 401\n", 0),
        (CHECKED.format("GET /api/overview") + "  http-check expect status 200-499\n", 0),
        (CHECKED.format("GET /api/overview") + "  http-check expect status 200,204\n", 2),
        (CHECKED.format("GET /api/overview") + "  http-check expect ! rstatus ^5\n", 0),
        (CHECKED.format("GET /api/overview") + "  http-check expect rstatus ^[23]\n", 2),
        (CHECKED.format("GET /api/overview") + "  http-check expect ! status 401\n", 2),
        (CHECKED.format("GET /api/aliveness-test/%2F") + '  http-check expect string "status"\n', 2),
        (CHECKED.format("GET /api/aliveness-test/%2F") + "  http-check expect min-recv 9 ! string maintenance\n", 0),
        ("backend none\n  option httpchk GET /api/overview\n", 0),
        (CHECKED.format("GET /mq/api/overview"), 2),
        (CHECKED.format("GET /mq/api/health/checks/ready-to-serve-clients"), 0),
        (CHECKED.format("GET /api/health").replace(":15672", ":8080"), 0),
        (CHECKED.format("GET /api/overview").replace(":15672", ":5672").replace("check", "check port 15672"), 2),
        (CHECKED.format("GET /api/overview").replace("server rmq1", "server-template rmq 3"), 2),
    ],
)
def test_management_check_without_credentials_is_reported(text: str, line: int) -> None:
    findings = check_members({}, {"lb1": [file("haproxy.cfg", text)]}, {}, "3.10")
    login_findings = [finding for finding in findings if finding.rule == "haproxy.check-without-login"]

    assert [finding.line for finding in login_findings] == [line] * bool(line)
    assert all("without credentials, so RabbitMQ answers 401" in finding.text for finding in login_findings)


@pytest.mark.parametrize(
    ("servers", "line"),
    [
        ("server rmq1 192.0.2.1:5672 check", 2),
        ("server rmq1 192.0.2.1:5699 check", 2),
        ("default-server check\n  server-template rmq 3 mq.local:5671", 2),
        ("server rmq1 192.0.2.1:5672", 0),
        ("server rmq1 192.0.2.1:5672 check port 15672", 0),
        ("default-server check port 15672\n  server rmq1 192.0.2.1:5672", 0),
        ("http-check connect port 15672\n  server rmq1 192.0.2.1:5672 check", 0),
        ("option tcp-check\n  server rmq1 192.0.2.1:5672 check", 0),
        ("server rmq1 192.0.2.1:5672 check healthcheck own", 0),
    ],
)
def test_http_check_of_the_amqp_port_is_reported(servers: str, line: int) -> None:
    cfg = file("haproxy.cfg", f"backend mq\n  option httpchk\n  {servers}\n")
    conf = file("rabbitmq.conf", "listeners.tcp.default = 5699\n")

    findings = check_members({"rmq1": [conf]}, {"lb1": [cfg]}, {}, "3.10")

    assert [finding.line for finding in findings if finding.rule == "haproxy.http-check-of-amqp"] == [line] * bool(line)


def test_check_of_a_custom_management_port_is_recognised() -> None:
    cfg = file("haproxy.cfg", CHECKED.format("GET /api/overview").replace(":15672", ":8080"))
    conf = file("rabbitmq.conf", "management.tcp.port = 8080\n")

    assert [finding.line for finding in check_members({"rmq1": [conf]}, {"lb1": [cfg]}, {}, "3.10")] == [2]


def test_white_space_comments_order_and_line_ends_change_nothing() -> None:
    server = "server a 192.0.2.1:5672 check backup"
    blocks = [
        ("defaults base", ("timeout client 50s", "timeout server 2h", "mode http")),
        ("defaults", ("timeout client 1s", "retries 3")),
        ("listen amqp from base", ("bind :5672,abns@x:9", "mode tcp", "timeout client 3h", server, 'option "tcpka"')),
        ("frontend page", ("mode http", "bind ipv4@*:8404 ssl", "timeout client 5s")),
    ]
    for text in generate_variants(blocks, "#"):
        cfg = file("haproxy.cfg", text)
        assert sorted((side, seconds) for _, side, seconds in find_idle_timeouts(cfg)) == [
            ("client", 10800),
            ("server", 7200),
        ]
        assert (listens([cfg]).ports, listens([cfg]).unparsed) == (frozenset({5672, 8404}), ())
        assert list_backups(cfg) == ["a"]


@pytest.mark.parametrize(
    ("stated", "address", "port"),
    [
        ("setenv PORT 5670", "*:${PORT}", 5670),
        ("presetenv PORT 5670", '"*:${PORT}"', 5670),
        ("setenv GIVEN 5670", "*:$GIVEN", 5670),
        ("presetenv GIVEN 5670", "*:$GIVEN", 9000),
        ('setenv A 56\n  setenv PORT "${A}70"', ":${PORT}", 5670),
        ("unsetenv GIVEN", ":${GIVEN-5670}", 5670),
        ("resetenv PATH", ":${GIVEN-5670}", 5670),
        ("maxconn 9", ":${GIVEN-5670}", 9000),
        ("maxconn 9", ":${PORT-5670}", 5670),
        ("maxconn 9", ":${PORT}", None),
    ],
)
def test_variables_come_from_the_file_and_the_environment(stated: str, address: str, port: int | None) -> None:
    cfg = file("haproxy.cfg", f"global\n  {stated}\nlisten a\n  bind {address}\n  server b 192.0.2.1:5672\n")

    listeners = listens([cfg], {"GIVEN": "9000"})
    assert (listeners.ports, bool(listeners.unparsed)) == ({port} if port else frozenset(), port is None)
    assert [bound.port for bound in read_binds([cfg], {"GIVEN": "9000"})] == [port]


def test_a_timeout_may_be_a_variable() -> None:
    cfg = 'global\n  setenv IDLE 20s\ndefaults\n  timeout client "${IDLE}"\n  timeout server "${OTHER-3h}"\n' + AMQP

    assert limits(cfg) == [(4, "client", 20), (5, "server", 10800)]
