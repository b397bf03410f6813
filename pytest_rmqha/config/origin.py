"""Public import path for ``config.loading.origin``."""

from pytest_rmqha.config.loading.origin import SECONDS, loaded_definitions, topology_to_import

__all__ = ["SECONDS", "loaded_definitions", "topology_to_import"]
