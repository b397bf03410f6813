"""A value that Compose refuses for its type is refused at its line, and is not quoted."""

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.merging import FileMerger


def read(folder, setting):
    file = folder / "compose.yaml"
    file.write_text(f"x-broker: &broker\n  {setting}\nservices:\n  mq1:\n    <<: *broker\n")
    return FileMerger().merge_files([file], folder, {})


@pytest.mark.parametrize(
    "setting",
    [
        "environment: A=marmalade B=2",
        "environment: [{A: marmalade}]",
        "environment: {A: [marmalade]}",
        "sysctls: marmalade=1",
        "build: {context: ., args: A=marmalade}",
        "volumes: ./marmalade:/data",
        "ports: 5672",
        "profiles: marmalade",
        "depends_on: marmalade",
        "networks: marmalade",
        "hostname: [marmalade]",
        "command: [{echo: marmalade}]",
        "healthcheck: {test: {CMD: marmalade}}",
    ],
)
def test_wrong_type_is_refused_at_its_line(tmp_path, setting):
    with pytest.raises(UserInputError, match=r"compose\.yaml:2") as refusal:
        read(tmp_path, setting)

    assert "marmalade" not in str(refusal.value)


@pytest.mark.parametrize(
    "setting",
    ["environment: [A=1, B]", "environment: {A: 1, B: }", "tmpfs: /run", "command: a b", "networks: {a: }", "ports:"],
)
def test_every_form_that_compose_has_is_accepted(tmp_path, setting):
    assert "mq1" in read(tmp_path, setting)["services"]
