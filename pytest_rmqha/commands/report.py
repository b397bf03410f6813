"""``rmqha report``: merge, render and compare finished runs, and show them in a CI pipeline."""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.report.ci.annotations import FORMATS, Checkout, build_annotations
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.document import build_document
from pytest_rmqha.report.html import matrix_page, page
from pytest_rmqha.report.locales import texts_en
from pytest_rmqha.report.terminal.comparison import format_comparison, format_matrix
from pytest_rmqha.report.terminal.layout import get_width
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.exit_code import SAFE, get_exit_code
from pytest_rmqha.runs import manifest
from pytest_rmqha.runs.compare.comparison import RunFolder, compare
from pytest_rmqha.runs.compare.matrix import Matrix, matrix
from pytest_rmqha.runs.folder import MANIFEST, find_run_folder
from pytest_rmqha.runs.manifest import DOCUMENT, read_manifest, read_unaltered
from pytest_rmqha.runs.merge import ASKED_BY, merge
from pytest_rmqha.runs.settings import LANGUAGES

COMPARE, MATRIX, BUILD = "rmqha report compare", "rmqha report matrix", "rmqha report allure"
RUN_HELP = "a run's name in the reports folder, or its folder"
REPORTS_HELP = "folder in which run names are looked up (default: reports)"
ALLURE, NODE = "allure@3.18.0", "node@22"  # Allure's quality gate crashes on Node 20
ALLURE_SCRIPT = (
    'allure generate "$RMQHA_RESULTS" --config "$RMQHA_SCRIPTS/allurerc.mjs" --output "$RMQHA_OUT"'
    ' && node "$RMQHA_SCRIPTS/unfold.mjs" "$RMQHA_OUT/index.html"'
)
ALLURE_TIMEOUT = 300


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("report")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    merging = commands.add_parser(
        "merge", help="merge several runs into one; exit code 1 if NOT SAFE, 3 if there is no verdict"
    )
    merging.add_argument("runs", nargs="+", metavar="RUN", help=RUN_HELP)
    merging.add_argument("--into", required=True, metavar="DIR", type=Path, help="a new or empty folder for the result")
    rendering = commands.add_parser("verdict", help="render the sign-off document of each run again")
    rendering.add_argument("runs", nargs="+", metavar="RUN", help=RUN_HELP)
    rendering.add_argument("--lang", choices=LANGUAGES, help="language of the document (default: the run's)")
    rendering.add_argument("--into", metavar="DIR", type=Path, help=f"write DIR/RUN.html instead of RUN/{DOCUMENT}")
    comparing = commands.add_parser("compare", help="compare two runs; exit code 1 if a promise that passed now fails")
    comparing.add_argument("before", metavar="BEFORE", help=f"the earlier run: {RUN_HELP}")
    comparing.add_argument("now", metavar="NOW", help="the later run")
    table = commands.add_parser(
        "matrix", help="tabulate results by RabbitMQ release series; exit code 1 if a run failed or is undecided"
    )
    table.add_argument("runs", nargs="+", metavar="RUN", help="one run of each series, or all of its shards")
    table.add_argument(
        "--into", metavar="FILE", type=Path, help="the page (default: matrix.html in the reports folder)"
    )
    commands.add_parser("schema", help="print the JSON schema of manifest.json").set_defaults(run=print_schema)
    annotate = commands.add_parser("annotations", help="print each failure at the suspect lines of your repository")
    annotate.add_argument(
        "--format",
        choices=FORMATS,
        default="github",
        help="GitHub workflow commands or a GitLab code quality report (default: github)",
    )
    markdown = commands.add_parser("summary", help="print a short summary as Markdown")
    markdown.add_argument("--lang", choices=LANGUAGES, help="language of the summary (default: the run's)")
    for command in (annotate, markdown):  # both exit with 0 whatever the result of the run
        command.add_argument("name", metavar="RUN", help=RUN_HELP)
    for command, action in (
        (merging, run),
        (rendering, verdict),
        (comparing, run_compare),
        (table, run_matrix),
        (annotate, print_annotations),
        (markdown, print_summary),
    ):
        command.add_argument("--reports", default="reports", metavar="DIR", type=Path, help=REPORTS_HELP)
        command.set_defaults(run=action)
    allure = commands.add_parser("allure", help="build the Allure report; needs npx, which comes with Node.js")
    allure.add_argument("results", nargs="?", metavar="RESULTS", type=Path, help="default: REPORTS/allure-results")
    allure.add_argument("--into", metavar="DIR", type=Path, help="default: allure-report beside the results")
    allure.add_argument("--reports", default="reports", type=Path, help="the reports folder (default: reports)")
    allure.set_defaults(run=run_allure)


@contextlib.contextmanager
def _keep_private(is_from_servers: bool, targets: Sequence[Path]) -> Iterator[None]:
    """Write evidence from servers for its owner alone. ``targets`` are files and empty folders that may exist already."""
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
    previous_umask = os.umask(0o077)
    try:
        yield
    finally:
        os.umask(previous_umask)


def print_schema(_: argparse.Namespace) -> int:
    print(manifest.format_schema())
    return 0


def run(arguments: argparse.Namespace) -> int:
    """Write the merged manifest with its checksums and print the verdict. Allure takes several result folders itself."""
    into: Path = arguments.into
    if into.is_file() or (into / MANIFEST).exists():
        raise UserInputError(f"{ASKED_BY} --into", str(into), "a new or empty folder", "name another one")
    folders = [find_run_folder(name, arguments.reports) for name in arguments.runs]
    merged = merge([read_unaltered(folder, asked_by=ASKED_BY) for folder in folders], into.resolve().name)
    with _keep_private(bool(merged.cluster), [into, into / DOCUMENT, into / manifest.SUMS]):
        manifest.write(into, merged.as_dict())
        page.write(merged, into)
    print(f"merged: {format_count(len(merged.merged), 'run')}")
    print("\n".join(format_summary(merged, into / DOCUMENT, get_width())))
    return SAFE if merged.exit_status == 0 else get_exit_code(merged)


def verdict(arguments: argparse.Namespace) -> int:
    """Write the documents. The exit code reports whether they were written, not the results of the runs."""
    into: Path | None = arguments.into
    for name in arguments.runs:
        folder = find_run_folder(name, arguments.reports)
        found = read_manifest(folder, asked_by="rmqha report verdict")
        file = into / f"{folder.resolve().name}.html" if into else folder / DOCUMENT
        try:
            with _keep_private(bool(found.cluster), [file]):
                file.parent.mkdir(parents=True, exist_ok=True)
                made = page.write(found, folder, lang=arguments.lang, into=file)
        except OSError as error:
            raise UserInputError(
                "rmqha report verdict",
                str(file),
                "a place that can be written to",
                f"name one with --into: {error.strerror}",
            ) from None
        print(f"{texts_en.TEXTS[f'verdict_{made.verdict}']}: {file}")
    return 0


def run_compare(arguments: argparse.Namespace) -> int:
    folders = [find_run_folder(name, arguments.reports) for name in (arguments.before, arguments.now)]
    if folders[0].resolve() == folders[1].resolve():
        raise UserInputError(
            COMPARE, f"{arguments.now} twice", "two runs", "name the earlier one first, then the later"
        )
    before, now = (RunFolder(read_manifest(folder, asked_by=COMPARE), folder) for folder in folders)
    found = compare(before, now)
    print("\n".join(format_comparison(found)))
    return 1 if found.newly_failed else 0


def run_matrix(arguments: argparse.Namespace) -> int:
    folders = [find_run_folder(name, arguments.reports) for name in arguments.runs]
    places = [folder.resolve() for folder in folders]
    for number, folder in enumerate(folders):
        if places[number] in places[:number]:
            raise UserInputError(MATRIX, f"{folder} twice", "each run once", "name each run once")
    runs = [RunFolder(read_manifest(folder, asked_by=MATRIX), folder) for folder in folders]
    table = matrix(runs)
    page_file = arguments.into or arguments.reports / "matrix.html"
    with _keep_private(any(one.manifest.cluster for one in runs), [page_file]):
        return show(table, page_file)


def show(found: Matrix, page_file: Path) -> int:
    """Write the page, print the table and return the exit code."""
    matrix_page.write(found, page_file)
    print("\n".join(format_matrix(found)))
    print(f"page: {page_file}")
    incomplete = [one.name for one in found.columns if one.overall and one.overall.open]
    if found.failed:
        print(f"matrix: not passed: {', '.join(found.failed)}")
    elif incomplete:
        print(f"matrix: nothing failed, but incomplete: {', '.join(incomplete)}")
    else:
        print("matrix: all passed")
    return 1 if found.failed else 0


def print_annotations(arguments: argparse.Namespace) -> int:
    found = read_manifest(find_run_folder(arguments.name, arguments.reports), asked_by="rmqha report annotations")
    files = Checkout(found.own_folder, Path.cwd())
    print(FORMATS[arguments.format](build_annotations(found, files), files), end="")
    return 0


def print_summary(arguments: argparse.Namespace) -> int:
    folder = find_run_folder(arguments.name, arguments.reports)
    found = read_manifest(folder, asked_by="rmqha report summary")
    print(format_markdown(build_document(found, folder, arguments.lang)), end="")
    return 0


def run_allure(arguments: argparse.Namespace) -> int:
    """Build a single-file report with a pinned Allure 3. The exit code reports whether it was built, not the result of the run."""
    results: Path = (arguments.results or arguments.reports / "allure-results").resolve()
    into: Path = (arguments.into or results.parent / "allure-report").resolve()
    if not any(results.glob("*-result.json")):
        remedy = "run rmqha verify, or pytest with --alluredir=DIR, first"
        raise UserInputError(BUILD, f"no test results in {results}", "files named *-result.json", remedy)
    if results.is_relative_to(into) or (into.exists() and not _is_replaceable(into)):
        expected = "a new or empty folder, or an earlier report"
        raise UserInputError(f"{BUILD} --into", f"{into}, which has other files", expected, "name another folder")
    if shutil.which("npx") is None:
        remedy = f"install Node.js and npm, e.g. with 'apt-get install npm'; the results stay in {results}"
        raise UserInputError(BUILD, "no npx", "npx on the PATH", remedy)
    shutil.rmtree(into, ignore_errors=True)
    history = into.parent / "allure-history.jsonl"
    places = {"RESULTS": results, "OUT": into, "HISTORY": history, "SCRIPTS": Path(__file__).parent}
    variables = {f"RMQHA_{name}": str(path) for name, path in places.items()}
    command = ["npx", "-y", "-p", NODE, "-p", ALLURE, "-c", ALLURE_SCRIPT]
    try:
        with _keep_private(_are_private(results), [history]):
            is_built = subprocess.run(command, env=os.environ | variables, timeout=ALLURE_TIMEOUT).returncode == 0
    except subprocess.TimeoutExpired:
        is_built = False
    if not (is_built and (into / "index.html").is_file()):
        raise HarnessError(
            f"{ALLURE} built no report within {ALLURE_TIMEOUT} s; its first use needs the npm registry. "
            f"The results stay in {results}"
        )
    print(into / "index.html")
    return 0


def _are_private(results: Path) -> bool:
    """Return whether Allure's results come from servers. If that run never reached them, only the files' mode says so."""
    environment = results / "environment.properties"
    if environment.is_file() and b"tested=the servers" in environment.read_bytes():
        return True
    return any(file.stat().st_mode & 0o077 == 0 for file in results.glob("*-result.json"))


def _is_replaceable(folder: Path) -> bool:
    """Return whether the folder is empty or holds a report. A web site has an index.html too, so its text is checked."""
    page = folder / "index.html"
    return b"allure" in page.read_bytes() if page.is_file() else folder.is_dir() and not any(folder.iterdir())
