"""What a run says about a release series that is unknown, not stated or no longer supported."""

from __future__ import annotations

from datetime import date
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.backends.containers.docker import machine
from pytest_rmqha.cli.commands.verify import parse_settings
from pytest_rmqha.model.findings.notes import KNOWN_RISK
from pytest_rmqha.model.releases import RELEASES, SERIES
from pytest_rmqha.plugin.runtest.notes import list_series_notes
from pytest_rmqha.settings.settings import resolve

SCENARIO = '@pytest.mark.rmq_scenario("N1")\ndef test_killed(): holds()'
EXPECTATIONS = f"RabbitMQ 5.0 is not a known series, so it is judged by the expectations for {SERIES[-1]}: *Khepri*"


@pytest.fixture
def deploy(session, pytester):
    """Return a function that runs a scenario on three brokers with this image, and this version in rmqha.yaml."""

    def run(image, version, *options):
        folder = pytester.mkdir("shop")
        brokers = [f"  mq{n}: {{image: '{image}', hostname: mq{n}}}\n" for n in (1, 2, 3)]
        (folder / "compose.yaml").write_text("services:\n" + "".join(brokers))
        version_line = f"version: {version}\n" if version else ""
        (folder / "rmqha.yaml").write_text(version_line + "roles: {mq1: broker, mq2: broker, mq3: broker}\n")
        (pytester.path / "conftest.py").unlink()
        return session(SCENARIO, "--rmq-deployment=shop", *options)

    return run


def test_unknown_series_runs_on_its_official_image(deploy):
    result = deploy("rmqha/broker", "5.0")

    assert result.ret == 0
    result.stdout.fnmatch_lines([f"ASSUMED: {EXPECTATIONS}", "*runs from the image rabbitmq:5.0-management*"])


def test_older_series_in_place_of_the_users_is_announced_as_incomplete(deploy):
    result = deploy("rmqha/broker", "5.0", "--rmq-version=4.3")

    result.stdout.fnmatch_lines(["*your RabbitMQ 5.0 is replaced by 4.3, so the run is INCOMPLETE at best*"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("image", "version", "options"),
    [
        ("rabbitmq:5.0-management", "", ()),
        ("rabbitmq:5", "", ()),
        ("team/broker:7", "5.0", ()),
        ("team/broker:7", "", ("--rmq-version=5.0",)),
        ("rmqha/broker", "5.0", ("--rmq-image=team/broker:7",)),
    ],
)
def test_own_image_of_an_unknown_series_runs_and_states_the_expectations(deploy, image, version, options):
    result = deploy(image, version, *options)

    assert result.ret == 0
    result.stdout.fnmatch_lines([f"ASSUMED: {EXPECTATIONS}", f"assumption: {EXPECTATIONS}"])


def test_image_of_another_series_than_the_unknown_one_is_refused(session):
    result = session(SCENARIO, "--rmq-version=5.0", "--rmq-image=rabbitmq:4.3-management")

    result.stderr.fnmatch_lines(["*got 5.0, but rabbitmq:4.3-management contains 4.3;*"])


def test_unknown_series_has_no_files_to_export(tmp_path, capsys):
    assert cli.main(["config", "export", str(tmp_path), "--version=5.0"]) == 2
    assert "got 5.0; expected a release series with reference files" in capsys.readouterr().err


def test_every_series_has_an_end_of_support():
    assert all(RELEASES[name].end_of_support for name in SERIES)


@pytest.mark.parametrize(
    ("version", "is_own", "today", "is_risk"),
    [
        ("4.3", True, date(2028, 4, 30), False),
        ("4.3", True, date(2028, 5, 1), True),
        ("4.3", False, date(2028, 5, 1), False),
        ("5.0", True, date(2028, 5, 1), False),
    ],
)
def test_ended_support_is_a_known_risk_of_a_users_stack(tmp_path, version, is_own, today, is_risk):
    (tmp_path / "rabbitmq.conf").touch()
    options = {"version": version, "config": str(tmp_path) if is_own else None}
    settings = resolve(lambda option: options.get(option.name), {}, lambda _: None, here=Path(), beside_ini=Path())

    risks = [note.text for note in list_series_notes(settings, today) if note.kind == KNOWN_RISK]

    assert len(risks) == is_risk
    assert all("ended on 2028-04-30 (https://www.rabbitmq.com/release-information)" in text for text in risks)


def test_summary_lists_the_ended_support(deploy):
    result = deploy("rabbitmq:3.9-management", "")

    assert result.ret == 0
    result.stdout.fnmatch_lines(["*support for RabbitMQ 3.9, * ended on 2023-07-31 (https://*)"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "is_assumed"),
    [
        (["--rmq-config=mine"], True),
        (["--rmq-config=mine", "--rmq-version=3.10"], False),
        (["--rmq-config=mine", "--rmq-image=rabbitmq:3.10-management"], False),
        ([], False),
    ],
)
def test_default_series_of_a_users_files_is_named_first_and_last(session, pytester, options, is_assumed):
    (pytester.mkdir("mine") / "rabbitmq.conf").write_text("heartbeat = 20\n")

    output = session(SCENARIO, *options).stdout

    _, _, ending = output.str().partition("Tested: ")
    assert ("ASSUMED: your brokers run RabbitMQ 3.10" in output.str()) == is_assumed
    assert ("assumption: your brokers run RabbitMQ 3.10" in output.str()) == is_assumed
    assert ("RabbitMQ 3.10 was assumed" in ending) == is_assumed


def test_default_series_is_named_before_its_images_are_built(tmp_path, monkeypatch):
    (tmp_path / "rabbitmq.conf").touch()
    settings = parse_settings([f"--rmq-config={tmp_path}"])
    topology = machine.from_settings.declared_topology(settings, with_docker=False)
    events = []
    monkeypatch.setattr(machine.from_settings, "declared_topology", lambda *_, **__: topology)
    monkeypatch.setattr(machine, "find_missing", list)
    monkeypatch.setattr(machine, "ensure", lambda *_, **__: events.append("built"))

    machine.get_images(settings, registry=None, say=events.append)

    assert events[0].startswith("ASSUMED: your brokers run RabbitMQ 3.10")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("series", "options", "is_guess"), [("4.2", (), True), ("4.2", ("--rmq-store=mnesia",), False), ("4.3", (), False)]
)
def test_store_that_is_only_a_default_is_called_assumed(deploy, series, options, is_guess):
    output = deploy(f"rabbitmq:{series}-management", "", *options).stdout.str()

    assert ("assumption: your brokers keep their metadata in khepri" in output) == is_guess
    assert (f"RabbitMQ series: {series}, detected" in output) == is_guess


def test_series_of_a_floating_tag_is_called_assumed(deploy):
    deploy("rabbitmq:3-management", "").stdout.fnmatch_lines(["RabbitMQ series: 3.13*, assumed"])
