"""The lines to copy from docs/health-checks.md are those that the gate tests on RabbitMQ 4.3."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[4]
PAGE = (ROOT / "docs/health-checks.md").read_text(encoding="utf-8")
BLOCK = re.compile(r"^```\n# (\S+), on every \w+\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("name", ["haproxy.cfg", "rabbitmq.conf"])
def test_each_documented_line_is_in_the_reference(name: str) -> None:
    to_copy = dict(BLOCK.findall(PAGE))[name]
    reference = {line.strip() for line in (ROOT / "compose/lines/4.3" / name).read_text(encoding="utf-8").splitlines()}

    assert [line for line in to_copy.splitlines() if line.strip() not in reference] == []
