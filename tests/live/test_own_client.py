"""The example project passes from the installed wheel, and fails with a bug in its client."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.installed import ROOT, install_wheel, run_installed


@pytest.fixture(scope="module")
def pytest_command(tmp_path_factory):
    return [install_wheel(tmp_path_factory.mktemp("wheel")) / "python", "-m", "pytest"]


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(ROOT / "examples" / "own-client", tmp_path / "project")


def test_example_passes(pytest_command, project):
    output = run_installed(*pytest_command, cwd=project)

    assert " 4 passed" in output


def test_client_that_does_not_resend_fails_with_its_faults_and_logs(pytest_command, project):
    client = project / "orders.py"
    client.write_text(client.read_text().replace("time.sleep(RETRY_EVERY)", "return"))

    result = subprocess.run([*pytest_command, "-k", "vip"], cwd=project, capture_output=True, text=True, timeout=400)

    assert result.returncode == pytest.ExitCode.TESTS_FAILED, result.stdout
    assert "assert {'before'} == {'before', 'during'}" in result.stdout
    assert re.search(r"injected: lb\d killed", result.stdout), result.stdout
    folder = re.search(r"^logs of the brokers and balancers: (.+)$", result.stdout, re.MULTILINE)[1]
    assert (Path(folder) / "rmq1-log.txt").stat().st_size > 0
