"""The plugin is inert in an unrelated project, and complete in one that has only a marker or a fixture."""

import json
import os

import pytest

from pytest_rmqha.plugin import usage
from pytest_rmqha.plugin.markers import MARKERS
from tests.plugin.conftest import HEAD, LATE_CONTROLLER, in_session, installed

UNRELATED = """
import signal, sys
import pytest

@pytest.fixture
def rmq_stack():
    return "mine"

@pytest.mark.rmq_integration
def test_unrelated(rmq_stack):
    loaded = {name.removeprefix("pytest_rmqha.") for name in sys.modules if name.startswith("pytest_rmqha.")}
    assert loaded - {"plugin.parallel"} == {"plugin", "model", "model.releases", \
"settings", "settings.options", "plugin.activation", "plugin.fixtures", "plugin.hookspecs", \
"plugin.pytest_internals", "plugin.unavailable", "plugin.usage"}
    assert not {"docker", "pika", "pydantic", "requests", "yaml"} & set(sys.modules)
    assert not any("rmqha" in type(finder).__module__ for finder in [*sys.meta_path, *sys.path_hooks])
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
"""
SCENARIOS = """
@pytest.mark.rmq_scenario("N1")
def test_holds():
    holds()

@pytest.mark.rmq_scenario("N2")
def test_checks_nothing():
    pass
"""


@pytest.fixture(autouse=True)
def project(pytester, request, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath), prepend=os.pathsep)
    monkeypatch.setenv("COLUMNS", "300")


@pytest.fixture
def deployment(request, monkeypatch):
    """Name a stack that is read without Docker. A variable does not activate the plugin."""
    monkeypatch.setenv("RMQ_DEPLOYMENT", str(request.config.rootpath / "examples/five-hosts"))


def read_outcomes(pytester):
    (file,) = pytester.path.glob("reports/*/manifest.json")
    return {record["ids"][0]: record["outcome"] for record in json.loads(file.read_text())["scenarios"]}


def test_help_is_short_unless_it_is_verbose_or_the_project_uses_the_plugin(pytester, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    without_plugin = in_session("-p", "no:rmqha", "--help").outlines
    short = in_session("-q", "--help").outlines
    verbose = in_session("-v", "--help").stdout.str()
    pytester.makeini("[pytest]\nrmq_version = 4.3")
    configured = in_session("--help").stdout.str()

    assert 0 < len(short) - len(without_plugin) <= 24
    for text in (verbose, configured):
        assert "--rmq-shard" in text
        assert "rmq_shard (string)" in text


@pytest.mark.slow
@pytest.mark.parametrize("workers", [(), ("-n", "auto")])
def test_unrelated_project_is_not_affected(pytester, monkeypatch, workers):
    monkeypatch.setenv("RMQ_VERSION", "banana")
    monkeypatch.setenv("RMQ_PLAN", "1")
    pytester.makeconftest("def pytest_xdist_auto_num_workers():\n    return 1")
    pytester.makepyfile(UNRELATED)

    result = pytester.runpytest_subprocess(*(() if installed() else ("-p", "pytest_rmqha.plugin")), *workers)

    result.assert_outcomes(passed=1)
    result.stdout.no_fnmatch_line("rmqha:*")


@pytest.mark.slow
def test_activation_rewrites_only_tests_and_leaves_garbage_collection_on(pytester):
    pytester.makepyfile("""
        import gc, sys

        def test(rmq_settings):
            assert gc.isenabled()
            assert "@pytest_ar" in globals()
            assert "@pytest_ar" not in vars(sys.modules["pytest_rmqha.scenarios.stage"])
    """)

    result = pytester.runpytest_subprocess(*(() if installed() else ("-p", "pytest_rmqha.plugin")))

    result.assert_outcomes(passed=1)


@pytest.mark.slow
@pytest.mark.parametrize("workers", [(), ("-n", "2")])
def test_marker_alone_brings_all_checks(pytester, deployment, workers):
    pytester.makepyfile(HEAD + SCENARIOS)

    result = in_session(*workers)

    assert result.ret == 1
    assert read_outcomes(pytester) == {"N1": "passed", "N2": "undecided"}
    result.stdout.fnmatch_lines(["rmqha: deployment *, seed *", "*RabbitMQ HA verdict*"])


def test_marker_that_a_hook_adds_brings_all_checks(pytester, deployment):
    pytester.makeconftest(
        "import pytest\ndef pytest_collection_modifyitems(items):\n"
        "    items[0].add_marker(pytest.mark.rmq_scenario('N1'))"
    )
    pytester.makepyfile("def test_checks_nothing(): pass")

    assert in_session().ret == 1
    assert read_outcomes(pytester) == {"N1": "undecided"}


@pytest.mark.slow
@pytest.mark.parametrize("workers", [(), ("-n", "2")])
def test_invalid_variable_ends_a_session_with_scenarios(pytester, monkeypatch, workers):
    monkeypatch.setenv("RMQ_VERSION", "banana")
    pytester.makepyfile(HEAD + SCENARIOS)

    result = in_session(*workers)

    assert result.ret == 4
    result.stderr.fnmatch_lines(["*RMQ_VERSION: got banana*"])


@pytest.mark.slow
def test_invalid_variable_is_reported_if_the_workers_end_before_any_test_is_sent(pytester, monkeypatch):
    monkeypatch.setenv("RMQ_VERSION", "banana")
    pytester.makepyfile(HEAD + SCENARIOS)
    pytester.makeconftest(LATE_CONTROLLER)

    result = in_session("-n", "2")

    assert result.ret == 4
    result.stderr.fnmatch_lines(["*RMQ_VERSION: got banana*"])


@pytest.mark.slow
@pytest.mark.parametrize("workers", [(), ("-n", "2")])
def test_plan_from_the_environment_runs_nothing(pytester, monkeypatch, workers):
    monkeypatch.setenv("RMQ_PLAN", "1")
    pytester.makepyfile(HEAD + SCENARIOS)

    result = in_session(*workers)

    assert result.ret == 0
    result.stdout.fnmatch_lines(["*RabbitMQ HA plan*"])


@pytest.mark.slow
@pytest.mark.parametrize("workers", [(), ("-n", "2")])
@pytest.mark.parametrize(
    "test",
    [
        "def test(rmq_settings): assert rmq_settings.version == '4.3'",
        "def test(version): assert version == '4.3'",
        "def test(request): assert request.getfixturevalue('rmq_settings').version == '4.3'",
        "def test(request): assert request.getfixturevalue('rmq_budget').of('broker_killed', 'publishing').seconds > 0",
    ],
)
def test_fixture_alone_activates_the_plugin(pytester, monkeypatch, test, workers):
    monkeypatch.setenv("RMQ_VERSION", "4.3")
    pytester.makeconftest("import pytest\n@pytest.fixture\ndef version(rmq_settings):\n    return rmq_settings.version")
    pytester.makepyfile(test)

    result = in_session(*workers)

    assert result.ret == 0
    result.assert_outcomes(passed=1)


@pytest.mark.parametrize(
    ("option", "text"),
    [("--help", "--rmq-reuse=RUN"), ("--markers", "the scenario ids that"), ("--fixtures", "leased for this test")],
)
def test_pytest_describes_the_inactive_plugin(option, text):
    assert text in in_session(option).stdout.str()


def test_override_of_a_fixture_outlasts_activation(pytester):
    pytester.makeconftest("import pytest\n@pytest.fixture\ndef rmq_stage():\n    return 'mine'")
    pytester.makepyfile("def test(rmq_settings, request): assert request.getfixturevalue('rmq_stage') == 'mine'")

    in_session().assert_outcomes(passed=1)


def test_every_marker_activates_the_plugin():
    assert set(usage.MARKERS) == set(MARKERS)
