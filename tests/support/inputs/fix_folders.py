"""Folders and workspaces for the tests of the rules' edits."""

import shutil
import subprocess
from pathlib import Path

from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.edits.repairs import repair
from pytest_rmqha.edits.workspace import Workspace, copy_folder
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.settings.inputs import forget_deployments, replace_own_files
from tests.support.inputs.read_folders import read_stack, read_valid_files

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
    """Return a private copy of the files that these words of ``rmqha verify`` name."""
    settings, files = read_stack(*words)
    folder = files.deployment.folder.resolve()
    scratch.mkdir(exist_ok=True)
    copy = scratch.resolve() / folder.name
    copy_folder(folder, copy, skipped=[settings.reports, scratch])

    def read_copy():
        forget_deployments()
        return read_valid_files(replace_own_files(settings, copy))

    return Workspace(copy, read_copy)


def apply_rules(workspace, *rule_ids, series="3.10"):
    return [repair(workspace, RULES_BY_ID[rule_id], Series(series)) for rule_id in rule_ids]


def read_folder(folder):
    """Return the content of each file, and whether it is executable."""
    files = (path for path in sorted(folder.rglob("*")) if path.is_file() and ".git" not in path.parts)
    return {
        path.relative_to(folder).as_posix(): (path.read_bytes(), bool(path.stat().st_mode & 0o100)) for path in files
    }


def run_git(folder, *words):
    subprocess.run(["git", "-C", folder, *words], check=True, capture_output=True)
