"""Saves upgrade.sh beside the report. It refuses to run until the end of the session has shown that it may."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.base.masking.known import clean_log, mask_known
from pytest_rmqha.base.masking.words import MASKED
from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.open_items import OpenReason
from pytest_rmqha.upgrade.report.result import assemble_upgrade
from pytest_rmqha.upgrade.script import SCRIPT_NAME
from pytest_rmqha.upgrade.script.rendering import set_result

OUTPUT = "upgrade.log"
ONLY_DESELECTED = frozenset({OpenReason.NOT_CHOSEN, OpenReason.OTHER_SHARD})
REHEARSE_AGAIN = "Read verdict.html, correct the cause, rehearse again, and use the new script."
IS_MASKED = (
    f"A name in this script is also a password, and was replaced by {MASKED}. "
    "Change that password in the tested files, and rehearse again."
)
WITHOUT_GATE = "Warning: every step was rehearsed, but the whole gate has not passed on the upgraded cluster."


def save_script(config: pytest.Config, script: str, output: str) -> None:
    """Write the script and what it printed, unless the rehearsal ended before it had one."""
    if script:
        folder = config.stash[RUN].folder
        (folder / SCRIPT_NAME).write_text(mask_known(script), encoding="utf-8")
        (folder / OUTPUT).write_text(clean_log(output), encoding="utf-8")


def complete_script(folder: Path, assessment: Assessment) -> None:
    """Write the result of the run into its script, if it has one."""
    file = folder / SCRIPT_NAME
    if not file.exists():
        return
    script = mask_known(file.read_text(encoding="utf-8"))
    refusal = IS_MASKED if MASKED in script else _explain_refusal(assessment)
    has_gate = assessment.manifest.setting("upgrade_first") and not assessment.open
    file.write_text(set_result(script, refusal, "" if has_gate or refusal else WITHOUT_GATE), encoding="utf-8")
    file.chmod(0o755)


def _explain_refusal(assessment: Assessment) -> str:
    manifest = assessment.manifest
    upgrade = assemble_upgrade(manifest.scenarios)
    rehearsal_ids = {record.ids for record in manifest.scenarios if record.upgrade}
    is_partly_judged = any(test.ids in rehearsal_ids for test in manifest.left_out)
    if upgrade and upgrade.is_blocked:
        return f"The rehearsal has a finding that blocks this upgrade. {REHEARSE_AGAIN}"
    if upgrade is None or upgrade.find_obstacle() or is_partly_judged:
        return f"Not every step of the rehearsal has passed. {REHEARSE_AGAIN}"
    if assessment.failed or any(item.why not in ONLY_DESELECTED for item in assessment.open):
        return f"The run that rehearsed this script was not SAFE. {REHEARSE_AGAIN}"
    return ""
