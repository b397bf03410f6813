"""Pulls or builds the images that a session lacks, and shows the progress."""

from __future__ import annotations

import contextlib
import sys

import pytest

from pytest_rmqha.backends.choice import fetch_missing_images
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.errors import MissingImages
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin.lifecycle.beginning import is_worker
from pytest_rmqha.settings.settings import Settings


def fetch_images(config: pytest.Config, settings: Settings, topology: Topology, missing: MissingImages) -> None:
    """Pull or build what is missing. With ``--rmq-no-fetch``, raise ``missing`` instead."""
    if settings.no_fetch:
        raise missing
    capture = config.pluginmanager.get_plugin("capturemanager")
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
        if reporter and not is_worker(config):
            reporter.write("\n", flush=True)  # pytest's "collecting ..." does not end its line
        fetch_missing_images(settings, topology, _print_progress)


def _print_progress(text: str) -> None:
    # A worker's standard output is discarded, but its standard error reaches the user.
    print(clean(f"rmqha: images: {text}"), file=sys.stderr, flush=True)  # noqa: T201
