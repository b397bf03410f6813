"""Folders and workspaces for the tests of ``rmqha fix``."""

import shutil
import subprocess
from pathlib import Path

from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.cli.commands.fix import request as fix_request
from pytest_rmqha.fix.patch.repairs import repair
from pytest_rmqha.fix.search import Search
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES

EXAMPLES = Path(__file__).parents[3] / "examples"
PRINTED = EXAMPLES / "howto-2016/printed"
TYPICAL_PAIR = EXAMPLES / "typical-pair"
PREDICTING_RULES = select_predicting_rules(AgreementTerms(), budget_scale=1)
RULES_BY_ID = {rule.id: rule for rule in ALL_RULES}


def copy_example(source, tmp_path):
    return Path(shutil.copytree(source, tmp_path / "stack"))


def replace_text(path, old, new):
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def open_workspace(scratch, *words):
    """Return the private copy that ``rmqha fix`` makes for these arguments."""
    request = fix_request.read_request(fix_request.build_parser().parse_args([str(word) for word in words]))
    scratch.mkdir(exist_ok=True)
    workspace, _ = fix_request.make_copy(request, scratch)
    return workspace


def apply_rules(workspace, *rule_ids, series="3.10"):
    return [repair(workspace, RULES_BY_ID[rule_id], Series(series)) for rule_id in rule_ids]


def plan_fix(workspace, series):
    return Search(workspace, Series(series), run_scenarios=None, predicting_rules=PREDICTING_RULES).plan()


def read_folder(folder):
    """Return the content of each file, and whether it is executable."""
    files = (path for path in sorted(folder.rglob("*")) if path.is_file() and ".git" not in path.parts)
    return {
        path.relative_to(folder).as_posix(): (path.read_bytes(), bool(path.stat().st_mode & 0o100)) for path in files
    }


def run_git(folder, *words):
    subprocess.run(["git", "-C", folder, *words], check=True, capture_output=True)
