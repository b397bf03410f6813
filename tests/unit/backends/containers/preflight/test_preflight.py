"""Recorded output of the programs' own checks, and the static checks, yield findings with file and line."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.backends.containers.preflight.preflight import BALANCER, read, script
from pytest_rmqha.deployment.origin import read_topology_to_import
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS, ConfigFile
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, WARNING, Finding, format_findings, refuse
from pytest_rmqha.rules.engine.stack_check import check_importable
from pytest_rmqha.rules.preflight.checker_output import (
    parse_broker_output,
    parse_haproxy_output,
    parse_keepalived_output,
)
from pytest_rmqha.rules.preflight.image_files import check_file_limit, check_paths, check_shebangs, parse_shell_output
from tests.support.static_checks import check_members

MINE = Path("/mine")
PLACES = {**BROKER_TARGETS, **BALANCER_TARGETS}
ADDRESSES = {"lb1": "198.18.40.43", "lb2": "198.18.40.44"}


def file(name: str, text: str, folder: Path = MINE, target: str = "", mode: int = 0o644) -> ConfigFile:
    return ConfigFile(name, folder / name, target or PLACES[name], text.encode(), mode)


def summarise_findings(findings: list[Finding]) -> list[tuple[str, int, str]]:
    return [(Path(finding.file).name, finding.line, finding.severity) for finding in findings]


def test_output_of_haproxy_2_6_is_parsed() -> None:
    output = """\
[NOTICE]   (9788) : haproxy version is 2.6.12-1+deb12u4
[WARNING]  (9788) : config : missing timeouts for frontend 'x'.
[ALERT]    (9788) : config : parsing [/etc/haproxy/haproxy.cfg:3] : \
please use the 'bind' keyword for listening addresses.
[ALERT]    (9788) : config : [/etc/haproxy/haproxy.cfg:37] : 'server a/b' : could not resolve address 'nowhere'.
[ALERT]    (9788) : config : Error(s) found in configuration file : /etc/haproxy/haproxy.cfg
[ALERT]    (9788) : config : Fatal errors found in configuration.
"""
    findings = parse_haproxy_output(1, output)
    assert summarise_findings(findings) == [
        ("haproxy.cfg", 0, WARNING),
        ("haproxy.cfg", 3, ERROR),
        ("haproxy.cfg", 37, ERROR),
    ]
    assert findings[1].text == "please use the 'bind' keyword for listening addresses."
    assert findings[2].text == "'server a/b' : could not resolve address 'nowhere'."


def test_output_of_haproxy_2_2_and_a_silent_failure_are_parsed() -> None:
    output = (
        "[ALERT] 270/103500 (8) : parsing [/etc/haproxy/haproxy.cfg:12] : unknown keyword 'x' in 'defaults' section\n"
    )
    assert summarise_findings(parse_haproxy_output(1, output)) == [("haproxy.cfg", 12, ERROR)]
    assert parse_haproxy_output(0, "Configuration file is valid\n") == []
    assert summarise_findings(
        parse_haproxy_output(2, "Configuration file has no error but will not start (no listener) => exit(2).\n")
    ) == [("haproxy.cfg", 0, ERROR)]


KEEPALIVED = "(/etc/keepalived/keepalived.conf: Line 8) Truncating auth_pass to 8 characters\n"


@pytest.mark.parametrize(
    ("version", "code", "severity"),
    [
        ("Keepalived v2.1.5 (07/13,2020)", 3, ERROR),
        ("Keepalived v2.1.5 (07/13,2020)", 4, WARNING),
        ("Keepalived v2.1.5 (07/13,2020)", 5, WARNING),
        ("Keepalived v2.2.0 (12/28,2020)", 4, ERROR),
        ("Keepalived v2.2.4 (08/21,2021)", 6, WARNING),
        ("Keepalived v2.2.7 (01/16,2022)", 4, ERROR),
        ("Keepalived v2.2.7 (01/16,2022)", 5, WARNING),
        ("Keepalived v2.2.7 (01/16,2022)", 6, WARNING),
        ("Keepalived v2.3.3 (03/30,2025)", 4, ERROR),
        ("", 4, WARNING),
        ("", 1, ERROR),
    ],
)
def test_meaning_of_a_keepalived_exit_code_depends_on_the_version(version: str, code: int, severity: str) -> None:
    assert summarise_findings(parse_keepalived_output(code, KEEPALIVED, version)) == [("keepalived.conf", 8, severity)]
    assert summarise_findings(parse_keepalived_output(code, "", version)) == [("keepalived.conf", 0, severity)]


def test_missing_interface_is_an_error_whatever_keepalived_returns() -> None:
    output = (
        "(Line 22) WARNING - interface em1 for vrrp_instance a doesn't exist\n"
        "Non-existent interface specified in configuration\n"
    )
    findings = parse_keepalived_output(5, output, "Keepalived v2.2.7")
    assert summarise_findings(findings) == [("keepalived.conf", 22, WARNING), ("keepalived.conf", 0, ERROR)]
    assert findings[0].text.startswith("interface em1")


def test_keepalived_messages_count_even_with_exit_code_0() -> None:
    assert parse_keepalived_output(0, "", "Keepalived v2.2.7") == []
    assert summarise_findings(parse_keepalived_output(0, KEEPALIVED, "Keepalived v2.1.5")) == [
        ("keepalived.conf", 8, WARNING)
    ]


def test_key_rejected_by_the_broker_is_traced_to_its_line() -> None:
    conf = file("rabbitmq.conf", "# heartbeat = 1\nheartbeat = twenty\nlog.fiel = false\n")
    rows = [
        ["error", conf.target, "0", "Conf file attempted to set unknown variable: log.fiel"],
        ["error", conf.target, "0", "Error transforming datatype for: heartbeat"],
        ["error", conf.target, "0", '"twenty" cannot be converted to a(n) integer'],
        ["error", conf.target, "0", f"Syntax error in {conf.target} after line 2 column 1, parsing incomplete"],
        ["error", "/etc/rabbitmq/advanced.config", "2", "syntax error before: 2000"],
        ["torn"],
    ]
    assert [finding.line for finding in parse_broker_output(rows, [conf])] == [3, 2, 2, 2, 2]


def test_missing_path_and_unexecutable_script_are_reported() -> None:
    conf = file("keepalived.conf", 'script "/usr/local/bin/a.sh"\nnotify "/usr/local/bin/b.sh"\ninclude /etc/x.inc\n')
    states = {"/usr/local/bin/a.sh": "plain", "/usr/local/bin/b.sh": "absent", "/etc/x.inc": "plain"}
    findings = check_paths([conf], states)
    assert summarise_findings(findings) == [("keepalived.conf", 1, WARNING), ("keepalived.conf", 2, WARNING)]
    assert "not executable" in findings[0].text
    assert "neither the folder nor the image" in findings[1].text


def test_only_the_script_is_needed_and_not_the_files_among_its_arguments() -> None:
    lines = ['script "/usr/bin/mysqladmin --defaults-file=/etc/mysql/debian.cnf"', 'notify "/bin/sh /etc/notify.sh"']
    states = dict.fromkeys(["/usr/bin/mysqladmin", "/etc/mysql/debian.cnf", "/etc/notify.sh"], "absent")

    findings = check_paths([file("keepalived.conf", "\n".join(lines))], states)

    assert [finding.text.split()[0] for finding in findings] == ["/usr/bin/mysqladmin", "/etc/notify.sh"]


VRRP = """\
global_defs {{
    enable_script_security
    {user}
}}
vrrp_instance a {{
    virtual_router_id {vrid}
    advert_int {advert}
    authentication {{
        auth_type PASS
        auth_pass {secret}
    }}
    unicast_peer {{
        {peer}
    }}
    virtual_ipaddress {{ 198.18.40.46/24 dev eth0 }}
}}
"""
GOOD = {"user": "script_user root", "vrid": "9", "advert": "1", "secret": "abcdefgh1", "peer": "198.18.40.44"}


def vrrp(**others: str) -> ConfigFile:
    return file("keepalived.conf", VRRP.format(**{**GOOD, **others}))


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        ({}, {"vrid": "8"}, "virtual_router_id 9 here, 8 on lb2"),
        ({"advert": "2"}, {}, "advert_int 2 here, 1 on lb2"),
        ({}, {"secret": "zzz"}, "passwords differ"),
        ({"peer": "198.18.40.99"}, {}, "unicast_peer of a does not list 198.18.40.44 (lb2)"),
        ({}, {"user": ""}, "without script_user"),
    ],
)
def test_mismatches_between_balancers_are_reported(first: dict[str, str], second: dict[str, str], message: str) -> None:
    balancers = {"lb1": [vrrp(**first)], "lb2": [vrrp(**{"peer": "198.18.40.43", **second})]}
    findings = check_members({}, balancers, ADDRESSES, "3.10")
    assert len(findings) == 1
    assert message in findings[0].text
    assert (findings[0].severity, GOOD["secret"] in findings[0].text) == (WARNING, False)


def test_only_eight_characters_of_vrrp_passwords_are_compared() -> None:
    balancers = {"lb1": [vrrp()], "lb2": [vrrp(peer="198.18.40.43", secret="abcdefgh2")]}
    assert check_members({}, balancers, ADDRESSES, "3.10") == []


def test_included_files_are_checked() -> None:
    def side(secret: str, peer: str) -> list[ConfigFile]:
        text = VRRP.format(**{**GOOD, "peer": peer}).replace("auth_pass abcdefgh1", "include /etc/keepalived/p.inc")
        included = file("p.inc", f"auth_pass {secret}\n", target="/etc/keepalived/p.inc")
        return [file("keepalived.conf", text), included]

    findings = check_members(
        {}, {"lb1": side("x", "198.18.40.44"), "lb2": side("y", "198.18.40.43")}, ADDRESSES, "3.10"
    )
    assert ["the passwords differ (auth_pass; instances" in str(finding) for finding in findings] == [True]


@pytest.mark.parametrize(
    ("heartbeat", "haproxy", "findings"),
    [
        ("20", "defaults\n timeout client 3m\n timeout server 3m\n", []),
        ("60", "defaults\n timeout client 1m\n timeout server 3h\n", [("haproxy.cfg", 2, WARNING)]),
        ("60", "frontend page\n mode http\n timeout client 5s\n", []),
        ("0", "defaults\n timeout client 1m\n", [("rabbitmq.conf", 1, WARNING)]),
        ("twenty", "defaults\n timeout client 1s\n", []),
        ("²", "defaults\n timeout client 1s\n", []),
    ],
)
def test_heartbeat_is_checked_against_the_timeouts(heartbeat: str, haproxy: str, findings: list[Any]) -> None:
    brokers = {"rmq1": [file("rabbitmq.conf", f"heartbeat = {heartbeat}\n")]}
    assert (
        summarise_findings(check_members(brokers, {"lb1": [file("haproxy.cfg", haproxy)]}, ADDRESSES, "3.10"))
        == findings
    )


LOADS = "load_definitions = /etc/rabbitmq/definitions.json\n"


def definitions(text: str, line: str = "3.13") -> list[Finding]:
    brokers = {"rmq1": [file("rabbitmq.conf", LOADS), file("definitions.json", text)]}
    return check_members(brokers, {}, {}, line)


def queue(name: str, vhost: str) -> dict[str, Any]:
    return {"name": name, "vhost": vhost, "durable": True, "auto_delete": False, "arguments": {}}


def policy(pattern: str, vhost: str, **definition: object) -> dict[str, Any]:
    return {"name": "p", "vhost": vhost, "pattern": pattern, "definition": definition}


@pytest.mark.parametrize(
    ("text", "line", "severity", "words"),
    [
        ('{"vhosts": [\n {"name": "a"}\n ,]}', 3, ERROR, "invalid JSON"),
        ("[]", 0, ERROR, "expected a JSON object"),
        ('{"queues": {"a": 1}}', 0, ERROR, "queues: expected a list of objects"),
        (
            '{"queues": [{"name": "a", "vhost": "/"}], "bindings": [{"vhost": "/"}]}',
            1,
            WARNING,
            "bindings: an entry lacks source",
        ),
        ('{"permissions": [{"user": "a", "vhost": "/"}]}', 1, ERROR, "permissions: a lacks configure, write, read"),
    ],
)
def test_definitions_that_cannot_be_imported_are_reported(text: str, line: int, severity: str, words: str) -> None:
    (finding,) = definitions(text)
    assert (finding.line, finding.severity) == (line, severity)
    assert words in finding.text


def test_definitions_imported_after_boot_are_checked_in_advance(tmp_path: Path) -> None:
    file = tmp_path / "topology.json"
    assert read_topology_to_import([tmp_path], None, []) is None
    file.symlink_to(tmp_path / "nowhere")
    assert read_topology_to_import([tmp_path], None, []) is None
    file.unlink()

    def output(content: bytes) -> list[Finding]:
        file.write_bytes(content)
        imported = read_topology_to_import([tmp_path], None, [])
        assert imported is not None
        return check_importable(imported)

    (broken,) = output(b'{"queues": [\n {"name": "a",,}]}')
    assert (broken.file, broken.line, broken.severity) == (str(file), 2, ERROR)
    assert "invalid JSON" in broken.text
    (marked,) = output(json.dumps({"queues": []}).encode("utf-16"))
    assert (marked.line, marked.severity) == (1, ERROR)
    assert "encoded in UTF-16" in marked.text
    assert output(b'{"queues": []}') == []


SCRIPTS = {
    "/etc/keepalived/dash.sh": "#!/bin/sh\nif true\n echo a\n",
    "/etc/keepalived/bash.sh": "#!/usr/bin/env bash\nfor a in 1; do\n fi\ndone\n",
    "/etc/keepalived/good.sh": "#!/bin/sh -e\necho ok\n",
    "/etc/keepalived/other.py": "#!/usr/bin/python3\nif if\n",
}


def test_shell_errors_in_scripts_are_reported() -> None:
    output = (
        '/etc/keepalived/dash.sh: 4: Syntax error: end of file unexpected (expecting "then")\n'
        "/etc/keepalived/bash.sh: line 3: syntax error near unexpected token `fi'\n"
        "/etc/keepalived/bash.sh: line 3: ` fi'\n"
    )
    assert sorted((finding.file, finding.line, finding.text) for finding in parse_shell_output(output)) == [
        ("/etc/keepalived/bash.sh", 3, "syntax error near unexpected token `fi'"),
        ("/etc/keepalived/dash.sh", 4, 'Syntax error: end of file unexpected (expecting "then")'),
    ]
    assert parse_shell_output("") == []
    (unchecked,) = parse_shell_output("sh: 1: bash: not found\nsh: 1: bash: not found\n")
    assert (unchecked.severity, unchecked.text) == (UNCHECKED, "the image has no bash")


@pytest.mark.parametrize(
    ("open_file_limit", "directives", "findings"),
    [
        ("20000", "global\n  maxconn 20000\n", [("haproxy.cfg", 2, ERROR)]),
        ("20000", "global\n  maxconn 8000\nfrontend a\n  maxconn 90000\n", []),
        ("unlimited", "global\n  maxconn 20000\n", []),
        ("1024", "global\n  log x\n\n# maxconn\ndefaults\n  maxconn 90000\n", []),
    ],
)
def test_connection_limit_above_the_open_file_limit_is_reported(
    open_file_limit: str, directives: str, findings: list[Any]
) -> None:
    actual = check_file_limit(open_file_limit, [file("haproxy.cfg", directives)])
    assert summarise_findings(actual) == findings
    assert not actual or "needs about 40100 open files, but the container allows 20000" in actual[0].text


def test_shebang_with_a_windows_line_ending_is_reported() -> None:
    files = [
        file("notify.sh", "#!/bin/sh\r\necho\r\n", target="/etc/keepalived/notify.sh"),
        file("check_haproxy.sh", "#!/bin/sh\necho\r\n", target="/etc/keepalived/check_haproxy.sh"),
    ]
    assert [(finding.file, finding.line) for finding in check_shebangs(files)] == [("/mine/notify.sh", 1)]


def test_each_script_is_read_by_the_shell_that_it_names(tmp_path: Path) -> None:
    """The container's script runs here unchanged, on temporary paths."""
    for path, text in SCRIPTS.items():
        (tmp_path / Path(path).name).write_text(text)
    files = [
        ConfigFile(Path(path).name, MINE / path, str(tmp_path / Path(path).name), text.encode(), 0o755)
        for path, text in SCRIPTS.items()
    ]
    text = script("balancer", files).partition(BALANCER)[0].replace("/etc/hosts", "/dev/null")

    result = subprocess.run(
        ["sh", "-c", text], capture_output=True, text=True, timeout=20, env={**os.environ, "RMQHA_HOSTS": ""}
    )

    assert [
        (Path(finding.file).name, finding.line)
        for finding in read("balancer", "lb1", result.stdout, files)
        if finding.source == "sh -n"
    ] == [
        ("bash.sh", 3),
        ("dash.sh", 4),
    ]


def test_policy_that_matches_no_queue_is_reported() -> None:
    body = {
        "queues": [queue("ha.x", "app")],
        "policies": [policy("^ha", "/"), policy("^z", "app")],
    }
    findings = definitions(json.dumps(body))
    assert [("it would match in vhost app" in finding.text) for finding in findings] == [True, False]
    assert "matches no queue defined in vhost app" in findings[1].text


def test_policy_in_a_vhost_without_queues_is_not_reported() -> None:
    mirrored = [policy("^ha", "app"), policy("^ha", "new")]

    assert definitions(json.dumps({"queues": [queue("ha.x", "app")], "policies": mirrored})) == []


@pytest.mark.parametrize("pattern", ["^[[:alpha:]]+$", r"^\R?ha", "^(?<a"])
def test_pattern_that_python_interprets_differently_is_not_checked(pattern: str) -> None:
    assert definitions(json.dumps({"queues": [queue("ha", "/")], "policies": [policy(pattern, "/")]})) == []


def test_mirroring_policy_on_rabbitmq_4_is_reported() -> None:
    body = json.dumps({"policies": [policy(".*", "/", **{"ha-mode": "all"})]})
    assert definitions(body, "3.13") == []
    assert [
        "sets ha-mode, but mirroring was removed in 4.0" in finding.text for finding in definitions(body, "4.0")
    ] == [True]


def test_errors_end_the_session_and_list_all_findings() -> None:
    warning, error = Finding("a", 1, WARNING, "w"), Finding("b", 2, ERROR, "e", "haproxy -c")
    refuse([warning])
    with pytest.raises(
        UserInputError, match=r"1 error before anything was started:\n  b:2: error: e .*\n  a:1: warning"
    ):
        refuse([warning, error])
    assert format_findings([warning, error, warning], most=1) == ["b:2: error: e [haproxy -c]", "and 1 more"]


@pytest.mark.parametrize(
    ("stated", "severity"),
    [("no strict-limits", WARNING), ("# no strict-limits", ERROR), ("no strict-limits\n strict-limits", ERROR)],
)
def test_without_strict_limits_haproxy_starts_with_too_few_files(stated, severity):
    (finding,) = check_file_limit("20000", [file("haproxy.cfg", f"global\n maxconn 20000\n {stated}\n")])

    assert (finding.line, finding.severity) == (2, severity)


def test_a_refused_translation_is_traced_to_the_key_that_it_translates():
    text = "Translation for 'rabbit.classic_queue_default_version' found invalid configuration: no longer supported"
    conf = file("rabbitmq.conf", "heartbeat = 20\nclassic_queue.default_version = 1\n")

    assert [finding.line for finding in parse_broker_output([(ERROR, conf.target, "0", text)], [conf])] == [2]


def test_warning_of_haproxy_about_the_machines_cpus_is_dropped() -> None:
    output = """\
[WARNING]  (8) : config : This configuration binds 4 threads to a total of 2 CPUs via cpu-map directives.
[WARNING]  (8) : config : missing timeouts for frontend 'x'.
"""
    assert [finding.text for finding in parse_haproxy_output(0, output)] == ["missing timeouts for frontend 'x'."]
