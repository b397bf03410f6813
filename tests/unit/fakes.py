"""Public import path for ``tests.support.fakes``."""

from tests.support.fakes import Answer, World

__all__ = ["Answer", "World"]
