"""Public import path for ``config.diagnosis.suspects``."""

from pytest_rmqha.config.diagnosis.suspects import suspects

__all__ = ["suspects"]
