"""A template's placeholder is told from the braces that a program is meant to read."""

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.placeholders import find_placeholder
from tests.support.inputs.server_folders import BALANCER_PAIR, make_keepalived, write_and_load

INSPECT = """script "/usr/bin/docker inspect -f '{{.State.Running}}' haproxy\""""


@pytest.mark.parametrize(
    "line",
    [
        INSPECT,
        r'script "docker ps --format \"{{ .Names }} {{.Status}}\" | grep -q haproxy"',
        'script "podman container inspect --format={{.State.Health.Status}} haproxy"',
        "script \"docker inspect --format '{{if .State.Running}}up{{else}}down{{end}}' haproxy\"",
        "script \"docker inspect -f '{{json .State}}' haproxy\"",
        'log-format "<%[src]> %b"',
    ],
)
def test_format_of_a_program_is_no_placeholder(line):
    assert find_placeholder(line) == ""


@pytest.mark.parametrize(
    ("line", "placeholder"),
    [
        ("script \"docker inspect -f '{{.State.Running}}' {{ container }}\"", "{{ container }}"),
        ("script \"docker inspect -f '{{ item.format }}' haproxy\"", "{{ item.format }}"),
        ('script "curl -f {{ .Values.url }}"', "{{ .Values.url }}"),
        ("priority {{ 100 + offset }}", "{{ 100 + offset }}"),
        ("{% if tls %}", "{% if tls %}"),
        ("bind <%= @vip %>:5672", "<%= @vip %>"),
    ],
)
def test_placeholder_is_found(line, placeholder):
    assert find_placeholder(line) == placeholder


def test_check_with_a_format_is_imported(tmp_path):
    keepalived = f"vrrp_script alive {{\n {INSPECT}\n}}\n{make_keepalived()}"

    assert write_and_load(tmp_path, BALANCER_PAIR | {"lb1/keepalived.conf": keepalived}).topology.vip


def test_refusal_of_a_template_names_the_line(tmp_path):
    keepalived = "# {{ ansible_managed }}\n" + make_keepalived(more="state {{ state }}")

    with pytest.raises(UserInputError, match=r"lb1/keepalived\.conf:5"):
        write_and_load(tmp_path, BALANCER_PAIR | {"lb1/keepalived.conf": keepalived})
