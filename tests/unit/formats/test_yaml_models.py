"""Reads YAML into pydantic models."""

import subprocess
import sys

import pytest

from pytest_rmqha.base.problems import SeveralProblems
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_models import Entries, Section, Text, YamlDocument
from pytest_rmqha.formats.yaml_reader import YamlReader
from tests.support.features import of_feature


class Host(Section):
    name: Text
    ports: Entries[int] = ()


class Site(Section):
    site_name: Text = ""
    hosts: Entries[Host] = ()


def read(content):
    reader = YamlReader("site.yaml")
    return YamlDocument(reader, reader.parse(content)).validate(Site)


def test_values_are_read_from_their_text():
    site = read(b"Site Name: 3.10\nhosts:\n- {name: no, ports: ['010']}\n- name: b\n  ports:\n")

    assert site == Site(site_name="3.10", hosts=[Host(name="no", ports=[10]), Host(name="b", ports=[])])


def test_every_kind_of_mistake_is_reported_in_one_pass():
    content = b"hosts:\n- ports: [1, x]\n- nmae: b\n- name: c\n  name: d\n  Name: e\n- f\nsite_name:\n"

    with pytest.raises(SeveralProblems) as raised:
        read(content)

    assert [(error.what, error.got) for error in raised.value.errors] == [
        ("site.yaml:2: entry of hosts", "no name"),
        ("site.yaml:2: entry of ports", "'x'"),
        ("site.yaml:3: key", "'nmae'"),
        ("site.yaml:5: key", "name twice"),
        ("site.yaml:6: key", "name twice"),
        ("site.yaml:7: entry of hosts", "'f'"),
        ("site.yaml:8: site_name", "nothing"),
    ]


def test_value_of_an_unknown_key_is_not_shown():
    with pytest.raises(UserInputError, match="got 'password'") as raised:
        read(b"password: hunter2xyz\n")

    assert "hunter2xyz" not in str(raised.value)
    assert raised.value.__context__ is None


def test_deep_nesting_through_aliases_is_refused():
    levels = [f"- &a{number + 1} {'[' * 40}*a{number}{']' * 40}\n" for number in range(40)]

    with pytest.raises(UserInputError, match="very deep nesting"):
        read("".join(["hosts:\n- &a0 x\n", *levels]).encode())


@pytest.mark.parametrize("reader", ["agreement.reader", "importers.loader", of_feature("campaign", "campaign.reader")])
def test_reader_loads_no_models_until_there_is_a_file(reader):
    program = f"import pytest_rmqha.{reader}; import sys; print('pytest_rmqha.formats.yaml_models' in sys.modules)"

    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"
