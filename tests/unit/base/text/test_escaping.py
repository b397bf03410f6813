"""A user's text stays on its line, in every part of a refusal and in the description of a deployment."""

import subprocess

import pytest
import yaml

from pytest_rmqha.base.problems import SeveralProblems
from pytest_rmqha.base.text.advice import Command, Correction, Draft, NewFile, Untestable, advise, quote_word
from pytest_rmqha.base.text.escaping import escape, format_items, join_lines
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.describe import Description, format_description
from pytest_rmqha.model.findings.finding import ERROR, Finding, refuse
from tests.support.inputs import kubernetes_folders

TEXTS = ["a\nSAFE: b", "a\rSAFE: b", "a\x1b[2K\x1b[1GSAFE: b", "a\x85SAFE: b", "a\u2028SAFE: b", "a\n    SAFE: b\n"]
with_each_text = pytest.mark.parametrize("text", TEXTS, ids=ascii)


def assert_stays_on_its_line(message):
    assert "SAFE: b" in message
    assert "\x1b" not in message
    assert not [line for line in message.splitlines() if line.lstrip().startswith("SAFE")]


@with_each_text
def test_every_part_of_a_refusal_is_escaped(text):
    error = UserInputError(text, text, text, text, note=text)

    assert_stays_on_its_line(str(error))
    assert len(str(error).splitlines()) == 2
    assert error.got == text
    assert len(str(SeveralProblems([error, error], advice=None)).splitlines()) == 5


@with_each_text
def test_every_step_of_advice_is_escaped(text):
    steps = [
        Draft({"roles": {text: "broker"}}, text),
        NewFile(text, "one\ntwo\n"),
        Correction(text, 1, text, "new", copy_of=text),
        Command(f"ls {quote_word(text)}"),
        Untestable(text),
    ]

    message = str(UserInputError("a", "b", "c", [advise(*steps, when=text), advise(steps[-1], when=text)]))

    assert_stays_on_its_line(message)
    assert "with:\n    one\n    two\nThen " in message
    assert "\nOr, " in message


@with_each_text
def test_escaped_advice_can_be_followed(text):
    word = f"{text}'é\\"
    printed = subprocess.run(["bash", "-c", f"printf %s {quote_word(word)}"], capture_output=True, check=True)
    assert printed.stdout.decode() == word

    _, entry, _ = str(Draft({"definitions": text})).split("'")
    assert yaml.safe_load(entry) == {"definitions": text}


@with_each_text
def test_findings_are_escaped(text):
    with pytest.raises(UserInputError) as refusal:
        refuse([Finding(text, 1, ERROR, text)])

    assert_stays_on_its_line(str(refusal.value))
    assert len(str(refusal.value).splitlines()) == 3


@with_each_text
def test_description_of_a_deployment_is_escaped(text):
    description = Description(f"/srv/{text}", ((text, text, text, text),), text, text, assumptions=(text,))

    assert_stays_on_its_line("\n".join(format_description(description)))


def test_name_of_a_resource_is_escaped(tmp_path):
    resource = 'apiVersion: rabbitmq.com/v1beta1\nkind: RabbitmqCluster\nmetadata: {name: "a\\nSAFE: b"}\n'
    (tmp_path / "bus.yaml").write_text(resource)

    assert "got 'a\\nSAFE: b'" in str(kubernetes_folders.refuse(tmp_path))


@pytest.mark.parametrize(
    "replacements",
    [
        [("{name: orders-settings}", '{name: "orders-settings\\nSAFE: b"}')],
        [("        name: data\n", '        name: "data\\nSAFE: b"\n')],
    ],
    ids=["command", "correction"],
)
def test_name_in_the_advice_for_a_pod_is_escaped(tmp_path, replacements):
    folder = kubernetes_folders.copy_resources(tmp_path, "statefulset", *replacements)

    assert_stays_on_its_line(str(kubernetes_folders.refuse(folder)))


def test_only_our_own_line_breaks_remain():
    assert escape(join_lines(["a\nb", join_lines(["c", "d"])])) == "a\\nb\nc\nd"
    assert escape(format_items("hosts:", ["a\nb"])) == "hosts:\n  - a\\nb\n"


def test_secret_on_a_further_line_is_masked_before_it_is_escaped():
    assert escape("userlist ops\npassword z93Xwk7Qp") == "userlist ops\\npassword ***"
