"""A folder on the command line is a deployment, unless ``rmqha config export`` has marked it."""

import os
import shlex
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli.commands import up, verify
from pytest_rmqha.deployment.files.folder import compute_digests
from pytest_rmqha.settings.exported import MARKER
from pytest_rmqha.settings.inputs import forget_deployments
from tests.support.doubles.fake_preflight import engine as engine
from tests.support.features import of_commands
from tests.support.inputs.fix_folders import EXAMPLES
from tests.support.inputs.read_folders import read_valid_files


def read_digests(settings):
    forget_deployments()
    return {member: compute_digests(files) for member, files in read_valid_files(settings).members.items()}


@pytest.fixture(autouse=True)
def exported_folder(tmp_path, monkeypatch, capsys):
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_ADDOPTS"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.chdir(tmp_path)
    assert cli.main(["config", "export", "mine", "--version=4.1", "--store=khepri"]) == 0
    capsys.readouterr()
    return tmp_path / "mine"


@pytest.fixture
def read_settings(monkeypatch):
    """Provide a function that returns the settings with which a command would start pytest."""

    def read(command_line):
        become_pytest = Mock(return_value=0)
        monkeypatch.setattr(verify, "_become_pytest", become_pytest)
        assert cli.main(shlex.split(command_line)) == 0
        return verify.parse_settings(become_pytest.call_args.args[0])

    return read


@pytest.mark.parametrize("command", of_commands(["verify mine", "upgrade mine --to 4.3"]))
def test_exported_folder_is_taken_as_a_configuration_of_its_series(command, read_settings, exported_folder, capsys):
    settings = read_settings(f"{command} --plan")

    assert (settings.config, settings.deployment) == (exported_folder, None)
    assert (settings.version, settings.store) == ("4.1", "khepri")
    assert "so it is taken as --config=mine\n" in capsys.readouterr().err


def test_up_takes_an_exported_folder_as_a_configuration(exported_folder, monkeypatch):
    load_files = Mock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr(up, "load_files", load_files)

    cli.main(["up", "mine"])

    [settings] = load_files.call_args.args
    assert (settings.config, settings.deployment, settings.version) == (exported_folder, None, "4.1")


@pytest.mark.parametrize(
    ("options", "variable", "expected"),
    [("--version 4.3", "", ("4.3", None)), ("", "4.2", ("4.2", None)), ("--store mnesia", "", ("4.1", "mnesia"))],
)
def test_stated_series_and_store_override_the_marker(options, variable, expected, read_settings, monkeypatch):
    monkeypatch.setenv("RMQ_VERSION", variable)

    settings = read_settings(f"verify mine --plan {options}")

    assert (settings.version, settings.store) == expected


def test_marker_does_not_overrule_the_kind_that_an_option_states(read_settings, exported_folder):
    assert read_settings("verify --deployment mine --plan").deployment == exported_folder


@pytest.mark.parametrize(("options", "variable"), [("--config mine", ""), ("", "mine")])
def test_named_configuration_has_the_series_of_its_marker(options, variable, read_settings, monkeypatch):
    monkeypatch.setenv("RMQ_CONFIG", variable)

    settings = read_settings(f"verify --plan {options}")

    assert (settings.version, settings.store) == ("4.1", "khepri")
    assert "version 4.1 (.rmqha-config of the configuration)" in settings.header()[0]


def test_exported_folder_beside_another_configuration_is_refused(exported_folder, capsys):
    shutil.copytree(exported_folder, "other")

    assert cli.main(["verify", "mine", "--config", "other", "--plan"]) == 4
    assert "omit one of the two" in capsys.readouterr().err


def test_marker_is_in_no_digest(exported_folder):
    settings = verify.parse_settings(["--rmq-config=mine", "--rmq-version=4.1"])
    marked = read_digests(settings)

    (exported_folder / MARKER).unlink()

    assert read_digests(settings) == marked


@pytest.mark.parametrize("content", [b"version = 4.3", b"version: 4.3", b'profile = "weekly"', b"\xff", b"store = []"])
def test_damaged_marker_is_refused(content, exported_folder, read_settings, capsys):
    (exported_folder / MARKER).write_bytes(content)

    assert cli.main(["verify", "mine", "--plan"]) == 4
    assert "correct the file, or state the release series with --version" in capsys.readouterr().err
    assert read_settings("verify mine --plan --version=4.3").version == "4.3"


def test_unmarked_folder_is_a_deployment(read_settings, exported_folder):
    (exported_folder / MARKER).unlink()

    assert read_settings("verify mine --plan").deployment == exported_folder


def test_init_writes_nothing_into_an_exported_folder(exported_folder, capsys):
    assert cli.main(["init", "mine"]) == 2
    assert f"remove mine/{MARKER}" in capsys.readouterr().err
    assert not (exported_folder / "rmqha.yaml").exists()

    (exported_folder / MARKER).unlink()
    assert cli.main(["init", "mine"]) == 0


@pytest.mark.parametrize("name", ["my stack", "it's $HOME", "./-stack", "with tests"])
def test_command_that_init_prints_can_be_pasted(name, read_settings, capsys):
    shutil.copytree(EXAMPLES / "five-hosts", name, ignore=shutil.ignore_patterns("rmqha.yaml"))
    if name == "with tests":
        Path(name, "test_own.py").write_text("def test_own(rmq_stack): ...")

    assert cli.main(["init", name]) == 0

    printed = capsys.readouterr().out.rpartition("then run: rmqha ")[2]
    assert "--rmq-" not in printed
    assert read_settings(printed).deployment == Path(name).resolve()


def test_init_escapes_the_name_of_its_folder(capsys):
    name = "a\x1b[2Jb\nSAFE"
    shutil.copytree(EXAMPLES / "five-hosts", name, ignore=shutil.ignore_patterns("rmqha.yaml"))

    assert cli.main(["init", name]) == 0

    output = capsys.readouterr().out
    assert "wrote a\\x1b[2Jb\\nSAFE/rmqha.yaml" in output
    assert "\x1b" not in output and "\nSAFE" not in output


@pytest.mark.usefixtures("engine", "engine_grants_open_files")
class TestConfigCheck:
    def test_command_that_export_prints_can_be_pasted(self, capsys):
        cli.main(["config", "export", "my config", "--version=4.3"])
        printed = capsys.readouterr().out.rpartition("next: rmqha ")[2]

        assert cli.main(shlex.split(printed)) == 0
        assert "so it is taken as --config='my config'\n" in capsys.readouterr().err

    @pytest.mark.parametrize(
        "example", ["upgrade/quorum", "five-hosts", "kubernetes/operator", "kubernetes/operator/cluster.yaml"]
    )
    def test_deployment_is_checked_as_with_the_option(self, example, capsys):
        path = str(EXAMPLES / example)
        assert cli.main(["config", "check", "--deployment", path]) == 0
        expected = capsys.readouterr().out

        assert cli.main(["config", "check", path]) == 0

        output = capsys.readouterr()
        assert output.out == expected
        assert "is checked as a deployment" in output.err

    def test_files_from_servers_need_no_rmqha_yaml(self, capsys):
        shutil.copytree(EXAMPLES / "five-hosts", "site", ignore=shutil.ignore_patterns("rmqha.yaml"))

        assert cli.main(["config", "check", "site", "--version=4.3"]) == 0
        assert "site is checked as a deployment" in capsys.readouterr().err

    def test_broken_compose_project_is_refused_as_a_deployment(self, capsys):
        Path("shop").mkdir()
        Path("shop/docker-compose.yml").write_text("services:\n  mq:\n    image: rabbitmq:${UNSET_TAG:?}\n")

        assert cli.main(["config", "check", "shop"]) == 2
        assert "UNSET_TAG" in capsys.readouterr().err

    def test_configuration_with_a_misnamed_file_is_still_refused(self, exported_folder, capsys):
        (exported_folder / MARKER).unlink()
        (exported_folder / "haproxy.cfg").rename(exported_folder / "haproxy.cfg.txt")

        assert cli.main(["config", "check", "mine"]) == 2

        refusal = capsys.readouterr().err
        assert "write haproxy.cfg" in refusal
        assert "name it with --deployment" in refusal
