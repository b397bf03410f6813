"""How an agreement file is read, and which missed objectives it accepts."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import date
from pathlib import Path

import jsonschema
import pytest
import yaml

from pytest_rmqha.agreement.model import AgreementFile
from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms, Deviation, apply_deviations
from pytest_rmqha.base.problems import SeveralProblems
from pytest_rmqha.base.waiting import scale_budgets
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_models import build_schema
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from scripts import options

CLEAN = """objectives:
  - situation: silent_partition
    measure: publishing
    seconds: 40
deviations:
  - scenario: P2
    measure: publishing
    seconds: 80
    owner: Müller
    reason: until the next maintenance
    expires: 2027-03-31
"""
DEVIATION = Deviation("P2", "publishing", 80, "Müller", "until the next maintenance", date(2027, 3, 31))
Read = Callable[[str | bytes], AgreementTerms]


@pytest.fixture
def read(tmp_path: Path) -> Read:
    def reading(text: str | bytes) -> AgreementTerms:
        file = tmp_path / "agreed.yaml"
        file.write_bytes(text.encode() if isinstance(text, str) else text)
        return read_agreement(file, CATALOGUE)

    return reading


@pytest.mark.parametrize(
    "saved",
    [
        CLEAN.encode(),
        CLEAN.encode("utf-8-sig"),
        CLEAN.encode("utf-16"),
        "# geprüft\n".encode("latin-1") + CLEAN.encode(),
        CLEAN.replace("\n", "\r\n").encode(),
        CLEAN.replace("2027-03-31", '"2027-03-31"').replace(" 80", ' "80"').encode(),
        CLEAN.replace("2027-03-31", "2027-3-31").replace(" 80", " 80.0").encode(),
        CLEAN.replace("P2", "p2").replace("publishing", "Publishing").replace("silent_", "Silent ").encode(),
        CLEAN.replace("owner", "Owner").replace("deviations", "DEVIATIONS").encode(),
        CLEAN.replace("measure: ", "measure:\u00a0").encode(),
        CLEAN.replace("    owner", "\u00a0\u00a0\u00a0 owner").encode(),
    ],
    ids=["clean", "BOM", "UTF-16", "Latin-1", "CRLF", "quotes", "short", "case", "keys", "blanks", "indented"],
)
def test_editor_formatting_does_not_change_the_agreement(read: Read, saved: bytes) -> None:
    result = read(saved)

    assert result.objectives == {("silent_partition", "publishing"): 40}
    assert result.deviations == (DEVIATION,)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("P2", "P22", r":6: scenario: got 'P22'; expected a scenario id such as G4. To do: write P2\."),
        ("silent_partition", "silent_partitoin", r":2: situation: got 'silent_partitoin'; .*write silent_partition\."),
        (
            "measure: publishing\n    seconds: 80",
            "measure: publishin\n    seconds: 80",
            r":7: measure: .*write publish",
        ),
        (
            "measure: publishing\n    seconds: 80",
            "measure: lost\n    seconds: 80",
            ":7: measure: .*no exception is possible",
        ),
        ("measure: publishing\n    seconds: 40", "measure: boot\n    seconds: 40", r":3: .*of silent_partition; "),
        ("    owner: Müller", "\towner: Müller", ":9: indentation: got a tab; expected spaces"),
        ("seconds: 80", "seconds: 80 d", r":8: seconds: got '80 d'; .*with the unit ms, s, m or h\."),
        ("seconds: 80", "seconds: 1,000", r":8: .*write 1000 if the comma separates thousands, or else 1\.$"),
        ("seconds: 80", "seconds: 80,5", r":8: seconds: got '80,5'; .*write 80\.5\."),
        ("seconds: 80", "seconds: 0", ":8: seconds: got '0'; expected a number above 0"),
        ("seconds: 80", "seconds: .inf", ":8: seconds: got '.inf'; expected a number above 0"),
        ("seconds: 80", "seconds: -5", ":8: seconds: got '-5'; expected a number above 0"),
        ("2027-03-31", "01/02/2027", r":11: expires: .*day and month cannot be swapped.*2027-01-02 or 2027-02-01"),
        ("2027-03-31", "1.2.2027", r":11: expires: .*day and month cannot be swapped"),
        ("2027-03-31", "31.03.27", r":11: expires: .*four-digit year.*as 2027-03-31\."),
        ("2027-03-31", "March 2027", r":11: expires: .*as 2027-03-31\."),
        ("2027-03-31", "31 Ju 2027", r":11: expires: .*as 2027-03-31\."),
        ("2027-03-31", "2027/31/03", ":11: expires: got '2027/31/03'; expected a day"),
        ("2027-03-31", "31.04.2027", ":11: expires: got '31.04.2027'; expected a day"),
        ("2027-03-31", "2027-02-30", ":11: expires: got '2027-02-30'; expected a day"),
        ("    owner: Müller\n", "", ":6: entry of deviations: got no owner; expected owner: who is responsible for it"),
        ("owner: Müller", "owner:", ":6: entry of deviations: got no owner"),
        ("owner", "ownr", r":9: key: got 'ownr'; .*write owner\."),
        ("owner: Müller", "owner: a\n    owner: b", ":10: key: got owner twice"),
        ("deviations:\n  - ", "deviations:\n    ", ":6: deviations: got a mapping; expected a list"),
        ("reason: until", "reason: this: until", ":10: YAML: got "),
        ("deviations", "exceptions", ":5: key: got 'exceptions'; expected objectives, deviations"),
    ],
)
def test_mistake_is_reported_with_file_line_and_remedy(read: Read, old: str, new: str, message: str) -> None:
    assert CLEAN.count(old) >= 1
    with pytest.raises(UserInputError, match="agreement agreed.yaml" + message):
        read(CLEAN.replace(old, new, 1))


@pytest.mark.parametrize(
    ("raw", "message"),
    [
        (b"", ":1: the file: got nothing"),
        (b"# nothing agreed yet\n", ":1: the file: got nothing"),
        (b"- a\n- b\n", ":1: the file: got a list; expected objectives, deviations"),
        (b"P2 is slow\n", ":1: the file: got 'P2 is slow'"),
        (CLEAN.encode("latin-1"), r":9: text: got a byte of another encoding; expected UTF-8"),
        (b"objectives: []\n\x07\n", r":2: text: got the character U\+0007"),
        (
            CLEAN.encode() + CLEAN[CLEAN.index("  - scenario") :].encode(),
            ":12: deviation: got P2, publishing twice",
        ),
        (b"objectives: []\n---\ndeviations: []\n", ":2: YAML: "),
    ],
)
def test_file_that_is_not_an_agreement_is_refused(read: Read, raw: bytes, message: str) -> None:
    with pytest.raises(UserInputError, match="agreement agreed.yaml" + message):
        read(raw)


@pytest.mark.parametrize(
    "text",
    [
        *("2027/03/31", "2027.3.31", "20270331", "2027-Mar-31", "2027-03-31T23:59:00+01:00", "2027-03-31 (end of Q1)"),
        *("31.03.2027", "31. 3. 2027", "31/03/2027", "31-03-2027", "3/31/2027", "3/31/2027 12:00 AM"),
        *("31 Mar 2027", "31-MAR-2027", "31st of March 2027", "March 31, 2027", "Wed, 31 Mar 2027"),
    ],
)
def test_an_unambiguous_date_is_accepted(read: Read, text: str) -> None:
    assert read(CLEAN.replace("2027-03-31", text)).deviations == (DEVIATION,)


@pytest.mark.parametrize(("text", "day"), [("09/09/2027", 9), ("2027/09/01", 1), ("1 Sept 2027", 1), ("Sep 1 2027", 1)])
def test_a_day_below_13_is_not_always_ambiguous(read: Read, text: str, day: int) -> None:
    assert read(CLEAN.replace("2027-03-31", text)).deviations[0].expires == date(2027, 9, day)


def make_failed_verdict(measured: float, measure: str = "publishing") -> Verdict:
    return Verdict(Outcome.BROKEN, "publishing_stalls", "it took long", (), measured, 25.0, measure)


@pytest.mark.parametrize(
    ("ids", "measured", "day", "accepted", "message"),
    [
        (("P2",), 80.0, date(2027, 3, 31), True, "accepted up to 80 s until 2027-03-31 by Müller: until the next"),
        (("P2",), 80.1, date(2027, 3, 31), False, "exceeds the accepted 80 s"),
        (("P2",), 70.0, date(2027, 4, 1), False, "the deviation expired after 2027-03-31"),
        (("P2", "P3"), 70.0, date(2027, 3, 1), False, "accepted for P2 but not for P3"),
        (("P3",), 70.0, date(2027, 3, 1), False, ""),
    ],
)
def test_a_deviation_covers_its_scenario_up_to_its_value_and_its_last_day(
    ids: tuple[str, ...], measured: float, day: date, accepted: bool, message: str
) -> None:
    result = apply_deviations(AgreementTerms(deviations=(DEVIATION,)), ids, make_failed_verdict(measured), day)

    assert result.is_accepted is accepted
    assert result.explanation.startswith(message) and bool(result.explanation) is bool(message)


def test_deviation_does_not_cover_another_metric() -> None:
    assert not apply_deviations(
        AgreementTerms(deviations=(DEVIATION,)), ("P2",), make_failed_verdict(1, "delivery"), date(2027, 1, 1)
    ).is_accepted


def test_time_scale_extends_accepted_deviations_like_budgets() -> None:
    scale_budgets(2)
    try:
        result = apply_deviations(
            AgreementTerms(deviations=(DEVIATION,)), ("P2",), make_failed_verdict(159), date(2027, 1, 1)
        )
    finally:
        scale_budgets(1)
    assert result.is_accepted


def test_agreed_objective_overrides_the_default_and_the_reference_is_stricter() -> None:
    agreed = Objectives({("silent_partition", "publishing"): 40})

    assert agreed("silent_partition", "publishing") == 40
    assert agreed("silent_partition", "delivery") == 45
    assert agreed("silent_partition", "noticed") == 90
    assert Objectives(is_reference=True)("silent_partition", "publishing") == 25


def test_default_objective_allows_for_the_default_tick_time() -> None:
    assert Objectives()("silent_partition", "publishing") > 1.25 * 60
    assert Objectives()("silent_client", "noticed") >= 3 * 60


def test_invalid_objective_is_refused() -> None:
    with pytest.raises(UserInputError) as refusal:
        Objectives()("cold_start", "failover")

    assert (refusal.value.code, refusal.value.got) == ("unknown_objective", "cold_start, failover")


def test_published_schema_is_that_of_the_models() -> None:
    published = json.loads(options.SCHEMA.read_text(encoding="utf-8"))

    assert published == build_schema(AgreementFile), "run python -m scripts.options"


@pytest.mark.parametrize("key", ["situation", "measure", "seconds", "scenario", "owner", "reason", "expires"])
def test_schema_requires_the_keys_that_the_reader_requires(key: str) -> None:
    validator = jsonschema.Draft202012Validator(build_schema(AgreementFile))
    agreement = yaml.safe_load(CLEAN.replace("2027-03-31", "'2027-03-31'"))
    assert validator.is_valid(agreement)

    for [entry] in agreement.values():
        entry.pop(key, None)

    assert not validator.is_valid(agreement)


def test_mistakes_are_reported_together_in_the_order_of_their_lines(read: Read) -> None:
    text = CLEAN.replace("seconds: 40", "seconds: soon").replace("P2", "P22").replace("owner", "ownr")

    with pytest.raises(SeveralProblems) as raised:
        read("load: {rate: 1}\n" + text)

    places = [error.what.removeprefix("agreement agreed.yaml:") for error in raised.value.errors]
    assert places == ["1: rate", "5: seconds", "7: scenario", "10: key"]


def test_lossy_queues_match_by_pattern_and_optionally_by_vhost(tmp_path: Path) -> None:
    file = tmp_path / "a.yaml"
    file.write_text(
        "Lossy Queues:\n- {pattern: '^m\\.', reason: samples}\n- {pattern: log, vhost: ops, reason: debug}\n"
    )

    anywhere, in_one_vhost = read_agreement(file, ()).lossy_queues

    assert [anywhere.matches("/", name) for name in ("m.cpu", "money")] == [True, False]
    assert [in_one_vhost.matches(vhost, "app.log") for vhost in ("ops", "/")] == [True, False]


def test_a_lossy_pattern_that_is_no_regular_expression_is_refused_with_its_line(tmp_path: Path) -> None:
    file = tmp_path / "a.yaml"
    file.write_text("lossy_queues:\n- reason: samples\n  pattern: '*.metrics'\n")

    with pytest.raises(UserInputError, match=r"a\.yaml:3: pattern: .* expected a regular expression"):
        read_agreement(file, ())
