"""A change to a definitions file has exactly the intended effect, whatever the file's layout."""

import copy
import json
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import parse_lenient_json
from pytest_rmqha.formats.editing.changes import NotEditable, decode
from pytest_rmqha.formats.editing.json_values import append_entries, remove_children, replace_member, set_members

seeded = settings(derandomize=True, max_examples=60, deadline=None, database=None)
KEYS = st.sampled_from(["name", "vhost", "ha-mode", "x-queue-type", "pattern"])
SCALARS = st.none() | st.booleans() | st.integers() | st.text('ab é"\\/{}[],:*\n', max_size=8)
ENTRIES = st.dictionaries(KEYS, SCALARS | st.lists(SCALARS, max_size=2) | st.dictionaries(KEYS, SCALARS, max_size=2))
BODIES = st.fixed_dictionaries(
    {"queues": st.lists(ENTRIES, min_size=1, max_size=3)}, optional={"policies": st.lists(ENTRIES, max_size=2)}
)
LAYOUTS = st.sampled_from([{}, {"separators": (",", ":")}, {"indent": 1}, {"indent": 4}, {"indent": "\t"}])


def make_file(content):
    return ConfigFile("definitions.json", Path("stack/definitions.json"), "/definitions.json", content, 0o644)


def write(body, layout):
    return make_file(json.dumps(body, ensure_ascii=False, **layout).encode())


def apply(file, splices):
    return decode(file.content).apply(splices)


@seeded
@given(BODIES, LAYOUTS, ENTRIES)
def test_set_members_changes_only_those_members(body, layout, members):
    file = write(body, layout)
    expected = copy.deepcopy(body)
    expected["queues"][0].update(members)

    assert json.loads(apply(file, set_members(file, ("queues", 0), members))) == expected


@seeded
@given(BODIES, LAYOUTS, st.sets(KEYS, min_size=1))
def test_remove_children_removes_only_those_keys(body, layout, keys):
    file = write(body, layout)
    expected = copy.deepcopy(body)
    expected["queues"][0] = {key: value for key, value in body["queues"][0].items() if key not in keys}

    assert json.loads(apply(file, remove_children(file, ("queues", 0), keys))) == expected


@seeded
@given(BODIES, LAYOUTS, st.lists(ENTRIES, min_size=1, max_size=2))
def test_append_entries_adds_to_a_full_an_empty_or_a_missing_section(body, layout, entries):
    file = write(body, layout)
    expected = {**body, "policies": [*body.get("policies", []), *entries]}

    edited = apply(file, append_entries(file, "policies", entries))

    assert json.loads(edited) == expected
    if "indent" in layout:
        assert edited == write(expected, layout).content or body.get("policies", [None])[-1:] == [{}]


def test_comments_and_trailing_commas_stay():
    file = make_file(b'{"users": [ // ours\n {"name": "guest", /* old */ "password_hash": "x",},\n]}')

    edited = apply(file, replace_member(file, ("users", 0), "password_hash", "password", "y"))

    assert edited == b'{"users": [ // ours\n {"name": "guest", /* old */ "password": "y",},\n]}'
    assert parse_lenient_json(edited.decode()) == {"users": [{"name": "guest", "password": "y"}]}


def test_a_comment_is_not_removed_with_a_key():
    file = make_file(b'{"queues": [{"name": "a", /* why */ "vhost": "b"}]}')

    with pytest.raises(NotEditable, match="comment"):
        remove_children(file, ("queues", 0), ["vhost"])
