"""Quoting and former keyword names do not change the meaning of a line."""

from __future__ import annotations

import pytest

from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.haproxy.binds import listens
from pytest_rmqha.formats.haproxy.parser import expand_words, join_words, split_words
from pytest_rmqha.formats.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.rewritten import file
from tests.support.static_checks import check_members

CHECKED = "check inter 2s fall 2 on-marked-down shutdown-sessions"
SOUND = f"""\
defaults
    mode tcp
    option redispatch
    timeout client 3h
    timeout server 3h
listen mq
    bind 192.0.2.6:5672
    tcp-check expect binary 01
    server a 192.0.2.1:5672 {CHECKED}
    server b 192.0.2.2:5672 {CHECKED}
"""


def describe_suspects(measure: str, text: str, environment: dict[str, str] | None = None) -> str:
    conf = file("keepalived.conf", "vrrp_instance a {\n  virtual_ipaddress { 192.0.2.6 }\n}\n")
    cfg = file("haproxy.cfg", text, "/etc/haproxy/haproxy.cfg")
    return suspects(measure, [MemberFiles([cfg, conf], "lb1", "192.0.2.3", environment)])


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (
            r'http-check send hdr Authorization "Basic \"x\" y" # z',
            ["http-check", "send", "hdr", "Authorization", 'Basic "x" y'],
        ),
        (r"option httpchk GET /\ HTTP/1.0", ["option", "httpchk", "GET", "/ HTTP/1.0"]),
        (r"http-request replace-path /ui/(.*)\.x /\1", ["http-request", "replace-path", r"/ui/(.*)\.x", r"/\1"]),
        (r"tcp-check send PING\r\n\x41", ["tcp-check", "send", "PING\r\nA"]),
        ("clitimeout 50000", ["timeout", "client", "50000"]),
        ("srvtimeout 50000", ["timeout", "server", "50000"]),
        ("redispatch", ["option", "redispatch"]),
        ("server redispatch 192.0.2.1:5672", ["server", "redispatch", "192.0.2.1:5672"]),
    ],
)
def test_words_are_parsed_as_haproxy_parses_them(line: str, words: list[str]) -> None:
    assert split_words(line) == words
    assert split_words(join_words(words)) == words


@pytest.mark.parametrize(
    ("value", "words"),
    [("check inter 2s", ["server", "a", "h:1", "check", "inter", "2s"]), (None, ["server", "a", "h:1", "${HOW[*]}"])],
)
def test_a_variable_may_be_several_words(value: str | None, words: list[str]) -> None:
    assert expand_words('server a h:1 "${HOW[*]}"', {"HOW": value} if value else {}) == words


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('stats auth "ops:${V}"', ["stats", "auth", "ops:x"]),
        ("stats auth ops:${V}", ["stats", "auth", "ops:${V}"]),
        ("stats auth 'ops:$V'", ["stats", "auth", "ops:$V"]),
        (r'stats auth "ops:\$V"', ["stats", "auth", "ops:$V"]),
        ("bind ${V}:5672 crt ${V}.pem", ["bind", "x:5672", "crt", "${V}.pem"]),
        ("server a '$V':5672 check addr $V", ["server", "a", "x:5672", "check", "addr", "x"]),
    ],
)
def test_a_variable_counts_in_double_quotes_and_in_addresses(line: str, words: list[str]) -> None:
    assert expand_words(line, {"V": "x"}) == words


@pytest.mark.parametrize(
    ("line", "is_reported"),
    [
        ("stats auth ops:${PASSWORD}", True),
        ("bind :5671 ssl crt ${CERTS-/etc/ssl}/mq.pem", True),
        ('stats auth "ops:${PASSWORD}"', False),
        ("bind ${VIP}:5672", False),
        ("acl api path_reg ^/api/(a$|b)$", False),
        ("mode tcp # was ${MODE}", False),
    ],
)
def test_unexpanded_variable_is_reported(line: str, is_reported: bool) -> None:
    cfg = file("haproxy.cfg", f"listen mq\n  {line}\n", "/etc/haproxy/haproxy.cfg")
    findings = [
        (finding.line, finding.text.partition(" is not expanded")[0])
        for finding in check_members({}, {"lb1": [cfg]}, {}, "3.10")
    ]
    assert findings == ([(2, "a variable outside double quotes")] if is_reported else [])


@pytest.mark.parametrize("quote", ["", '"', "'"])
def test_a_sound_line_is_not_suspect_however_it_is_quoted(quote: str) -> None:
    lines = [" ".join(f"{quote}{word}{quote}" for word in line.split()) for line in SOUND.splitlines()]

    for measure in RULES:
        if measure not in ("isolated broker", "second cluster"):  # these need a check of the management API
            assert "haproxy.cfg" not in describe_suspects(measure, "\n".join(lines))


def test_variables_in_an_address_are_expanded() -> None:
    text = SOUND.replace("192.0.2.6:5672", '"${VIP}:${PORT-5672}"')

    assert describe_suspects("connections served", text, {"VIP": "192.0.2.6"}) == ""
    assert (
        'haproxy.cfg:7: bind "${VIP}:${PORT-5672}" (clients of the VIP cannot reach this address'
        in describe_suspects("connections served", text, {"VIP": "192.0.2.3"})
    )


def test_timeouts_under_their_old_names_cut_idle_clients_too() -> None:
    old = SOUND.replace("timeout client 3h", "clitimeout 50000").replace("timeout server 3h", "srvtimeout 50000")
    cfg = file("haproxy.cfg", old.replace("option redispatch", "redispatch"), "/etc/haproxy/haproxy.cfg")

    assert find_idle_timeouts(cfg) == [(4, "client", 50.0), (5, "server", 50.0)]
    assert describe_suspects("idle client", cfg.text).startswith(
        "; see mine/haproxy.cfg:4: clitimeout 50000 (leaves too little time for an idle client's next heartbeat"
    )
    assert describe_suspects("sessions", cfg.text) == ""


def test_management_backend_of_the_same_frontend_is_not_judged_as_amqp() -> None:
    frontend = (
        "frontend all\n  bind :5672\n  bind :15672\n  use_backend ui if { dst_port 15672 }\n  default_backend mq\n"
    )
    ends = "backend mq\n  server a 192.0.2.1:5672 check\nbackend ui\n  server a 192.0.2.1:15672\n"

    assert "has no health check" not in describe_suspects("marked down", frontend + ends)
    assert "server a 192.0.2.1:5699 (this server has no health check)" in describe_suspects(
        "marked down", frontend + ends.replace("5672 check", "5699")
    )


def test_only_the_route_of_the_runs_clients_is_judged() -> None:
    """The clients prefer a route without TLS, and one service may have several ports."""
    server = "  server a 192.0.2.1:5672 check\n"
    tls = f"listen amqps\n  bind :5671 ssl crt /a.pem\n  balance source\n{server}"
    clear = f"frontend mq\n  bind :5672\n  default_backend mq\nbackend mq\n{server}"

    assert describe_suspects("connections spread", tls + clear) == ""
    assert "haproxy.cfg:3: balance source (can send all clients to one broker" in describe_suspects(
        "connections spread", tls
    )
    assert "haproxy.cfg:9: balance source (can send all clients to one broker" in describe_suspects(
        "connections spread", tls + clear.replace(server, f"  balance source\n{server}")
    )


def test_unused_backend_is_not_judged() -> None:
    frontend = "frontend mq\n  bind :5672\n  default_backend old\n"
    ends = "backend old\n  server a 192.0.2.1:5672 check\nbackend new\n  balance source\n  server a mq-new:5672\n"

    assert describe_suspects("connections spread", frontend + ends) == ""
    assert ": balance source (can send all clients to one broker" in describe_suspects(
        "connections spread", frontend.replace("old", "new") + ends
    )


@pytest.mark.parametrize(
    ("limit", "is_reported"), [("3h", True), ("0", True), ("30s", True), ("10s", False), ("5000", False)]
)
def test_connect_timeout_governs_the_wait_for_an_unreachable_broker(limit: str, is_reported: bool) -> None:
    text = SOUND.replace("timeout client", f"timeout connect {limit}\n    timeout client")

    for measure in ("connections served", "sessions", "stall"):
        assert (
            f"haproxy.cfg:4: timeout connect {limit} (a client waits this long for an unreachable broker"
            in describe_suspects(measure, text)
        ) is is_reported


@pytest.mark.parametrize(
    ("page", "is_reported"), [("mode tcp", False), ("mode http", True), ("mode http\n  stats auth a:b", False)]
)
def test_statistics_page_is_open_only_in_http_mode(page: str, is_reported: bool) -> None:
    text = f"defaults\n  mode tcp\n  stats uri /haproxy\nlisten mq\n  bind :5672\nlisten page\n  bind :80\n  {page}\n"
    assert (
        "stats uri /haproxy (the statistics page requires no login" in describe_suspects("open doors", text)
    ) is is_reported


@pytest.mark.parametrize(("check", "is_reported"), [("option httpchk GET /", False), ("option tcplog", True)])
def test_server_that_tracks_a_checked_server_counts_as_checked(check: str, is_reported: bool) -> None:
    pages = f"listen ui\n  bind :15672\n  {check}\n  server a 192.0.2.1:15672 check\n"
    text = f"{pages}listen mq\n  bind :5672\n  server a 192.0.2.1:5672 track ui/a\n"

    assert (
        "a check that only connects passes on a frozen broker" in describe_suspects("marked down", text)
    ) is is_reported


def test_old_frontends_state_their_address_in_the_heading() -> None:
    cfg = file("haproxy.cfg", "frontend mq *:5672\nlisten ui :15672\nfrontend a from b\n", "/etc/haproxy/haproxy.cfg")
    assert listens([cfg]).ports == {5672, 15672}


@pytest.mark.parametrize(
    ("measure", "default", "first", "second", "after", "line"),
    [
        (
            "marked down",
            "check",
            "",
            "no-check",
            "",
            "server b 192.0.2.2:5672 no-check (this server has no health check)",
        ),
        ("marked down", "", "check", "", "check", "server b 192.0.2.2:5672 (this server has no health check)"),
        ("marked down", "check", "", "", "", ""),
        ("connections spread", "weight 100", "weight 100", "", "", ""),
        (
            "connections spread",
            "weight 100",
            "",
            "weight 10",
            "",
            "server b 192.0.2.2:5672 weight 10 (this broker's share of the connections differs widely from the others'",
        ),
        (
            "connections spread",
            "weight 100",
            "weight 100",
            "weight 0",
            "",
            "server b 192.0.2.2:5672 weight 0 (this broker's share of the connections differs widely from the others'",
        ),
        (
            "sessions",
            "",
            CHECKED,
            "check",
            "",
            "server b 192.0.2.2:5672 check (clients stay connected to this server when it is DOWN)",
        ),
        ("sessions", CHECKED, "", "", "", ""),
    ],
)
def test_a_server_has_the_options_of_default_server_lines_before_it(
    measure: str, default: str, first: str, second: str, after: str, line: str
) -> None:
    servers = f"default-server inter 2s {default}\nserver a 192.0.2.1:5672 {first}\nserver b 192.0.2.2:5672 {second}\n"
    sound = "listen mq\nbind :5672\noption redispatch\ntcp-check expect binary 01\n"
    description = describe_suspects(measure, f"{sound}{servers}default-server inter 2s {after}\n".replace(" \n", "\n"))

    assert description.partition(": ")[2].startswith(line) if line else description == ""
