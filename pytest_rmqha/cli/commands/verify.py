"""``rmqha verify`` runs the shipped scenarios from any installation, with an exit code for each result."""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from pytest_rmqha.cli.command_line import (
    PLUGIN,
    CommandLine,
    has_only_own_options,
    may_add_tests,
    parse_command_line,
    refuse_empty_values,
    refuse_missing_values,
    refuse_single_dashes,
    refuse_unknown_options,
    wrap_arguments,
)
from pytest_rmqha.cli.examples import add_examples
from pytest_rmqha.cli.operand import name_deployment, refuse_swallowed_deployment
from pytest_rmqha.cli.output.refusal import describe_refusal
from pytest_rmqha.cli.output.spelling import VERIFY, print_remark, spell_options
from pytest_rmqha.cli.parser import CHECK_VARIABLE, HELP_ALL, RunParser, add_unparsed_command, asks_for_help
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.results.runs.folder import refuse_unwritable
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, WRONG_USE
from pytest_rmqha.settings.command_line import combine_values, find_values, list_added_words
from pytest_rmqha.settings.options import OPTIONS, TASKS, Option
from pytest_rmqha.settings.settings import DEFAULT, Settings, resolve_without_ini

INSTALL = "--install-engine"
JSON = "--json"
OWN_OPTIONS = (INSTALL, JSON, HELP_ALL)
"""The options that are not passed on to pytest."""
INFO_OPTIONS = {
    "--collect-only",
    "--collectonly",
    "--co",
    "--markers",
    "--fixtures",
    "--fixtures-per-test",
    "-V",
    "--cache-show",
}
"""These pytest options run no scenario, so they need no engine. The exit code does not depend on this list."""
STACK_VARIABLES = ("RMQ_DEPLOYMENT", "RMQ_CONFIG", "RMQ_SERVERS")
LAUNCHER = "pytest_rmqha.cli.launcher"
INI = Path(__file__).with_name("verification.ini")
HELP = """\
Test a copy of a deployment under faults, and write a report into ./reports.
This needs Docker, unless you add --plan.

DEPLOYMENT is a folder, a Compose file or a file of Kubernetes resources.
Without one, the reference stack is tested."""
COMMON_OPTIONS = ("plan", "version", "profile", "scenario", "agreement", "app")
NOTES = """\
Except for --json, -v, --install-engine and the help, each --NAME above is short
for pytest's --rmq-NAME. The variable RMQ_NAME sets it too, but consent to faults
on servers (--confirm, --allow-clients, --also-affect) must be typed.
Every option of pytest is accepted too, such as -n auto (parallel stacks) and -x.
A path of tests adds those tests.

A shard, resumed run, campaign or replay whose own part passed is INCOMPLETE,
but exits with 0. Without a written result, only --plan, --collect-only, the
help, --fixtures and --markers exit with 0."""
EXIT_CODES = """\
exit codes: 0 SAFE, also with conditions; 1 NOT SAFE; 2 interrupted;
            3 UNDECIDED or INCOMPLETE; 4 usage error; 5 nothing ran"""

Completion = Callable[[CommandLine], CommandLine]
"""Adds the options for which another command stands, such as ``--upgrade-first`` for ``rmqha upgrade``."""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    add_unparsed_command(subparsers, "verify", run)


def build_help_parser() -> RunParser:
    """Return a parser that shows every option: the common ones first, and then the others by task."""
    parser = RunParser(VERIFY, "[DEPLOYMENT]", add_examples(HELP, "verify"))
    parser.notes = NOTES
    parser.epilog = EXIT_CODES
    add_deployment(parser)
    remaining = {option.name: option for option in OPTIONS}

    for name in COMMON_OPTIONS:
        add_to_help(parser.common, remaining.pop(name))
    add_output_options_to_help(parser)

    for title, names in TASKS.items():
        group = parser.add_argument_group(title)
        for name in names:
            if name in remaining:
                add_to_help(group, remaining.pop(name))

    group = parser.add_argument_group("prepare the machine")
    for option in remaining.values():
        add_to_help(group, option)
    text = "install and start a Docker engine if none responds (as root on Debian)"
    group.add_argument(INSTALL, action="store_true", help=text)
    return parser


def add_deployment(parser: argparse.ArgumentParser) -> None:
    text = "the files that describe the stack, or a folder from 'rmqha config export'"
    parser.add_argument("path", metavar="DEPLOYMENT", nargs="?", help=text)


def add_output_options_to_help(parser: RunParser) -> None:
    add_json_option(parser)
    parser.common.add_argument("-v", action="store_true", help="show more detail; -vv also shows pytest's own output")
    add_help_option(parser)


def add_json_option(parser: RunParser) -> None:
    parser.common.add_argument(JSON, action="store_true", help="print the plan or the verdict as JSON")


def add_help_option(parser: RunParser) -> None:
    parser.common.add_argument(HELP_ALL, action="store_true", help="show all options")


def add_to_help(group: argparse._ArgumentGroup, option: Option) -> None:
    text = spell_options(option.help)
    if option.is_flag:
        group.add_argument(option.short, action="store_true", help=text)
    else:
        default = f" (default: {option.default})" if option.default else ""
        group.add_argument(option.short, metavar=option.metavar, help=text + default)


def run(arguments: argparse.Namespace) -> int:
    if asks_for_help(arguments.words):
        build_help_parser().show_help(arguments.words)
    return start(VERIFY, arguments.words)


def start(command: str, typed_words: Sequence[str], complete: Completion = lambda line: line) -> int:
    """Prepare the machine and replace this process with pytest. Return an exit code only if that fails."""
    try:
        arguments = _prepare_pytest(command, typed_words, complete)
    except UserInputError as error:
        return refuse(error, typed_words, command)
    if isinstance(arguments, int):
        return end_without_result(arguments, typed_words)
    return _become_pytest([JSON, *arguments] if JSON in typed_words else arguments)


def refuse(error: UserInputError, words: Sequence[str], command: str) -> int:
    """Print the refusal of a command, and return its exit code."""
    print_remark(str(error), command)
    if JSON in words:
        print(json.dumps({"exit_code": WRONG_USE, **describe_refusal(error)}))
    return WRONG_USE


def end_without_result(exit_code: int, words: Sequence[str]) -> int:
    """Print the JSON object if the words ask for one, and return the exit code."""
    if JSON in words:
        print(json.dumps({"exit_code": exit_code}))
    return exit_code


def check_words(line: CommandLine) -> CommandLine:
    """Return the line with an option in place of the operand. Raise UserInputError if a word is misspelt or empty."""
    refuse_single_dashes(line, OWN_OPTIONS)
    refuse_missing_values(line)
    refuse_empty_values(line)
    line = name_deployment(line, _list_fixed_options(), partial(print_remark, command=line.command))
    refuse_unknown_options(line, [str(shipped.suites_folder()), *_list_fixed_options(), "-p", PLUGIN], OWN_OPTIONS)
    return line


def _prepare_pytest(command: str, typed_words: Sequence[str], complete: Completion) -> list[str] | int:
    """Prepare the machine, and return pytest's arguments. Raise UserInputError for a mistake in the input.

    If the run cannot start for another reason, say why and return the exit code.
    """
    log = partial(print_remark, command=command)
    previous_handler = signal.signal(signal.SIGTERM, signal.default_int_handler)  # treat it like Ctrl-C
    try:
        words = [word for word in typed_words if word not in (INSTALL, JSON)]
        line = check_words(complete(parse_command_line(command, words)))
        settings = _read_settings(line)
        if _tests_reference_by_default(settings):
            refuse_swallowed_deployment([word for word in typed_words if word != JSON])
            if INFO_OPTIONS.isdisjoint(line.other_words):
                _refuse_empty_stack_variable()
            if not may_add_tests(line):
                _refuse_change_without_files(settings)
        runs_scenarios = not settings.plan and INFO_OPTIONS.isdisjoint(line.other_words)
        if runs_scenarios:
            _prepare_run(line, settings, log, install_engine=INSTALL in typed_words)
    except UserInputError:
        raise
    except HarnessError as error:
        log(str(error))
        return NO_VERDICT
    except KeyboardInterrupt:
        log("interrupted before anything was started")
        return INTERRUPTED
    except Exception:  # Python would exit with 1, which means NOT SAFE
        traceback.print_exc()
        return NO_VERDICT
    finally:
        signal.signal(signal.SIGTERM, previous_handler)

    writes_reports = runs_scenarios and not _lacks_consent(settings)
    return list_pytest_arguments(line, settings, reports=writes_reports)


def _tests_reference_by_default(settings: Settings) -> bool:
    return settings.is_reference and settings.sources["topology"] == DEFAULT


def _refuse_change_without_files(settings: Settings) -> None:
    """Raise UserInputError if the check of a change would judge the reference, as after ``rmqha verify $UNSET``."""
    for option, value in (("--rmq-fail-on-new", settings.fail_on_new), ("--rmq-config-base", settings.config_base)):
        if value:
            remedy = f"name your folder; {CHECK_VARIABLE}. To test the reference stack, add --rmq-topology=3node"
            raise UserInputError(option, "no deployment", "the files whose change is to be judged", remedy)


def _lacks_consent(settings: Settings) -> bool:
    """Return whether servers are named without ``--confirm``, in which case no scenario runs on them."""
    return settings.servers is not None and settings.confirm is None


def _prepare_run(line: CommandLine, settings: Settings, log: Callable[[str], None], *, install_engine: bool) -> None:
    """Refuse evident mistakes first, and then get the engine and the images ready, which may take minutes."""
    _refuse_unknown_names(line, settings)
    if not _lacks_consent(settings):
        refuse_unwritable(settings.reports)
    if settings.servers is None:
        _prepare_machine(settings, log, install_engine=install_engine)


def _refuse_empty_stack_variable() -> None:
    """Raise UserInputError if the reference stack would be tested only because a variable is empty."""
    for variable in STACK_VARIABLES:
        if variable in os.environ and not os.environ[variable].strip():
            remedy = "set it to your folder, or unset it to test the reference stack"
            raise UserInputError(f"environment {variable}", "an empty value", "the folder to test", remedy)


def _refuse_unknown_names(line: CommandLine, settings: Settings) -> None:
    """Raise UserInputError for an unknown scenario, before any image is built."""
    if settings.scenario and not may_add_tests(line):
        from pytest_rmqha.plan.selection.choice import refuse_unknown_ids
        from pytest_rmqha.scenarios.catalogue import CATALOGUE

        refuse_unknown_ids(settings, CATALOGUE)


def _prepare_machine(settings: Settings, log: Callable[[str], None], *, install_engine: bool) -> None:
    # These are slow to import, and not needed for a plan or the help.
    from pytest_rmqha.backends.containers.docker import machine
    from pytest_rmqha.backends.containers.images.store import read_registry

    registry = read_registry()
    if install_engine:
        machine.install_engine()
    machine.make_ready(settings, registry=registry, say=log)


def _become_pytest(arguments: Sequence[str]) -> int:
    """Exec the launcher, in which pytest owns the signals and the terminal. -P keeps local files out of imports.

    A plan stays in this process if it can, because much of what it needs has been imported here.
    """
    imports_local_files = sys.path[0] == str(Path.cwd())  # as after "python -m"
    if "--rmq-plan" in arguments and "pytest" not in sys.modules and not imports_local_files:
        from pytest_rmqha.cli import launcher

        return launcher.main(arguments)
    sys.stdout.flush()
    return os.execv(sys.executable, [sys.executable, "-P", "-m", LAUNCHER, *arguments])  # noqa: S606


def parse_settings(words: Sequence[str]) -> Settings:
    """Return the settings of ``rmqha verify`` with these words. Raise UserInputError for a bad value."""
    return _read_settings(parse_command_line(VERIFY, words))


def _read_settings(line: CommandLine) -> Settings:
    """Return the settings as the pytest session will read them, which also takes defaults from PYTEST_ADDOPTS."""
    added_words = list_added_words()
    given = {}
    for option in OPTIONS:
        given[option.name] = combine_values(option, find_values(added_words, option), line.list_values(option.name))
    return resolve_without_ini(given, os.environ)


def _list_fixed_options() -> list[str]:
    """Return the options that make pytest ignore any ini file or conftest.py in the current directory."""
    root = shipped.suites_folder().parent
    isolation = [f"--config-file={INI}", f"--rootdir={root}", f"--confcutdir={root}"]
    return [*isolation, "-o", f"cache_dir={Path.cwd() / '.pytest_cache'}", "-p", "rmqha", "-p", "allure_pytest"]


def list_pytest_arguments(line: CommandLine, settings: Settings, *, reports: bool) -> list[str]:
    """Return the arguments with which pytest runs the shipped suites for this command line."""
    arguments = [str(shipped.suites_folder()), *_list_fixed_options()]
    if settings.plan:
        arguments.append("--assert=plain")  # no test runs, and pytest's import hook is slow
    if settings.plan and has_only_own_options(line) and not may_add_tests(line):
        arguments += ["-p", "no:hypothesispytest"]  # where it is installed, it imports Hypothesis in every session
        arguments += ["-p", "no:unraisableexception"]  # it collects all garbage at the end, for the sake of the tests
    if reports:
        arguments.append(f"--junitxml={settings.reports / 'junit.xml'}")
        if not any(word.startswith("--alluredir") for word in line.other_words):  # never clean a user-supplied folder
            arguments += _list_allure_options(settings)
    return wrap_arguments(line, arguments)


def _list_allure_options(settings: Settings) -> list[str]:
    """Return the options that replace the previous results, unless they are those of the run to resume."""
    # These are slow to import, and not needed for a plan or the help.
    from pytest_rmqha.report.allure.allure import RESULTS_FOLDER
    from pytest_rmqha.report.allure.verdict import has_results_of
    from pytest_rmqha.results.runs.resume import read_earlier

    results = settings.reports / RESULTS_FOLDER
    option = f"--alluredir={results}"
    try:
        earlier = read_earlier(settings)
    except UserInputError:  # the session reports it, and a mistyped name must not cost the results
        return [option]
    if earlier is not None and has_results_of(results, earlier):
        return [option]
    return [option, "--clean-alluredir"]
