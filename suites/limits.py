"""The released import path of ``pytest_rmqha.testing.checks``, for scenarios that users have added here."""

from pytest_rmqha.testing.checks import *  # noqa: F403
from pytest_rmqha.testing.checks import Diagnoser

Blamed = Diagnoser
