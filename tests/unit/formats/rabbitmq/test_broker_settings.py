"""The effective settings of a broker across all its files, and the line that sets each."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.deployment.files.folder import load_members
from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.deployment.origin import find_imported_definitions, loaded_definitions
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles, get_member
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.distribution import find_distribution_port
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.findings.finding import UNCHECKED, WARNING
from pytest_rmqha.model.topology import BrokerSpec, Topology
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.inputs.file_variants import ENCODINGS, QUICK, reformatted, separators
from tests.support.static_checks import check_members


def file(target: str, text: str | bytes) -> ConfigFile:
    """Return a file whose ``target`` is relative to /etc/rabbitmq."""
    content = text if isinstance(text, bytes) else text.encode()
    return ConfigFile(
        Path(target).name, Path("/mine") / target, f"/etc/rabbitmq/{target}", content, 0o644, folder=Path("/mine")
    )


def places(*files: ConfigFile) -> dict[str, tuple[str, str, int]]:
    values = read_settings(files).values
    return {key: (setting.value, setting.file.name, setting.line) for key, setting in values.items()}


def test_later_file_overrides_only_the_settings_that_it_has() -> None:
    main = file("rabbitmq.conf", "heartbeat = 20\ncluster_name = a\nlisteners.tcp.default = 5672\n")
    late = file("conf.d/20.conf", "heartbeat = 0\n")
    early = file("conf.d/10-x.conf", "\nheartbeat = 5\ncluster_name = b\n")

    assert places(late, main, early) == {
        "listeners.tcp.default": ("5672", "rabbitmq.conf", 3),
        "cluster_name": ("b", "10-x.conf", 3),
        "heartbeat": ("0", "20.conf", 1),
    }
    assert places(early) == {"heartbeat": ("5", "10-x.conf", 2), "cluster_name": ("b", "10-x.conf", 3)}


def test_an_included_file_counts_where_it_is_included() -> None:
    main = file("rabbitmq.conf", "heartbeat = 1\ncluster_name = a\ninclude more/*.conf # b\nheartbeat = 2\n")
    included = file("more/x.conf", "heartbeat = 3\ncluster_name = c\ninclude x.conf\n")

    assert places(main, included) == {"cluster_name": ("c", "x.conf", 2), "heartbeat": ("2", "rabbitmq.conf", 4)}
    assert [reason for _, _, reason in read_settings([main, included]).unparsed] == [
        "includes are nested more than 10 levels deep"
    ]


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ('SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10"', {"net_ticktime": "10"}),
        ("export RABBITMQ_SERVER_ERL_ARGS='+P 1048576 -kernel net_ticktime 10 +K true'", {"net_ticktime": "10"}),
        ('SERVER_ADDITIONAL_ERL_ARGS="-rabbit heartbeat 20 channel_max 9"', {"heartbeat": "20", "channel_max": "9"}),
        ('SERVER_ADDITIONAL_ERL_ARGS="-rabbit tcp_listeners [5673]"', {"listeners.tcp.1": "5673"}),
        ("SERVER_ERL_ARGS='-rabbitmq_management path_prefix \"/mq\"'", {"management.path_prefix": "/mq"}),
        (
            r'SERVER_ERL_ARGS="-rabbit tcp_listeners [{\"::\",5673}] heartbeat 9"',
            {"listeners.tcp.1": ":::5673", "heartbeat": "9"},
        ),
        ('# SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10"', {}),
        ('CTL_ERL_ARGS="-kernel net_ticktime 10"', {}),
        ('SERVER_ERL_ARGS="+P 9999 \\\n  -kernel net_ticktime \\\n  10"', {"net_ticktime": "10"}),
        ('SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime $TICKS -proto_dist inet6_tcp"', {}),
    ],
)
def test_erlang_arguments_apply_unless_a_file_overrides_them(line: str, values: dict[str, str]) -> None:
    environment = file("rabbitmq-env.conf", f"NODENAME=rabbit\n{line}\n")
    assert places(environment) == {key: (value, "rabbitmq-env.conf", 2) for key, value in values.items()}

    conf, terms = file("rabbitmq.conf", "heartbeat = 5\n"), file("advanced.config", "[{kernel, [{net_ticktime, 8}]}].")
    actual = places(environment, conf, terms)
    assert (actual["heartbeat"][0], actual["net_ticktime"][0]) == ("5", "8")


def test_tick_time_in_erlang_arguments_is_not_reported_as_missing() -> None:
    env_file = file("rabbitmq-env.conf", 'SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 99"\n')
    reported = suspects("partition", [[file("rabbitmq.conf", "heartbeat = 5\n"), env_file]])

    assert "net_ticktime is not set" not in reported
    assert (
        'rabbitmq-env.conf:1: SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 99" '
        "(a silent partition is detected after up to 1.25 times this many seconds" in reported
    )


def test_value_may_span_lines() -> None:
    assert places(file("rabbitmq.conf", "a = '''\nx = 1\ny'''\nb = 2\n")) == {
        "a": ("x = 1\ny", "rabbitmq.conf", 1),
        "b": ("2", "rabbitmq.conf", 4),
    }


def test_value_from_a_separate_file_is_read_and_not_shown() -> None:
    conf = file("rabbitmq.conf", "default_pass = $(<secrets/pass)\ndefault_user = $(</run/x)\n")
    files = [conf, file("secrets/pass", "hunter2x\n")]

    assert places(*files)["default_pass"] == ("hunter2x", "rabbitmq.conf", 1)
    assert [(n, reason) for _, n, reason in read_settings(files).unparsed] == [
        (2, "the value is read from /run/x, which is not in the folder")
    ]
    assert "hunter2x" not in suspects("open doors", [files])
    assert "hunter2x" in extract_secrets(files)


def test_a_value_may_be_a_variable_or_another_setting() -> None:
    conf = file(
        "rabbitmq.conf",
        "heartbeat = $(BEAT)\ncluster_name = $( STAGE )-$(heartbeat)\na = $(b)\nb = $(a)\nc = $(NONE)\n",
    )
    settings = read_settings(MemberFiles([conf], environment={"BEAT": "20", "STAGE": "prod", "heartbeat": "1"}))

    assert {key: setting.value for key, setting in settings.values.items()} == {
        "heartbeat": "20",
        "cluster_name": "prod-20",
        "a": "$(a)",
        "b": "$(b)",
        "c": "$(NONE)",
    }
    assert (conf, 5, "the value uses the variable NONE, which the Compose file does not set") in settings.unparsed


def test_none_disables_the_listeners_of_another_file() -> None:
    usual = file("rabbitmq.conf", "listeners.tcp.default = 5672\nlisteners.ssl.default = 5671\n")

    assert amqp_ports([[usual, file("conf.d/tls.conf", "listeners.tcp = none\n")]]) == (5671,)


def test_password_in_erlang_terms_may_span_lines() -> None:
    assert "hunter2x" in extract_secrets([file("advanced.config", '[{rabbit, [{default_pass,\n  <<"hunter2x">>}]}].')])


CLASSIC = """%% as of 3.6
[{kernel, [{net_ticktime, 120}, {inet_dist_listen_min, 9100}]},
 {rabbit, [
   {tcp_listeners, [5672, {"127.0.0.1", 5673}]},
   {ssl_listeners, []},
   {cluster_nodes, {['rabbit@rmq1', 'rabbit@rmq2'], ram}},
   {cluster_partition_handling, {pause_if_all_down, ['rabbit@rmq1'], autoheal}},
   {cluster_formation, [{peer_discovery_backend, rabbit_peer_discovery_dns}]},
   {vm_memory_high_watermark, {absolute, "1GB"}},
   {disk_free_limit, 50000000},
   {default_pass, <<"hunter2x">>}, {loopback_users, []},
   {heartbeat, 0}]},
 {rabbitmq_management, [
   {listener, [{port, 15672}, {ssl, false}]},
   {load_definitions, "/etc/rabbitmq/definitions.json"}]}].
"""


def test_classic_settings_are_mapped_to_the_new_keys() -> None:
    assert {key: (value, line) for key, (value, _, line) in places(file("rabbitmq.config", CLASSIC)).items()} == {
        "net_ticktime": ("120", 2),
        "distribution.listener.port_range.min": ("9100", 2),
        "listeners.tcp.1": ("5672", 4),
        "listeners.tcp.2": ("127.0.0.1:5673", 4),
        "listeners.ssl": ("none", 5),
        "cluster_formation.classic_config.nodes.1": ("rabbit@rmq1", 6),
        "cluster_formation.classic_config.nodes.2": ("rabbit@rmq2", 6),
        "cluster_partition_handling": ("pause_if_all_down", 7),
        "cluster_partition_handling.pause_if_all_down.nodes.1": ("rabbit@rmq1", 7),
        "cluster_partition_handling.pause_if_all_down.recover": ("autoheal", 7),
        "cluster_formation.peer_discovery_backend": ("dns", 8),
        "vm_memory_high_watermark.absolute": ("1GB", 9),
        "disk_free_limit.absolute": ("50000000", 10),
        "default_pass": ("hunter2x", 11),
        "loopback_users": ("none", 11),
        "heartbeat": ("0", 12),
        "management.listener.port": ("15672", 14),
        "management.listener.ssl": ("false", 14),
        "management.load_definitions": ("/etc/rabbitmq/definitions.json", 15),
    }


def test_setting_lookups_include_the_classic_file() -> None:
    files = [file("rabbitmq.config", CLASSIC), file("definitions.json", "{}"), file("rabbitmq.conf", "heartbeat = 20")]

    assert loaded_definitions(files) == files[1]
    assert (
        "rabbitmq.config:12: {heartbeat, 0}]}, "
        "(a dead client is noticed after two to three heartbeats, and never with 0"
        in suspects("silent client", [files])
    )
    assert "rabbitmq.config:7: {cluster_partition_handling" in suspects("partition", [files])
    assert '{default_pass, <<"***' in suspects("open doors", [files])
    assert "hunter2x" not in suspects("open doors", [files])
    assert find_distribution_port(files) == 9100

    messages = {
        (Path(finding.file).name, finding.line): finding.text
        for finding in check_members({"rmq1": files}, {}, {}, "3.10")
    }
    assert messages["rabbitmq.config", 12] == "heartbeat is 0, so dead connections are not detected"
    assert messages["rabbitmq.conf", 0] == "RabbitMQ ignores this file because rabbitmq.config exists"


def test_each_file_of_a_folder_of_definitions_is_imported() -> None:
    conf = file("rabbitmq.conf", "load_definitions = /etc/rabbitmq/defs/\n")
    policy = '{"policies": [{"name": "p", "vhost": "/", "pattern": "^%s", "definition": {"ha-mode": "all"}}]}'
    files = [file("defs/2.json", policy % "b"), file("defs/1", policy % "a"), conf, file("other/1.json", "{}")]
    queue = file("defs/3.json", '{"queues": [{"name": "a", "vhost": "/", "durable": true, "auto_delete": false}]}')

    assert find_imported_definitions(files) == [files[1], files[0]]
    assert all(name in suspects("replicas", [files]) for name in ("defs/1:1: ", "defs/2.json:1: "))
    assert [Path(finding.file).name for finding in check_members({"rmq1": [*files, queue]}, {}, {}, "3.10")] == [
        "2.json"
    ]


def test_advanced_config_replaces_a_whole_variable() -> None:
    conf = file("rabbitmq.conf", "listeners.tcp.a = 1\nlisteners.tcp.b = 2\nlisteners.ssl.a = 3\nheartbeat = 20\n")
    advanced = file("advanced.config", "[{rabbit, [{tcp_listeners, [5672]}]}, {rabbit, [{heartbeat, 5}]}].")

    assert places(conf, advanced) == {
        "listeners.ssl.a": ("3", "rabbitmq.conf", 3),
        "listeners.tcp.1": ("5672", "advanced.config", 1),
        "heartbeat": ("5", "advanced.config", 1),
    }


@pytest.mark.parametrize(
    ("text", "line", "reason"),
    [
        ("[{rabbit,\n [{heartbeat 0}]}].", 2, "could not be parsed: expected a comma or } before a number"),
        (
            "[{rabbit, []}].\n[].",
            2,
            "could not be parsed: expected one list of applications, each with a list of settings",
        ),
        ("[{rabbit, [heartbeat]}].", 1, "could not be parsed: expected one list of applications"),
        ("", 1, "could not be parsed: expected one list of applications"),
    ],
)
def test_unparsable_terms_are_reported(text: str, line: int, reason: str) -> None:
    findings = check_members({"rmq1": [file("advanced.config", text)]}, {}, {}, "3.10")
    (reported,) = [finding for finding in findings if finding.rule != "rabbitmq.invalid-terms"]

    assert (reported.file, reported.line, reported.severity) == ("/mine/advanced.config", line, UNCHECKED)
    assert reported.text.startswith(reason)


def test_only_the_setting_is_quoted_from_a_long_line() -> None:
    terms = f'[{{rabbit, [{{heartbeat, 0}}, {{x, "{"y" * 200}"}}]}}].'

    assert suspects("silent client", [[file("advanced.config", terms)]]).startswith(
        "; see advanced.config:1: heartbeat = 0 "
        "(a dead client is noticed after two to three heartbeats, and never with 0"
    )


LINES = ("cluster_name = a b", "heartbeat = 0", "load_definitions = /d.json", "heartbeat = 20")


@pytest.mark.slow
@QUICK
@given(st.data(), st.integers(0, 4), ENCODINGS)
def test_location_and_formatting_of_settings_change_nothing(data: st.DataObject, cut: int, encoding: str) -> None:
    halves = [data.draw(reformatted(lines, "##")) for lines in (LINES[:cut], LINES[cut:])]
    names = data.draw(st.sampled_from((("rabbitmq.conf", "conf.d/a.conf"), ("conf.d/1.conf", "conf.d/10.conf"))))
    files = [file(name, text.encode(encoding)) for name, text in zip(names, halves, strict=True)]

    assert {key: " ".join(value.split()) for key, (value, _, _) in places(*files).items()} == {
        "cluster_name": "a b",
        "load_definitions": "/d.json",
        "heartbeat": "20",
    }


@QUICK
@given(st.data(), ENCODINGS)
def test_formatting_of_the_classic_file_changes_nothing(data: st.DataObject, encoding: str) -> None:
    tokens = [
        "[",
        "{",
        "rabbit",
        ",",
        "[",
        "{",
        "heartbeat",
        ",",
        "0",
        "}",
        ",",
        "{",
        "tcp_listeners",
        ",",
        "[",
        "5672",
        "]",
        "}",
        "]",
        "}",
        "]",
        ".",
    ]
    gaps = itertools.cycle(data.draw(st.lists(separators("%"), min_size=1, max_size=4)))
    text = "".join(gap + token for gap, token in zip(gaps, tokens, strict=False))

    values = places(file("rabbitmq.config", f"{text}\n".encode(encoding)))
    assert {key: value for key, (value, _, _) in values.items()} == {"heartbeat": "0", "listeners.tcp.1": "5672"}


def test_unsupported_byte_order_mark_is_reported_for_each_file() -> None:
    findings = check_members({"rmq1": [file("conf.d/a.conf", "\ufeffheartbeat = 20\n")]}, {}, {}, "3.10")

    assert [(Path(finding.file).name, finding.line, finding.severity) for finding in findings] == [
        ("a.conf", 1, WARNING)
    ]


@pytest.mark.parametrize(
    ("line", "location"),
    [
        ("CONFIG_FILE=/etc/rabbitmq/cluster", "/etc/rabbitmq/cluster"),
        ('export RABBITMQ_CONFIG_FILES="/opt/mq/conf.d"', "/opt/mq/conf.d"),
        ("ADVANCED_CONFIG_FILE=/etc/rabbitmq/advanced.config.new", "/etc/rabbitmq/advanced.config.new"),
        ("CONFIG_FILE=/etc/rabbitmq/rabbitmq", ""),
        ("CONFIG_FILE='/etc/rabbitmq/rabbitmq.conf'", ""),
        ("RABBITMQ_CONFIG_FILES=/etc/rabbitmq/conf.d/*.conf", ""),
        ("# CONFIG_FILE=/opt/a.conf", ""),
    ],
)
def test_settings_relocated_by_the_environment_are_reported_as_unchecked(line: str, location: str) -> None:
    findings = check_members({"rmq1": [file("rabbitmq-env.conf", line)]}, {}, {}, "3.10")

    assert [(reported.severity, reported.text.split(" are not checked")[0]) for reported in findings] == (
        [(UNCHECKED, f"the settings in {location}")] if location else []
    )


def test_settings_relocated_by_a_sourced_file_are_reported_as_unchecked() -> None:
    files = [file("rabbitmq-env.conf", ". /etc/rabbitmq/site.env"), file("site.env", "CONFIG_FILE=/opt/a.conf")]

    [reported] = check_members({"rmq1": files}, {}, {}, "3.10")
    assert reported.text.startswith("the settings in /opt/a.conf are not checked")


ARGUMENTS = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"


@pytest.mark.parametrize(
    ("line", "net_ticktime"),
    [
        ("", "99"),
        (f'{ARGUMENTS}="-kernel net_ticktime 10"', "10"),
        (f'{ARGUMENTS}="${ARGUMENTS} -rabbit heartbeat 5"', "99"),
        ('SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 10"', "99"),
        ('SERVER_START_ARGS="-kernel net_ticktime 10"', "10"),
        ('SERVER_ADDITIONAL_ERL_ARGS="+P 9999 \\\n -kernel net_ticktime 10"', "99"),
    ],
)
def test_erlang_arguments_from_compose_and_the_env_file_both_count(line: str, net_ticktime: str) -> None:
    files = MemberFiles([file("rabbitmq-env.conf", line)], environment={ARGUMENTS: "+P 9999 -kernel net_ticktime 99"})

    assert read_settings(files).values["net_ticktime"].value == net_ticktime


def test_compose_variables_count_in_comparison_and_diagnosis() -> None:
    environment = {ARGUMENTS: "-kernel net_ticktime 99 -rabbit heartbeat 20", "RABBITMQ_NODE_PORT": "5673"}
    broker = MemberFiles([file("rabbitmq.conf", "cluster_name = a\n")], environment=environment)
    page = "listen page\n    bind :5672\n    mode http\nlisten mq\n    bind :5673\n    timeout client 50s\n"
    balancer = [ConfigFile("haproxy.cfg", Path("haproxy.cfg"), "/etc/haproxy/haproxy.cfg", page.encode(), 0o644)]

    assert check_members({"rmq1": broker}, {"lb1": balancer}, {}, "3.10") == []
    assert suspects("partition", [broker]).endswith(
        f"the Compose file's environment: {ARGUMENTS}=-kernel net_ticktime 99 -rabbit heartbeat 20 "
        "(a silent partition is detected after up to 1.25 times this many seconds)"
    )
    assert "server on port" not in suspects("connections served", [broker, balancer])


def test_a_distribution_port_in_erlang_arguments_has_no_effect() -> None:
    broker = MemberFiles(environment={ARGUMENTS: "-kernel inet_dist_listen_min 9100"})

    assert find_distribution_port(broker) == 25672


def test_a_member_of_a_topology_has_its_variables(tmp_path: Path) -> None:
    spec = BrokerSpec("rmq1", "mq1.example.org", "192.0.2.1", environment=(("RABBITMQ_NODE_PORT", "5673"),))
    topology = Topology("t", (spec,), (), None, "192.0.2.0/24", "192.0.2.254", "n")

    (files,) = load_members(topology, [tmp_path], None).values()

    assert amqp_ports([files]) == (5673,)
    assert get_member(files).host == "mq1"
