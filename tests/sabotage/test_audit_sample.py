"""One promise goes through both passes of the audit, and another finds on the running stack that it does not apply."""

import sys

import pytest

from tests.sabotage.ending import run_to_completion


@pytest.mark.slow
def test_promise_notices_a_lost_message_and_a_skipped_fault(kept_stack, pytestconfig, tmp_path):
    command = [sys.executable, "-m", "scripts.audit", "quick", f"--folder={tmp_path}", f"--rmq-reuse={kept_stack}"]

    audit = run_to_completion(command, cwd=pytestconfig.rootpath, output=tmp_path / "output.txt", within=600)

    assert audit.code == 0, audit.output
    assert "drop: 1 tests proven" in audit.output
    assert "skip: 1 tests proven" in audit.output
    assert "G18: not run: requires a queue that has a length limit" in audit.output
