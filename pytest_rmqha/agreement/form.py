"""What an agreement's file may say: one table of fields for its reader, its JSON schema and the manual."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_rmqha.budgets import BUDGETS
from pytest_rmqha.objectives import SITUATIONS

OBJECTIVES, DEVIATIONS, LOSSY_QUEUES = "objectives", "deviations", "lossy_queues"
SAFETY = "a lost message, a second leader and a second holder of the VIP have no exception"

FIELDS: Mapping[str, Mapping[str, str]] = {
    OBJECTIVES: {
        "situation": "what happens to the stack",
        "measure": "what is measured then",
        "seconds": "how long it may take, instead of the default",
    },
    DEVIATIONS: {
        "scenario": "id of the scenario whose promise is not kept",
        "measure": "what is measured there",
        "seconds": "the worst value that is accepted",
        "owner": "who answers for it",
        "reason": "why it is accepted",
        "expires": "the last day on which it counts, as 2027-03-31",
    },
    LOSSY_QUEUES: {
        "pattern": "a regular expression for queue names, as in a policy",
        "vhost": "the vhost of these queues; without it, every vhost",
        "reason": "why they may lose messages",
    },
}
OPTIONAL = frozenset({"vhost"})
LISTS: Mapping[str, str] = {
    OBJECTIVES: "service levels of your own, instead of the defaults",
    DEVIATIONS: f"broken promises that are accepted for a while; {SAFETY}",
    LOSSY_QUEUES: "queues that lose messages by design; they are listed in the report instead of judged",
}
SHAPES: Mapping[str, Mapping[str, Any]] = {
    "situation": {"enum": [*SITUATIONS]},
    "measure": {"enum": [*BUDGETS]},
    "seconds": {"type": "number", "exclusiveMinimum": 0},
    "expires": {"type": "string", "format": "date"},
}
TEXT: Mapping[str, Any] = {"type": "string", "minLength": 1}


def schema() -> dict[str, Any]:
    """For editors and other programs. The reader takes more: any case, blanks for ``_``, numbers as text."""
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "What a team has agreed for its RabbitMQ stack (pytest --rmq-agreement)",
        "type": "object",
        "additionalProperties": False,
        "minProperties": 1,
        "properties": {name: _list(name) for name in FIELDS},
    }


def _list(name: str) -> dict[str, Any]:
    fields = FIELDS[name]
    entry = {
        "type": "object",
        "additionalProperties": False,
        "required": [field for field in fields if field not in OPTIONAL],
        "properties": {field: {"description": said, **SHAPES.get(field, TEXT)} for field, said in fields.items()},
    }
    return {"description": LISTS[name], "type": "array", "items": entry}
