"""The options and messages of the commands for servers, and the mode of reports from them. No host is contacted."""

import os
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.servers import cleaning
from pytest_rmqha.servers.commands import collect
from pytest_rmqha.settings.options import OPTIONS
from tests.support.doubles.fake_servers import RECORD, install_program
from tests.support.inputs.collected_servers import CONF, read_fake_servers
from tests.support.run_folders import old_manifest, write_run


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    for name in (*(option.environment for option in OPTIONS), "PYTEST_ADDOPTS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    for name in ("bin", "stack"):
        Path(name).mkdir()
    install_program(monkeypatch, tmp_path / "bin", "ssh", "exit 255")
    Path("stack/servers.yaml").write_text(RECORD)
    Path("config").touch()
    previous_umask = os.umask(0o022)
    yield
    assert os.umask(previous_umask) == 0o022


def test_accept_passes_its_options_and_combines_repeated_names(monkeypatch):
    arguments = []
    monkeypatch.setattr(verify, "_become_pytest", lambda pytest_arguments: arguments.extend(pytest_arguments) or 0)

    cli.main(["accept", "stack", "--also-affect", "a,b", "--no-reboot", "--also-affect=c", "--ssh-config", "config"])

    settings = verify.parse_settings(arguments)
    assert (settings.also_affect, settings.no_reboot, settings.ssh_config.name) == ("a,b,c", True, "config")


def test_accept_combines_repeated_scenarios(monkeypatch):
    arguments = []
    monkeypatch.setattr(verify, "_become_pytest", lambda pytest_arguments: arguments.extend(pytest_arguments) or 0)

    cli.main(["accept", "stack", "--scenario", "G4,G5", "--scenario=V1"])

    assert verify.parse_settings(arguments).scenario == "G4,G5,V1"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("missing", "rmqha accept: DIR: got missing"),
        ("stack --ssh-config missing", "rmqha accept: --ssh-config: got missing"),
        ("stack --keep always", "rmqha accept: DIR: got --keep as well"),
    ],
)
def test_accept_names_what_was_typed(capsys, words, message):
    assert cli.main(["accept", *words.split()]) == 4
    assert capsys.readouterr().err.startswith(message)


def test_accept_without_a_folder_is_a_usage_error():
    with pytest.raises(SystemExit, match="4"):
        cli.main(["accept"])


def test_help_of_accept_begins_with_the_reboots(capsys):
    with pytest.raises(SystemExit):
        cli.main(["accept", "--help"])
    description = capsys.readouterr().out.split("\n\n")[1]
    assert description.startswith("Reboot every server") and "--no-reboot" in description


@pytest.mark.parametrize("name", [None, "config"])
def test_clean_passes_the_ssh_config(monkeypatch, tmp_path, name):
    calls = []
    monkeypatch.setattr(cleaning, "clean", lambda _folder, _say, ssh_config: not calls.append(ssh_config))

    assert cli.main(["clean", "--servers", "stack", *(["--ssh-config", name] if name else [])]) == 0
    assert calls == [name and tmp_path / name]


@pytest.mark.parametrize("words", ["collect mq1 --into new", "collect --check stack", "clean --servers stack"])
def test_missing_ssh_config_is_refused(capsys, words):
    assert cli.main([*words.split(), "--ssh-config", "missing"]) == 2
    assert "--ssh-config: got missing; expected an existing file" in capsys.readouterr().err
    assert not Path("bin/calls").exists()


def test_collect_suggests_a_command_that_the_shell_reads_as_meant(monkeypatch, capsys):
    monkeypatch.setattr(collect, "_read", lambda *_, **__: read_fake_servers())

    assert cli.main(["collect", "mq1", "--into", "my stack"]) == 0
    assert capsys.readouterr().out.endswith("To test a copy: rmqha verify 'my stack'\n")


def test_collect_suggests_no_run_of_a_folder_that_cannot_be_tested(monkeypatch, capsys):
    reading = read_fake_servers({CONF: "cluster_formation.peer_discovery_backend = consul\n"})
    monkeypatch.setattr(collect, "_read", lambda *_, **__: reading)

    assert cli.main(["collect", "mq1", "--into", "new"]) == 0
    assert "cannot be tested" in str(reading.warnings)
    assert capsys.readouterr().out.endswith("It cannot be tested as it is; see the warnings above\n")


@pytest.mark.parametrize("error", [ValueError("month must be in 1..12"), PermissionError(13, "Permission denied")])
def test_unreadable_record_is_not_drift(monkeypatch, error):
    def fail(_folder):
        raise error

    monkeypatch.setattr(collect, "require_collected", fail)
    assert cli.main(["collect", "--check", "stack"]) == 2


@pytest.mark.parametrize(("servers", "mode"), [("stack", 0o600), (None, 0o644)])
@pytest.mark.parametrize(
    ("words", "written"),
    [
        ("verdict one", "reports/one/verdict.html"),
        ("verdict one --into new", "new/one.html"),
        ("matrix one", "reports/matrix.html"),
        ("merge one --into new", "new/manifest.json"),
    ],
)
def test_reports_from_servers_are_private(servers, mode, words, written):
    run = old_manifest("one")
    run["settings"]["servers"] = {"value": servers, "source": "option"}
    (write_run(Path("reports"), run) / "verdict.html").touch()

    cli.main(["report", *words.split()])

    assert Path(written).stat().st_mode & 0o777 == mode
    if servers and Path("new").exists():
        assert Path("new").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("mode", [0o600, 0o644])
def test_allure_report_is_as_private_as_its_results(monkeypatch, tmp_path, mode):
    script = 'mkdir "$RMQHA_OUT"; echo allure >"$RMQHA_OUT/index.html"; echo >>"$RMQHA_HISTORY"'
    install_program(monkeypatch, tmp_path / "bin", "npx", script)
    Path("reports/allure-results").mkdir(parents=True)
    Path("reports/allure-results/a-result.json").touch(mode)
    Path("reports/allure-history.jsonl").touch()

    assert cli.main(["report", "allure"]) == 0
    for name in ("allure-report/index.html", "allure-history.jsonl"):
        assert Path("reports", name).stat().st_mode & 0o777 == mode


def test_interrupted_command_names_the_cause(monkeypatch, capsys):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    monkeypatch.setattr(cleaning, "clean", interrupt)

    assert cli.main(["clean", "--servers", "stack"]) == cli.EXIT_INTERRUPTED
    assert "stopped by an interrupt" in capsys.readouterr().err
