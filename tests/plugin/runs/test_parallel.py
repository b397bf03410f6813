"""Parallel runs on pytest-xdist: one run from several workers, however they end."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.manifest import read_evidence, read_manifest
from tests.plugin.conftest import CONFTEST, HEAD, REQUIRE_NO_PROMISES, Session, in_session
from tests.support import sshd
from tests.support.allure_results import read_test_results, read_verdict
from tests.support.session_results import read_results
from tests.support.session_scenarios import VERIFY, WITHOUT_ENGINE

BODY = """
import os, signal, time
from pathlib import Path
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.plugin.stash import RUN, SETTINGS


def save(config, name, text=""):
    file = config.stash[RUN].folder / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def wait_for(name):
    while not Path(name).exists():
        time.sleep(0.05)


@pytest.mark.rmq_scenario("G10")
def test_every_stack():
    holds()


@pytest.mark.rmq_scenario("N1")
def test_first(pytestconfig):
    save(pytestconfig, "scenarios/first.txt", str(pytestconfig.stash[SETTINGS].seed))
    FIRST


@pytest.mark.rmq_scenario("N2")
def test_second(pytestconfig):
    learn(["hunter-" + "2f9c41d7"])
    save(pytestconfig, "evidence/second/rmq1-log.txt", "login with hunter-" + "2f9c41d7")
    SECOND
"""
"""Worker gw0 runs the first experiment, and gw1 the second."""
WITH_STACK = """

@pytest.fixture(scope="session")
def rmq_stack(worker_id):
    yield
    Path(f"down-{worker_id}").touch()


pytestmark = pytest.mark.usefixtures("rmq_stack")
"""
KILL = "os.kill(os.getpid(), signal.SIGKILL)"
BLOCK = "Path('blocked').touch(); wait_for('never')"
"""It polls, because a signal that arrives just before a long sleep is not handled until the sleep ends."""


def write(first: str = "holds()", second: str = "holds()", more: str = "") -> str:
    return BODY.replace("FIRST", first).replace("SECOND", second) + more


@pytest.fixture(autouse=True)
def _no_engine(session: Session, pytester: pytest.Pytester) -> None:
    pytester.makeconftest(CONFTEST + WITHOUT_ENGINE + REQUIRE_NO_PROMISES)


def read_run() -> tuple[Path, Manifest]:
    (folder,) = Path("reports").iterdir()
    return folder, read_manifest(folder, asked_by="the test")


def list_outcomes(manifest: Manifest) -> list[tuple[str, str]]:
    return [(record.ids[0], record.outcome) for record in manifest.scenarios]


def check_complete_run() -> None:
    folder, manifest = read_run()
    assert list_outcomes(manifest) == [("G10", "passed"), ("N1", "passed"), ("N2", "passed")]
    assert (manifest.shard, manifest.merged, manifest.left_out, manifest.setting("shard")) == (None, [], [], None)
    assert (folder / "scenarios/first.txt").read_text() == str(manifest.seed)
    log = (folder / "evidence/second/rmq1-log.txt").read_text()
    assert log.startswith("login with") and "2f9c41d7" not in log
    assert (folder / "verdict.html").is_file()
    assert read_evidence(folder).files >= 5 and not read_evidence(folder).altered
    results = read_test_results(Path("allure"))
    assert len({entry["historyId"] for entry in results if "test_plain" not in entry["fullName"]}) == 4
    assert read_verdict(Path("allure"))["name"] == "Verdict: SAFE"


@pytest.mark.slow
def test_results_of_workers_are_merged_and_a_spare_worker_stays_idle(session: Session) -> None:
    plain = "\n\ndef test_plain():\n    Path('plain').touch(exist_ok=False)\n"
    result = session(write(more=plain), "-n3", "--alluredir=allure", "--clean-alluredir", "--junitxml=junit.xml")

    assert result.ret == 0
    result.assert_outcomes(passed=5)
    result.stdout.fnmatch_lines(["tests per worker: gw0 3, gw1 2, gw2 idle", "SAFE: *"])
    assert Path("junit.xml").read_text().count("<testcase ") == 5
    check_complete_run()


@pytest.mark.slow
def test_one_worker_boots_brokers_while_its_neighbour_tests_balancers(session: Session) -> None:
    body = "from pytest_rmqha.faults.node import killed\n" + "".join(
        f"@pytest.mark.rmq_scenario('{name}')\ndef test_{name}(): killed; holds()\n"
        for name in ("N1", "N2", "V1", "V2")
    )
    result = session(body, "-n2", "-v")

    passed_by_worker = re.findall(r"\[(gw\d)\].* PASSED .*::test_([NV]\d)", result.stdout.str())
    assert sorted(passed_by_worker, key=lambda entry: entry[0]) == [
        ("gw0", "N1"),
        ("gw0", "V1"),
        ("gw1", "V2"),
        ("gw1", "N2"),
    ]


@pytest.mark.slow
def test_a_session_without_scenarios_is_left_to_xdist(session: Session) -> None:
    result = session("def test_one(): pass\ndef test_two(): pass", "-n2", "-v")

    result.assert_outcomes(passed=2)
    result.stdout.fnmatch_lines(["scheduling tests via LoadScheduling"])
    assert not Path("reports").exists()


@pytest.mark.slow
def test_a_dead_worker_makes_the_run_incomplete_and_loses_its_stack(session: Session) -> None:
    result = session(write(second=KILL, more=WITH_STACK), "-n2", "--rmq-seed=1", *VERIFY)

    assert result.ret == 3
    result.stdout.fnmatch_lines(["not reached: N2", "INCOMPLETE: *worker gw1 died*"])
    folder, manifest = read_run()
    assert list_outcomes(manifest) == [("G10", "passed"), ("N1", "passed")]
    assert [*map(str, Path().glob("removed-*")), *map(str, Path().glob("down-*"))] == [
        f"removed-{folder.name}-w2",
        "down-gw0",
    ]


@pytest.mark.slow
def test_a_failure_counts_although_its_worker_dies(session: Session) -> None:
    dies = f"\n\n@pytest.fixture\ndef dies():\n    yield\n    {KILL}\n"
    body = write(second="broken()", more=dies).replace("test_second(pytestconfig", "test_second(dies, pytestconfig")
    result = session(body, "-n2", *VERIFY)

    assert result.ret == 1
    result.stdout.fnmatch_lines(["ENDED: worker gw1 died", "NOT SAFE: *"])
    assert read_results()["N2"] == "failed"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "option", "code", "line"),
    [
        ("os.kill(os.getppid(), signal.SIGTERM); wait_for('never')", "-q", 2, "*KeyboardInterrupt: SIGTERM*"),
        ("broken()", "-x", 1, "*stopping after 1 failures*"),
        ("pytest.exit('unknown keyword', returncode=4)", "-q", 4, "*unknown keyword*"),
    ],
    ids=["SIGTERM", "exitfirst", "refused"],
)
def test_all_workers_stop_cleanly(session: Session, action: str, option: str, code: int, line: str) -> None:
    result = session(write(f"wait_for('blocked'); {action}", BLOCK, WITH_STACK), "-n2", option, "--rmq-seed=1", *VERIFY)

    assert result.ret == code
    result.stdout.fnmatch_lines([line, "not reached: *N2"])
    result.stdout.no_fnmatch_line("*crashed*")
    assert len(list(Path().glob("down-*"))) == 2
    assert (read_run()[0] / "evidence/second/rmq1-log.txt").is_file()


STOP_AFTER_LAST_TEST = """

class LateStop:
    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionfinish(self, session):
        session.config.pluginmanager.get_plugin("rmqha-worker")._stop("another worker has failed")
        return (yield)
"""


@pytest.mark.slow
def test_worker_survives_a_stop_that_arrives_after_its_last_test(session: Session) -> None:
    first = "pytestconfig.pluginmanager.register(LateStop()); holds()"
    result = session(write(first, more=STOP_AFTER_LAST_TEST), "-n2", *VERIFY)

    result.stdout.no_fnmatch_line("*died*")
    assert result.ret == 0


@pytest.mark.parametrize("option", ["--rmq-shard=1/2", "--rmq-keep=always", "--rmq-reuse=earlier", "--tx=popen"])
def test_options_of_serial_runs_are_refused(session: Session, option: str) -> None:
    result = session(write(), "-n2", "--rmq-seed=1", option)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: -n: got {option.partition('=')[0]} as well; expected only one of them*"])


@pytest.mark.slow
def test_a_usage_error_is_shown_once(session: Session) -> None:
    Path("agreement.yaml").write_text("nonsense: 1\n")
    result = session(write(), "-n2", "--rmq-agreement=agreement.yaml")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert [line for line in result.errlines if line] == [
        line for line in in_session("--rmq-agreement=agreement.yaml").errlines if line
    ]
    assert not Path("reports").exists()


@pytest.mark.slow
@pytest.mark.parametrize("options", [("-n2", "--rmq-plan"), ("-p", "no:xdist")])
def test_no_worker_is_started_for_a_plan_or_without_xdist(session: Session, options: tuple[str, ...]) -> None:
    result = session(write(), *options)

    assert result.ret == 0
    result.stdout.fnmatch_lines(["*RabbitMQ HA*", "*N2*"])
    result.stdout.no_fnmatch_line("*workers*")


@pytest.fixture
def ssh(tmp_path: Path) -> Iterator[str]:
    with sshd.serve(tmp_path / "sshd") as spec:
        yield f"{spec}//chdir={tmp_path / 'there'}"


def run_with_remote(ssh: str, local: str, remote: str, *options: str) -> pytest.RunResult:
    folder = Path(ssh.rpartition("=")[2])
    for place, body in ((Path(), local), (folder, remote)):
        (place / "own").mkdir(parents=True)
        (place / "own/test_scenarios.py").write_text(HEAD + body)
    shutil.copy("conftest.py", folder)
    return in_session("own", f"--rootdir={Path.cwd()}", "--rmq-profile=gate", "--tx=popen", f"--tx={ssh}", *options)


@pytest.mark.slow
def test_evidence_of_a_remote_worker_is_copied_back(ssh: str, tmp_path: Path) -> None:
    result = run_with_remote(ssh, write(), write(), "--alluredir=allure")

    assert result.ret == 0
    result.assert_outcomes(passed=4, warnings=0)
    check_complete_run()
    assert {path.name for path in (tmp_path / "there").iterdir()} <= {"own", "conftest.py", "__pycache__"}


@pytest.mark.slow
def test_leftovers_of_a_dead_remote_worker_are_removed(ssh: str, tmp_path: Path) -> None:
    result = run_with_remote(ssh, write(second=KILL), write(second=KILL), *VERIFY)

    assert result.ret == 3
    result.stdout.fnmatch_lines(["INCOMPLETE: *worker gw1 (other) died*"])
    assert list_outcomes(read_run()[1]) == [("G10", "passed"), ("N1", "passed")]
    assert not list((tmp_path / "there").glob(".rmqha-*"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("remote", "options", "message"),
    [
        (
            write(second="pass"),
            (),
            "worker gw1 (other): got the code differs: own/test_scenarios.py; expected the same*",
        ),
        (write(), ("--rmq-config=config",), "worker gw1 (other) could not start: --rmq-config: got config; *"),
    ],
    ids=["other code", "missing folder"],
)
def test_a_remote_worker_with_other_files_is_refused(
    ssh: str, remote: str, options: tuple[str, ...], message: str
) -> None:
    Path("config").mkdir()
    Path("config/rabbitmq.conf").write_text("heartbeat = 10\n")
    result = run_with_remote(ssh, write(), remote, *options)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: {message}"])
    assert not Path("reports").exists()
