"""Builds manifests of format 1. ``parse`` turns one into the model, through the legacy reader."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import jsonschema

from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs import merge as merging
from pytest_rmqha.results.runs.manifest import SCHEMA

NOT_CHOSEN = "not chosen on the command line (-k, -m or --deselect)"
SETTINGS = {
    "topology": "3node",
    "version": "3.10",
    "image": None,
    "balancer_image": None,
    "client_image": None,
    "toxiproxy_image": None,
    "profile": "gate",
    "budget_scale": 1.0,
    "seed": 5,
}

CODE = {"pytest-rmqha": "1", "suites/conftest.py": "2", "suites/test_a.py": "3"}


def scenario(
    nodeid: str, outcome: str = "passed", seconds: float = 10.0, ids: tuple[str, ...] = ("N1",)
) -> dict[str, Any]:
    measured = {"outage": 1.5, "lost": 0, "duplicated": 0, "unknown": 0}
    details = {"kind": "promise", "verdicts": ["HELD x: y"], "error": "", "measured": measured}
    return {"ids": list(ids), "nodeid": nodeid, "outcome": outcome, "seconds": seconds, **details}


def manifest(run: str, *scenarios: dict[str, Any], **overrides: Any) -> dict[str, Any]:
    settings = {**SETTINGS, **overrides.pop("settings", {})}
    has_failed = any(record["outcome"] != "passed" for record in scenarios)
    return {
        "run": run,
        "started": overrides.pop("started", "2025-01-01T00:00:00.000+00:00"),
        "finished": "2025-01-01T01:00:00.000+00:00",
        "exit_status": 1 if has_failed else 0,
        "seed": settings["seed"],
        "again": f"pytest suites/ # {run}",
        "settings": {name: {"value": value, "source": "default"} for name, value in settings.items()},
        "versions": {"pytest-rmqha": "0.1.0"},
        "config_digest": "abc",
        "code_sha256": dict(CODE),
        "scenarios": list(scenarios),
        "left_out": [],
        **overrides,
    }


def parse(data: Mapping[str, Any]) -> Manifest:
    return parse_manifest(data)


def validate(data: object) -> None:
    """Raise jsonschema.ValidationError unless the data conforms to the shipped schema."""
    _load_validator().validate(data)


@cache  # checking the schema takes far longer than checking a manifest
def _load_validator() -> jsonschema.protocols.Validator:
    schema = json.loads(SCHEMA.read_text(encoding="utf-8"))
    validator_class = jsonschema.validators.validator_for(schema)
    validator_class.check_schema(schema)
    return validator_class(schema)


def merge(manifests: Sequence[Mapping[str, Any]], name: str) -> dict[str, Any]:
    """Return the merge as it would be stored."""
    return merging.merge([parse(data) for data in manifests], name).as_dict()


def left_out(nodeid: str, reason: str, ids: tuple[str, ...] = ("N2",)) -> dict[str, Any]:
    return {"nodeid": nodeid, "ids": list(ids), "reason": reason}
