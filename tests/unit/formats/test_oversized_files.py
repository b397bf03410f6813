"""A file that is far too large or too deeply nested is refused before the slow parsers see it."""

import json
import time
from dataclasses import replace

import pytest

from pytest_rmqha.agreement.reader import read_agreement, read_load
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.base.masking.words import redact
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.interpolation import InterpolationError, interpolate
from pytest_rmqha.formats.compose.syntax import load_file
from pytest_rmqha.formats.config_file import MemberFiles, read_file
from pytest_rmqha.formats.definitions.definitions import parse_lenient_json
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.suspects import find_matches
from tests.support.inputs.read_folders import read as read_folder
from tests.support.member_files import make_config_file
from tests.support.upgrades import define_policy, define_queue, load_files, write_cluster


@pytest.mark.parametrize("read", [read_load, lambda file: read_agreement(file, ())])
def test_large_agreement_is_refused(tmp_path, read):
    file = tmp_path / "terms.yaml"
    file.write_text("#" * 5_000_001)

    with pytest.raises(UserInputError, match=r"terms\.yaml: got 5000001 bytes; expected at most"):
        read(file)


def test_large_definitions_are_refused_when_read(tmp_path):
    file = tmp_path / "export"
    file.write_text(json.dumps({"vhosts": [], "bindings": [{"name": "x" * 1000}] * 21_000}))

    with pytest.raises(UserInputError, match="expected at most 20 MB"):
        read_file(file, "")


def test_very_many_queues_allow_fewer_policies(tmp_path):
    file = tmp_path / "definitions.json"
    file.write_text(json.dumps({"queues": [{}] * 40_000, "policies": [{}] * 1001}))

    with pytest.raises(UserInputError, match="1001 policies; expected at most 1000 with 40000 queues"):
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


@pytest.mark.parametrize(
    ("name", "start"), [("definitions.json", "\n"), ("export", '{"queues":\n['), ("export", '{"users":\n[')]
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_deeply_nested_definitions_are_refused_with_their_line(tmp_path, name, start, encoding):
    (tmp_path / name).write_text(start + "[" * 5000, encoding=encoding)

    with pytest.raises(UserInputError, match=rf"{name}:2: got deeper nesting.*at most 100 levels"):
        read_file(tmp_path / name, "")


def test_brackets_in_strings_are_no_nesting(tmp_path):
    file = tmp_path / "definitions.json"
    file.write_text(json.dumps({"queues": [{"name": '"' + "[" * 500}]}))

    assert read_file(file, "").content == file.read_bytes()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("section", "count", "message"),
    [("policies", 9000, "9000 policies; expected at most 2000"), ("users", 100_001, "expected at most 100000")],
)
def test_too_many_objects_are_refused(tmp_path, section, count, message):
    file = tmp_path / "definitions.json"
    file.write_text(json.dumps({section: [{"name": "example"}] * count}))

    with pytest.raises(UserInputError, match=message):
        read_file(file, "")


@pytest.mark.parametrize(("name", "limit"), [("definitions.json", 20), ("haproxy.cfg", 5), ("hosts", 5), ("core", 100)])
def test_huge_file_is_refused_whatever_it_holds(tmp_path, name, limit):
    with (tmp_path / name).open("wb") as file:
        file.truncate(limit * 1_000_000 + 1)

    with pytest.raises(UserInputError, match=f"expected at most {limit} MB"):
        read_file(tmp_path / name, "")


@pytest.mark.parametrize("piece", ["[", '"\\', "/* "])
def test_unterminated_json_is_invalid_without_a_long_search(piece):
    began = time.process_time()

    with pytest.raises(json.JSONDecodeError):
        parse_lenient_json("[" + piece * 50_000)
    assert time.process_time() - began < 2


def test_long_word_is_masked_without_a_long_search():
    word = "password" * 5000
    began = time.process_time()

    assert redact(f"{word}_, db_password=hidden") == f"{word}_, db_password=***"
    assert time.process_time() - began < 2


def test_each_of_many_passwords_is_masked():
    secrets = Values([f"example-{number}-only" for number in range(500)])

    assert secrets.masked("example-7-only, example-499-only, example-500-only") == "***, ***, example-500-only"


def test_deeply_nested_compose_file_is_refused(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: " + "[" * 5000)

    with pytest.raises(UserInputError, match="more than 50 levels"):
        load_file(tmp_path / "compose.yaml")


def test_deeply_nested_variables_are_refused():
    with pytest.raises(InterpolationError, match="at most 50 levels"):
        interpolate("${A:-" * 2000 + "}" * 2000, {})


@pytest.mark.slow
def test_long_hosts_file_is_read_quickly(tmp_path):
    write_cluster(tmp_path)
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/hosts").write_text("".join(f"198.18.60.9 host{number}\n" for number in range(50_000)))
    began = time.process_time()

    load_files(tmp_path)

    assert time.process_time() - began < 15


@pytest.mark.slow
def test_most_policies_and_queues_are_matched_quickly_for_many_brokers():
    queues = [define_queue(f"q{number}") for number in range(2000)]
    policies = [define_policy({}, f"p{number}") | {"pattern": f"^q{number + 1}$"} for number in range(2000)]
    file = make_config_file("definitions.json", json.dumps({"queues": queues, "policies": policies}))
    imported = replace(file, name="topology.json")
    brokers = [MemberFiles(is_broker=True) for _ in range(7)]
    rules = [rule for rule in ALL_RULES if rule.id == "definitions.unused-policy"]
    began = time.process_time()

    matches = find_matches(rules, [*brokers, [imported]])

    assert len(matches) == len(brokers)
    assert all("^q2000$ matches no queue" in match.detail for match in matches)
    assert time.process_time() - began < 5
