"""The load in an agreement file, and in the reports."""

from __future__ import annotations

import json

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.report.html import page
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.manifests import parse, validate
from tests.support.run_folders import old_manifest, write_run


@pytest.fixture
def read(tmp_path):
    def read_text(text):
        (tmp_path / "agreed.yaml").write_text(text)
        return read_agreement(tmp_path / "agreed.yaml", ())

    return read_text


@pytest.mark.parametrize(
    ("text", "load"),
    [
        (
            "load:\n  Rate: '1000'\n  message size: 2,048\n  backlog: 20 000\n  connections: 0\n",
            Load(1000, 2048, 20000, 0),
        ),
        ("load: {backlog: 100_000}", Load(backlog=100_000)),
        ("load: {message_size: 4KB}", Load(message_size=4000)),
        ("load:\n", None),
        ("objectives: []", None),
    ],
)
def test_a_load_is_read(read, text, load):
    assert read(text).load == load


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("rate: 0", "expected 20 to 20000 messages per second. To do: write 20"),
        ("connections: 2001", "write 2000 or less"),
        ("message_size: 2 kbit", "with the unit kB or KiB"),
        ("message_size: 1.000", "a whole number of bytes"),
        ("message_size: 1,5 kB", "write 1.5 kB"),
        ("message_size: 1MB", "write 262144 or less"),
        ("backlog: 20kB", "a whole number of messages"),
        ("rate: 1.500", "a whole number"),
        ("backlog: -1", "got '-1'"),
        ("backlog:", "got nothing"),
        ("rate: [1]", "got a list"),
        ("size: 100", "write message_size"),
        ("rate: 1000\n  message_size: 20000", "set rate to 500 or less"),
        ("backlog: 500000\n  message_size: 1000", "set backlog to 200000 or less"),
    ],
)
def test_a_bad_load_is_refused_with_its_line(read, text, message):
    with pytest.raises(UserInputError, match=r"agreed\.yaml:2") as raised:
        read(f"load:\n  {text}\n")

    assert message in str(raised.value)


def build_manifest(read, *rates):
    data = parse(old_manifest()).as_dict() | {
        "agreement": read("load: {rate: 2000, backlog: 10}").as_dict(Objectives())
    }
    for record, rate in zip(data["scenarios"], rates, strict=False):
        record["measured"]["load"] = vars(Load(rate, 64, 10, 0))
    return data


@pytest.mark.parametrize(
    ("rates", "achieved"), [((1990, 1234), "load achieved: 1,234 messages/s"), ((), "load achieved: none")]
)
def test_the_summary_shows_the_lowest_achieved_load(read, rates, achieved):
    summary = "\n".join(format_summary(assess(parse(build_manifest(read, *rates))), None))

    assert "load asked: 2,000 messages/s of 64 bytes, a backlog of 10, 0 connections" in summary
    assert achieved in summary


@pytest.mark.parametrize(("language", "rate"), [("en", "{} messages/s"), ("zh", "每秒 {} 条")])
def test_the_sign_off_document_shows_both_loads(read, tmp_path, language, rate):
    folder = write_run(tmp_path, build_manifest(read, 1234))
    validate(stored := json.loads((folder / "manifest.json").read_text()))

    page.write(parse(stored), folder, lang=language)

    text = (folder / "verdict.html").read_text()
    assert rate.format("2,000") in text
    assert rate.format("1,234") in text


@pytest.mark.parametrize(("text", "seconds"), [("30s", 30), ("2m", 120), ("1.000", 1), ("010", 10), ("0.25", 0.25)])
def test_an_objective_is_in_seconds_unless_it_has_a_unit(read, text, seconds):
    agreement = read(f"objectives: [{{situation: cold_start, measure: boot, seconds: {text}}}]")

    assert agreement.objectives == {("cold_start", "boot"): seconds}
