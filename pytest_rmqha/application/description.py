"""Describes the application in a plan: its services, and what is judged of each."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from pytest_rmqha.application.compose_file import read_application
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import shorten_path


def format_application(file: Path) -> Iterator[str]:
    return map(escape, _describe_application(file))


def _describe_application(file: Path) -> Iterator[str]:
    application = read_application(file)
    yield f"application {shorten_path(file)}"
    for name, service in application.services.items():
        logged = " and ".join(kind for kind in ("sent", "received") if (name, kind) in application.patterns)
        role = "judged" if name in application.judged else "runs, but is not judged"
        image = "built from its Dockerfile" if service.build else service.image
        line = f"    {name} ({image}): {role}"
        if logged:
            line += f"; logs the ids that it has {logged}"
        yield line
    if not application.patterns:
        yield "    message loss is not measured without the labels rmqha.sent and rmqha.received"
    yield from (f"    {note}" for note in application.notes)
