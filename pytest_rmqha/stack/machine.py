"""A machine made ready for a run: what it lacks is said at once, an engine is installed on request, images are got."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Sequence

from pytest_rmqha.adapters import endpoint
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.images.spec import wanted
from pytest_rmqha.images.store import ensure, missing
from pytest_rmqha.runs.settings import Settings, image_overrides
from pytest_rmqha.stack import doctor, from_settings
from pytest_rmqha.stack.doctor import Check
from pytest_rmqha.stack.next_version import image_of

Say = Callable[[str], None]


def install_engine() -> None:
    """As root on Debian; does nothing where an engine with compose answers. ToolFailed where it can't, and the script says why."""
    try:
        code = subprocess.run(["bash", str(shipped.engine_script())]).returncode
    except OSError as error:
        raise ToolFailed(f"no engine could be installed: bash can't be run ({error.strerror})") from error
    if code != 0:
        raise ToolFailed("no engine could be installed; the reason stands above")


def make_ready(settings: Settings, *, registry: str | None, say: Say) -> None:
    """ToolFailed where the machine lacks something, UserInputError for a wrong setting. Starts nothing of a stack."""
    try:
        endpoint.resolve().validate()
    except UserInputError as error:
        raise ToolFailed(str(error)) from None
    say(endpoint.describe())
    unknown = refuse_lacking(doctor.CHECKS, say)
    get_images(settings, registry=registry, say=say)
    refuse_lacking(unknown, say)


def refuse_lacking(checks: Sequence[Check], say: Say) -> list[Check]:
    """One ToolFailed with everything that is missing. Returns what can't be known yet: some looks need an image."""
    unknown, lacking = [], dict[str, str]()
    for check in checks:
        found, seen = doctor.run(check)
        seen = seen.removeprefix(f"{check.name}: ")
        if found is None:
            unknown.append(check)
        elif not found and check.stops:
            lacking.setdefault(seen, f"  {check.name}: {seen}. To do: {check.remedy}.")
        elif not found:
            say(f"{check.name}: {seen}. It is tried all the same. If it fails: {check.remedy}")
    if lacking:
        raise ToolFailed(
            "\n".join(["this machine lacks what a run needs, and nothing was started:", *lacking.values()])
        )
    return unknown


def get_images(settings: Settings, *, registry: str | None, say: Say) -> None:
    """Those of the run that are not here, pulled or built."""
    topology = from_settings.declared_topology(settings, with_docker=True)
    settings = from_settings.on_its_line(settings, topology)
    specs = [*wanted(settings.version, image_overrides(settings, topology)), *image_of(settings)]
    for spec in missing(specs):
        try:
            ensure([spec], registry=registry, say=say)
        except UserInputError as error:
            if spec.override is not None:
                raise
            raise ToolFailed(str(error)) from error
