"""Which measures a single line of a configuration governs, by the rules that name suspect lines. Pure."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from pytest_rmqha.config.comments import without_comment
from pytest_rmqha.config.config_file import TARGETS
from pytest_rmqha.config.haproxy_cfg import USUAL_AMQP
from pytest_rmqha.config.haproxy_words import typed, words_of
from pytest_rmqha.config.measures import MEASURES, Rule

KNOWN = frozenset(name for names in TARGETS.values() for name in names)
FURTHER = {"rabbitmq.conf": "*.conf", "haproxy.cfg": "*.cfg"}


def governed(name: str, line: str) -> frozenset[str]:
    """``name``: the file's, or its path in the container. Whether the line is wrong does not matter, nor what stands around it."""
    file = PurePosixPath(name).name
    text = typed(words_of(line)) if file.endswith(".cfg") else without_comment(name, line)
    return frozenset(
        measure
        for measure, rules in MEASURES.items()
        if text.strip() and any(_is_about(rule, file) and _states(rule, text) for rule in rules)
    )


def _is_about(rule: Rule, name: str) -> bool:
    """A broker loads its definitions from a file of any name, and programs read further files of settings."""
    pattern = rule.file if name in KNOWN else FURTHER.get(rule.file, rule.file)
    return fnmatchcase(name, "*.json" if rule.file == "definitions.json" else pattern)


def _states(rule: Rule, text: str) -> bool:
    usual = rule.of_ports(USUAL_AMQP)
    return rule.entries is None and any(re.match(pattern, text) for pattern in (usual.shows, usual.unless) if pattern)
