"""A file that is far too large is refused before the slow parsers see it."""

import json

import pytest

from pytest_rmqha.agreement.reader import read_agreement, read_load
from pytest_rmqha.config.source.config_file import read_file
from pytest_rmqha.errors import UserInputError
from tests.support.read_folders import read as read_folder


@pytest.mark.parametrize("read", [read_load, lambda file: read_agreement(file, ())])
def test_large_agreement_is_refused(tmp_path, read):
    file = tmp_path / "terms.yaml"
    file.write_text("#" * 1_000_001)

    with pytest.raises(UserInputError, match=r"terms\.yaml: got 1000001 bytes; expected at most"):
        read(file)


@pytest.mark.parametrize(
    ("section", "count", "message"),
    [("queues", 3000, "got 3000; expected at most 2000"), ("bindings", 21_000, "expected at most 20 MB")],
)
def test_large_definitions_are_refused_when_read(tmp_path, section, count, message):
    file = tmp_path / "export"
    entries = [{"name": f"{number:01000}"} for number in range(count)]
    file.write_text(json.dumps({"vhosts": [], section: entries}))

    with pytest.raises(UserInputError, match=message):
        read_file(file, "")


@pytest.mark.parametrize("key", ["bindings", "rows"])
def test_large_file_within_the_limits_is_read(tmp_path, key):
    file = tmp_path / "data.json"
    file.write_text(json.dumps({key: [{"name": "x" * 1000}] * 3000}))

    assert read_file(file, "").content == file.read_bytes()


def test_configuration_folder_keeps_the_reason(tmp_path):
    queues = [{"name": f"{number:01000}"} for number in range(3000)]
    (tmp_path / "definitions.json").write_text(json.dumps({"queues": queues}))

    with pytest.raises(UserInputError, match="queues in the definitions: got 3000; expected at most 2000"):
        read_folder(tmp_path)
