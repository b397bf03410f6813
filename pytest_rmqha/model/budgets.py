"""Named time budgets. A test's own value overrides the agreement, which overrides the defaults."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.base.waiting import Budget, to_budget
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.objectives import Objectives, connecting_after, delivery_after

BUDGETS: Mapping[str, str] = {
    "publishing": "longest interval without a publisher confirm",
    "delivery": "longest interval without a delivery",
    "connecting": "time until a new connection is served",
    "failover": "time until the other balancer holds the VIP",
    "recovery": "time from the end of the fault to steady state",
    "boot": "time from the start of the last required node until clients are served",
    "noticed": "time from the fault until the stack reacts to it",
}


@dataclass(frozen=True)
class Budgets:
    """Returns the effective budget for a name and a default. ``stated`` holds the seconds set by ``rmq_slo``."""

    stated: Mapping[str, float] = field(default_factory=dict)
    objectives: Objectives = field(default_factory=Objectives)

    def __repr__(self) -> str:
        return f"<Budgets with rmq_slo {dict(self.stated)}>" if self.stated else "<Budgets>"

    def __call__(self, name: str, default: Budget | float) -> Budget:
        if name not in BUDGETS:
            raise UserInputError("budget", name, ", ".join(BUDGETS), "use one of these names", code="unknown_budget")
        return Budget(self.stated.get(name, to_budget(default).stated), name)

    def of(self, situation: str, measure: str) -> Budget:
        """Return the effective budget for one of ``objectives.SITUATIONS``."""
        return self(measure, Budget(self.objectives(situation, measure)))

    def following(self, situation: str, measure: str, publishing: Budget | float) -> Budget:
        """Return the ``delivery`` or ``connecting`` budget; unless set or agreed, it is derived from ``publishing``."""
        if (situation, measure) in self.objectives.agreed:
            return self.of(situation, measure)
        stated = to_budget(publishing).stated
        if measure == "delivery":
            return self(measure, Budget(delivery_after(stated)))
        return self(measure, Budget(connecting_after(stated)))
