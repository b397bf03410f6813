"""The faults that can be injected, each with its probe and its heal, and their injector ``Chaos``."""

from pytest_rmqha.faults.combine import in_turn, together
from pytest_rmqha.faults.fault import Fault

__all__ = ["Fault", "in_turn", "together"]
