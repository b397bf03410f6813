"""``rmqha report``: merge, render and compare finished runs, and show them in a CI pipeline."""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.base import outputs
from pytest_rmqha.base.outputs import OutputKind
from pytest_rmqha.base.text.text_layout import get_width
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.report.allure.allure import RESULTS_FOLDER
from pytest_rmqha.report.allure.files import ENVIRONMENT_FILE
from pytest_rmqha.report.allure.verdict import has_results_of, write_verdict
from pytest_rmqha.report.ci.annotations import FORMATS, Checkout, build_annotations
from pytest_rmqha.report.ci.markdown import format_markdown, format_plan_markdown
from pytest_rmqha.report.ci.plan_annotations import build_plan_annotations
from pytest_rmqha.report.ci.saved_plan import read_plan
from pytest_rmqha.report.html import matrix_page, page
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.report.locales import texts_en, translator
from pytest_rmqha.report.terminal.comparison import format_comparison, format_matrix
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.report.wording.known_draft import write_draft
from pytest_rmqha.results.compare.comparison import RunFolder, compare
from pytest_rmqha.results.compare.matrix import Matrix, matrix
from pytest_rmqha.results.model import Manifest, Setting
from pytest_rmqha.results.runs import manifest
from pytest_rmqha.results.runs.folder import find_run_folder
from pytest_rmqha.results.runs.manifest import DOCUMENT, read_manifest, read_unaltered, read_verified
from pytest_rmqha.results.runs.merge import ASKED_BY, merge
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.settings.options import LANGUAGES
from pytest_rmqha.settings.parsers import BadValue, flag

ANNOTATIONS = "rmqha report annotations"
SUMMARY = "rmqha report summary"
COMPARE = "rmqha report compare"
MATRIX = "rmqha report matrix"
BUILD = "rmqha report allure"
RUN_HELP = "a run's name in the reports folder, or its folder"
RUN_OR_PLAN_HELP = f"{RUN_HELP}, or a file from 'rmqha verify --plan --json'"
REPORTS_HELP = "folder in which run names are looked up (default: reports)"
ALLURE = "allure@3.18.0"
NODE = "node@22"  # Allure's quality gate crashes on Node 20
ALLURE_SCRIPT = 'allure generate "$RMQHA_RESULTS" --config "$RMQHA_SCRIPTS/allurerc.mjs" --output "$RMQHA_OUT"'
"""Builds the report. The paths come in variables, so that none needs quoting."""
ALLURE_TIMEOUT = 300
ALLURE_PAGE = "index.html"
ALLURE_REPORT = {
    ALLURE_PAGE: OutputKind("Allure report", rb'"allure-report-uuid"[^<]*<title>RabbitMQ high availability</title>'),
    "summary.json": OutputKind("summary of Allure", rb'"name":"RabbitMQ high availability".*"plugin":"Allure2"'),
    "test-results.json": OutputKind("list of Allure's results", rb'\A\{"byId":'),
}
"""The files that Allure builds. allurerc.mjs puts the name of the report into them."""
ALLURE_HISTORY = OutputKind("history of these reports", rb'"RabbitMQ high availability"|"rmqha-verdict"')
GROUP_AND_OTHERS = 0o077


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("report")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    _add_merge(commands)
    _add_verdict(commands)
    _add_compare(commands)
    _add_matrix(commands)
    _add_schema(commands)
    _add_annotations(commands)
    _add_summary(commands)
    _add_allure(commands)


def _add_merge(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "merge", help="merge several runs into one; exit code 1 if NOT SAFE, 3 if there is no verdict"
    )
    parser.add_argument("runs", nargs="+", metavar="RUN", help=RUN_HELP)
    parser.add_argument("--into", required=True, metavar="DIR", type=Path, help="a new or empty folder for the result")
    parser.add_argument(
        "--alluredir",
        metavar="DIR",
        type=Path,
        help=f"Allure results that get the merged verdict (default: the runs' own, in {RESULTS_FOLDER} beside them)",
    )
    parser.add_argument(
        "--fail-on-new",
        action="store_true",
        help="exit with 1 only for a defect or failure that is not among the known_failures of the runs' agreement",
    )
    _add_reports_option(parser)
    parser.set_defaults(run=run_merge)


def _add_verdict(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("verdict", help="render the sign-off document of each run again")
    parser.add_argument("runs", nargs="+", metavar="RUN", help=RUN_HELP)
    parser.add_argument("--lang", choices=LANGUAGES, help="language of the document (default: the run's)")
    parser.add_argument("--into", metavar="DIR", type=Path, help=f"write DIR/RUN.html instead of RUN/{DOCUMENT}")
    _add_reports_option(parser)
    parser.set_defaults(run=run_verdict)


def _add_compare(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("compare", help="compare two runs; exit code 1 if worse, 3 if that is open")
    parser.add_argument("before", metavar="BEFORE", help=f"the earlier run: {RUN_HELP}")
    parser.add_argument("now", metavar="NOW", help="the later run")
    _add_reports_option(parser)
    parser.set_defaults(run=run_compare)


def _add_matrix(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "matrix",
        help="tabulate results by RabbitMQ release series; exit code 1 if NOT SAFE, 3 without a verdict",
    )
    parser.add_argument("runs", nargs="+", metavar="RUN", help="one run of each series, or all of its shards")
    parser.add_argument(
        "--into", metavar="FILE", type=Path, help="the page (default: matrix.html in the reports folder)"
    )
    _add_reports_option(parser)
    parser.set_defaults(run=run_matrix)


def _add_schema(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("schema", help="print the JSON schema of manifest.json")
    parser.set_defaults(run=print_schema)


def _add_annotations(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("annotations", help="print each failure at its lines in your repository")
    parser.add_argument(
        "--format",
        choices=FORMATS,
        default="github",
        help="GitHub workflow commands or a GitLab code quality report (default: github)",
    )
    parser.add_argument("name", metavar="RUN", help=RUN_OR_PLAN_HELP)
    _add_reports_option(parser)
    parser.set_defaults(run=print_annotations)


def _add_summary(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("summary", help="print a short summary as Markdown")
    parser.add_argument("--lang", choices=LANGUAGES, help="language of the summary (default: the run's)")
    parser.add_argument("name", metavar="RUN", help=RUN_OR_PLAN_HELP)
    _add_reports_option(parser)
    parser.set_defaults(run=print_summary)


def _add_allure(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("allure", help="build the Allure report; needs npx, which comes with Node.js")
    parser.add_argument("results", nargs="?", metavar="RESULTS", type=Path, help="default: REPORTS/allure-results")
    parser.add_argument("--into", metavar="DIR", type=Path, help="default: allure-report beside the results")
    parser.add_argument("--reports", default="reports", type=Path, help="the reports folder (default: reports)")
    parser.set_defaults(run=run_allure)


def _add_reports_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--reports", default="reports", metavar="DIR", type=Path, help=REPORTS_HELP)


@contextlib.contextmanager
def _keep_private(is_from_servers: bool, targets: Sequence[Path]) -> Iterator[None]:
    """Make what the block writes readable by its owner alone, if it is evidence from servers.

    ``targets`` are files and empty folders that may exist already.
    """
    if not is_from_servers:
        yield
        return
    for path in targets:
        try:
            if path.is_file():
                path.chmod(0o600)
            elif path.is_dir() and not any(path.iterdir()):
                path.chmod(0o700)
        except OSError as error:
            got = f"{path}, which cannot be made private ({error.strerror})"
            raise UserInputError("rmqha report", got, "a path of this user", "name another with --into") from None
    previous_umask = os.umask(GROUP_AND_OTHERS)
    try:
        yield
    finally:
        os.umask(previous_umask)


def print_schema(_: argparse.Namespace) -> int:
    print(manifest.format_schema())
    return 0


def run_merge(arguments: argparse.Namespace) -> int:
    """Write the merged manifest with its checksums and print the verdict."""
    into: Path = arguments.into
    option = f"{ASKED_BY} --into"
    outputs.require_empty(into, option)
    folders = [find_run_folder(name, arguments.reports) for name in arguments.runs]
    merged = merge([read_unaltered(folder, asked_by=ASKED_BY) for folder in folders], into.resolve().name)
    fail_on_new = arguments.fail_on_new or _read_flag("RMQ_FAIL_ON_NEW")
    merged = _set_fail_on_new(merged, fail_on_new=fail_on_new)
    assessment = assess(merged)
    with _keep_private(bool(merged.cluster), [into]):
        with outputs.build_folder(into, option) as new_folder:
            write_draft(assessment, new_folder)
            manifest.write(new_folder, manifest.serialise(merged))
            page.write(merged, new_folder)
        print(f"merged: {format_count(len(merged.merged), 'run')}")
        allure_folders = [arguments.alluredir] if arguments.alluredir else _find_allure_results(merged, folders)
        for results in allure_folders:
            _update_allure_results(results, merged, into)
    print("\n".join(format_summary(assessment, into / DOCUMENT, get_width())))
    return assessment.exit_code


def _read_flag(variable: str) -> bool:
    text = os.environ.get(variable, "").strip()
    try:
        return flag(text, Path.cwd())
    except BadValue:
        raise UserInputError(f"environment {variable}", text, "1 or 0", "use 1 or 0") from None


def _set_fail_on_new(merged: Manifest, *, fail_on_new: bool) -> Manifest:
    """Return the merge with its own option in place of that of its first run."""
    if fail_on_new and merged.baseline is None:
        got = "a run that had neither --fail-on-new nor known failures"
        expected = "runs that have recorded all their defects and failures"
        raise UserInputError(f"{ASKED_BY} --fail-on-new", got, expected, "repeat the runs with --fail-on-new")
    if fail_on_new == bool(merged.setting("fail_on_new")):
        return merged
    return merged.model_copy(update={"settings": {**merged.settings, "fail_on_new": Setting(fail_on_new, "option")}})


def _find_allure_results(merged: Manifest, run_folders: Sequence[Path]) -> list[Path]:
    """Return the results that lie beside the merged runs, unless another run has written there since."""
    candidates = dict.fromkeys(folder.resolve().parent / RESULTS_FOLDER for folder in run_folders)
    return [results for results in candidates if has_results_of(results, merged)]


def _update_allure_results(results: Path, merged: Manifest, merged_folder: Path) -> None:
    """Write the merged verdict. A failure is only reported, because the exit code is that of the verdict."""
    try:
        write_verdict(results, merged, merged_folder)
    except OSError as error:
        problem = f"the verdict could not be written to {results} ({error.strerror})"
        print(f"{ASKED_BY}: {problem}; name a writable copy of the results with --alluredir", file=sys.stderr)
    else:
        print(f"Allure results with the merged verdict: {results}")


def run_verdict(arguments: argparse.Namespace) -> int:
    """Write the documents. The exit code reports whether they were written, not the results of the runs."""
    into: Path | None = arguments.into
    for name in arguments.runs:
        folder = find_run_folder(name, arguments.reports)
        run_manifest = read_manifest(folder, asked_by="rmqha report verdict")
        file = into / f"{folder.resolve().name}.html" if into else folder / DOCUMENT
        page.KIND.require_place(file, page.OPTION)
        with _keep_private(bool(run_manifest.cluster), [file]):
            document = page.write(run_manifest, folder, lang=arguments.lang, into=file)
        verdict = texts_en.TEXTS[f"verdict_{document.verdict}"]
        print(f"{verdict}: {file}")
    return 0


def run_compare(arguments: argparse.Namespace) -> int:
    earlier_folder = find_run_folder(arguments.before, arguments.reports)
    later_folder = find_run_folder(arguments.now, arguments.reports)
    if earlier_folder.resolve() == later_folder.resolve():
        remedy = "name the earlier one first, then the later"
        raise UserInputError(COMPARE, f"{arguments.now} twice", "two runs", remedy)

    earlier = RunFolder(read_verified(earlier_folder, asked_by=COMPARE), earlier_folder)
    later = RunFolder(read_verified(later_folder, asked_by=COMPARE), later_folder)
    comparison = compare(earlier, later)
    print("\n".join(format_comparison(comparison)))
    return comparison.exit_code


def run_matrix(arguments: argparse.Namespace) -> int:
    folders = [find_run_folder(name, arguments.reports) for name in arguments.runs]
    _refuse_duplicates(folders)
    runs = [RunFolder(read_verified(folder, asked_by=MATRIX), folder) for folder in folders]
    table = matrix(runs)
    page_file = arguments.into or arguments.reports / "matrix.html"
    matrix_page.KIND.require_place(page_file, matrix_page.OPTION)
    with _keep_private(any(run.manifest.cluster for run in runs), [page_file]):
        return show(table, page_file)


def _refuse_duplicates(folders: Sequence[Path]) -> None:
    resolved = set()
    for folder in folders:
        if folder.resolve() in resolved:
            raise UserInputError(MATRIX, f"{folder} twice", "each run once", "name each run once")
        resolved.add(folder.resolve())


def show(table: Matrix, page_file: Path) -> int:
    """Write the page, print the table and return the exit code."""
    matrix_page.write(table, page_file)
    print("\n".join(format_matrix(table)))
    print(f"page: {page_file}")
    incomplete = [column.name for column in table.columns if column.assessment and column.assessment.open]
    if table.failed:
        print(f"matrix: not passed: {', '.join(table.failed)}")
    elif incomplete:
        print(f"matrix: nothing failed, but incomplete: {', '.join(incomplete)}")
    else:
        print("matrix: all passed")
    return table.exit_code


def print_annotations(arguments: argparse.Namespace) -> int:
    """Print a run's failures or a plan's findings for a CI system. The exit code is 0 whatever they are."""
    path = find_run_folder(arguments.name, arguments.reports)
    if path.is_file():
        checkout = Checkout("", Path.cwd())
        annotations = build_plan_annotations(read_plan(path, asked_by=ANNOTATIONS), checkout)
    else:
        run_manifest = read_verified(path, asked_by=ANNOTATIONS)
        checkout = Checkout(run_manifest.own_folder, Path.cwd())
        annotations = build_annotations(assess(run_manifest), checkout)
    format_annotations = FORMATS[arguments.format]
    print(format_annotations(annotations, checkout), end="")
    return 0


def print_summary(arguments: argparse.Namespace) -> int:
    """Print the summary as Markdown. The exit code is 0 whatever the result of the run or the plan."""
    path = find_run_folder(arguments.name, arguments.reports)
    if path.is_file():
        summary = format_plan_markdown(translator.LANGUAGES[arguments.lang or "en"], read_plan(path, asked_by=SUMMARY))
    else:
        summary = format_markdown(build_document(read_manifest(path, asked_by=SUMMARY), path, arguments.lang))
    print(summary, end="")
    return 0


def run_allure(arguments: argparse.Namespace) -> int:
    """Build a single-file report with a pinned Allure 3.

    The exit code reports whether it was built, not the result of the run.
    """
    results: Path = (arguments.results or arguments.reports / RESULTS_FOLDER).resolve()
    into: Path = (arguments.into or results.parent / "allure-report").resolve()
    if not any(results.glob("*-result.json")):
        remedy = "run rmqha verify, or pytest with --alluredir=DIR, first"
        raise UserInputError(BUILD, f"no test results in {results}", "files named *-result.json", remedy)
    history = into.parent / "allure-history.jsonl"
    option = f"{BUILD} --into"
    if not ALLURE_REPORT[ALLURE_PAGE].is_at(into / ALLURE_PAGE):
        outputs.require_empty(into, option)
    for name, kind in ALLURE_REPORT.items():
        kind.require_place(into / name, option)
    ALLURE_HISTORY.require_place(history, option)
    if shutil.which("npx") is None:
        remedy = f"install Node.js and npm, e.g. with 'apt-get install npm'; the results stay in {results}"
        raise UserInputError(BUILD, "no npx", "npx on the PATH", remedy)

    with tempfile.TemporaryDirectory(prefix="rmqha-allure-") as scratch:
        new_report = Path(scratch, "report")
        new_history = Path(scratch, history.name)
        if history.exists():
            outputs.write_file(new_history, history.read_bytes())
        if not _generate_allure(results, new_report, new_history):
            raise HarnessError(
                f"{ALLURE} built no report within {ALLURE_TIMEOUT} s; its first use needs the npm registry. "
                f"The results stay in {results}"
            )

        kinds = {into / name: kind for name, kind in ALLURE_REPORT.items()}
        with _keep_private(_are_private(results), [into, history, *kinds]):
            for file, kind in kinds.items():
                if (new_report / file.name).exists():
                    kind.write(file, (new_report / file.name).read_bytes(), option)
            if new_history.exists():
                ALLURE_HISTORY.write(history, new_history.read_bytes(), option)
    print(into / ALLURE_PAGE)
    return 0


def _generate_allure(results: Path, into: Path, history: Path) -> bool:
    """Run Allure through npx, and return whether it has built the report in time."""
    variables = {
        "ALLURE_NO_ANALYTICS": "true",
        "RMQHA_RESULTS": str(results),
        "RMQHA_OUT": str(into),
        "RMQHA_HISTORY": str(history),
        "RMQHA_SCRIPTS": str(Path(__file__).parent),
    }
    command = ["npx", "-y", "-p", NODE, "-p", ALLURE, "-c", ALLURE_SCRIPT]
    try:
        process = subprocess.run(command, env=os.environ | variables, timeout=ALLURE_TIMEOUT)
    except subprocess.TimeoutExpired:
        return False
    return process.returncode == 0 and (into / ALLURE_PAGE).is_file()


def _are_private(results: Path) -> bool:
    """Return whether Allure's results come from servers.

    If that run never reached them, only the files' mode says so.
    """
    environment = results / ENVIRONMENT_FILE
    if environment.is_file() and b"tested=the servers" in environment.read_bytes():
        return True
    return any(file.stat().st_mode & GROUP_AND_OTHERS == 0 for file in results.glob("*-result.json"))
