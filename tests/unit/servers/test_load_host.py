"""What the load host removes when a run ends or is killed."""

import os
import re
import subprocess
from pathlib import Path

from pytest_rmqha.probes.clients.idle_connections import PROGRAM, REQUEST_FILE
from pytest_rmqha.servers.load_host import FOLDER_KEEPER, RUN_FOLDER


def test_keeper_ends_the_idle_clients_of_its_own_run_only(tmp_path):
    pkill = tmp_path / "pkill"
    pkill.write_text('#!/bin/sh\necho "$2"\n')
    pkill.chmod(0o755)
    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": str(tmp_path)}

    keeper = subprocess.run(["sh", "-c", FOLDER_KEEPER], input="", env=variables, capture_output=True, text=True)

    folder, pattern = keeper.stdout.splitlines()
    command = f"{PROGRAM} {REQUEST_FILE}"
    assert re.search(pattern, command.replace(RUN_FOLDER, folder))
    assert not re.search(pattern, command.replace(RUN_FOLDER, str(tmp_path / "rmqha-client-other")))
    assert not Path(folder).exists()
