"""``rmqha verify``: the shipped scenarios, from wherever the package is installed, with an exit code for each verdict."""

from __future__ import annotations

import argparse
import os
import shlex
import signal
import sys
import traceback
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from typing import NoReturn

from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.results.exit_code import INTERRUPTED, NO_VERDICT, WRONG_USE
from pytest_rmqha.runs import parsers
from pytest_rmqha.runs.folder import refuse_unwritable
from pytest_rmqha.runs.settings import Knob, Settings, resolve

INSTALL = "--install-engine"
LOOKS = {"--collect-only", "--co", "--markers", "--fixtures", "--fixtures-per-test", "--version", "-V", "--cache-show"}
"""Options of pytest's with which no scenario runs."""
PLUGIN = "pytest_rmqha.session.verification"  # not imported here, nor is the engine's side for a plan: pytest imports all anew
INI = Path(__file__).parents[1] / "session" / "verification.ini"
HELP = f"""\
Runs the scenarios that come with this package and writes everything into ./reports: a folder for the run with verdict.html,
junit.xml and allure-results. Images that are missing are pulled or built first.

  {INSTALL}  install and start a docker engine where none answers (as root on Debian)
  PYTEST-OPTIONS    --rmq-config=DIR, --rmq-version=LINE, --rmq-profile=nightly, --rmq-plan, -k, ... (see pytest --help)

exit codes: 0 safe, also with conditions; 1 unsafe; 2 interrupted; 3 no verdict; 4 wrong use; 5 nothing ran
"""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser(
        "verify",
        help="run the shipped scenarios, with pytest's own options",
        usage=f"rmqha verify [{INSTALL}] [PYTEST-OPTIONS]",
        description=HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        prefix_chars="\0",  # every word is pytest's, options too
        add_help=False,
    )
    parser.add_argument("words", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    parser.set_defaults(run=run, show_help=parser.print_help)


def run(arguments: argparse.Namespace) -> int:
    """Becomes pytest once the machine is ready; an exit code where it does not come to that."""
    words = [word for word in arguments.words if word != INSTALL]
    if {"-h", "--help"} & set(words):
        arguments.show_help()
        raise SystemExit(0)
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        settings = settings_in(words)
        is_run = not (settings.plan or LOOKS & set(words))
        if is_run:
            from pytest_rmqha.stack import machine

            refuse_unwritable(settings.reports)
            registry = _registry()
            if INSTALL in arguments.words:
                machine.install_engine()
            machine.make_ready(settings, registry=registry, say=_say)
    except UserInputError as error:
        _say(str(error))
        return WRONG_USE
    except HarnessError as error:
        _say(str(error))
        return NO_VERDICT
    except KeyboardInterrupt:
        _say("interrupted before anything was started")
        return INTERRUPTED
    except Exception:  # Python would end with 1, which says unsafe
        traceback.print_exc()
        return NO_VERDICT
    finally:
        signal.signal(signal.SIGTERM, before)
    return _become_pytest(command_line(words, settings, reports=is_run))


def _become_pytest(arguments: Sequence[str]) -> NoReturn:
    """In this process, so that signals and the terminal are its own. -P: no file of the current directory stands in for a module."""
    sys.stdout.flush()
    os.execv(sys.executable, [sys.executable, "-P", "-m", "pytest", *arguments])  # noqa: S606


def settings_in(words: Sequence[str]) -> Settings:
    """As the session will read them. UserInputError for a bad value."""
    given = [*shlex.split(os.environ.get("PYTEST_ADDOPTS", "")), *words]

    def option(knob: Knob) -> str | None:
        found = None
        for word, following in pairwise([*given, ""]):
            if word.startswith(f"{knob.option}="):
                found = word.partition("=")[2]
            elif word == knob.option:
                found = "1" if knob.is_flag else following
        return found

    return resolve(option, os.environ, lambda _: None, here=Path.cwd(), beside_ini=Path.cwd())


def command_line(words: Sequence[str], settings: Settings, *, reports: bool) -> list[str]:
    """pytest's arguments. Nothing of the current directory is read: no ini file, no conftest.py, no root of its own."""
    suites = shipped.suites_folder()
    found = [str(suites), f"--config-file={INI}", f"--rootdir={suites.parent}", f"--confcutdir={suites.parent}"]
    found += ["-o", f"cache_dir={Path.cwd() / '.pytest_cache'}", "-p", "rmqha", "-p", "allure_pytest"]
    if reports:
        found.append(f"--junitxml={settings.reports / 'junit.xml'}")
        if not any(word.startswith("--alluredir") for word in words):  # what is cleaned must be ours
            found += [f"--alluredir={settings.reports / 'allure-results'}", "--clean-alluredir"]
    return [*found, "-p", PLUGIN, *words]


def _registry() -> str | None:
    """As ``rmqha images`` reads it."""
    given = os.environ.get("RMQ_REGISTRY", "").strip()
    try:
        return parsers.registry(given, Path.cwd())
    except parsers.BadValue as bad:
        raise UserInputError("environment RMQ_REGISTRY", given, bad.allowed, bad.remedy) from None


def _say(text: str) -> None:
    print(f"rmqha verify: {text}", file=sys.stderr, flush=True)
