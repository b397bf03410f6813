"""A secret on a damaged line reaches no error and no saved file, whatever the format."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.quotable import mask_unquotable
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.syntax import load_file
from pytest_rmqha.formats.yaml_reader import YamlReader
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.results.runs import saved_config
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from tests.support.inputs.fix_folders import TYPICAL_PAIR, copy_example, replace_text
from tests.support.inputs.read_folders import read_stack

COMPOSE = Path(__file__).parents[2] / "mutation/ordinary_stacks/one-proxy"
SECRETS = ["Zanzibar77q", "marmalade"]


@pytest.fixture(params=SECRETS)
def secret(request):
    return request.param


def refuse(read, *arguments):
    with pytest.raises(UserInputError) as caught:
        read(*arguments)
    return f"{caught.value} {caught.value.advice}"


@pytest.mark.parametrize(
    "line", ["b: x y: {}", "  value: {}", "b: *{}", "b: !x!{} c", "b {}\nc: d", 'b: "\\q{}"', "b: |{}", "b: [{}}}"]
)
def test_yaml_error_has_only_the_place(tmp_path, line, secret):
    file = tmp_path / "compose.yaml"
    file.write_text(f"a: 1\n{line.format(secret)}\n")

    messages = [refuse(YamlReader("a.yaml").parse, file.read_bytes()), refuse(load_file, file)]

    assert "a.yaml:2" in messages[0]
    assert "line 2" in messages[1]
    assert secret not in json.dumps(messages)


@pytest.mark.parametrize("line", ["a: !{} b", "a: !!int {}"])
def test_value_that_compose_cannot_construct_is_not_quoted(tmp_path, line, secret):
    (tmp_path / "compose.yaml").write_text(line.format(secret))

    assert secret not in refuse(load_file, tmp_path / "compose.yaml")


@pytest.mark.parametrize(
    "text", ["password {}", "store: {}", "hosts {}: 1", "roles: {{a: b,{}}}", "{0}: 1\n{0}: 2", "vip: 1\n  key {}"]
)
def test_refused_override_is_not_quoted(tmp_path, text, secret):
    (tmp_path / "rmqha.yaml").write_text(text.format(secret))

    assert secret not in refuse(read_overrides, tmp_path)


def test_ordinary_word_is_not_quoted_as_a_password(tmp_path):
    (tmp_path / "rmqha.yaml").write_text("roles: {password: keepalived}")

    assert "keepalived" not in refuse(read_overrides, tmp_path)


@pytest.mark.parametrize("text", ["load: {{rate: {}}}", "lossy_queues: [{{pattern: '({}', reason: a}}]", "{}"])
def test_refused_agreement_is_not_quoted(tmp_path, text, secret):
    (tmp_path / "a.yaml").write_text(text.format(secret))

    assert secret not in refuse(read_agreement, tmp_path / "a.yaml", CATALOGUE)


def test_error_of_another_parser_keeps_its_place(secret):
    message = f"Failed to parse /srv/mq/hosts.yml:3: got '{secret}' after ansible_password: admin"

    assert mask_unquotable(message).startswith("Failed to parse /srv/mq/hosts.yml:3: got '***' after")
    assert "admin" not in mask_unquotable(message)


def describe(folder):
    """Return what a plan says about the files, and what a run saves of them."""
    try:
        stack = read_stack(folder)
    except UserInputError as error:
        return str(error)
    files, settings = stack.files, stack.settings
    texts = [str(finding) for finding in list_findings(files, settings.series)]
    differences = [*get_backend(settings).list_assumptions(files, settings), *files.deployment.differences]
    texts += [clean(difference.text) for difference in differences]
    texts += [saved_config.masked(file, clean) or "" for member in files.members.values() for file in member]
    return "\n".join(texts)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stack", "file", "old", "new"),
    [
        (TYPICAL_PAIR, "gw1/keepalived.conf", "auth_pass 4711", "auth_pass\n marmalade"),
        (TYPICAL_PAIR, "gw1/keepalived.conf", "global_defs {", "~SEQ(marmalade) a\nglobal_defs {"),
        (TYPICAL_PAIR, "haproxy.cfg", "mode http", 'stats auth "admin:a$marmalade"'),
        (TYPICAL_PAIR, "haproxy.cfg", "mode http", "stats auth admin:'a\nmarmalade'"),
        (COMPOSE, "compose.yaml", "sample-only-cookie-92", "a${marmalade}"),
        (COMPOSE, "compose.yaml", "sample-only-cookie-92", "${NOT_SET_IN_TESTS:?marmalade}"),
        (COMPOSE, "compose.yaml", "hostname: mq1", "hostname: mq1\n    environment: [PW marmalade]"),
    ],
)
def test_damaged_line_is_not_quoted(tmp_path, stack, file, old, new):
    folder = copy_example(stack, tmp_path)
    replace_text(folder / file, old, new)

    assert "marmalade" not in describe(folder)
