"""Variables are interpolated as by ``docker compose config``, which needs no engine."""

from __future__ import annotations

import json
import os
import random
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from pytest_rmqha.formats.compose.env_files import load_variables
from pytest_rmqha.formats.compose.interpolation import interpolate
from tests.support.inputs.compose_variables import ENV_FILES, SHELL, TEMPLATES, WRONG, WRONG_ENV_FILES

PIECES = ("$IP", "${IP}", "$$", "$NONE", "${EMPTY}", "x", " ", ":", "-", "+", "?", "#", "a.b", "'", '"', "\\", "é")
OPERATORS = (":-", "-", ":+", "+")


def interpolate_with_compose(folder: Path, texts: Sequence[str]) -> list[str] | None:
    """Return the values that Compose gives the templates, or None if it rejects one."""
    environment = {str(number): text for number, text in enumerate(texts)}
    file = folder / "compose.yaml"
    file.write_text(json.dumps({"services": {"a": {"image": "x", "environment": environment}}}))
    result = subprocess.run(
        ["docker", "compose", "-f", str(file), "config", "--format", "json"],
        capture_output=True,
        text=True,
        timeout=30,
        env={"PATH": os.environ["PATH"], "HOME": os.environ["HOME"], **SHELL},
    )
    if result.returncode != 0:
        # The error must name the key or the file, so that a Compose that fails for another reason does not count.
        assert "environment" in result.stderr or ".env" in result.stderr, result.stderr
        return None
    interpolated: Mapping[str, str] = json.loads(result.stdout)["services"]["a"]["environment"]
    return [interpolated[number].replace("$$", "$") for number in environment]


def draw_template(chance: random.Random, depth: int = 0) -> str:
    if depth == 3 or chance.random() < 0.5:
        return chance.choice(PIECES)
    word = "".join(draw_template(chance, depth + 1) for _ in range(chance.randint(0, 3)))
    return f"${{{chance.choice(('IP', 'NONE', 'EMPTY'))}{chance.choice(OPERATORS)}{word}}}"


def test_templates_are_filled_in_as_compose_does(tmp_path: Path) -> None:
    chance = random.Random(1)
    texts = [*TEMPLATES, *("".join(draw_template(chance) for _ in range(chance.randint(1, 4))) for _ in range(1000))]

    assert interpolate_with_compose(tmp_path, texts) == [interpolate(text, SHELL) for text in texts]


@pytest.mark.parametrize("text", WRONG)
def test_compose_also_rejects_the_invalid_templates(tmp_path: Path, text: str) -> None:
    assert interpolate_with_compose(tmp_path, [text]) is None


@pytest.mark.parametrize("text", ENV_FILES)
def test_env_files_are_read_as_compose_does(tmp_path: Path, text: str) -> None:
    (tmp_path / ".env").write_bytes(text.encode())
    known = load_variables(tmp_path / "compose.yaml", SHELL, tmp_path)

    assert interpolate_with_compose(tmp_path, [f"${{{name}-unset}}" for name in "ABC"]) == [
        known.get(name, "unset") for name in "ABC"
    ]


@pytest.mark.parametrize("text", WRONG_ENV_FILES)
def test_compose_also_rejects_the_invalid_env_files(tmp_path: Path, text: str) -> None:
    (tmp_path / ".env").write_text(text)

    assert interpolate_with_compose(tmp_path, ["x"]) is None
