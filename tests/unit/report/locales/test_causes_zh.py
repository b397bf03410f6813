"""The Chinese title and remedy of a cause name the same settings, commands and numbers as the English."""

from __future__ import annotations

import re

import pytest

from pytest_rmqha.report.locales.causes_zh import CAUSES_ZH, FIX_VARIANTS_ZH
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES_BY_ID

CAUSES = {rule.cause for rule in ALL_RULES}

QUOTED = re.compile(r"""(?<!\w)'[^']+'|"[^"]+\"""", re.ASCII)
"""Matches ``'chmod +x'`` or ``"all"``, but not from the apostrophe of "broker's"."""
WORD = re.compile(r"[\w/.*-]*[\w*]", re.ASCII)
"""Matches ``the``, ``ha-*`` or ``127.0.0.1``, without the full stop of a sentence."""
SIGN_OF_CODE = re.compile(r"[\d_./-]|.[A-Z]")
"""Matches within ``2s``, ``net_ticktime``, ``send-proxy`` or ``serviceName``."""
CHINESE_CHARACTER = re.compile(r"[\u4e00-\u9fff]")

PLAIN_KEYWORDS = {
    "autoheal",
    "fall",
    "guest",
    "hostname",
    "inter",
    "leastconn",
    "maxconn",
    "nopreempt",
    "option",
    "redispatch",
    "resolvers",
    "rise",
    "roundrobin",
    "tcp",
    "true",
}
TRANSLATED_WORDS = {"dead-letter", "dead-lettering", "RAM"}
ADDED_WORDS = {"kubernetes"}  # its nodes and the brokers have the same name in Chinese
NUMERALS = {"three": "三", "two": "两"}


def find_literals(text: str) -> set[str]:
    words = set(WORD.findall(text)) - TRANSLATED_WORDS
    code = {word for word in words if SIGN_OF_CODE.search(word) or word in PLAIN_KEYWORDS}
    return code | set(QUOTED.findall(text))


def find_stems(text: str) -> set[str]:
    return {word.lower().removesuffix("s") for word in WORD.findall(text) if word.lower() not in ADDED_WORDS}


def find_differences(english: str, chinese: str) -> set[str]:
    """Return the literals that the translation lacks, and its words that the English no longer has."""
    singular = english.replace("VIPs", "VIP")
    missing = find_literals(singular) - find_literals(chinese)
    words = WORD.findall(english.lower())
    missing |= {word for word, numeral in NUMERALS.items() if word in words and numeral not in chinese}
    outdated = find_stems(chinese) - find_stems(english)
    return missing | outdated


def test_only_causes_are_translated():
    assert set(CAUSES_ZH) <= CAUSES


@pytest.mark.parametrize("cause", sorted(CAUSES_ZH))
def test_translation_has_the_same_settings_commands_and_numbers(cause):
    rule = RULES_BY_ID[cause]
    title, remedy = CAUSES_ZH[cause]

    assert CHINESE_CHARACTER.search(title)
    assert CHINESE_CHARACTER.search(remedy)
    assert not find_differences(rule.title, title)
    assert not find_differences(rule.fix, remedy)
    for circumstance, variant in rule.fix_variants.items():
        assert not find_differences(variant, FIX_VARIANTS_ZH[cause, circumstance])


@pytest.mark.parametrize(
    ("english", "chinese", "differences"),
    [
        ("Set the broker's net_ticktime to 10.", "将节点的 net_ticktime 设为 10。", set()),
        ("Set net_ticktime to 1.", "将 net_ticktime 设为 10。", {"1", "10"}),
        ("Add nopreempt and advert_int.", "添加。", {"nopreempt", "advert_int"}),
        ("Run 'chmod +x'.", "执行 'chmod =x'。", {"'chmod +x'"}),
        ("Run three brokers.", "运行两个节点。", {"three"}),
        ("Remove the line.", "删除 weight。", {"weight"}),
    ],
)
def test_outdated_translation_is_noticed(english, chinese, differences):
    assert find_differences(english, chinese) == differences
