"""Checks the file of ``--rmq-app`` before a stack is started."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from pytest_rmqha.application.compose_file import read_application
from pytest_rmqha.application.preparation import choose_vhost
from pytest_rmqha.plan.inputs import Inputs


@pytest.hookimpl(wrapper=True)
def pytest_rmqha_read_inputs() -> Generator[None, Inputs, Inputs]:
    """Raise UserInputError unless the application's file is usable, and it is clear which vhost it belongs to."""
    inputs = yield
    if file := inputs.settings.app:
        choose_vhost(read_application(file), inputs.files)
    return inputs
