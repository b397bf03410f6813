"""The released import path of ``FileToPut``."""

from pytest_rmqha.backends.containers.adapters.archives import FileToPut

__all__ = ["FileToPut"]
