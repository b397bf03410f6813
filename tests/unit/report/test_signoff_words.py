"""Both languages have every key, placeholder and title."""

from __future__ import annotations

import re
from string import Formatter
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.report.charts.outage_chart import GROUPS
from pytest_rmqha.report.html.content import TRANSLATED_REASONS, translate_reason
from pytest_rmqha.report.locales import texts_en, texts_zh
from pytest_rmqha.report.locales.translator import LANGUAGES, Words
from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import RESULTS, Deselected, Reason, requires_profile
from pytest_rmqha.results.overall import OpenReason
from pytest_rmqha.results.runs import records, shards
from pytest_rmqha.results.worst_outages import Disruption
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.session.markers import Marks
from pytest_rmqha.session.selection import explain_deselection
from pytest_rmqha.settings.settings import LANGUAGES as SETTING

CHINESE = re.compile(r"[\u4e00-\u9fff]")


def values_in(sentence: str) -> set[str]:
    return {name for _, name, _, _ in Formatter().parse(sentence) if name}


@pytest.mark.parametrize("table", ["TEXTS", "CHECKS", "PHASES"])
def test_both_languages_have_the_same_keys(table: str) -> None:
    english, chinese = getattr(texts_en, table), getattr(texts_zh, table)
    assert english.keys() == chinese.keys()
    assert [key for key in english if not english[key].strip() or not chinese[key].strip()] == []


def test_a_sentence_names_the_same_values_in_both_languages() -> None:
    differ = [key for key, wording in texts_en.TEXTS.items() if values_in(wording) != values_in(texts_zh.TEXTS[key])]
    assert differ == []


def test_every_title_is_translated_or_falls_back_to_english() -> None:
    assert texts_zh.CHAPTERS.keys() == catalogue.CHAPTERS.keys()
    assert texts_zh.TITLES.keys() <= {scenario.id for scenario in catalogue.SHIPPED}
    assert [name for name, title in texts_zh.TITLES.items() if not CHINESE.search(title)] == []
    for name, scenario in catalogue.CATALOGUE.items():
        assert LANGUAGES["zh"].titles[name] == texts_zh.TITLES.get(name, scenario.title)


def test_language_setting_offers_every_available_language() -> None:
    assert tuple(LANGUAGES) == SETTING


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_every_computed_key_exists(words: Words) -> None:
    verdicts = ("safe", "conditions", "not_safe", "undecided", "incomplete")
    wanted = {f"{key}_{verdict}" for key in ("verdict", "summary") for verdict in verdicts} | set(RESULTS)
    wanted |= (
        {f"open_{why}" for why in OpenReason if why is not OpenReason.AUDIT}
        | {f"outage_{disruption}" for disruption in Disruption}
        | {f"group_{group}" for group in GROUPS}
        | {f"why_{code}" for code in TRANSLATED_REASONS}
    )
    assert wanted - words.texts.keys() == set()


def test_built_in_reasons_are_translated() -> None:
    """The reasons are worded as in the code that deselects tests."""
    gate = SimpleNamespace(
        profile="gate", campaign=None, replay=None, servers=None, allow_clients=False, upgrade_first=False
    )
    own = SimpleNamespace(**vars(gate), is_reference=False)
    shown = Marks(kind=catalogue.DEMONSTRATION)
    reasons = [
        requires_profile("nightly"),
        explain_deselection(shown, own, None, {}),  # type: ignore[arg-type]
        shards.why_elsewhere(2, 3),
        records.NOT_CHOSEN,
        records.ONLY_SCHEDULES,
        Reason("passed", "passed_earlier", run="run-1"),
        Reason("failed", "failed_earlier", run="run-1"),
    ]
    wording = [translate_reason(LANGUAGES["zh"], Deselected.because(reason, "a", ())) for reason in reasons]
    assert [reason for reason, words in zip(reasons, wording, strict=True) if not CHINESE.search(words)] == []
    assert translate_reason(LANGUAGES["zh"], Deselected("a", (), "no haproxy here")) == "no haproxy here"


def test_every_phase_of_an_outage_has_a_name_and_a_colour() -> None:
    phases = set(PhaseKind)
    assert phases == texts_en.PHASES.keys() == {phase for entry in GROUPS.values() for phase in entry.phases}


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_our_own_sentences_are_not_taken_for_passwords(words: Words) -> None:
    wording = [*words.texts.values(), *words.titles.values()]
    assert [sentence for sentence in wording if "***" in sanitise(sentence)] == []
