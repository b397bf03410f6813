"""A file that looks like an input but cannot be read is refused or named, whichever importer reads the folder."""

import os
import shutil
from pathlib import Path

import pytest

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.settings.inputs import read_topology
from pytest_rmqha.settings.settings import resolve_without_ini
from tests.support.inputs.fix_folders import EXAMPLES

POINTER = "version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 1234\n"
PAGE = "<!DOCTYPE html>\n<html><body>Sign in</body></html>\n"
REFUSAL = '{"error":"not_authorized","reason":"Not_Authorized"}'
LINK = None
CAUSES = {
    "": "an empty file",
    POINTER: "a Git LFS pointer",
    PAGE: "an HTML page",
    REFUSAL: "the answer to a failed HTTP request",
    "404: Not Found": "the answer to a failed HTTP request",
    "HTTP/1.1 401 Unauthorized\r\ncontent-length: 0\r\n": "the answer to a failed HTTP request",
    "$ANSIBLE_VAULT;1.1;AES256\n6162": "an encrypted file",
    '{"rabbit_ver': "a file that is not valid JSON, or is cut short",
    '{"items": [], "page": 1}': "JSON without any section of definitions",
    LINK: "a link that leads nowhere",
}
SERVERS = "typical-pair"
COMPOSE = "upgrade/quorum"
KUBERNETES = "kubernetes/operator"
CONFIG = "without-mirrors"


@pytest.fixture
def load(tmp_path):
    """Provide a function that loads a copy of an example, in which some files have been replaced."""

    def load(example, files):
        folder = shutil.copytree(EXAMPLES / example, tmp_path / "stack")
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).unlink(missing_ok=True)
            if text is LINK:
                (folder / name).symlink_to("gone")
            elif isinstance(text, Path):
                (folder / name).symlink_to(text)
            else:
                (folder / name).write_text(text)
        kind = "config" if example == CONFIG else "deployment"
        settings = resolve_without_ini({kind: str(folder), "plan": "1"}, {})
        return load_configuration(settings, read_topology(settings)).deployment

    return load


@pytest.mark.parametrize(("text", "cause"), CAUSES.items(), ids=range(len(CAUSES)))
def test_damaged_export_is_refused_with_its_cause(load, text, cause):
    with pytest.raises(UserInputError, match=f"stack/definitions.json: got {cause}; expected definitions"):
        load(SERVERS, {"definitions.json": text})


@pytest.mark.parametrize(
    ("example", "name", "text"),
    [
        (SERVERS, "rabbit_mq1_2026-1-31.json", REFUSAL),
        (SERVERS, "gw2/keepalived.conf", ""),
        (SERVERS, "keepalived-backup.conf", POINTER),
        (SERVERS, "mq1/etc/rabbitmq/conf.d/10-cluster.conf", PAGE),
        (SERVERS, "haproxy.cfg", POINTER),
        (SERVERS, "hosts", LINK),
        ("five-hosts", "check_haproxy.sh", POINTER),
        (COMPOSE, "compose.yaml", PAGE),
        (COMPOSE, "compose.override.yaml", LINK),
        (COMPOSE, "definitions.json", REFUSAL),
        (COMPOSE, "rabbitmq.conf", POINTER),
        (KUBERNETES, "topology.yaml", ""),
        (KUBERNETES, "queues.yaml", POINTER),
        (CONFIG, "definitions.json", REFUSAL),
        (CONFIG, "topology.json", LINK),
    ],
    ids=lambda value: str(value)[:24],
)
def test_damaged_input_is_refused_by_every_importer(load, example, name, text):
    with pytest.raises(UserInputError, match=f"stack/{name}: got {CAUSES[text]};"):
        load(example, {name: text})


def test_stated_definitions_are_checked_whatever_their_name(load):
    with pytest.raises(UserInputError, match=r"prod\.txt: got an HTML page"):
        load(KUBERNETES, {"rmqha.yaml": "definitions: prod.txt", "prod.txt": PAGE})


def test_damaged_export_is_refused_in_a_project_without_definitions(load):
    with pytest.raises(UserInputError, match=r"export\.json: got an empty file"):
        load(COMPOSE, {"export.json": "", "rabbitmq.conf": "heartbeat = 10\n", "rmqha.yaml": ""})


def test_export_after_a_comment_is_read(load):
    export = (EXAMPLES / SERVERS / "definitions.json").read_text()

    assert load(SERVERS, {"definitions.json": f"// from mq1\n{export}"}).imported.text.endswith(export)


def test_export_after_other_text_is_refused_with_its_line(load):
    export = (EXAMPLES / SERVERS / "definitions.json").read_text()

    with pytest.raises(UserInputError, match=r"prod\.json:1: got invalid JSON"):
        load(SERVERS, {"definitions.json": "{}", "prod.json": f"Exporting definitions ...\n{export}"})


def test_definitions_with_only_users_are_imported(load):
    assert load(SERVERS, {"definitions.json": '{"users": []}'}).imported is not None


@pytest.mark.parametrize(("example", "name"), [(SERVERS, "definitions.json"), (KUBERNETES, "topology.yaml")])
def test_link_out_of_the_folder_is_refused(load, example, name):
    with pytest.raises(UserInputError, match=f"{name}: got a link that .*leads out of the folder"):
        load(example, {name: EXAMPLES / example / name})


@pytest.mark.parametrize(("name", "cause"), [("definitions.json", "a file"), ("gw2", "a folder")])
def test_unreadable_input_is_refused(load, monkeypatch, name, cause):
    access = os.access  # the tests may run as root, who reads every file

    def deny_reading(path, mode, **options):
        return not (mode & os.R_OK and Path(path).name == name) and access(path, mode, **options)

    monkeypatch.setattr(os, "access", deny_reading)
    with pytest.raises(UserInputError, match=f"{name}: got {cause} that this user may not read"):
        load(SERVERS, {})


def test_empty_file_that_a_server_really_has_is_only_named(load):
    name = "bus1/etc/rabbitmq/old-definitions.json"

    deployment = load(SERVERS, {"servers.yaml": "# collected\n", name: ""})

    assert f"{name} is an empty file" in deployment.assumptions[0]


def test_second_file_of_overrides_is_refused(load):
    with pytest.raises(UserInputError, match=r"got rmqha\.yml as well; expected only rmqha\.yaml"):
        load(SERVERS, {"rmqha.yml": "version: '4.2'"})


def test_refusal_of_a_folder_names_its_damaged_yaml(load):
    with pytest.raises(UserInputError, match=r"Note that cluster\.yaml is a link that leads nowhere"):
        load(KUBERNETES, {"cluster.yaml": LINK})


@pytest.mark.parametrize(
    ("example", "name", "text"),
    [
        (SERVERS, "prod.json", REFUSAL),
        (SERVERS, "export.json.gz", "compressed"),
        (SERVERS, "definitions.yaml", "vhosts: [{name: shop}]"),
        (KUBERNETES, "queue.json", '{"apiVersion": "rabbitmq.com/v1beta1", "kind": "Queue"}'),
        (COMPOSE, "export.json", ""),
        (COMPOSE, "ansible/hosts", LINK),
        (COMPOSE, ".env", LINK),
    ],
)
def test_file_that_may_be_an_input_is_named(load, example, name, text):
    [assumption] = [each for each in load(example, {name: text}).differences if name in each.text]

    assert assumption.effect is Effect.UNTESTED


@pytest.mark.parametrize("example", [SERVERS, COMPOSE, KUBERNETES])
def test_files_of_other_programs_are_neither_refused_nor_named(load, example):
    files = {
        "package.json": '{"name": "shop"}',
        "tsconfig.json": '// strict\n{"compilerOptions": {},}',
        "grafana/rabbitmq-dashboard.json": POINTER,
        "container-definitions.json": '[{"cpu": ${cpu}}]',
        "api/definitions.json": '{"swagger": "2.0"}',
        "tests/definitions.json": "",
        "docs/haproxy.cfg": PAGE,
        "errors/503.html": PAGE,
        "advanced.config.bak": LINK,
    }

    assumptions = " ".join(load(example, files).assumptions)

    assert [name for name in files if name in assumptions] == ["docs/haproxy.cfg"]  # as any unused haproxy.cfg is
