"""A server inherits from the unnamed ``default-server``, or from what it names with ``from``, as in HAProxy 3.5."""

import pytest

from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import read_sections

CONFIG = """\
defaults base
    default-server inter 9s
    default-server name slow inter 8s
backend other
    default-server inter 7s
listen amqp
    default-server name fast inter 1s
    default-server name fast fall 2
    server first mq1:5672 inter 3s
    {line}
    server last mq2:5672 {options}
"""


def read(folder, options, line=""):
    (folder / "haproxy.cfg").write_text(CONFIG.format(options=options, line=line))
    return read_sections(read_file(folder / "haproxy.cfg", "/etc/haproxy/haproxy.cfg", folder))


@pytest.mark.parametrize(
    ("line", "options", "inter", "fall"),
    [
        ("", "check", "9s", ""),
        ("", "from srv:fast", "1s", "2"),
        ("", "from srv:fast fall 5", "1s", "5"),
        ("", "from srv:first", "3s", ""),
        ("", "from srv:base/slow", "8s", ""),
        ("", "from be:other", "7s", ""),
        ("", "from be:", "9s", ""),
        ("", "from none", "", ""),
        ("default-server from none fall 4", "", "", "4"),
        ("default-server from srv:fast", "", "1s", "2"),
    ],
)
def test_server_has_the_options_of_its_origin(tmp_path, line, options, inter, fall):
    server = read(tmp_path, options, line)[-1].servers[-1]

    assert (server.value_of("inter"), server.value_of("fall")) == (inter, fall)


@pytest.mark.parametrize(("options", "numbers"), [("", [2]), ("from srv:fast", [2, 7, 8]), ("from be:other", [2, 5])])
def test_rules_see_only_the_defaults_that_a_server_uses(tmp_path, options, numbers):
    sections = read(tmp_path, options)

    lines = select_effective_lines(sections[-1:], sections)

    assert [line.number for line in lines if line.words[0] == "default-server"] == numbers
