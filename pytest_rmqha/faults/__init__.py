"""Faults as values, with one module per subject. ``fault`` defines the type and ``combine`` composes faults."""

from pytest_rmqha.faults.combine import in_turn, together
from pytest_rmqha.faults.fault import Fault

__all__ = ["Fault", "in_turn", "together"]
