"""A build's context, its tools and its output."""

from __future__ import annotations

import tarfile
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.images import building
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.settings.image_spec import image_specs


def test_build_context_keeps_executable_bits() -> None:
    with tarfile.open(fileobj=building.context_archive({"start-broker": b"#!", "Dockerfile": b"FROM x"})) as archive:
        assert {entry.name: entry.mode for entry in archive} == {"Dockerfile": 0o644, "start-broker": 0o755}


def test_a_tool_that_fails_is_quoted() -> None:
    with pytest.raises(ToolFailed, match="exited with code 3: no such suite"):
        building.run_tool(["sh", "-c", "echo no such suite; exit 3"])


def test_hanging_tool_is_killed() -> None:
    with pytest.raises(ToolFailed, match="sleep did not finish within 0 s"):
        building.run_tool(["sleep", "30"], limit=0.2)


def test_output_of_a_build_appears_only_in_its_error_and_without_colour_codes(capsys):
    client = Mock()
    client.api.build.return_value = [{"stream": "\x1b[91mE: no such package\n\x1b[0m"}, {"error": "code 100"}]

    with pytest.raises(ToolFailed, match=r"failed: code 100\nE: no such package\n$"):
        building.build(client, image_specs("3.10", {})[0], {}, {})

    assert capsys.readouterr() == ("", "")
