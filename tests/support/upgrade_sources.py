"""Builds the ``Sources`` in which an upgrade looks for the user's lines."""

from __future__ import annotations

from pytest_rmqha.upgrade.sources import Sources
from tests.support.upgrades import load_files, write_cluster


def make_sources(folder, settings="", **definitions):
    return Sources(load_files(write_cluster(folder, settings, **definitions)))
