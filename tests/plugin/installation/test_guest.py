"""In a project with other tests, those that use the plugin follow pytest's rules, and the others are not affected."""

import os
import re
import shlex
import signal
import sys
import textwrap
from pathlib import Path

import pytest

from tests.plugin import without_engine
from tests.plugin.conftest import HEAD, LATE_CONTROLLER, in_session, installed

EXAMPLES = Path(__file__).parents[3] / "examples"
OTHERS = """
import pytest

@pytest.mark.parametrize("number", range(3))
def test_other(number): pass
"""
BROKER_TESTS = """
import pytest

def test_first_order(rmq_amqp_url): pass

def test_second_order(rmq_amqp_url): pass
"""
SCENARIO = f"""{HEAD}
@pytest.mark.rmq_scenario("N1")
def test_scenario(rmq_stack): holds()
"""
NOT_ACTIVE = """
def test_plugin_is_not_active(pytestconfig):
    assert not pytestconfig.pluginmanager.hasplugin("pytest_rmqha.plugin.hooks")
"""
SKIPS = {
    "marker": "pytestmark = pytest.mark.skipif(True, reason='no Docker')",
    "fixture": "@pytest.fixture(autouse=True)\ndef docker():\n    pytest.skip('no Docker')",
    "argument": "@pytest.fixture\ndef docker(): pytest.skip()\ndef test_second_order(rmq_amqp_url, docker): pass\n"
    "test_first_order = test_second_order",
}
SKIPPING_HOOKS = {
    "setup": "def pytest_runtest_setup(item):\n    if 'order' in item.name:\n        pytest.skip('no Docker')",
    "collection": "def pytest_collection_modifyitems(items):\n    for item in items:\n"
    "        if item.get_closest_marker('rmqha'):\n            item.add_marker(pytest.mark.skip)",
}
WINDOWS = "import sys\nsys.modules['fcntl'] = None"
FAKE_STACK = """
from pathlib import Path
from tests.plugin import without_engine

without_engine.take_away_the_engine()
without_engine.WithoutEngine.down = lambda _: Path("removed").touch()
"""
CHILD_DIES_BY_SIGTERM = """
import multiprocessing, signal, time

def test_child():
    for pause in (0, 0, 0, 0.2):  # without a pause, the signal can arrive before the child has run
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(10,))
        child.start()
        time.sleep(pause)
        child.terminate()
        child.join()
        assert child.exitcode == -signal.SIGTERM
"""
WARNS = """
import warnings, pytest, urllib3

@pytest.mark.parametrize("warning", [
    urllib3.exceptions.InsecureRequestWarning("Unverified HTTPS request is being made"),
    DeprecationWarning("BlockingConnection is deprecated"),
])
def test_warning(warning):
    with pytest.raises(type(warning)):
        warnings.warn(warning)
"""
RMQHA = "import sys; from pytest_rmqha.cli import main; sys.exit(main())"
ADVISED_OPTION = re.compile(r'-m "[^"]+"')  # -m "not rmqha"
ADVISED_MARKER = re.compile(r"@pytest\.mark\.\w+")  # @pytest.mark.skip
SERIAL_AND_PARALLEL = [pytest.param((), id="serial"), pytest.param(("-n", "2"), id="parallel")]
WAYS_TO_CONFIGURE = {"nothing": "", "ini": "rmq_version = 4.3", "option": "addopts = --rmq-version=4.3"}


@pytest.fixture(autouse=True)
def project(pytester, request, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath), prepend=os.pathsep)
    monkeypatch.setenv("COLUMNS", "500")
    pytester.makepyfile(test_broker=BROKER_TESTS, test_others=OTHERS)


@pytest.fixture
def fake_stack(pytester, monkeypatch):
    """Let ``rmq_stack`` start without an engine. Its removal creates the file ``removed``."""
    monkeypatch.setenv(without_engine.SAYS, str(pytester.maketxtfile(answer="ok")))
    pytester.makeconftest(FAKE_STACK)
    pytester.makepyfile(test_broker="def test_stack(rmq_stack): pass")


def in_new_interpreter(pytester, *arguments):
    plugin = () if installed() else ("-p", "pytest_rmqha.plugin")
    return pytester.runpytest_subprocess(*plugin, "-p", "no:hypothesispytest", *arguments)


def find_sentence(result):
    (sentence,) = {line for line in result.outlines if line.startswith("This test needs the RabbitMQ stack")}
    return sentence


@pytest.mark.slow
@pytest.mark.parametrize("workers", SERIAL_AND_PARALLEL)
@pytest.mark.parametrize("configuration", WAYS_TO_CONFIGURE)
def test_without_an_engine_only_the_tests_that_need_it_end_in_an_error(pytester, configuration, workers):
    pytester.makeini(f"[pytest]\n{WAYS_TO_CONFIGURE[configuration]}")

    result = in_session(*workers)

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    result.assert_outcomes(passed=3, errors=2)
    assert "start Docker" in find_sentence(result)
    assert "make engine" not in result.stdout.str()
    result.stdout.no_fnmatch_line("*pytest_rmqha/*")
    assert not (pytester.path / "reports").exists()


@pytest.mark.slow
def test_advice_can_be_followed_literally(pytester, monkeypatch):
    monkeypatch.setenv("PATH", str(pytester.path))  # it has no docker client either
    sentence = find_sentence(in_session())
    option = shlex.split(ADVISED_OPTION.search(sentence)[0])
    marker = ADVISED_MARKER.search(sentence)[0]

    deselected = in_session("--strict-markers", *option)
    pytester.makepyfile(test_broker=BROKER_TESTS.replace("def test", f"{marker}\ndef test"))
    skipped = in_session()

    assert "make engine" not in sentence
    deselected.assert_outcomes(passed=3, deselected=2)
    skipped.assert_outcomes(passed=3, skipped=2)


@pytest.mark.slow
def test_advice_for_a_dynamic_request_names_the_missing_marker(pytester):
    test = "def test_order(request): request.getfixturevalue('rmq_amqp_url')"
    pytester.makepyfile(test_broker=test)
    sentence = find_sentence(in_session())

    pytester.makepyfile(test_broker=f"import pytest\n{ADVISED_MARKER.search(sentence)[0]}\n{test}")
    result = in_session(*shlex.split(ADVISED_OPTION.search(sentence)[0]))

    result.assert_outcomes(passed=3, deselected=1)


@pytest.mark.slow
@pytest.mark.parametrize("way", [*SKIPS, *SKIPPING_HOOKS])
def test_skipped_test_starts_nothing(pytester, way):
    pytester.makepyfile(test_broker=BROKER_TESTS + SKIPS.get(way, ""), test_plugin=NOT_ACTIVE)
    pytester.makeconftest("import pytest\n" + SKIPPING_HOOKS.get(way, ""))

    in_session().assert_outcomes(passed=4, skipped=2)


@pytest.mark.slow
def test_deselected_test_imports_nothing_despite_ini_keys_and_hooks(pytester):
    pytester.makeini("[pytest]\nrmq_version = 4.3")
    pytester.makeconftest("def pytest_rmqha_manifest(): pass")
    pytester.makepyfile(test_plugin="import sys\ndef test(): assert not {'docker', 'pydantic'} & set(sys.modules)")

    in_new_interpreter(pytester, "-k", "not order").assert_outcomes(passed=4, deselected=2)


@pytest.mark.slow
@pytest.mark.parametrize("variable", ["RMQ_PLAN=1", "RMQ_VERSION=banana"])
@pytest.mark.parametrize("way", ["deselected", "skipped", "deselected scenario"])
def test_variables_have_no_effect_unless_a_test_needs_the_plugin(pytester, monkeypatch, variable, way):
    monkeypatch.setenv(*variable.split("="))
    if way == "skipped":
        pytester.makepyfile(test_broker=BROKER_TESTS + SKIPS["marker"])
    if way == "deselected scenario":
        pytester.makepyfile(test_broker=SCENARIO)

    result = in_session() if way == "skipped" else in_session("-k", "test_other")

    assert result.ret == pytest.ExitCode.OK
    assert result.parseoutcomes()["passed"] == 3


def test_invalid_variable_ends_only_the_tests_that_need_the_plugin(monkeypatch):
    monkeypatch.setenv("RMQ_VERSION", "banana")

    result = in_session()

    result.assert_outcomes(passed=3, errors=2)
    result.stdout.fnmatch_lines(["*RMQ_VERSION: got banana*"])


def test_variable_plans_a_selected_test(monkeypatch):
    monkeypatch.setenv("RMQ_PLAN", "1")

    in_session().stdout.fnmatch_lines(["ordinary tests (*): 2"])


def test_variable_that_a_fixture_sets_is_not_a_setting(pytester):
    pytester.makepyfile(
        test_broker="""
        import pytest

        @pytest.fixture(autouse=True)
        def own_variable(monkeypatch):
            monkeypatch.setenv("RMQ_VERSION", "banana")

        def test_settings(rmq_settings): pass
        """
    )

    result = in_session()

    result.assert_outcomes(passed=4)
    result.stdout.fnmatch_lines(["rmqha: topology *, seed *"])


def test_invalid_marker_ends_only_its_test(pytester):
    pytester.makepyfile(test_broker="import pytest\n@pytest.mark.rmq_requires('mirors')\ndef test_order(): pass")

    result = in_session()

    result.assert_outcomes(passed=3, errors=1)
    result.stdout.fnmatch_lines(["*write mirrors*"])


def test_plain_test_never_gets_servers(pytester, monkeypatch):
    pytester.makeconftest(
        "from pytest_rmqha.plugin import plain_tests\nplain_tests.is_disposable = lambda settings: False"
    )
    pytester.makepyfile(test_broker="def test_order(rmq_stack): pass")
    monkeypatch.setenv("RMQ_DEPLOYMENT", str(EXAMPLES / "five-hosts"))

    assert "expected scenarios only" in find_sentence(in_session())


@pytest.mark.slow
def test_on_windows_only_the_tests_that_need_the_stack_end_in_an_error(pytester):
    pytester.makeconftest(WINDOWS)
    pytester.makepyfile(test_random="def test_without_stack(rmq_random): pass")

    result = in_new_interpreter(pytester)

    result.assert_outcomes(passed=4, errors=2)
    assert "got Windows; expected Linux" in find_sentence(result)


@pytest.mark.slow
@pytest.mark.parametrize("workers", SERIAL_AND_PARALLEL)
@pytest.mark.parametrize(
    ("conftest", "cause"), [("", "none on PATH"), (WINDOWS, "Windows")], ids=["no engine", "Windows"]
)
def test_run_of_scenarios_stops_early(pytester, monkeypatch, conftest, cause, workers):
    monkeypatch.setenv("PATH", str(pytester.path))
    monkeypatch.setenv("RMQ_DEPLOYMENT", str(EXAMPLES / "five-hosts"))  # it is read without Docker
    pytester.makeconftest(conftest)
    pytester.makepyfile(test_scenario=SCENARIO)

    result = in_session(*workers)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: *got {cause}*"])
    result.stdout.no_fnmatch_line("*passed*")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("conftest", "cause"), [("", "none on PATH"), (WINDOWS, "Windows")], ids=["no engine", "Windows"]
)
def test_refusal_is_reported_if_the_workers_end_before_any_test_is_sent(pytester, monkeypatch, conftest, cause):
    monkeypatch.setenv("PATH", str(pytester.path))
    monkeypatch.setenv("RMQ_DEPLOYMENT", str(EXAMPLES / "five-hosts"))
    pytester.makeconftest(f"{conftest}\n{LATE_CONTROLLER}")
    pytester.makepyfile(test_scenario=SCENARIO)

    result = in_session("-n", "2")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: *got {cause}*"])


def test_refused_files_end_only_the_tests_that_need_the_stack(fake_stack, monkeypatch):
    monkeypatch.setenv(without_engine.UP, "refused")
    monkeypatch.setenv("RMQ_CONFIG", str(EXAMPLES / "own-files"))

    in_session().assert_outcomes(passed=3, errors=1)


@pytest.mark.slow
def test_forked_child_has_no_handler_while_the_stack_is_up(pytester, fake_stack):
    pytester.makepyfile(test_child=CHILD_DIES_BY_SIGTERM)

    in_session().assert_outcomes(passed=5)


@pytest.mark.slow
def test_other_tests_keep_their_own_handlers(pytester, fake_stack):
    pytester.makepyfile(
        test_handlers="""
        import signal

        def own_handler(number, frame): pass

        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, own_handler)

        def test_while_the_stack_is_up():
            assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
            assert signal.getsignal(signal.SIGTERM) is own_handler
        """
    )

    in_session().assert_outcomes(passed=5)


def test_lease_takes_the_signals_again(pytester, fake_stack):
    pytester.makepyfile(
        test_lease="""
        import signal, pytest
        from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP

        def test_lease(request, monkeypatch):
            def check_signals(*_):
                stop = request.config.stash[CLEAN_STOP]
                assert stop.defers
                assert signal.getsignal(signal.SIGTERM) == stop._handle_signal
                pytest.skip("the fake stack has no stage")

            monkeypatch.setattr("pytest_rmqha.plugin.runtest.stage_fixture.make_ready", check_signals)
            request.getfixturevalue("rmq_stage")
        """
    )

    in_session().assert_outcomes(passed=4, skipped=1)


def test_stack_beyond_repair_ends_only_the_tests_that_need_it(pytester, fake_stack):
    pytester.makepyfile(
        test_broker="""
        def test_stack(rmq_stack):
            rmq_stack.disposable.failed_rebuilds = 2

        def test_order(rmq_stage): pass
        """
    )

    result = in_session()

    result.assert_outcomes(passed=4, errors=1)
    result.stdout.fnmatch_lines(["Rebuilding the RabbitMQ stack failed 2 times*"])


def test_no_handler_is_installed_without_a_stack(pytester):
    pytester.makepyfile(test_handlers="import signal\ndef test(): assert not signal.getsignal(signal.SIGTERM)")

    in_session("--rmq-version=4.3").assert_outcomes(passed=4, errors=2)


@pytest.mark.slow
def test_warnings_of_other_tests_are_not_filtered(pytester, fake_stack):
    pytester.makeini("[pytest]\nfilterwarnings = error")
    pytester.makepyfile(test_warnings=WARNS)

    in_session().assert_outcomes(passed=6)


@pytest.mark.slow
def test_objects_are_not_frozen(pytester):
    pytester.makepyfile(test_garbage="import gc\ndef test(): assert gc.isenabled() and gc.get_freeze_count() < 1000")

    in_new_interpreter(pytester).assert_outcomes(passed=4, errors=2)


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=["SIGINT", "SIGTERM"])
@pytest.mark.parametrize("moment", ["own test", "other test", "worker", "controller"])
def test_interrupted_session_removes_its_stack(pytester, fake_stack, moment, number):
    target = "os.getppid()" if moment == "controller" else "os.getpid()"
    body = f"""
        import os, signal, time

        def test_stack(rmq_stack): pass

        def test_interrupted({"rmq_stack" if moment == "own test" else ""}):
            os.kill({target}, {int(number)})
            time.sleep(2)
        """
    pytester.makepyfile(test_broker=textwrap.dedent(body))
    # A shell starts its background jobs with SIGINT ignored.
    pytester.makeconftest(FAKE_STACK + "import signal\nsignal.signal(signal.SIGINT, signal.default_int_handler)")
    workers = ("-n", "1") if moment in ("worker", "controller") else ()

    result = in_session("test_broker.py", *workers)

    assert result.ret == pytest.ExitCode.INTERRUPTED
    assert (pytester.path / "removed").exists()


@pytest.mark.slow
@pytest.mark.parametrize(("hook", "is_shown"), [("", False), ("def pytest_rmqha_manifest(): pass", True)])
def test_command_shows_the_warnings_only_of_plugins_that_use_its_hooks(pytester, monkeypatch, hook, is_shown):
    site = pytester.mkdir("site")
    (site / "other-1.dist-info").mkdir()
    (site / "other-1.dist-info/METADATA").write_text("Name: other\nVersion: 1\n")
    (site / "other-1.dist-info/entry_points.txt").write_text("[pytest11]\nother = other_plugin\n")
    (site / "other_plugin.py").write_text(
        "import pathlib, warnings\n"
        "def pytest_configure():\n"
        "    pathlib.Path('loaded').touch()\n"
        f"    warnings.warn('an option is unset')\n{hook}"
    )
    monkeypatch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)

    result = pytester.run(sys.executable, "-c", RMQHA, "verify", "--plan", "--scenario=N1")

    assert result.ret == 0
    assert (pytester.path / "loaded").exists()
    assert ("an option is unset" in result.stdout.str() + result.stderr.str()) is is_shown
