"""The back end that ``backends/choice`` loads. Here mypy verifies that it, and its stack, fit the protocols."""

from __future__ import annotations

from pytest_rmqha.backends.protocol import Backend
from pytest_rmqha.servers import backend

SERVERS_BACKEND: Backend = backend
