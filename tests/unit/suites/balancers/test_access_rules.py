"""An access rule that keeps the test client from the management API is no failure of the stack."""

from pathlib import Path

import pytest

from pytest_rmqha.errors import ConnectionClosed, PortRefused, RequestTimeout, UnexpectedResponse
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.routes import find_refusals
from pytest_rmqha.probes.ports import logins
from tests.support.inputs.balancer_copies import load_servers
from tests.support.inputs.unset_variables import with_backend
from tests.support.stages import make_stage, stub

ONLY_ADMINISTRATORS = "http-request deny unless { src 198.18.8.0/24 }"
GUARDED_BACKEND = f"backend guarded\n{ONLY_ADMINISTRATORS}"
IF_TEST_CLIENT = "if { src 198.18.5.0/24 }"
UNLESS_HOST = "unless { hdr(host) mq.example }"
FORBIDDEN = UnexpectedResponse("Forbidden", 403)
FOUND = UnexpectedResponse("Found", 302)
UNAVAILABLE = UnexpectedResponse("Service Unavailable", 503)
UNAUTHORISED = UnexpectedResponse("Unauthorized", 401)
CLOSED = ConnectionClosed("the connection failed")
SILENT = RequestTimeout("no response in time")


@pytest.mark.parametrize(
    ("port", "line", "answers", "is_kept_out"),
    [
        (15672, ONLY_ADMINISTRATORS, FORBIDDEN, True),
        (15672, ONLY_ADMINISTRATORS, [FORBIDDEN, "prod"], False),
        (15672, ONLY_ADMINISTRATORS, UNAVAILABLE, False),
        (15672, "balance source", FORBIDDEN, False),
        (15672, "http-request deny unless { src 198.18.5.0/24 }", FORBIDDEN, False),
        (15672, "tcp-request connection reject if { src 198.19.0.9 }", CLOSED, False),
        (15672, "http-request deny if { path_beg /api/definitions }", FORBIDDEN, False),
        (15672, "http-request deny if { path_beg /api } !{ src 198.18.8.0/24 }", FORBIDDEN, True),
        (15672, "http-request deny unless { path_beg /api }", FORBIDDEN, False),
        (15672, "http-request deny unless { hdr(host) mq.example }", FORBIDDEN, True),
        (15672, "http-request deny if METH_DELETE", FORBIDDEN, False),
        (15672, f"http-request allow {IF_TEST_CLIENT}\nhttp-request deny", FORBIDDEN, False),
        (15672, f"http-request deny\nhttp-request allow {IF_TEST_CLIENT}", FORBIDDEN, True),
        (15672, f"tcp-request connection accept {IF_TEST_CLIENT}\ntcp-request connection reject", CLOSED, False),
        (15672, f"tcp-request connection accept {IF_TEST_CLIENT}\nhttp-request deny", FORBIDDEN, True),
        (15672, f"use_backend guarded if {{ path_beg /stats }}\n{GUARDED_BACKEND}", FORBIDDEN, False),
        (15672, f"use_backend guarded if {{ path_beg /api }}\n{GUARDED_BACKEND}", FORBIDDEN, True),
        (15672, "bind :5671\ntcp-request connection reject unless { src 198.19.0.0/16 }", CLOSED, False),
        (15672, f"http-request deny {UNLESS_HOST}", SILENT, False),
        (15672, f"http-request deny {UNLESS_HOST}", CLOSED, False),
        (15672, f"http-request deny {UNLESS_HOST}", UNAUTHORISED, False),
        (15672, f"http-request deny deny_status 404 {UNLESS_HOST}", UnexpectedResponse("Not Found", 404), True),
        (15672, f"http-request deny deny_status 404 {UNLESS_HOST}", FORBIDDEN, False),
        (15672, f"http-request deny deny_status 503 {UNLESS_HOST}", UNAVAILABLE, False),
        (15672, f"{ONLY_ADMINISTRATORS}\nerrorloc 403 /denied", FOUND, True),
        (15672, f"{ONLY_ADMINISTRATORS}\nerrorloc302 403 /denied", FOUND, True),
        (15672, f"{ONLY_ADMINISTRATORS}\nerrorloc303 403 /denied", UnexpectedResponse("See Other", 303), True),
        (15672, f"{ONLY_ADMINISTRATORS}\nerrorloc 503 /sorry", FOUND, False),
        (15672, "errorloc 403 /denied", FOUND, False),
        (15672, f"errorloc 403 /denied\ndefault_backend guarded\n{GUARDED_BACKEND}", FOUND, True),
        (15672, f"http-request auth {UNLESS_HOST}", UNAUTHORISED, True),
        (15672, f"http-request tarpit {UNLESS_HOST}", SILENT, True),
        (15672, f"redirect scheme https code 301 {UNLESS_HOST}", UnexpectedResponse("Moved Permanently", 301), True),
        (15672, "tcp-request connection reject", CLOSED, True),
        (15672, "tcp-request connection reject", SILENT, False),
        (15672, "tcp-request connection reject", PortRefused("connection refused"), False),
        (15672, "tcp-request connection silent-drop", SILENT, True),
        (15672, "tcp-request connection silent-drop", CLOSED, True),
        (15672, "http-request return string private", UnexpectedResponse("not JSON", 200), True),
        (15672, "http-request auth if { path_beg -i /stats }", UNAUTHORISED, False),
        (15672, "http-request auth if { path_beg -i /API }", UNAUTHORISED, True),
        (15672, "http-request auth if { url_beg /stats }", UNAUTHORISED, False),
        (15672, "http-request reject if { path_end .php }", CLOSED, False),
        (15672, "tcp-request content reject if { req.ssl_sni -i old.example }", CLOSED, False),
        (15672, "tcp-request content reject unless { req.ssl_sni -i mq.example }", CLOSED, True),
        (8080, ONLY_ADMINISTRATORS, FORBIDDEN, False),
    ],
)
def test_failed_login_is_excused_only_by_a_rule_of_its_port(tmp_path, port, line, answers, is_kept_out):
    files = load_servers(tmp_path, with_backend("management", port, line))
    stage = make_stage(config_files=files.members)
    stage.stack.topology = files.topology
    stub(stage, "name_through_the_vip", side_effect=answers)

    assert logins.is_kept_out(stage) is is_kept_out


@pytest.mark.parametrize(("line", "status"), [("errorloc 403 /denied", 302), ("errorfile 403 /etc/hidden.http", 404)])
def test_defaults_can_replace_the_answer_of_a_refusal(line, status):
    text = f"defaults\n mode http\n {line}\nlisten management\n bind :15672\n http-request deny\n server a a:15672\n"
    files = [
        ConfigFile("haproxy.cfg", Path("haproxy.cfg"), "/etc/haproxy/haproxy.cfg", text.encode(), 0o644),
        ConfigFile("hidden.http", Path("hidden.http"), "/etc/hidden.http", b"HTTP/1.0 404 Not Found\r\n\r\n", 0o644),
    ]

    assert status in find_refusals(files, {}, ClientTraits(port=15672), ())
