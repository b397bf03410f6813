"""``rmqha verify`` answers a missing requirement or a bad argument with one message, and starts nothing."""

from __future__ import annotations

from pathlib import Path

import pytest

import pytest_rmqha
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, WRONG_USE
from tests.plugin.bad_input.conftest import World


@pytest.fixture
def checkout(world: World) -> World:
    """Put this package on PYTHONPATH, because ``rmqha verify`` replaces itself with another process."""
    world.environment["PYTHONPATH"] = str(Path(pytest_rmqha.__file__).parents[1])
    return world


def test_all_missing_requirements_are_reported_at_once(world: World) -> None:
    world.environment |= {"PATH": "", "DOCKER_HOST": f"unix://{world.place}/none.sock"}

    result = world.rmqha("verify")

    assert result.code == NO_VERDICT
    engine, first, *lacking = result.err.splitlines()
    assert engine == f"rmqha verify: docker engine: unix://{world.place}/none.sock (environment DOCKER_HOST)"
    assert first == "rmqha verify: this machine does not meet the requirements, so nothing was started:"
    assert [line.strip().partition(":")[0] for line in lacking] == ["docker engine", "permission", "compose plug-in"]
    assert all("To do: " in line for line in lacking)
    assert result.out == "" and not (world.place / "reports").exists()


def test_engine_is_installed_only_on_request(world: World) -> None:
    """The installation needs bash, which is missing here, so the attempt shows as an error."""
    world.environment |= {"PATH": "", "DOCKER_HOST": f"unix://{world.place}/none.sock"}
    result = world.rmqha("verify", "--install-engine")
    assert (result.code, result.err.count("\n")) == (NO_VERDICT, 1)
    assert result.err.startswith("rmqha verify: could not install Docker: bash cannot be run")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--rmq-version=3.7",), "rmqha verify: --version: got 3.7; expected *"),
        (("--rmq-config", "nowhere"), "rmqha verify: --config: got nowhere; expected *"),
        (("--scenaro=G4",), "rmqha verify: option: got --scenaro; expected *To do: write --scenario."),
        (("--rmq-verison", "4.3"), "rmqha verify: option: got --rmq-verison; expected *To do: write --version."),
        (("--scenario=G4,G99",), "rmqha verify: --scenario: got 'G99'; expected *"),
        (("-v", "-Z"), "rmqha verify: option: got -Z; expected *To do: see 'rmqha verify --help'."),
    ],
)
def test_invalid_value_is_refused_before_the_machine_is_checked(
    world: World, arguments: tuple[str, ...], message: str
) -> None:
    world.refuses(world.rmqha("verify", *arguments), message, code=WRONG_USE)
    assert world.engine.asked == []


def test_invalid_pytest_option_is_refused_before_the_machine_is_checked(world: World) -> None:
    result = world.rmqha("verify", "--tb=shrot")

    assert (result.code, world.engine.asked) == (WRONG_USE, [])
    assert "--tb" in result.err and "shrot" in result.err
    assert "pytest.main" not in result.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "code"),
    [("--site=a", NO_VERDICT), ("--scenario=MINE1", NO_VERDICT), ("--", NO_VERDICT), ("--stie=a", WRONG_USE)],
)
def test_an_option_for_the_users_own_tests_is_not_taken_for_a_typo(world: World, option: str, code: int) -> None:
    world.environment |= {"PATH": "", "DOCKER_HOST": f"unix://{world.place}/none.sock"}
    tests = world.place / "mine"
    tests.mkdir()
    (tests / "test_mine.py").touch()
    (tests / "conftest.py").write_text("def pytest_addoption(parser):\n    parser.addoption('--site')\n")

    assert world.rmqha("verify", option, "mine").code == code


@pytest.mark.slow
def test_value_of_an_option_of_a_conftest_is_not_taken_for_a_deployment(world: World) -> None:
    world.environment |= {"PATH": "", "DOCKER_HOST": f"unix://{world.place}/none.sock"}
    (world.place / "mine").mkdir()
    (world.place / "mine/conftest.py").write_text("def pytest_addoption(parser):\n    parser.addoption('--site')\n")

    result = world.rmqha("verify", "mine", "--site", "north", "--plan")

    assert result.code == 0, result.text


def test_a_registry_with_its_scheme_is_refused(world: World) -> None:
    world.environment["RMQ_REGISTRY"] = "https://registry.example.org"
    message = "rmqha verify: environment RMQ_REGISTRY: got https://registry.example.org; expected a registry prefix *"
    world.refuses(world.rmqha("verify"), message, code=WRONG_USE)


def test_unknown_option_of_a_plan_is_refused_without_the_usage_of_pytest(checkout: World) -> None:
    result = checkout.rmqha("verify", "--rmq-plan", "--not-there")
    assert result.code == WRONG_USE
    assert result.err.startswith("rmqha verify: option: got --not-there; expected an option of rmqha verify.")
    assert "pytest.main" not in result.text


@pytest.mark.slow
def test_engine_that_creates_nothing_gives_no_verdict(checkout: World) -> None:
    """The fake engine only answers queries, so the run begins and writes reports, but its stack never starts."""
    result = checkout.rmqha("verify", "-k", "a_client_that_falls_silent_is_noticed")
    assert result.code == NO_VERDICT, result.text
    reports = checkout.place / "reports"
    assert {"allure-results", "junit.xml"} <= {file.name for file in reports.iterdir()}
    assert len(list(reports.glob("*/verdict.html"))) == 1
