"""An edit is shown with its path, line and section, and without secrets."""

import base64
import json

import pytest

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.edits.workspace import FileState
from pytest_rmqha.fix.output.edit_diff import CHANGED_SILENTLY, MAX_LINES, format_diff
from pytest_rmqha.results.compare.files import NOT_SHOWN

HAPROXY = """\
defaults
  timeout client 5s  # short

listen rabbit
  bind :5672

listen web
  bind :80
"""
KEEPALIVED = """\
vrrp_script check {
  weight 2
}
vrrp_instance VI_1
{
  authentication {
    auth_pass first
  }
  priority 100
}
"""
DEFINITIONS = {"rabbit_version": "4.3.0", "users": [{"name": "shop", "password": "first"}], "queues": []}
RESOURCES = """\
kind: Service
metadata: {name: bus}
---
kind: ConfigMap
metadata: {name: settings}
data:
  rabbitmq.conf: |
    heartbeat = 0
  advanced.config: |
    [{rabbit, [{key, "one"}]}].
  mode: tcp
"""


def show(path, old, new, encoding="utf-8"):
    before = {path: FileState(old.encode(encoding), is_executable=False)}
    after = {path: FileState(new.encode(encoding), is_executable=False)}
    return format_diff(before, after, width=200)


@pytest.mark.parametrize("path", ["haproxy.cfg", "lb/front.cfg", "haproxy.conf"])
def test_haproxy_hunks_have_their_old_line_and_section(path):
    new = HAPROXY.replace("5s", "3m\n  retries 3").replace(":5672\n", ":5672\n  option tcpka\n")

    assert show(path, HAPROXY, new) == [
        f"{path}:2, defaults",
        "-  timeout client 5s",
        "+  timeout client 3m",
        "+  retries 3",
        f"{path}:6, listen rabbit",
        "+  option tcpka",
    ]


def test_an_added_section_is_named_after_itself():
    lines = show("haproxy.cfg", HAPROXY, HAPROXY + "\nfrontend health\n  bind :8405\n")

    assert lines == ["haproxy.cfg:9, frontend health", "+frontend health", "+  bind :8405"]


@pytest.mark.parametrize("path", ["gw1/keepalived.conf", "master.conf"])
def test_keepalived_hunks_name_their_outermost_block(path):
    new = KEEPALIVED.replace("  weight 2\n", "").replace("100\n", "100\n  nopreempt\n")

    assert show(path, KEEPALIVED, new) == [
        f"{path}:2, vrrp_script check",
        "-  weight 2",
        f"{path}:10, vrrp_instance VI_1",
        "+  nopreempt",
    ]


@pytest.mark.parametrize(("indent", "line"), [(None, 1), (1, 8)])
def test_definitions_are_compared_by_entry_in_any_layout(indent, line):
    new = {**DEFINITIONS, "users": [*DEFINITIONS["users"], {"name": "probe", "password": "second", "tags": []}]}

    lines = show("definitions.json", json.dumps(DEFINITIONS, indent=indent), json.dumps(new, indent=indent))

    assert lines == [f"definitions.json:{line}, users", '+{"name": "probe", "password": "***", "tags": []}']


def test_each_added_list_of_definitions_is_a_hunk():
    lines = show("export.json", '{"queues":[]}', '{"queues":[],"users":[{"name":"a"}],"permissions":[{"user":"a"}]}')

    assert lines == ["export.json:1, users", '+{"name": "a"}', "export.json:1, permissions", '+{"user": "a"}']


@pytest.mark.parametrize(
    ("path", "old", "heading"),
    [
        ("keepalived.conf", KEEPALIVED, "keepalived.conf:7, vrrp_instance VI_1"),
        ("definitions.json", json.dumps(DEFINITIONS, indent=1), "definitions.json:4, users"),
        ("definitions.json", '{"users": [{"password":\n"first"}]}', "definitions.json:1, users"),
        ("rabbitmq.conf", "default_pass = first\n", "rabbitmq.conf:1"),
        ("rabbitmq.conf", "heartbeat = 9 # was first\n", "rabbitmq.conf"),
    ],
)
def test_a_changed_password_or_comment_is_not_shown(path, old, heading):
    assert show(path, old, old.replace("first", "second")) == [f"{heading}: {CHANGED_SILENTLY}"]


@pytest.mark.parametrize(
    ("path", "old"),
    [
        ("advanced.config", '[{rabbit, [{key, "first"}]}].\n'),
        ("check.sh", "login first\n"),
        ("check.conf", "#!/bin/sh\nlogin first\n"),
        ("env.conf", "KEY=first\n"),
        ("compose.yaml", "services: {key: first}\n"),
        ("secret.yaml", "kind: Secret\nstringData: {key: first}\n"),
    ],
)
def test_lines_of_other_files_are_not_shown(path, old):
    (line,) = show(path, old, old.replace("first", "second"))

    assert line.startswith(f"{path}:") and line.endswith(NOT_SHOWN)


def test_a_login_and_a_drafted_password_are_masked():
    learn(["drafted-0f3a9c"])
    login = base64.b64encode(b"probe:unknown-7b1e").decode()
    added = f'  http-check send hdr Authorization "Basic {login}"\n  description drafted-0f3a9c\n'

    lines = show("haproxy.cfg", HAPROXY, HAPROXY + added)

    assert lines[1:] == ['+  http-check send hdr Authorization "Basic ***"', "+  description ***"]


def test_a_block_of_a_resource_is_read_as_the_file_that_it_holds():
    new = RESOURCES.replace("= 0", "= 20").replace("one", "two").replace("tcp", "http")

    assert show("bus.yaml", RESOURCES, new) == [
        "bus.yaml:8, ConfigMap settings, rabbitmq.conf",
        "-heartbeat = 0",
        "+heartbeat = 20",
        f"bus.yaml:10, ConfigMap settings, advanced.config: {NOT_SHOWN}",
        "bus.yaml:11, ConfigMap settings",
        "-  mode: tcp",
        "+  mode: http",
    ]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32", "latin-1"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_encoding_and_line_endings_do_not_matter(encoding, newline):
    old = f"# café{newline}heartbeat = 0{newline}"

    lines = show("rabbitmq.conf", old, old.replace("0", "20"), encoding)

    assert lines == ["rabbitmq.conf:2", "-heartbeat = 0", "+heartbeat = 20"]


def test_control_characters_are_escaped():
    lines = show("a\nb/haproxy.cfg", "listen \x1b[2J\n", "listen \x1b[2J\n  description \x07\n")

    assert lines == [r"a\nb/haproxy.cfg:2, listen \x1b[2J", r"+  description \x07"]


def test_long_lines_and_hunks_are_truncated():
    lines = show("rabbitmq.conf", "", f"cluster_name = {'x' * 400}\n" * (MAX_LINES + 3))

    assert len(lines) == MAX_LINES + 2
    assert lines[1].endswith("[truncated, 416 characters in total]")
    assert lines[-1] == "and 3 more lines"


def test_a_change_of_mode_is_shown_and_an_unchanged_file_is_not():
    plain = FileState(b"exit 0\n", is_executable=False)
    executable = FileState(plain.content, is_executable=True)

    lines = format_diff({"a.sh": plain, "b.sh": plain}, {"a.sh": executable, "b.sh": plain}, width=80)

    assert lines == ["a.sh: made executable"]


def show_files(texts_by_path, edit):
    before = {path: FileState(text.encode(), is_executable=False) for path, text in texts_by_path.items()}
    after = {path: FileState(edit(text).encode(), is_executable=False) for path, text in texts_by_path.items()}
    return format_diff(before, after, width=100)


def test_same_change_on_two_hosts_is_shown_once_with_the_line_of_each():
    files = {"a/keepalived.conf": KEEPALIVED, "b/keepalived.conf": "\n" + KEEPALIVED.replace("100", "90")}

    lines = show_files(files, lambda text: text.replace("  weight 2\n", "").replace("90", "99"))

    assert lines == [
        "a/keepalived.conf:2, b/keepalived.conf:3, vrrp_script check",
        "-  weight 2",
        "b/keepalived.conf:10, vrrp_instance VI_1",
        "-  priority 90",
        "+  priority 99",
    ]


def test_changes_that_differ_only_in_a_secret_stay_apart():
    files = {"a/rabbitmq.conf": "default_pass = first\n", "b/rabbitmq.conf": "default_pass = second\n"}

    assert show_files(files, lambda _: "")[::2] == ["a/rabbitmq.conf:1", "b/rabbitmq.conf:1"]


def test_change_that_one_file_has_twice_is_shown_twice():
    lines = show("rabbitmq.conf", "a = 1\nb = 2\na = 1\n", "b = 2\n")

    assert lines == ["rabbitmq.conf:1", "-a = 1", "rabbitmq.conf:3", "-a = 1"]


def test_every_file_of_a_shared_change_is_named():
    files = {f"mq{number}/rabbitmq.conf": "heartbeat = 0\n" for number in range(10, 40)}

    *heading, change = show_files(files, lambda _: "")

    assert " ".join(map(str.strip, heading)) == ", ".join(f"{path}:1" for path in files)
    assert change == "-heartbeat = 0"
