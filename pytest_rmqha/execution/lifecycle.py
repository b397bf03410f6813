"""Starts a stack on its back end, and removes or keeps it at the end."""

from __future__ import annotations

import contextlib
import os
import secrets
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution.scenario import OpenStack
from pytest_rmqha.model.findings.finding import Finding, format_each_once
from pytest_rmqha.settings.settings import ONLY_WITH_SERVERS, Settings, resolve_without_ini

IMAGES = ("image", "balancer_image", "client_image", "toxiproxy_image")
STACK_OPTIONS = ("deployment", "topology", "version", "store", *IMAGES, "config", "disks", "reports")


def read_settings(**options: object) -> Settings:
    """Return the settings of a stack, such as ``version="4.3"``. Those not given are read from the environment."""
    known = (*STACK_OPTIONS, "keep", "reuse", "dump", "app", "servers", *ONLY_WITH_SERVERS)
    if unknown := sorted(options.keys() - known):
        raise UserInputError("option", ", ".join(unknown), ", ".join(known), "correct or omit it")
    given = {name: str(value) for name, value in options.items() if value is not None}
    return resolve_without_ini(given, os.environ)


def load_files(settings: Settings) -> tuple[Settings, Configuration]:
    """Return the settings with their release series, and the files. Raise UserInputError if no stack can be started."""
    settings = replace(settings, plan=False)  # RMQ_PLAN must not lift the limits of a run
    backend = get_backend(settings)
    topology = backend.read_topology(settings)
    settings = backend.resolve_series(settings, topology)
    files = load_configuration(settings, topology)
    backend.validate_files(files)
    backend.validate_machine(settings, topology)
    return settings, files


@contextlib.contextmanager
def open_stack(
    settings: Settings, files: Configuration | None = None, say: Callable[[str], None] = print
) -> Iterator[OpenStack]:
    """Start a stack, and remove it afterwards unless the settings keep it. An interrupt always removes a new stack.

    Pass ``files`` only together with the settings that ``load_files`` returned. ``say`` receives the progress messages.
    """
    if files is None:
        settings, files = load_files(settings)
    name = f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
    stack = get_backend(settings).make_stack(settings, files, name, settings.reports / name, say)
    is_up = False
    failed = True

    def print_warnings(warnings: list[Finding]) -> None:
        for warning in format_each_once(warnings):
            say(f"preflight: {shorten_paths(warning, files.own)}")

    try:
        say(f"bringing up {settings.topology_name} with RabbitMQ {settings.series} as run {name}")
        start(stack, settings, print_warnings)
        is_up = True
        yield OpenStack(stack, settings)
        failed = False
    except KeyboardInterrupt:
        is_up = False  # it may be in the middle of a fault, so it is not fit to be kept
        raise
    finally:
        for line in leave_or_keep(stack, settings, is_up=is_up, failed=failed):
            say(line)


def start(stack: ManagedStack, settings: Settings, on_checked: Callable[[list[Finding]], object]) -> None:
    """Check the user's files, pass their warnings to ``on_checked``, and bring the stack to steady state."""
    on_checked(stack.run_preflight(settings))
    stack.start(settings)


def leave_or_keep(stack: ManagedStack, settings: Settings, *, is_up: bool, failed: bool) -> list[str]:
    """Remove the stack, or keep it and return the instructions for it.

    A reused stack always stays. A new one that never came up, or that cannot be marked as kept, is removed.
    """
    should_keep = settings.keep == "always" or (settings.keep == "on-failure" and failed)
    leave = stack.disconnect if settings.reuse else stack.down
    if is_up and (settings.reuse or should_keep):
        try:
            if stack.disposable is None:
                raise UserInputError("--rmq-keep", "servers", "a copy", "omit it")
            return stack.disposable.keep()
        except BaseException:
            leave()
            raise
    leave()
    return []
