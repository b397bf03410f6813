"""Renders the Jinja2 templates in ``templates/``. Every value that a template prints is masked and escaped."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.features import FEATURES

if TYPE_CHECKING:
    import jinja2

TEMPLATES = Path(__file__).with_name("templates")
PACKAGE = Path(__file__).parents[2]


def render(template: str, **context: object) -> str:
    return _build_environment().get_template(template).render(context)


def quote_path(path: str) -> str:
    """Escape the characters of a relative path that have another meaning in a URL."""
    return path.replace("%", "%25").replace("#", "%23").replace("?", "%3F")


@cache
def _build_environment() -> jinja2.Environment:
    import jinja2

    # The templates of a feature are named after it, such as "upgrade/section.html".
    of_features = {name: jinja2.FileSystemLoader(PACKAGE / name / "report/templates") for name in FEATURES}
    return jinja2.Environment(
        loader=jinja2.ChoiceLoader([jinja2.FileSystemLoader(TEMPLATES), jinja2.PrefixLoader(of_features)]),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        finalize=_finalise,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )


def _finalise(value: object) -> object:
    """Mask a value before it is escaped. The output of a macro is markup, and its values are masked already.

    Templates must therefore not combine text with markup by ``~``, ``+`` or ``join``: the text would not be masked.
    """
    if hasattr(value, "__html__"):
        return value
    return "\n".join(sanitise(line) for line in str(value).split("\n"))
