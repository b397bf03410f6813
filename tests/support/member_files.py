"""Configuration files of a member, built in memory."""

from __future__ import annotations

from pathlib import Path

from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS, ConfigFile


def make_config_file(name: str, text: str) -> ConfigFile:
    target = {**BROKER_TARGETS, **BALANCER_TARGETS}.get(name, f"/etc/keepalived/{name}")
    return ConfigFile(name, Path("/mine") / name, target, text.encode(), 0o644, folder=Path("/"))
