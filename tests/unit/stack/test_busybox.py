"""The search in Ra's binary file works with the system's tools and with BusyBox, which Alpine images have."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from pytest_rmqha.stack.cluster import FIND_RA_NAME, format_ra_name


@pytest.mark.parametrize("tools", ["system", "busybox"])
@pytest.mark.parametrize(("name", "code"), [("-shop_orders", 0), ("shop.orders", 1)])
def test_queue_name_is_found_after_nul_bytes(tmp_path, monkeypatch, tools, name, code):
    if tools == "busybox":
        busybox = shutil.which("busybox") or pytest.skip("busybox is not installed")
        for applet in ("sh", "cat", "tr", "grep"):
            (tmp_path / applet).symlink_to(busybox)
        monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "rabbit@mq1").mkdir()
    (tmp_path / "rabbit@mq1/names.dets").write_bytes(b"\0\0\x83h\0\xff-shop_orders\0")

    assert subprocess.run(["sh", "-c", FIND_RA_NAME, "sh", name, tmp_path]).returncode == code


@pytest.mark.parametrize(("vhost", "name"), [("/", "%2F_orders"), ("shop", "shop_orders"), ("/shop", "/shop_orders")])
def test_name_in_ra_escapes_only_the_default_vhost(vhost, name):
    assert format_ra_name(vhost, "orders") == name
