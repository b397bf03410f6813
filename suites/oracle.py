"""The released import path of ``pytest_rmqha.testing.oracle``, for scenarios that users have added here."""

from pytest_rmqha.testing.oracle import *  # noqa: F403
