"""``--rmq-app`` selects its chapter, refuses a bad file at once, and is part of the identity of a run."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.application.compose_file import read_application
from pytest_rmqha.backends.containers import stack as container_stack
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.compare.comparison import compare_setups
from pytest_rmqha.results.model import Manifest, StackIdentity
from pytest_rmqha.results.runs.identity import compare_stacks
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from tests.plugin.conftest import Session, in_session
from tests.support.inputs.small_deployments import write_files

ROOT = Path(__file__).parents[3]
CHAPTER = [f"A{number}" for number in range(1, 8)]
SCENARIO = '@pytest.mark.rmq_scenario("A1")\n@pytest.mark.rmq_requires("app")\ndef test_killed(): holds()'
APP = """\
services:
  worker:
    image: shop:1
    volumes: [./worker.py:/worker.py]
    labels:
      rmqha.role: app
      rmqha.sent: 'sent (\\S+)'
      rmqha.received: 'got (\\S+)'
  db: {image: "postgres:16"}
  mq: {image: "rabbitmq:4"}
"""
WITHOUT_STACK = """
from unittest.mock import MagicMock
from pytest_rmqha.backends.containers import backend

backend.describe_machine = lambda: "no engine"
backend.validate_machine = MagicMock()

@pytest.fixture
def rmq_stack(): return MagicMock()

@pytest.fixture
def rmq_stage(rmq_stack):
    import contextlib
    with contextlib.ExitStack() as clean_up:
        stage = MagicMock(clean_up=clean_up)
        stage.cluster.vhost, stage.services.front.tls = "own", False
        yield stage

def test_url(rmq_amqp_url):
    assert rmq_amqp_url.startswith("amqp://rmqha-test:") and "@127.0.0.1:" in rmq_amqp_url \
and rmq_amqp_url.endswith("/own")

def test_app(rmq_app, rmq_stage, request, monkeypatch):
    start = MagicMock()
    monkeypatch.setattr("pytest_rmqha.application.starting.start_application", start)
    rmq_app("shop/app.yaml")
    start.assert_called_once_with(rmq_stage, request.path.parent / "shop/app.yaml")
"""


@pytest.fixture
def app(pytester: pytest.Pytester) -> Path:
    write_files(pytester.path / "shop", {"app.yaml": APP, "worker.py": "print(1)\n"})
    return pytester.path / "shop" / "app.yaml"


def run(session: Session, *options: str) -> tuple[Manifest, Path]:
    before = {*Path("reports").glob("*")}
    session(SCENARIO + '\n@pytest.mark.rmq_scenario("N1")\ndef test_other(): holds()', "--rmq-seed=1", *options)
    [run_folder] = {*Path("reports").glob("*")} - before
    return read_manifest(run_folder, asked_by="test"), run_folder


def plan(*options: str) -> str:
    result = in_session(str(shipped.suites_folder()), "--rmq-plan", "-v", *options)
    assert result.ret == 0, result.stderr.str()
    return result.stdout.str()


@pytest.mark.slow
def test_the_keyword_selects_the_chapter_and_the_plan_describes_the_application(app: Path) -> None:
    text = plan(f"--rmq-app={app}", "-k", "application", "--rmq-profile=weekly", "--rmq-version=4.3")

    assert sorted(re.findall(r"^    ([A-Z]\d+) ", text, re.MULTILINE)) == CHAPTER
    assert f"{app.name}\n    worker (shop:1): judged; logs the ids that it has sent and received\n" in text
    assert "db (postgres:16): runs, but is not judged" in text and re.search(r"mq.*not started", text)


@pytest.mark.slow
def test_without_the_option_the_chapter_is_deselected_with_a_reason(app: Path) -> None:
    assert f"deselected {' '.join(CHAPTER)} (7 tests): requires --rmq-app\n" in plan()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("      rmqha.role: app\n", "", "at least one service with the label rmqha.role: app"),
        ("rmqha.received", "rmqha.recieved", "one of rmqha.role, rmqha.vhost, rmqha.sent, rmqha.received"),
        ("role: app", "role: worker", "label rmqha.role of service worker"),
        ("sent (\\S+)", "sent (\\S+", "is the message id. To do: correct it ("),
        ("sent (\\S+)", "(sent) (\\S+)", "write other groups as (?:...)"),
        (APP, "", "a mapping with services"),
    ],
    ids=["no label", "unknown label", "unknown role", "bad expression", "two groups", "empty"],
)
def test_a_bad_file_gives_one_message(session: Session, app: Path, old: str, new: str, message: str) -> None:
    app.write_text(APP.replace(old, new))

    result = session(SCENARIO, f"--rmq-app={app}")

    errors = result.stderr.str()
    assert (result.ret, errors.count("ERROR"), errors.count(message)) == (4, 1, 1), errors
    assert "Traceback" not in errors and not Path("reports").exists()


@pytest.mark.parametrize(("name", "message"), [("shop/ap.yaml", "does not exist"), ("shop", "is a folder")])
def test_a_path_that_is_not_a_file_is_refused(session: Session, app: Path, name: str, message: str) -> None:
    result = session(SCENARIO, f"--rmq-app={name}")

    assert result.ret == 4 and f"{name} {message}" in result.stderr.str()


def test_definitions_with_several_vhosts_need_the_label(session: Session, app: Path) -> None:
    names = ("billing", "orders")
    queues = [{"name": "q", "vhost": name, "durable": True, "auto_delete": False, "arguments": {}} for name in names]
    definitions = {"vhosts": [{"name": name} for name in names], "queues": queues}
    write_files(Path("config"), {"definitions.json": json.dumps(definitions)})
    options = (f"--rmq-app={app}", "--rmq-config=config", "--rmq-plan")

    refused = session(SCENARIO, *options)
    app.write_text(APP.replace("role: app", "role: app\n      rmqha.vhost: orders"))

    assert refused.ret == 4 and re.search(r"billing.*orders.*the label rmqha\.vhost", refused.stderr.str(), re.DOTALL)
    assert session(SCENARIO, *options).ret == 0


def test_a_session_of_plain_tests_lists_no_promises(session: Session, app: Path) -> None:
    result = session(WITHOUT_STACK)

    result.assert_outcomes(passed=2)
    assert result.ret == 0 and not re.search("not collected|INCOMPLETE|HA verdict", result.stdout.str())


def test_the_manual_quotes_the_example_test_which_is_short() -> None:
    example = (ROOT / "examples/apps/test_failover.py").read_text()

    assert f"```python\n{example}```" in (ROOT / "docs/own-client.md").read_text()
    assert len(example.splitlines()) <= 15


@pytest.mark.slow
@pytest.mark.parametrize(("lang", "label"), [("en", "Application"), ("zh", "应用程序")])
def test_the_document_names_the_application(session: Session, app: Path, lang: str, label: str) -> None:
    _, folder = run(session, f"--rmq-app={app}", f"--rmq-lang={lang}")

    assert re.search(rf">{label}</\w+>\s*<\w+>{re.escape(str(app))}<", (folder / "verdict.html").read_text())


@pytest.mark.slow
def test_checkouts_of_one_application_merge_and_resume_until_it_changes(session: Session, app: Path) -> None:
    copy = shutil.copytree(app.parent, app.parent.with_name("copy")) / app.name
    first, second, without_application = (
        run(session, *options)[0] for options in ([f"--rmq-app={app}"], [f"--rmq-app={copy}"], [])
    )

    assert merge([first, second], "both").config_digest == first.config_digest
    copy.with_name("worker.py").write_text("print(2)\n")
    for other in (run(session, f"--rmq-app={copy}")[0], without_application):
        with pytest.raises(UserInputError, match="digest of the configuration and the application"):
            merge([first, other], "both")
    refused = session(SCENARIO, f"--rmq-app={copy}", f"--rmq-resume={first.run}")
    assert refused.ret == 4 and "the application, the configuration files or" in refused.stderr.str()
    assert ("the setting app", "not set", str(app)) in compare_setups(without_application, first)


def test_a_rebuilt_image_is_another_application(app: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(container_stack, "image_tags", lambda _: {})
    monkeypatch.setattr(container_stack, "read_versions", lambda _: {})

    def identify(shop_id: str) -> StackIdentity:
        engine = SimpleNamespace(image_digests=dict, image_id={"shop:1": shop_id, "postgres:16": "sha256:0"}.get)
        stack: Any = SimpleNamespace(missing_parts=[], took={}, engine=engine, compose_digest="0")
        facts: Any = container_stack.Stack.describe_stack(stack, app)
        return StackIdentity(images=facts["images"], image_tags=facts["image_tags"])

    rows = compare_stacks(identify("sha256:a"), identify("sha256:b"))

    assert [row for row in rows if row[1] != row[2]] == [("the image id of rmqha-app-worker", "sha256:a", "sha256:b")]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_saved_on_windows_reads_the_same(app: Path, encoding: str) -> None:
    clean = read_application(app)

    app.write_text(APP, encoding=encoding, newline="\r\n")

    assert read_application(app) == clean


@pytest.mark.parametrize(
    "file",
    sorted([*ROOT.glob("examples/apps/*/*.yaml"), *ROOT.glob("tests/live/apps/*.yaml")]),
    ids=lambda file: f"{file.parent.name}/{file.name}",
)
def test_a_shipped_application_is_readable_and_uses_an_example_image(file: Path) -> None:
    application = read_application(file)

    built = {f"rmqha/example-{dockerfile.parent.name}" for dockerfile in ROOT.glob("examples/apps/*/Dockerfile")}
    assert {service.image for service in application.services.values()} <= built
