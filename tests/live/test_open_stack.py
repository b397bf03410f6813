"""The example of docs/api.md runs a scenario without pytest, and leaves nothing behind."""

import os
import re
import subprocess
import sys

from tests.support.engine_resources import list_resources
from tests.support.live_runs import ROOT


def test_the_documented_example_runs(tmp_path):
    blocks = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / "api.md").read_text(encoding="utf-8"), re.DOTALL)
    [example] = [block for block in blocks if "open_stack(" in block]
    script = f"{example}\nimport sys\nassert 'pytest' not in sys.modules"
    environment = {key: value for key, value in os.environ.items() if not key.startswith("RMQ_")}
    environment["PYTHONPATH"] = str(ROOT)

    result = subprocess.run(
        [sys.executable, "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=400, env=environment
    )

    assert result.returncode == 0, result.stdout + result.stderr
    assert re.search(r"^[1-9]\d* messages confirmed", result.stdout, re.MULTILINE)
    assert list_resources(re.search(r"as run (\S+)", result.stdout)[1]) == []
