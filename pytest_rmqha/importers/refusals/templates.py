"""Refuses the templates of configuration management tools, and says how to get the rendered files."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.placeholders import find_placeholder
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.refusals.ansible import explain_ansible, find_ansible_files
from pytest_rmqha.importers.refusals.collecting import advise_collecting
from pytest_rmqha.importers.servers.folder.layout import Layout
from pytest_rmqha.model.findings.notes import format_list

_TEMPLATE_SUFFIX = r"\.(?:j2|jinja2?|erb|epp|te?mpl|tpl|template)$"
"""Matches ``.j2`` and the other suffixes that configuration management tools give to templates."""
_MAIN_FILE_TEMPLATE = re.compile(
    r"\b(?P<stem>rabbitmq-env|rabbitmq|haproxy|keepalived)(?!admin)[^/]*\.(?:cfg|conf|config)" + _TEMPLATE_SUFFIX
)
"""Matches ``haproxy.cfg.j2``, a template that must have a rendered counterpart."""
_COMMENT = re.compile(r"(?:[#!]|(?<![{<])%(?![}>])).*")
"""Matches a comment of any of the programs, but not the ``%`` in ``{% if tls %}``."""


def is_template(name: str) -> bool:
    return re.search(_TEMPLATE_SUFFIX, name) is not None


def reject_templates(layout: Layout) -> None:
    """Raise UserInputError if a program has only templates, which would leave it with its defaults."""
    if templates := _find_unrendered_templates(layout):
        raise explain_templates(layout.listing.folder, templates, layout.list_loose_files())


def _find_unrendered_templates(layout: Layout) -> list[str]:
    """Return the templates without a rendered counterpart, and the main files that still contain placeholders."""
    templates = []
    rendered_stems = {kind.partition(".")[0] for kind in layout.kinds}
    for name in layout.list_loose_files():
        match = _MAIN_FILE_TEMPLATE.search(name)
        if match and match["stem"] not in rendered_stems:
            templates.append(name)

    for group in layout.groups:
        for path in group.main.values():
            if number := _find_placeholder_line(path):
                templates.append(f"{path.relative_to(layout.listing.folder)}:{number}")
    return templates


def _find_placeholder_line(path: Path) -> int | None:
    for number, line in enumerate(read_head(path).split("\n"), start=1):
        if find_placeholder(_COMMENT.sub("", line)):
            return number
    return None


def explain_templates(folder: Path, names: Sequence[str], files: Mapping[str, Path]) -> UserInputError:
    """Return the error for these templates. Those of Ansible can also be rendered without the servers."""
    got = f"templates ({format_list(names)})"
    if any(name.endswith(".j2") for name in names) or find_ansible_files(files):
        return explain_ansible(folder, got)
    collecting = advise_collecting(when="to copy the rendered files from the servers")
    has_lines = any(not is_template(name) for name in names)
    note = "If a command of keepalived is meant to have these braces, move it into a script" if has_lines else ""
    return UserInputError(f"deployment {folder}", got, "rendered files", [collecting], note=note)
