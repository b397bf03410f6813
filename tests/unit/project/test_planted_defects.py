"""The sabotage tests need an engine, so a rename of something that they replace would go unnoticed without this test."""

from __future__ import annotations

import re
from pathlib import Path

from toxiproxy.api import APIConsumer

from pytest_rmqha.backends.common.watchers import Watch
from pytest_rmqha.backends.containers.adapters.engine import Engine
from pytest_rmqha.backends.containers.adapters.toxiproxy import Proxies
from pytest_rmqha.links import Link
from pytest_rmqha.timeline import Timeline

PLANTED = Path(__file__).parents[2] / "sabotage" / "planted" / "test_planted.py"


def test_every_attribute_that_a_planted_defect_replaces_exists() -> None:
    targets: dict[str, object] = {cls.__name__: cls for cls in (APIConsumer, Engine, Link, Proxies)}
    targets["watch"] = Watch("lb1", Timeline(), "vip", dict)

    replaced = re.findall(r'replaced\((\w+), "(\w+)"', PLANTED.read_text())

    assert {target for target, _ in replaced} == set(targets)
    assert [f"{target}.{name}" for target, name in replaced if not hasattr(targets[target], name)] == []
