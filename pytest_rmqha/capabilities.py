"""Public re-exports of ``session.capabilities``."""

from pytest_rmqha.session.capabilities import CAPABILITIES, Lack

__all__ = ["CAPABILITIES", "Lack"]
