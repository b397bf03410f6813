"""The guide to testing one's own client holds for the installed wheel, outside the checkout, on a kept stack."""

import base64
import re
import shutil
import subprocess
import sys
import urllib.request
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.doc_blocks import list_python_blocks
from tests.support.installed import ROOT, install_wheel, run_installed

# The last block tests an application. It is a copy of examples/apps/test_failover.py.
*RECIPES, LOOK_AROUND, _ = list_python_blocks(ROOT / "docs" / "own-client.md")
PIKA_RECIPES = [recipe for recipe in RECIPES if "import pika\n" in recipe]
FRAMEWORK_RECIPES = [recipe for recipe in RECIPES if recipe not in PIKA_RECIPES]
OWN_CLIENT = Path(__file__).parent / "own_client"
UNMASKED_URL = re.compile(r"rmqha-test:[\w-]{4}")  # amqp://rmqha-test:Zq81xTw04@...


def read_outcome(case):
    problems = [child.tag for child in case if child.tag in ("failure", "error", "skipped")]
    return problems[0] if problems else "passed"


class KeptStack:
    def __init__(self, programs, series, folder):
        self.programs = programs
        self.series = series
        self.instructions = run_installed(programs / "rmqha", "up", f"--version={series}", cwd=folder)
        self.name = re.search(r"rmqha down (\S+)", self.instructions)[1]
        self.pytest = [programs / "python", "-m", "pytest", f"--rmq-reuse={self.name}", f"--rmq-version={series}"]

    def run_tests(self, project, *arguments):
        """Return pytest's output, and for each test the kind of its problem, or "passed"."""
        command = [*self.pytest, "--junitxml=junit.xml", *arguments]
        output = subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=900).stdout
        (project / "output.txt").write_text(output)
        cases = ElementTree.parse(project / "junit.xml").iter("testcase")
        return output, {case.get("name"): read_outcome(case) for case in cases}


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    return install_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module", params=["3.10", "4.3"])
def stack(request, programs, tmp_path_factory):
    folder = tmp_path_factory.mktemp("up")
    stack = KeptStack(programs, request.param, folder)
    yield stack
    run_installed(programs / "rmqha", "down", stack.name, cwd=folder)


@pytest.fixture(scope="module")
def frameworks(tmp_path_factory):
    """Return a folder with the packages that only the recipes need."""
    folder = tmp_path_factory.mktemp("frameworks")
    install = (sys.executable, "-m", "pip", "install", "-q", "--target", folder)
    run_installed(*install, "-r", OWN_CLIENT / "requirements.txt", "-c", ROOT / "requirements.lock", cwd=folder)
    return folder


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(ROOT / "examples" / "own-client", tmp_path / "project")


def test_recipes_run_as_pasted(stack, tmp_path):
    for number, recipe in enumerate(PIKA_RECIPES):
        (tmp_path / f"test_{number}.py").write_text(recipe)

    _, outcomes = stack.run_tests(tmp_path)

    assert outcomes.pop("test_mirror_takes_over") == ("passed" if stack.series == "3.10" else "skipped")
    assert list(outcomes.values()) == ["passed"] * 5


def test_recipes_for_frameworks_run_as_pasted(frameworks, stack, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(frameworks))
    for number, recipe in enumerate(FRAMEWORK_RECIPES):
        (tmp_path / f"test_{number}.py").write_text(recipe)

    output, outcomes = stack.run_tests(tmp_path)

    assert outcomes == {
        "test_robust_connection_outlives_its_broker": "passed",
        "test_worker_outlives_the_leader[killed]": "passed",
        "test_worker_outlives_the_leader[stopped]": "passed",
    }, output


def test_shared_vhost_outlasts_faults_and_a_rebuild(stack, tmp_path):
    shutil.copy(OWN_CLIENT / "shared_vhost_cases.py", tmp_path / "test_cases.py")

    output, outcomes = stack.run_tests(tmp_path)

    default_type = outcomes.pop("test_queue_without_a_type_is_a_quorum_queue")
    is_refused_by_old_series = stack.series == "3.10" and "which has ignored it" in output
    assert default_type == ("error" if is_refused_by_old_series else "passed"), output
    assert list(outcomes.values()) == ["passed"] * 4, output


def test_further_cases_have_their_results_and_short_failures(stack, tmp_path):
    shutil.copy(OWN_CLIENT / "cases.py", tmp_path / "test_cases.py")

    output, outcomes = stack.run_tests(tmp_path)

    assert {name: outcome for name, outcome in outcomes.items() if outcome != "passed"} == {
        "test_fails_as_a_kill_loses_transient_messages": "failure",
        "test_fails_as_no_leader_is_elected_without_a_fault": "failure",
        "test_fails_as_no_client_uses_the_cut_link": "failure",
        "test_fails_as_its_virtual_host_is_mistyped": "error",
    }
    assert "assert [] == [b'order']" in output
    assert "timed out after 1 s waiting for a leader of orders" in output
    assert "rmq_vhost_like: got odrers" in output
    assert "nothing connected to rmq_amqp_url" in output
    assert "await_match" not in output
    assert not UNMASKED_URL.search(output)


def test_management_ui_opens_as_the_guide_says(stack, tmp_path):
    (tmp_path / "test_ui.py").write_text(LOOK_AROUND)
    password_command = re.search(r"its password: (.+)", stack.instructions)[1]
    password = run_installed(*password_command.split(), cwd=tmp_path).strip()
    login = {"Authorization": "Basic " + base64.b64encode(f"rmqha-admin:{password}".encode()).decode()}
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*stack.pytest, "-s"], cwd=tmp_path, text=True, **pipes) as session:
        prompt = next(line for line in session.stdout if "Open http" in line)
        url = re.search(r"http://127\.0\.0\.1:\d+/", prompt)[0]
        page = browser.open(url, timeout=10).read()
        user = browser.open(urllib.request.Request(f"{url}api/whoami", headers=login), timeout=10).read()
        session.communicate("\n", timeout=120)

    assert b"RabbitMQ Management" in page
    assert b"rmqha-admin" in user
    assert session.returncode == pytest.ExitCode.OK


def test_example_passes(stack, project):
    _, outcomes = stack.run_tests(project)

    assert list(outcomes.values()) == ["passed"] * 4


def test_client_that_does_not_resend_fails_with_its_faults_and_logs(stack, project):
    client = project / "orders.py"
    client.write_text(client.read_text().replace("time.sleep(RETRY_EVERY)", "return"))

    output, _ = stack.run_tests(project, "-k", "vip")

    assert "assert {'before'} == {'before', 'during'}" in output
    assert re.search(r"injected: lb\d killed", output)
    folder = re.search(r"^logs of the brokers and balancers: (.+)$", output, re.MULTILINE)[1]
    assert (Path(folder) / "rmq1-log.txt").stat().st_size > 0
