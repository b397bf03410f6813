"""The line of an entry of definitions, however the file is laid out."""

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import find_entry_line
from tests.support.inputs.file_variants import ENCODINGS, QUICK, separators


def make_definitions_file(text, encoding="utf-8"):
    return ConfigFile("definitions.json", Path("definitions.json"), "", text.encode(encoding), 0o644)


@pytest.mark.slow
@QUICK
@given(st.data(), st.text('{}[]:,"\\/*ä', max_size=6), ENCODINGS)
def test_key_is_found_in_any_layout(data, name, encoding):
    entry = dict(data.draw(st.permutations([("name", name), ("arguments", {"vhost": 1}), ("vhost", "here")])))
    body = {"users": [{"name": name}], "queues": [{"name": name, "vhost": "/"}, 7, entry]}
    text = "".join(line + data.draw(separators(["//"])) for line in json.dumps(body, indent=1).splitlines())

    line_number = find_entry_line(make_definitions_file(text, encoding), "queues", entry, "vhost")

    assert line_number == text.partition('"vhost": "here"')[0].count("\n") + 1


def test_missing_key_points_at_its_entry_and_a_missing_entry_has_no_line():
    file = make_definitions_file('{"queues": [\n{\n"vhost": "/"}]}')

    assert find_entry_line(file, "queues", {"vhost": "/"}) == 2
    assert find_entry_line(file, "users", {"vhost": "/"}) == 0
