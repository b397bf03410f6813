"""Public import path for ``tests.support.doubles.fakes``."""

from tests.support.doubles.fakes import Answer, World

__all__ = ["Answer", "World"]
