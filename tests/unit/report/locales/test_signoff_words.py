"""Both languages have every key, placeholder and title."""

from __future__ import annotations

import re
from string import Formatter

import pytest

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.report.charts.outage_chart import GROUPS
from pytest_rmqha.report.locales import texts_en, texts_zh
from pytest_rmqha.report.locales.translator import LANGUAGES, Words
from pytest_rmqha.report.wording.untested import translate_untested
from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import RESULTS, Deselected, Manifest, Reason, requires_profile
from pytest_rmqha.results.runs import records, shards
from pytest_rmqha.results.verdict import untested
from pytest_rmqha.results.verdict.open_items import OpenReason
from pytest_rmqha.results.verdict.untested import collect_untested
from pytest_rmqha.results.verdict.worst_outages import Disruption
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.settings.options import LANGUAGES as SETTING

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


def test_english_texts_have_no_second_term_for_a_thing() -> None:
    second_terms = re.compile(r"promise|known risk|at risk|substitut|suspect|not confirmed|confirmation", re.IGNORECASE)
    literals = [literal for text in texts_en.TEXTS.values() for literal, *_ in Formatter().parse(text)]

    assert [literal for literal in literals if second_terms.search(literal)] == []


def test_every_title_is_translated_or_falls_back_to_english() -> None:
    assert texts_zh.CHAPTERS.keys() == catalogue.CHAPTERS.keys()
    assert texts_zh.TITLES.keys() <= catalogue.CATALOGUE.keys()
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
    )
    assert wanted - words.texts.keys() == set()


def test_every_kind_of_untested_item_is_translated() -> None:
    english = {code: values_in(text) for code, text in untested.TEXTS.items()}

    assert {code: values_in(text) for code, text in texts_zh.UNTESTED.items()} == english
    assert [text for text in texts_zh.UNTESTED.values() if not CHINESE.search(text)] == []


def test_built_in_reasons_are_translated() -> None:
    """The reasons are worded as in the code that deselects tests."""
    reasons = [
        requires_profile("nightly"),
        shards.why_elsewhere(2, 3),
        records.NOT_CHOSEN,
        records.ONLY_SCHEDULES,
        Reason("passed", "passed_earlier", run="run-1"),
        Reason("it would reach mysql", "withheld"),
    ]
    left_out = [Deselected.because(reason, "a", ("N1",)) for reason in reasons]
    items = [
        item for item in collect_untested(Manifest(run="r", settings={}, scenarios=[], left_out=left_out)) if item.ids
    ]

    wording = [translate_untested(LANGUAGES["zh"], item) for item in items]

    assert len(wording) == len(reasons)
    assert [text for text in wording if not CHINESE.search(text)] == ["it would reach mysql"]


def test_every_phase_of_an_outage_has_a_name_and_a_colour() -> None:
    phases = set(PhaseKind)
    assert phases == texts_en.PHASES.keys() == {phase for entry in GROUPS.values() for phase in entry.phases}


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_our_own_sentences_are_not_taken_for_passwords(words: Words) -> None:
    wording = [*words.texts.values(), *words.titles.values()]
    assert [sentence for sentence in wording if "***" in sanitise(sentence)] == []
