"""The copy changes a line of haproxy.cfg that works on the user's host, and never one that fails there too."""

from dataclasses import replace

import pytest

from pytest_rmqha.deployment.copy.haproxy_changes import list_haproxy_changes
from pytest_rmqha.formats.line_changes import apply_changes
from pytest_rmqha.model.topology import BalancerSpec, ServerFacts
from tests.support.member_files import make_config_file


def adapt(text, series="3.0", open_files=None, broker_ports=(5672,), **facts):
    """Return the text of the copy."""
    balancer = BalancerSpec("east", "east", "198.18.5.21", **facts)
    files = [make_config_file("haproxy.cfg", text)]
    (copy,) = apply_changes(files, list_haproxy_changes(balancer, files, broker_ports, series, open_files))
    return copy.text


@pytest.mark.parametrize("version", ["", "1.5.18"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("global\n nbproc 2\n", "global\n"),
        ("defaults\n contimeout 5000\n", "defaults\n timeout connect 5000\n"),
        ("defaults\n redispatch\n", "defaults\n option redispatch\n"),
        ("listen amqp :5672\n mode tcp\n", "listen amqp\nbind :5672\n mode tcp\n"),
    ],
)
def test_old_syntax_is_translated_or_left_out(text, expected, version):
    assert adapt(text, haproxy_version=version) == expected


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("global\n nbproc 2\n", "2.5"),
        ("global\n nbproc 2\n", "2.8.14"),
        ("defaults\n contimeout 5000\n", "2.1"),
        ("listen amqp :5672\n", "1.6"),
    ],
)
def test_syntax_that_the_stated_version_rejects_stays(text, version):
    assert adapt(text, haproxy_version=version) == text


@pytest.mark.parametrize("series", ["2.2", ""], ids=["older-series", "own-image"])
def test_old_keyword_stays_unless_the_copy_is_known_to_reject_it(series):
    assert adapt("global\n nbproc 2\n", series) == "global\n nbproc 2\n"


def test_global_limits_are_lowered_to_what_the_engine_grants():
    text = "global\n maxconn 100000\n ulimit-n 200100\ndefaults\n maxconn 100000\n"

    assert adapt(text, open_files=20_000) == "global\nmaxconn 9500\ndefaults\n maxconn 100000\n"


@pytest.mark.parametrize("open_files", [None, 524_288])
def test_limits_that_fit_stay(open_files):
    text = "global\n maxconn 100000\n ulimit-n 200100\n"

    assert adapt(text, open_files=open_files) == text


def test_maxconn_above_the_users_own_ulimits_stays():
    text = "global\n maxconn 100000\n"

    assert adapt(text, open_files=4096, nofile=(4096, 4096)) == text


@pytest.mark.parametrize("limit", [1_000_000, -1])
def test_maxconn_is_lowered_if_the_engine_refuses_the_users_ulimits(limit):
    assert adapt("global\n maxconn 100000\n", open_files=20_000, nofile=(limit, limit)) == "global\nmaxconn 9500\n"


@pytest.mark.parametrize(("series", "ciphers"), [("3.0", "DEFAULT"), ("", "PROFILE=SYSTEM")])
def test_ciphers_of_red_hat_are_replaced_only_in_the_shipped_image(series, ciphers):
    copy = adapt("global\n ssl-default-bind-ciphers PROFILE=SYSTEM\n", series)

    assert copy == f"global\n ssl-default-bind-ciphers {ciphers}\n"


def test_quiet_is_left_out():
    assert adapt("global\n quiet\n daemon\n") == "global\n daemon\n"


@pytest.mark.parametrize(
    ("path", "server", "is_kept"),
    [
        ("/srv/pages/503.http", ServerFacts(), False),
        ("/etc/haproxy/errors/503.http", ServerFacts(), True),
        ("/srv/pages/503.http", ServerFacts(is_complete=True), True),
        ("/srv/pages/503.http", None, True),
    ],
    ids=["not-copied", "packaged", "absent-on-the-server", "absent-in-the-container"],
)
def test_error_page_is_left_out_only_if_the_server_may_have_it(path, server, is_kept):
    assert (path in adapt(f"defaults\n errorfile 503 {path}\n", server=server)) == is_kept


@pytest.mark.parametrize(("server", "ciphers"), [(ServerFacts(), "DEFAULT"), (None, "PROFILE=SYSTEM")])
def test_ciphers_of_red_hat_stay_if_the_users_image_rejects_them_too(server, ciphers):
    copy = adapt("global\n ssl-default-bind-ciphers PROFILE=SYSTEM\n", server=server, haproxy_version="2.8")

    assert copy == f"global\n ssl-default-bind-ciphers {ciphers}\n"


@pytest.mark.parametrize(("own_limit", "stays"), [(200_099, True), (200_100, False), (-1, False)])
def test_ulimit_n_stays_only_if_it_is_above_the_users_own_limit(own_limit, stays):
    copy = adapt("global\n ulimit-n 200100\n", open_files=20_000, nofile=(own_limit, own_limit))

    assert ("ulimit-n 200100" in copy) == stays


def with_rules(*rules, port=5672):
    lines = ["listen mq", f"bind :{port}", "acl apps src 198.19.0.0/16", "acl here src 198.18.5.0/24"]
    lines += ["acl site src 198.18.0.0/15"]
    lines += [f"tcp-request connection {rule}" for rule in rules]
    return "\n".join([*lines, f"server a mq1:{port}\n"])


@pytest.mark.parametrize(
    ("earlier", "rule", "expected"),
    [
        ([], "reject unless apps", "reject unless apps || ! { src_is_local }"),
        ([], "silent-drop if !apps", "silent-drop if !apps { src_is_local }"),
        ([], "reject if !apps or !site", "reject if !apps { src_is_local } or !site { src_is_local }"),
        ([], "silent-drop rst-ttl 60 if !apps", "silent-drop rst-ttl 60 if !apps { src_is_local }"),
        (["accept if apps"], "reject", "reject if { src_is_local }"),
    ],
)
def test_list_of_admitted_addresses_applies_only_to_the_proxys_own_host(earlier, rule, expected):
    assert adapt(with_rules(*earlier, rule)) == with_rules(*earlier, expected)


def test_list_is_found_on_any_amqp_port_of_the_brokers():
    copy = adapt(with_rules("reject unless apps", port=7000), broker_ports=(7000,))

    assert copy == with_rules("reject unless apps || ! { src_is_local }", port=7000)


@pytest.mark.parametrize(
    "text",
    [
        with_rules("reject"),
        with_rules("reject if here"),
        with_rules("reject unless here"),
        with_rules("accept if here", "reject"),
        with_rules("reject if !apps { src_conn_rate gt 5 }"),
        with_rules("reject unless apps", port=15672),
        with_rules("reject unless { src -f /etc/haproxy/apps }"),
        with_rules("reject unless { src 127.0.0.1 198.18.5.21 }"),
        with_rules("reject unless apps", "reject unless { src 198.18.9.0/24 }"),
        with_rules("reject if !apps or !here"),
    ],
)
def test_other_access_rules_stay(text):
    assert adapt(text) == text


@pytest.mark.parametrize(
    ("addresses", "is_changed"),
    [("# applications\n198.19.0.0/16\n", True), ("198.19.0.0/16\n198.18.5.0/24\n", False), ("# nobody\n", False)],
)
def test_list_in_a_file_counts_like_one_on_the_line(addresses, is_changed):
    rule = "reject unless { src -f /etc/haproxy/apps }"
    address_list = replace(make_config_file("apps", addresses), target="/etc/haproxy/apps")
    files = [make_config_file("haproxy.cfg", with_rules(rule)), address_list]

    changes = list_haproxy_changes(BalancerSpec("east", "east", "198.18.5.21"), files, (), "3.0", None)

    expected = f"{rule} || ! {{ src_is_local }}" if is_changed else rule
    assert apply_changes(files, changes)[0].text == with_rules(expected)


@pytest.mark.parametrize("main_text", ["defaults\n mode tcp\n", "defaults\r\n mode tcp"])
def test_rule_with_a_list_is_found_in_a_drop_in(main_text):
    rule = "tcp-request connection reject unless { src -f /etc/haproxy/apps }"
    drop_in = f"listen amqp\nbind :5672\n{rule}\n"
    texts = {"haproxy.cfg": main_text, "conf.d/amqp.cfg": drop_in, "apps": "198.19.0.0/16\n"}
    files = [replace(make_config_file(name, text), target=f"/etc/haproxy/{name}") for name, text in texts.items()]

    changes = list_haproxy_changes(BalancerSpec("east", "east", "198.18.5.21"), files, (), "3.0", None)

    assert apply_changes(files, changes)[1].text == drop_in.replace(rule, f"{rule} || ! {{ src_is_local }}")
