"""Public import path for ``config.haproxy.binds``."""

from pytest_rmqha.config.haproxy.binds import MANAGEMENT_PORT as MANAGEMENT
from pytest_rmqha.config.haproxy.binds import listens

__all__ = ["MANAGEMENT", "listens"]
