"""A run of a deployment states what it understood and replaced, and is never presented as the reference."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.report.ci.annotations import Checkout
from pytest_rmqha.results.model import Manifest, StackIdentity
from pytest_rmqha.results.runs.estimates import Estimates
from pytest_rmqha.results.runs.identity import compare_stacks
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.untested import collect_untested
from pytest_rmqha.settings.settings import resolve
from tests.plugin.conftest import Session
from tests.support.inputs.small_deployments import write_files
from tests.support.manifests import validate
from tests.support.session_scenarios import PASSING_SCENARIO

COMPOSE = """\
services:
  mq1: &broker
    image: rabbitmq:3-management
    hostname: mq1
    mem_limit: 1g
    environment: {SHOP_CODE: 0ldS3cret}
  mq2: {<<: *broker, hostname: mq2}
  mq3: {<<: *broker, hostname: mq3}
  proxy:
    image: haproxy:2.8
    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro]
  shop: {image: shop}
"""
HAPROXY = "listen amqp\n  bind :5672\n" + "".join(f"  server mq{n} mq{n}:5672 check\n" for n in (1, 2, 3))


@pytest.fixture
def shop(pytester: pytest.Pytester, session: Session, monkeypatch: pytest.MonkeyPatch) -> Path:
    pytester.makeconftest(
        "from pytest_rmqha.backends.containers.images import store\nstore.detect_version = lambda image: ''"
    )
    monkeypatch.setattr("pytest_rmqha.backends.containers.images.store.detect_version", lambda _: "")
    write_files(pytester.path / "shop", {"compose.yaml": COMPOSE, "haproxy.cfg": HAPROXY})
    return pytester.path / "shop"


def run(session: Session, folder: Path, *options: str) -> tuple[Manifest, Path]:
    before = {*Path("reports").glob("*")}
    session(PASSING_SCENARIO, f"--rmq-deployment={folder}", "--rmq-seed=1", *options)
    [run_folder] = {*Path("reports").glob("*")} - before
    return read_manifest(run_folder, asked_by="test"), run_folder


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lang", "heading"), [("en", "<h3>Assumptions about the copy</h3>"), ("zh", "<h3>关于副本的假设</h3>")]
)
def test_document_describes_the_imported_deployment(session: Session, shop: Path, lang: str, heading: str) -> None:
    manifest, folder = run(session, shop, f"--rmq-lang={lang}")

    page, data = (folder / "verdict.html").read_text(), (folder / "manifest.json").read_text()
    validate(json.loads(data))
    shown = (heading, "<td>mq2</td>", "one proxy: proxy", "The tag floats", "statistics page", "service shop")
    assert [text for text in shown if text not in page] == []
    assert "3node" not in page + data and "reference configuration" not in page and "参考配置" not in page
    timed = manifest.model_copy(update={"bring_up_seconds": 7.0})
    assert Estimates([timed], topology=str(shop), version="3.13").bring_up().seconds == 7
    assert Estimates([timed], topology="3node", version="3.13").bring_up().source == "default"
    assert Checkout(manifest.own_folder, shop.parent).find(Location("shop/haproxy.cfg").file) == "shop/haproxy.cfg"


def test_untested_parts_are_in_the_header_manifest_and_first_page(session: Session, shop: Path) -> None:
    mqtt = "listen mqtt\n  bind :1883\n  server mq1 mq1:1883 check\n"
    write_files(shop, {"haproxy.cfg": HAPROXY + mqtt, "old/rabbitmq.conf": "heartbeat = 5\n"})

    manifest, folder = run(session, shop)

    port, files = [item for item in collect_untested(manifest) if item.code == "note"]
    assert port.names[0].startswith("port 1883 (") and port.names[0].endswith("haproxy.cfg:7)")
    assert "old/rabbitmq.conf" in files.text
    first_page, _, _ = (folder / "verdict.html").read_text().partition("<nav")
    assert "port 1883" in first_page
    assert first_page.count("old/rabbitmq.conf") == 1


@pytest.mark.slow
def test_checkouts_of_one_deployment_merge_and_resume_until_it_changes(session: Session, shop: Path) -> None:
    copy = shutil.copytree(shop, shop.with_name("copy"))
    first, second = run(session, shop)[0], run(session, copy)[0]

    assert first.deployment is not None and merge([first, second], "both").deployment == first.deployment
    (copy / "compose.yaml").write_text(COMPOSE.replace("1g", "2g"))
    with pytest.raises(UserInputError, match="digest of the configuration"):
        merge([first, run(session, copy)[0]], "both")
    refused = session(PASSING_SCENARIO, f"--rmq-deployment={copy}", f"--rmq-resume={first.run}")
    assert "the configuration files or the agreement differ" in refused.stderr.str()


def test_an_image_built_on_each_machine_does_not_prevent_a_merge() -> None:
    a, b, other = (
        StackIdentity(image_tags={"mq1": tag}, images={"mq1": f"sha256:{tag}"})
        for tag in ("rmqha/user-build:a", "rmqha/user-build:b", "rabbitmq:4")
    )

    assert all(before == now for _, before, now in compare_stacks(a, b))
    assert any(before != now for _, before, now in compare_stacks(a, other))


@pytest.mark.parametrize(
    ("options", "version", "expected", "unexpected"),
    [
        ({}, "3.13", "The tag floats", "replaces"),
        ({"image": "team/mq:1"}, "", "team/mq:1 replaces rabbitmq:3-management (--rmq-image)", "floats"),
        ({"version": "3.12"}, "", "rabbitmq:3-management is RabbitMQ 3.12. The run stops if it is not", "floats"),
        ({"image": "team/mq:1", "version": "4.1"}, "", "RabbitMQ 4.1 replaces the deployment's version", "stops"),
        ({"balancer_image": "team/lb:1"}, "3.13", "team/lb:1 replaces haproxy:2.8", "Debian"),
    ],
)
def test_options_that_override_a_deployment_are_listed_as_substitutions(
    shop: Path, options: dict[str, str], version: str, expected: str, unexpected: str
) -> None:
    all_options = {"version": "3.13", **options}
    settings = resolve(lambda option: all_options.get(option.name), {}, lambda _: None, here=shop, beside_ini=shop)

    description = describe_as_run(load_deployment(shop), settings)

    text = "\n".join((*description.assumptions, *description.substitutions))
    assert (description.version, expected in text, unexpected in text) == (version, True, False), text


def test_changed_service_settings_are_reported_without_their_secrets(session: Session, shop: Path) -> None:
    shutil.copytree(shop, shop.with_name("deployed"))
    (shop / "compose.yaml").write_text(COMPOSE.replace("1g", "2g").replace("0ldS3cret", "n3wS3cret"))

    manifest, folder = run(session, shop, "--rmq-config-base=deployed")

    of_hosts = {each.key: (each.before, each.after) for each in manifest.differences or () if each.program == "host"}
    assert of_hosts == {"mem_limit": ("1g", "2g"), "SHOP_CODE": ("***", "***")}
    assert "S3cret" not in (folder / "manifest.json").read_text()


def test_a_base_that_cannot_be_imported_does_not_block_its_repair(session: Session, shop: Path) -> None:
    write_files(shop.with_name("deployed"), {"compose.yaml": COMPOSE + "\n  ]"})

    result = session(PASSING_SCENARIO, "--rmq-deployment=shop", "--rmq-config-base=deployed", "--rmq-plan")

    assert result.ret == 0 and "the deployed files cannot be compared" in result.stdout.str()


def test_the_images_of_a_deployment_are_listed(
    shop: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("pytest_rmqha.cli.commands.images.find_missing", list)

    assert cli.main(["images", "list", "--deployment", str(shop)]) == 0
    assert [line.split() for line in capsys.readouterr().out.splitlines() if "rmqha/" not in line] == [
        ["3.13", "broker", "missing", "rabbitmq:3-management"],
        ["3.13", "balancer", "missing", "haproxy:2.8"],
    ]


def test_a_check_needs_a_folder_or_a_deployment_but_not_both(shop: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_files(shop.parent, {"config/haproxy.cfg": HAPROXY})

    assert cli.main(["config", "check"]) == 2
    assert "name a deployment or a configuration folder" in capsys.readouterr().err
    assert cli.main(["config", "check", "config", "--deployment", "shop"]) == 2
    assert "omit one of the two" in capsys.readouterr().err
