"""``rmqha report allure`` builds a single-file HTML report from Allure's results, with a pinned Allure 3."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
from pathlib import Path

from pytest_rmqha.errors import HarnessError, UserInputError

ALLURE, NODE = "allure@3.18.0", "node@22"  # Allure's quality gate crashes on Node 20
SCRIPT = (
    'allure generate "$RMQHA_RESULTS" --config "$RMQHA_SCRIPTS/allurerc.mjs" --output "$RMQHA_OUT"'
    ' && node "$RMQHA_SCRIPTS/unfold.mjs" "$RMQHA_OUT/index.html"'
)
TIMEOUT = 300
ASKED_BY = "rmqha report allure"


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser("allure", help="build the Allure report; needs npx, which comes with Node.js")
    parser.add_argument("results", nargs="?", metavar="RESULTS", type=Path, help="default: REPORTS/allure-results")
    parser.add_argument("--into", metavar="DIR", type=Path, help="default: allure-report beside the results")
    parser.add_argument("--reports", default="reports", type=Path, help="the reports folder (default: reports)")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Build the report. The exit code reports whether it was built, not the result of the run."""
    results: Path = (arguments.results or arguments.reports / "allure-results").resolve()
    into: Path = (arguments.into or results.parent / "allure-report").resolve()
    if not any(results.glob("*-result.json")):
        remedy = "run rmqha verify, or pytest with --alluredir=DIR, first"
        raise UserInputError(ASKED_BY, f"no test results in {results}", "files named *-result.json", remedy)
    if results.is_relative_to(into) or (into.exists() and not _is_replaceable(into)):
        expected = "a new or empty folder, or an earlier report"
        raise UserInputError(f"{ASKED_BY} --into", f"{into}, which has other files", expected, "name another folder")
    if shutil.which("npx") is None:
        remedy = f"install Node.js and npm, e.g. with 'apt-get install npm'; the results stay in {results}"
        raise UserInputError(ASKED_BY, "no npx", "npx on the PATH", remedy)
    shutil.rmtree(into, ignore_errors=True)
    places = {"RESULTS": results, "OUT": into, "HISTORY": into.parent / "allure-history.jsonl"}
    variables = {f"RMQHA_{name}": str(path) for name, path in {**places, "SCRIPTS": Path(__file__).parent}.items()}
    command = ["npx", "-y", "-p", NODE, "-p", ALLURE, "-c", SCRIPT]
    try:
        is_built = subprocess.run(command, env=os.environ | variables, timeout=TIMEOUT).returncode == 0
    except subprocess.TimeoutExpired:
        is_built = False
    if not (is_built and (into / "index.html").is_file()):
        raise HarnessError(
            f"{ALLURE} built no report within {TIMEOUT} s; its first use needs the npm registry. "
            f"The results stay in {results}"
        )
    print(into / "index.html")
    return 0


def _is_replaceable(folder: Path) -> bool:
    """Return whether the folder is empty or holds a report. A web site has an index.html too, so its text is checked."""
    page = folder / "index.html"
    return b"allure" in page.read_bytes() if page.is_file() else folder.is_dir() and not any(folder.iterdir())
