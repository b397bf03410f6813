"""A variable is unset only if HAProxy would expand it to nothing."""

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.variables import list_unset_variables


def make_file(origin, content, target):
    return ConfigFile(name=Path(origin).name, origin=Path(origin), target=target, content=content, mode=0o644)


def read(text, **environment):
    return list_unset_variables([make_file("lb/haproxy.cfg", text.encode(), "/etc/haproxy/haproxy.cfg")], environment)


def list_names(text, **environment):
    return [variable.name for variable in read(text, **environment)]


def test_variable_has_its_file_line_and_section():
    (variable,) = read('global\nbackend api\n  http-check send hdr Authorization "Basic ${LOGIN}"\n')

    assert (variable.name, variable.position, variable.section.name) == ("LOGIN", "lb/haproxy.cfg:3", "api")


def test_variable_in_a_drop_in_is_located_there():
    main = make_file("lb/haproxy.cfg", b"global\n  daemon\n", "/etc/haproxy/haproxy.cfg")
    drop_in = make_file("conf.d/api.cfg", b'backend api\n  balance "$HOW"\n', "/etc/haproxy/conf.d/api.cfg")

    assert [variable.position for variable in list_unset_variables([main, drop_in], {})] == ["conf.d/api.cfg:2"]


@pytest.mark.parametrize(
    "text",
    [
        'maxconn "${N-100}"',
        'maxconn "${N-}"',
        'setenv N 100\nmaxconn "${N}"',
        'presetenv N 100\nmaxconn "${N}"',
        'presetenv SET "${N}"\nmaxconn "${SET}"',
        'setenv UNUSED "${N}"',
        'node "${HAPROXY_LOCALPEER}"',
        'stats auth "${STATS_USER}:${STATS_PASSWORD}"',
        "description '${N}'",
        "description ${N}",
        r'description "\${N}"',
        '# maxconn "${N}"',
        'maxconn 5 # "${N}"',
        'acl admin path_reg "^/admin$"',
        '.if defined(N)\nmaxconn "${N}"\n.endif',
        '.if !defined(N)\nmaxconn 5\n.else\nmaxconn "${N}"\n.endif',
        '.if 0\n.if 1\nmaxconn "${N}"\n.endif\n.endif',
        'maxconn "${SET}"',
    ],
)
def test_harmless_use_is_not_listed(text):
    assert list_names(f"global\n{text}\n", SET="1") == []


@pytest.mark.parametrize(
    "text",
    [
        'maxconn "$N"',
        'maxconn "${N[*]}"',
        "bind ${N}:5672",
        'maxconn "${N}"\nsetenv N 100',
        'setenv N 100\nunsetenv N\nmaxconn "${N}"',
        'setenv LIMIT "${N}0"\nmaxconn "${LIMIT}"',
        '.if defined(N)\nsetenv N 1\n.endif\nmaxconn "${N}"',
        '.if defined(OTHER)\nmaxconn 5\n.else\nmaxconn "${N}"\n.endif',
        '.if version_atleast(2.4)\nmaxconn "${N}"\n.endif',
    ],
)
def test_use_without_a_value_is_listed(text):
    assert list_names(f"global\n{text}\n") == ["N"]


def test_users_own_variable_may_have_haproxys_prefix():
    assert list_names('global\nmaxconn "${HAPROXY_MAXCONN}"\n') == ["HAPROXY_MAXCONN"]


def test_variable_in_a_condition_concerns_the_lines_of_its_block():
    (variable,) = read('global\n.if streq("${SITE}",prod)\nlog stdout local0\n.endif\ndaemon\n')

    assert (variable.line, variable.words[0], variable.is_condition) == (2, "log", True)


@pytest.mark.parametrize(
    ("line", "expected"),
    [('maxconn "${N}"', True), ('bind "*:${N}"', True), ('bind "${N}:80"', False), ('stats auth "ops:${N}"', False)],
)
def test_whole_word_or_port_leaves_an_argument_empty(line, expected):
    assert [variable.empties_argument for variable in read(f"listen a\n{line}\n")] == [expected]
