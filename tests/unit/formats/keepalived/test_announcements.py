"""Which ``garp_master_refresh`` applies to an instance."""

import pytest

from pytest_rmqha.formats.keepalived.announcements import read_garp_refresh
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from tests.support.rewritten import file

GLOBAL = "global_defs {\n  vrrp_garp_master_refresh 30\n}\n"


def write_instance(line: str = "") -> str:
    return f"vrrp_instance A {{\n  priority 100\n  {line}\n}}\n"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param(write_instance(), 0, id="not set"),
        pytest.param(write_instance("garp_master_refresh_repeat 2"), 0, id="another setting"),
        pytest.param(GLOBAL + write_instance(), 30, id="global"),
        pytest.param(write_instance() + GLOBAL, 0, id="global below the instance"),
        pytest.param(GLOBAL + write_instance("garp_master_refresh 5"), 5, id="overridden"),
        pytest.param(GLOBAL + write_instance("garp_master_refresh 0"), 0, id="turned off"),
        pytest.param(GLOBAL + write_instance("garp_master_refresh 5s"), 5, id="with a unit"),
    ],
)
def test_refresh_is_the_instances_own_or_an_earlier_global_one(text, expected):
    vrrp = read_vrrp([file("keepalived.conf", text)])

    assert vrrp is not None
    assert read_garp_refresh(vrrp.instances[0]) == expected
