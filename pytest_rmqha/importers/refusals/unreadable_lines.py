"""Finds the broken lines of rabbitmq.conf from which an import would have learnt the brokers or their ports.

Without such a line the other files seem to be wrong, so a refusal names it in place of its consequences.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.comments import is_cuttlefish
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.rules.text.characters import is_template, name_pasted_character

_TOPOLOGY_KEY = re.compile(r"\W*(?:cluster_formation|listeners)\.")
"""Matches the start of ``cluster_formation.classic_config.nodes.1``, also after stray characters."""


def find_unreadable_lines(brokers: Iterable[MemberFiles]) -> Iterator[UserInputError]:
    """Yield an error for each such line. None quotes the line, which may hold a secret."""
    for files in brokers:
        settings = read_settings(files)
        malformed = {(line.file, line.number) for line in settings.malformed}
        for file in settings.files:
            if not is_cuttlefish(file.target) or is_template(file):
                continue
            for number, text in file.bare_lines:
                if not _TOPOLOGY_KEY.match(text):
                    continue
                if character := name_pasted_character(text):
                    remedy = "replace each such character with its ASCII equivalent"
                    yield UserInputError(
                        file.where(number), f"a line with the character {character}", "plain text", remedy
                    )
                elif (file, number) in malformed:
                    expected = "a line of the form 'name = value'"
                    yield UserInputError(file.where(number), "a line that is not a setting", expected, "correct it")
