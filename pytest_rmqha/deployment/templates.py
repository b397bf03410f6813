"""Refuses the templates of configuration management tools, and says how to get the rendered files."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.advice import Advice, Command, advise, format_path
from pytest_rmqha.deployment.collecting import advise_collecting
from pytest_rmqha.deployment.listing import read_head
from pytest_rmqha.deployment.servers.layout import Layout
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list

RENDERED_FOLDER = "rendered"
RENDERING_NOTE = (
    "Ansible reads no defaults of a role in these commands, so pass the variables that the inventory does not set "
    "with -e. Leave out the files of a proxy that does not serve the brokers"
)

_TEMPLATE_SUFFIX = r"\.(?:j2|jinja2?|erb|epp|te?mpl|tpl|template)$"
"""Matches ``.j2`` and the other suffixes that configuration management tools give to templates."""
_MAIN_FILE_TEMPLATE = re.compile(
    r"\b(?P<stem>rabbitmq-env|rabbitmq|haproxy|keepalived)(?!admin)[^/]*\.(?:cfg|conf|config)" + _TEMPLATE_SUFFIX
)
"""Matches ``haproxy.cfg.j2``, a template that must have a rendered counterpart."""
_PLACEHOLDER = re.compile(
    r"^[^#%!\n]*?"  # not in a comment
    r"(?:\{\{-?\s*[A-Za-z_.][\w.]*\s*(?:\}\}|[|\[(])"  # {{ name }} or {{ name | filter
    r"|\{%-?\s*(?:if|for|set)\b"  # {% for
    r"|<%)",  # ERB
    re.MULTILINE,
)
"""Recognises a template that has the name of a rendered file."""
_PROXY_STEMS = ("haproxy", "keepalived")


def is_template(name: str) -> bool:
    return re.search(_TEMPLATE_SUFFIX, name) is not None


def reject_templates(layout: Layout) -> None:
    """Raise UserInputError if a program has only templates, which would leave it with its defaults."""
    if templates := _find_unrendered_templates(layout):
        raise explain_templates(layout.listing.folder, templates)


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
            if _PLACEHOLDER.search(read_head(path)):
                templates.append(str(path.relative_to(layout.listing.folder)))
    return templates


def explain_templates(folder: Path, names: Sequence[str]) -> UserInputError:
    """Return the error for these templates. Those of Jinja can also be rendered without the servers."""
    alternatives = [advise_collecting(when="to copy the rendered files from the servers")]
    note = ""
    if rendering := _advise_rendering(folder, names):
        alternatives.insert(0, rendering)
        note = RENDERING_NOTE
    got = f"templates ({format_list(names)})"
    return UserInputError(f"deployment {folder}", got, "rendered files", alternatives, note=note)


def _advise_rendering(folder: Path, names: Sequence[str]) -> Advice | None:
    """Return the Ansible commands that render the templates locally, if any of them is a broker's or HAProxy's."""
    broker_templates: dict[str, Path] = {}
    proxy_templates: dict[str, Path] = {}
    for name in names:
        match = _MAIN_FILE_TEMPLATE.search(name)
        if match is None or not name.endswith(".j2"):
            continue
        templates = proxy_templates if match["stem"] in _PROXY_STEMS else broker_templates
        templates.setdefault(posixpath.basename(name).removesuffix(".j2"), folder / name)
    if not any("haproxy" in file_name for file_name in proxy_templates):  # keepalived alone serves something else
        proxy_templates = {}
    if not broker_templates and not proxy_templates:
        return None

    lines = _format_render_commands("BROKER_GROUP", broker_templates)
    lines += _format_render_commands("PROXY_GROUP", proxy_templates)
    lines.append(f"rmqha verify {RENDERED_FOLDER} --version=SERIES")
    return advise(Command("\n".join(lines)), when="to render them into a folder per host")


def _format_render_commands(group: str, template_by_file_name: dict[str, Path]) -> list[str]:
    if not template_by_file_name:
        return []
    host_folder = RENDERED_FOLDER + "/{{ inventory_hostname }}"
    calls = [("file", f'path="{host_folder}" state=directory')]
    for file_name, template in template_by_file_name.items():
        source = format_path(template)
        calls.append(("template", f'src="{source}" dest="{host_folder}/{file_name}"'))
    return [f"ansible {group} -i INVENTORY -c local -m {module} -a {shlex.quote(words)}" for module, words in calls]
