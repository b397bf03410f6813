"""One table of settings: where a value comes from, what it may be, and the command that repeats a run."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.options import OPTIONS
from pytest_rmqha.settings.settings import Settings, configuration_folders, resolve


def resolve_settings(
    option: dict[str, str] | None = None,
    environment: dict[str, str] | None = None,
    ini: dict[str, str] | None = None,
    here: Path = Path("/here"),
    beside_ini: Path = Path("/ini"),
) -> Settings:
    return resolve(
        lambda setting: (option or {}).get(setting.name),
        environment or {},
        lambda setting: (ini or {}).get(setting.name),
        here=here,
        beside_ini=beside_ini,
        draw=lambda: 42,
    )


def test_unset_settings_have_their_defaults() -> None:
    settings = resolve_settings()
    assert (settings.topology, settings.version, settings.profile, settings.keep) == ("3node", "3.10", "gate", "never")
    assert (settings.seed, settings.budget_scale, settings.plan, settings.config) == (42, 1.0, False, None)
    assert set(settings.sources.values()) == {"default"}
    assert settings.is_reference


@pytest.mark.parametrize(
    ("sources", "version", "source"),
    [
        (
            {"option": {"version": "3.8"}, "environment": {"RMQ_VERSION": "4.0"}, "ini": {"version": "4.3"}},
            "3.8",
            "option",
        ),
        ({"environment": {"RMQ_VERSION": "4.0"}, "ini": {"version": "4.3"}}, "4.0", "environment RMQ_VERSION"),
        ({"environment": {"RMQ_VERSION": ""}, "ini": {"version": "4.3"}}, "4.3", "ini"),
    ],
)
def test_source_with_the_highest_precedence_is_used_and_recorded(
    sources: dict[str, dict[str, str]], version: str, source: str
) -> None:
    settings = resolve_settings(**sources)  # type: ignore[arg-type]
    assert (settings.version, settings.sources["version"]) == (version, source)


@pytest.mark.parametrize(
    ("sources", "line"),
    [
        ({}, "3.10 (mnesia)"),
        ({"option": {"version": "4.1"}}, "4.1 (mnesia)"),
        ({"option": {"version": "4.1", "store": "khepri"}}, "4.1 (khepri)"),
        ({"option": {"version": "4.2"}, "ini": {"store": "mnesia"}}, "4.2 (mnesia)"),
        ({"environment": {"RMQ_VERSION": "4.3", "RMQ_STORE": "khepri"}}, "4.3 (khepri)"),
    ],
)
def test_series_and_metadata_store_are_resolved_together(sources: dict[str, dict[str, str]], line: str) -> None:
    assert str(resolve_settings(**sources).series) == line  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("sources", "message"),
    [
        (
            {"option": {"version": "3.13", "store": "khepri"}},
            "--rmq-store: got khepri with RabbitMQ 3.13; expected mnesia, the only metadata store of that series.",
        ),
        (
            {"option": {"version": "4.3"}, "environment": {"RMQ_STORE": "mnesia"}},
            "environment RMQ_STORE: got mnesia with",
        ),
        ({"option": {"version": "4.3"}, "ini": {"store": "mnesia"}}, "ini rmq_store: got mnesia with RabbitMQ 4.3"),
    ],
)
def test_store_that_the_series_lacks_is_refused(sources: dict[str, dict[str, str]], message: str) -> None:
    settings = resolve_settings(**sources)  # type: ignore[arg-type]
    with pytest.raises(UserInputError) as caught:
        settings.refuse_other_store()
    assert str(caught.value).startswith(message)


@pytest.mark.parametrize(
    ("options", "folder"),
    [({"version": "3.9"}, "3.10"), ({"version": "4.1"}, "4.0"), ({"version": "4.0", "store": "khepri"}, "4.3")],
)
def test_series_selects_its_reference_configuration(options: dict[str, str], folder: str) -> None:
    reference, series_folder, _ = configuration_folders(resolve_settings(option=options))
    assert (reference.name, series_folder.parent.name, series_folder.name) == ("reference", "lines", folder)


def test_each_setting_has_an_option_a_variable_and_an_ini_key() -> None:
    setting = next(setting for setting in OPTIONS if setting.name == "budget_scale")
    assert (setting.option, setting.environment, setting.ini) == (
        "--rmq-budget-scale",
        "RMQ_BUDGET_SCALE",
        "rmq_budget_scale",
    )
    assert all(setting.help for setting in OPTIONS)


def test_relative_paths_are_resolved_against_their_source() -> None:
    assert resolve_settings(option={"reports": "out"}).reports == Path("/here/out")
    assert resolve_settings(ini={"reports": "out"}).reports == Path("/ini/out")


def test_custom_compose_file_is_accepted(tmp_path: Path) -> None:
    (tmp_path / "own.yaml").touch()
    settings = resolve_settings(option={"topology": "own.yaml"}, here=tmp_path)
    assert settings.topology_name == "own"
    assert settings.topology_file == tmp_path / "own.yaml"
    assert not settings.is_reference


def test_configuration_folder_is_accepted(tmp_path: Path) -> None:
    for name in ("haproxy.cfg", "README.md", "check.sh", "lb1/keepalived.conf", "server.pem"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("bind :5671 ssl crt /etc/haproxy/server.pem\n")
    settings = resolve_settings(option={"config": str(tmp_path)})
    assert settings.config == tmp_path
    assert not settings.is_reference


@pytest.mark.parametrize("name", ["conf.d/99-ours.conf", "rabbitmq/conf.d/99-ours.conf", "haproxy/conf.d/50-mq.cfg"])
def test_folder_with_only_additional_files_is_accepted(name: str, tmp_path: Path) -> None:
    (tmp_path / name).parent.mkdir(parents=True)
    (tmp_path / name).write_text("heartbeat = 30\n")
    assert resolve_settings(option={"config": str(tmp_path)}).config == tmp_path


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ([], "contains none of these files"),
        (["README.md"], "contains none of these files"),
        (["topology.json", "a.pem"], "no program reads a.pem"),
        (["haproxy.cfg", "rabbitmq.cnf"], "no program reads rabbitmq.cnf, .*write rabbitmq.conf"),
        (["haproxy.cfg", "lb1/keepalive.conf"], "no program reads lb1/keepalive.conf, .*write keepalived.conf"),
        (["haproxy.cfg", "a.pem", "b.pem"], "no program reads a.pem and 1 more"),
        (
            ["haproxy.cfg", "haproxy.cfg.bak"],
            "no program reads haproxy.cfg.bak, .*haproxy.cfg exists in the same folder, so move this file out",
        ),
        (["a.pem", "rabbitmq.conf.txt"], "no program reads rabbitmq.conf.txt and 1 more, .*write rabbitmq.conf"),
        (["HAPROXY.CFG"], "no program reads HAPROXY.CFG, .*write haproxy.cfg"),
        (["lb1/keepalived.conf.j2"], "no program reads lb1/keepalived.conf.j2, .*write keepalived.conf"),
    ],
)
def test_a_file_that_nothing_reads_is_refused(tmp_path: Path, files: list[str], message: str) -> None:
    for name in files:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    with pytest.raises(UserInputError, match=message):
        resolve_settings(option={"config": str(tmp_path)})


def test_header_shows_non_default_settings() -> None:
    line = resolve_settings(option={"version": "4.0"}, environment={"RMQ_SEED": "7"}).header()[0]
    assert line == "rmqha: topology 3node (default), version 4.0 (option), seed 7 (environment RMQ_SEED)"


def test_the_rerun_command_repeats_environment_and_seed() -> None:
    settings = resolve_settings(option={"version": "4.0"}, environment={"RMQ_PROFILE": "nightly"})
    command = settings.rerun_command(["suites/", "-k", "a or b", "--rmq-version=4.0"])
    assert command == "RMQ_PROFILE=nightly pytest suites/ -k 'a or b' --rmq-version=4.0 --rmq-seed=42"


def test_the_rerun_command_does_not_name_a_given_seed_twice() -> None:
    assert resolve_settings(option={"seed": "7"}).rerun_command(["--rmq-seed=7"]) == "pytest --rmq-seed=7"


def test_the_rerun_command_names_servers_without_their_deployment(tmp_path: Path) -> None:
    (tmp_path / "servers.yaml").touch()
    settings = resolve_settings(environment={"RMQ_SERVERS": str(tmp_path)})
    assert settings.rerun_command([]) == f"RMQ_SERVERS={tmp_path} pytest --rmq-seed=42"
