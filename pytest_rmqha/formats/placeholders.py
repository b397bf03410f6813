"""Recognises the placeholders that a template has left in a program's file."""

from __future__ import annotations

import re

_PLACEHOLDER = re.compile(
    r"\{\{[^{}]+\}\}"  # {{ vip }}
    r"|\{\{-?\s*[A-Za-z_.][\w.]*\s*[|\[(].*"  # {{ hosts | join, which may go on in the next line
    r"|\{%.*?%\}|\{%-?\s*(?:if|for|set)\b.*"  # {% if tls %}
    r"|<%.*?%>|<%(?:[-=\s].*|$)"  # <%= vip %>, but not the <%[src]> of HAProxy's log format
)
"""Matches the placeholders of Jinja, Go and ERB."""
_FORMAT_OPTION = re.compile(
    r"\b(?:docker|podman|nerdctl|crictl|kubectl)\b[^|;&]{0,200}?"
    r"(?:--format|--template|go-template|\b(?:inspect|info|version)\b[^|;&]{0,200}? -f)[= ]\s*"
    r"""(?P<format>(?P<quote>\\?["']).*?(?P=quote)|(?:\{\{.*?\}\}|\S)+)"""
)
"""Matches ``docker inspect -f '{{.State.Running}}'``. That program fills the placeholders in when it runs."""
_GO_ACTION = re.compile(r"\{\{-?\s*(?:(?:[^{}\"]*[\s(])?[.$][^{}]*|else|end|println)\s*-?\}\}")
"""Matches ``{{.Names}}`` and ``{{json .State}}``, but not Jinja's ``{{ item.name }}``."""


def find_placeholder(line: str) -> str:
    """Return the first placeholder in a line without its comment, or "" if it has none."""
    if "{{" in line:
        line = _FORMAT_OPTION.sub(_remove_go_actions, line)
    placeholder = _PLACEHOLDER.search(line)
    return placeholder[0] if placeholder else ""


def _remove_go_actions(command: re.Match[str]) -> str:
    return command[0].removesuffix(command["format"]) + _GO_ACTION.sub("", command["format"])
