"""Every YAML input is read in linear time, or refused at a limit."""

import time

import pytest
import yaml

from pytest_rmqha.formats import yaml_loader
from pytest_rmqha.formats.yaml_loader import NestingTooDeep, TooManyValues, compose_document, compose_documents
from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import write_files
from tests.support.inputs.kubernetes_folders import refuse

CLUSTER = "apiVersion: rabbitmq.com/v1beta1\nkind: RabbitmqCluster\nmetadata: {name: bus}\nspec:\n  replicas: 3\n"
COMPOSE = "services:\n  mq: {image: 'rabbitmq:4.1'}\n"
MERGES = "x-0: &a0 {a: 1}\n" + "".join(f"x-{n + 1}: &a{n + 1} {{<<: [{f'*a{n}, ' * 9}]}}\n" for n in range(6))
CPU_SECONDS = 15
"""Several times what these inputs take, and a fraction of what a quadratic step would."""


@pytest.fixture(params=[True, False], ids=["libyaml", "python"])
def either_parser(request, monkeypatch):
    monkeypatch.setattr(yaml, "__with_libyaml__", request.param and yaml.__with_libyaml__)


@pytest.mark.usefixtures("either_parser")
@pytest.mark.parametrize(
    "text",
    [
        pytest.param("- x\n" * 100, id="list"),
        pytest.param("---\n[x, x, x]\n" * 26, id="documents"),
        pytest.param("- &a [x, x, x, x]\n" + "- *a\n" * 19, id="aliases"),
        pytest.param(f"- &a {'x' * 1000}\n" + "- *a\n" * 9, id="aliases-of-long-text"),
        pytest.param("&a [*a]", id="endless"),
    ],
)
def test_values_are_counted_with_aliases_expanded(monkeypatch, text):
    monkeypatch.setattr(yaml_loader, "MAX_VALUES", 100)
    assert len(compose_document("- x\n" * 99).value) == 99

    with pytest.raises(TooManyValues):
        compose_documents(text)


@pytest.mark.slow
@pytest.mark.usefixtures("either_parser")
@pytest.mark.parametrize("text", ["[" * 51 + "]" * 51, "[" * 100_000, "- " * 100_000], ids=["limit", "flow", "block"])
def test_deep_nesting_is_refused(text):
    with pytest.raises(NestingTooDeep):
        compose_document(text)


@pytest.mark.usefixtures("either_parser")
def test_tabs_are_kept_in_values_and_refused_as_indentation():
    root = compose_document("a:\tx\ty\t# note\n\t\n\t# note\nb: 1")
    assert [value.value for _, value in root.value] == ["x\ty", "1"]

    with pytest.raises(yaml.YAMLError, match=r"'\\t'"):
        compose_document("a:\n\tb: 1")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("bus.yaml", CLUSTER + "  note: '{{ x }}'\n  list:\n" + "  - x\n" * 760_000, "more than 200000 values"),
        ("compose.yaml", COMPOSE + "x-list:\n" + "- x\n" * 1_100_000, "larger than 1000000 bytes"),
        ("compose.yaml", COMPOSE + MERGES, "more than 200000 values"),
        ("compose.yaml", COMPOSE + "".join(f"  s{n}: {{image: redis}}\n" for n in range(500)), "501 services"),
        ("rmqha.yaml", MERGES, "more than 200000 values"),
    ],
    ids=["resource", "compose", "merge-keys", "services", "overrides"],
)
def test_excessive_file_is_refused_quickly(tmp_path, name, text, message):
    write_files(tmp_path, {name: text})
    start = time.process_time()

    assert message in str(refuse(tmp_path))
    assert time.process_time() - start < CPU_SECONDS


@pytest.mark.parametrize(
    ("name", "text"),
    [("bus.yaml", CLUSTER + "\n" * 500_000), ("compose.yaml", COMPOSE + "\t" * 200_000 + "\n")],
    ids=["empty-lines", "tabs"],
)
def test_long_file_within_the_limits_is_read_quickly(tmp_path, name, text):
    write_files(tmp_path, {name: text})
    start = time.process_time()

    assert load_deployment(tmp_path).topology.brokers
    assert time.process_time() - start < CPU_SECONDS
