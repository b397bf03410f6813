"""Renders a manifest in each form that users read, so that a test need not know which module prints it."""

import html
import json
import re
from pathlib import Path
from tempfile import TemporaryDirectory

from pytest_rmqha.cli.output.json_document import describe_result
from pytest_rmqha.report.allure.verdict import write_verdict
from pytest_rmqha.report.ci.annotations import Checkout, build_annotations, format_github, format_gitlab
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.report.terminal.final_line import NONE_LOST
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.allure_results import read_environment, read_verdict

RUN_FOLDER = Path("reports/r")
WITHOUT_WRAPPING = 1000
END_OF_LINE = re.compile(r"</(?:p|h\d|li|tr|dt|dd|summary|pre|figcaption|svg|nav)>|<br>")
END_OF_CELL = re.compile(r"</t[dh]>")
HEAD = re.compile(r"<head>.*</head>", re.DOTALL)
TAG = re.compile(r"<[^>]+>")
NUMBER = re.compile(r"(?<![\w.:/-])\d+(?:,\d{3})*(?:\.\d+)?(?![\w/-])")
"""Matches ``5,460`` or ``4.2``, but not the digits of ``N1`` or ``haproxy.cfg:7``."""


def render_terminal(manifest, *, width=WITHOUT_WRAPPING, verbose=False):
    return "\n".join(format_summary(assess(manifest), RUN_FOLDER / DOCUMENT, width, verbose=verbose))


def render_last_line(manifest):
    return render_terminal(manifest).rpartition("\n")[2]


def render_json(manifest):
    """Return what ``--json`` says about the result, as data."""
    return json.loads(json.dumps(describe_result(assess(manifest), RUN_FOLDER, "verify")))


def render_markdown(manifest, lang="en"):
    with TemporaryDirectory() as folder:
        return format_markdown(build_document(manifest, Path(folder), lang))


def render_markdown_text(manifest):
    """Return the Markdown without its escapes."""
    return render_markdown(manifest).replace("\\", "")


def render_markup(manifest, lang="en"):
    """Return the HTML of the sign-off document."""
    with TemporaryDirectory() as folder:
        page.write(manifest, Path(folder), lang=lang)
        return Path(folder, DOCUMENT).read_text(encoding="utf-8")


def render_first_page(manifest, lang="en"):
    first_page, _, _ = render_markup(manifest, lang).partition("<nav")
    return convert_to_text(first_page)


def render_later_pages(manifest, lang="en"):
    _, _, later_pages = render_markup(manifest, lang).partition("</nav>")
    return convert_to_text(later_pages)


def render_allure(manifest):
    """Return the title, the status and the rows of the overview that Allure gets for the run."""
    with TemporaryDirectory() as folder:
        results = Path(folder)
        write_verdict(results, manifest, results)
        verdict = read_verdict(results)
        rows = [f"{name}: {text}" for name, text in read_environment(results).items()]
    return "\n".join([f"[{verdict['status']}] {verdict['statusDetails']['message']}", *rows])


def render_github(manifest):
    with TemporaryDirectory() as folder:
        checkout = Checkout("", Path(folder))
        return format_github(build_annotations(assess(manifest), checkout), checkout)


def render_gitlab(manifest):
    with TemporaryDirectory() as folder:
        checkout = Checkout("", Path(folder))
        return json.loads(format_gitlab(build_annotations(assess(manifest), checkout), checkout))


SUMMARIES = {
    "terminal": render_terminal,
    "markdown": render_markdown_text,
    "first page": render_first_page,
    "allure": render_allure,
}
"""What a user may read of a run, and nothing else."""


def convert_to_text(markup):
    """Return the text of a page, with a line for each paragraph, item or row."""
    markup = " ".join(HEAD.sub("", markup).split())
    markup = END_OF_CELL.sub(" | ", END_OF_LINE.sub("\n", markup))
    text = html.unescape(TAG.sub(" ", markup))
    lines = [" ".join(line.split()).strip("| ") for line in text.splitlines()]
    return "\n".join(line for line in lines if line)


def list_figures(text):
    """Return the numbers in a text, however they are formatted."""
    return [float(number.replace(",", "")) for number in NUMBER.findall(text)]


def list_missing(text, *parts):
    """Return the parts that the text lacks. It may be wrapped anywhere."""
    unwrapped = " ".join(text.split())
    return [part for part in parts if part not in unwrapped]


def claims_no_loss(text):
    return NONE_LOST.lower() in text.lower()
