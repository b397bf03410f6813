"""``rmqha config``: an export can be read back, and a check's exit code reflects its findings."""

from __future__ import annotations

import io
import tarfile
from dataclasses import replace
from pathlib import Path
from typing import Any

import docker.errors
import pytest
import yaml

from pytest_rmqha import cli
from pytest_rmqha.backends.containers.preflight.preflight import ESCRIPT, preflight, read, script, sections
from pytest_rmqha.cli.commands import config
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.files.folder import check_folder, find_unused_files
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, WARNING, Finding
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings import exported
from tests.support.doubles.fake_preflight import engine as engine

pytestmark = pytest.mark.usefixtures("engine_grants_open_files")


def three_nodes() -> Topology:
    return from_compose(yaml.safe_load(shipped.topology_file("3node").read_text()), "3node")


def test_export_can_be_read_back_completely(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target = tmp_path / "new"
    assert cli.main(["config", "export", str(target)]) == 0
    names = {str(path.relative_to(target)) for path in target.rglob("*") if path.is_file()}
    assert {"rabbitmq.conf", "haproxy.cfg", "topology.json", "lb1/keepalived.conf", "lb2/keepalived.conf"} <= names
    assert "keepalived.conf" not in names
    assert (target / "check_haproxy.sh").stat().st_mode & 0o111
    assert (target / "haproxy.cfg").read_bytes() == (shipped.compose_folder() / "reference/haproxy.cfg").read_bytes()
    check_folder(target, three_nodes())
    assert find_unused_files(target) == []
    assert "next: rmqha config check" in capsys.readouterr().out


def test_export_matches_the_release_series(tmp_path: Path) -> None:
    assert cli.main(["config", "export", str(tmp_path), "--version", "4.3"]) == 0
    assert (tmp_path / "rabbitmq.conf").read_bytes() == (
        shipped.compose_folder() / "lines/4.3/rabbitmq.conf"
    ).read_bytes()


def test_export_matches_the_metadata_store(tmp_path: Path) -> None:
    assert cli.main(["config", "export", str(tmp_path), "--version", "4.1", "--store", "khepri"]) == 0
    assert "\ncluster_partition_handling" not in (tmp_path / "rabbitmq.conf").read_text()
    assert exported.read_defaults(tmp_path, stated=()) == {"version": "4.1", "store": "khepri"}


def test_export_for_an_unsupported_store_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["config", "export", str(tmp_path), "--version", "4.3", "--store", "mnesia"]) == 2
    assert "--store: got mnesia with RabbitMQ 4.3" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


def test_an_export_overwrites_nothing(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "haproxy.cfg").write_text("mine")
    assert cli.main(["config", "export", str(tmp_path)]) == 2
    assert "a new or empty folder" in capsys.readouterr().err
    assert (tmp_path / "haproxy.cfg").read_text() == "mine"


def test_check_uses_the_series_of_a_custom_broker_image(
    engine: list[Finding], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "rabbitmq.conf").write_text("heartbeat = 20\n")
    lines = list[object]()
    monkeypatch.setattr(config, "preflight", lambda *arguments, **_: lines.append(arguments[-1]) or engine)
    monkeypatch.setattr(
        "pytest_rmqha.backends.containers.images.store.detect_version", {"team/rabbit:1": "4.1.8"}.__getitem__
    )
    check = ["config", "check", str(tmp_path), "--broker-image", "team/rabbit:1"]

    assert cli.main(check) == 0
    assert lines == ["4.1"]
    assert cli.main([*check, "--version", "3.10"]) == 2
    assert "use --version=4.1, or omit the option" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("severities", "code", "last"),
    [
        ([], 0, "0 errors, 0 warnings, 0 not checked"),
        ([WARNING], 0, "0 errors, 1 warning, 0 not checked"),
        ([WARNING, UNCHECKED], 2, "0 errors, 1 warning, 1 not checked"),
        ([ERROR, UNCHECKED], 1, "1 error, 0 warnings, 1 not checked"),
    ],
)
def test_exit_code_of_a_check_follows_its_findings(
    tmp_path: Path,
    engine: list[Finding],
    capsys: pytest.CaptureFixture[str],
    severities: list[str],
    code: int,
    last: str,
) -> None:
    (tmp_path / "haproxy.cfg").write_text("global\n")
    engine += [Finding("haproxy.cfg", number, severity, "text") for number, severity in enumerate(severities, 1)]

    assert cli.main(["config", "check", str(tmp_path)]) == code
    out = capsys.readouterr().out.splitlines()
    assert out[0].startswith(f"configuration {tmp_path}: haproxy.cfg from this folder; ")
    assert (len(out), out[-1]) == (2 + len(severities), last)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["nowhere"], "DIR: got nowhere; *does not exist"),
        (["."], "DIR: got .; "),
        ([".", "--topology", "3nodes"], "--topology: got 3nodes"),
        ([".", "--version", "3.7"], "--version: got 3.7"),
        (["own"], "got rmq9; expected a host of topology 3node"),
    ],
)
def test_refusals_of_config_check_are_worded_for_that_command(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    engine: list[Finding],
    capsys: pytest.CaptureFixture[str],
    arguments: list[str],
    message: str,
) -> None:
    (tmp_path / "own/rmq9").mkdir(parents=True)
    (tmp_path / "own/rmq9/rabbitmq.conf").touch()
    monkeypatch.chdir(tmp_path)
    assert cli.main(["config", "check", *arguments]) == 2
    assert message.split("*")[0] in capsys.readouterr().err


def conf(name: str, folder: str, text: str = "") -> ConfigFile:
    return ConfigFile(name, Path("/mine") / name, f"{folder}/{name}", f"{text}\n".encode(), 0o644)


class FakeContainer:
    def __init__(self, output: str) -> None:
        self.scripted_output, self.done, self.archive = output, list[str](), b""

    def put_archive(self, _at: str, archive: bytes) -> bool:
        self.archive = archive
        return True

    def start(self) -> None:
        self.done.append("start")

    def wait(self, timeout: float) -> None:
        self.done.append("wait")

    def logs(self) -> bytes:
        return self.scripted_output.encode()

    def remove(self, force: bool, v: bool) -> None:
        self.done.append("remove")


class FakeDocker:
    def __init__(self, *output: str) -> None:
        self.scripted_output, self.made, self.asked, self.containers = (
            list(output),
            list[FakeContainer](),
            list[dict[str, Any]](),
            self,
        )

    def create(self, image: str, **options: Any) -> FakeContainer:
        if not self.scripted_output:
            raise docker.errors.DockerException("no engine")
        self.asked.append({"image": image, **options})
        self.made.append(FakeContainer(self.scripted_output.pop(0)))
        return self.made[-1]


def format_sections(*parts: tuple[str, int, str]) -> str:
    return "".join(f"@@rmqha begin {name}\n{output}\n@@rmqha end {name} {code}\n" for name, code, output in parts)


BROKER_FINE = format_sections(("paths", 0, ""), ("scripts", 0, ""), ("broker", 0, ""))
BALANCER_FINE = format_sections(
    ("paths", 0, ""),
    ("scripts", 0, ""),
    ("files", 0, "1048576"),
    ("version", 0, "Keepalived v2.2.7"),
    ("haproxy", 0, ""),
    ("keepalived", 0, ""),
)
FILES = {
    "rmq1": [conf("rabbitmq.conf", "/etc/rabbitmq")],
    "rmq2": [conf("rabbitmq.conf", "/etc/rabbitmq")],
    "rmq3": [conf("rabbitmq.conf", "/etc/rabbitmq")],
    "lb1": [conf("keepalived.conf", "/etc/keepalived", "a")],
    "lb2": [conf("keepalived.conf", "/etc/keepalived", "b")],
}
IMAGES = {"broker": "b:1", "balancer": "l:1"}


def test_members_with_identical_files_are_checked_once() -> None:
    engine = FakeDocker(BROKER_FINE, BALANCER_FINE, BALANCER_FINE)
    assert preflight(three_nodes(), IMAGES, FILES, {"rmqha.run": "r"}, "3.10", engine) == []
    assert [options["image"] for options in engine.asked] == ["b:1", "l:1", "l:1"]
    for options, container in zip(engine.asked, engine.made, strict=True):
        assert options["network_mode"] == "none"
        assert options["labels"] == {"rmqha.run": "r", "rmqha.role": "preflight"}
        assert container.done == ["start", "wait", "remove"]
    with tarfile.open(fileobj=io.BytesIO(engine.made[1].archive)) as archive:
        assert {"etc/keepalived/keepalived.conf", "etc/keepalived/auth_pass.conf", "etc/default/haproxy"} <= set(
            archive.getnames()
        )


@pytest.mark.parametrize(("is_granted", "soft", "hard"), [(True, 1024, 4096), (False, 524_288, 524_288)])
def test_balancer_is_checked_with_its_own_limit_of_open_files(
    monkeypatch: pytest.MonkeyPatch, is_granted: bool, soft: int, hard: int
) -> None:
    monkeypatch.setattr("pytest_rmqha.backends.containers.members.member_setup.is_granted", lambda *_: is_granted)
    engine, shape = FakeDocker(BROKER_FINE, BALANCER_FINE, BALANCER_FINE), three_nodes()
    first, second = shape.balancers
    shape = replace(shape, balancers=(first, replace(second, nofile=(1024, 4096))))
    files = {**FILES, "lb2": FILES["lb1"]}
    assert preflight(shape, IMAGES, files, {}, "3.10", engine) == []
    assert [options["ulimits"] for options in engine.asked] == [
        [],
        [{"Name": "nofile", "Soft": 524_288, "Hard": 524_288}],
        [{"Name": "nofile", "Soft": soft, "Hard": hard}],
    ]


def test_engine_failure_is_reported_and_does_not_pass() -> None:
    findings = preflight(three_nodes(), IMAGES, FILES, {}, "3.10", FakeDocker(BROKER_FINE, BALANCER_FINE))
    assert [(finding.file, finding.severity) for finding in findings] == [("lb2", UNCHECKED)]


@pytest.mark.parametrize(
    "output",
    [
        "",
        format_sections(("paths", 0, ""), ("scripts", 0, "")),
        format_sections(("paths", 0, ""), ("scripts", 0, "")) + "@@rmqha begin broker\nloading\n",
        format_sections(("paths", 0, ""), ("scripts", 0, ""), ("broker", 127, "sh: escript: not found")),
        format_sections(("paths", 0, ""), ("scripts", 0, ""), ("broker", 1, "escript: exception error")),
    ],
)
def test_unfinished_check_does_not_pass(output: str) -> None:
    assert UNCHECKED in {finding.severity for finding in read("broker", "rmq1", output, FILES["rmq1"])}


def test_findings_name_the_file_that_the_user_has() -> None:
    row = "@@rmqha\terror\t/etc/rabbitmq/rabbitmq.conf\t4\tno\n"
    findings = read(
        "broker", "rmq1", format_sections(("paths", 0, ""), ("scripts", 0, ""), ("broker", 0, row)), FILES["rmq1"]
    )
    assert [str(finding) for finding in findings] == ["/mine/rabbitmq.conf:4: error: no [the broker's own check]"]


def test_output_is_split_into_sections() -> None:
    assert sections("noise\n" + format_sections(("a", 3, "said"))) == {"a": (3, "said\n")}


def test_check_script_tests_and_quotes_every_referenced_path() -> None:
    text = script("balancer", [conf("keepalived.conf", "/etc/keepalived", 'script "/usr/local/bin/a@b.sh"')])
    assert "for file in /usr/local/bin/a@b.sh; do" in text
    assert "escript" in script("broker", [])
    assert ESCRIPT.startswith("#!")


@pytest.mark.parametrize(("variable", "options"), [("4.3", []), ("3.8", ["--rmq-version=4.3"])])
def test_export_reads_the_version_as_a_run_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str, options: list[str]
) -> None:
    monkeypatch.setenv("RMQ_VERSION", variable)
    monkeypatch.setenv("RMQ_CONFIG", str(tmp_path))  # still empty, and not an input of the export
    assert cli.main(["config", "export", str(tmp_path), *options]) == 0
    expected = shipped.compose_folder() / "lines/4.3/rabbitmq.conf"
    assert (tmp_path / "rabbitmq.conf").read_text() == expected.read_text()


@pytest.mark.parametrize("command", ["config export .", "config check .", "images list", "up"])
def test_every_command_reads_the_version_option_and_variable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("RMQ_VERSION", "2.1")
    for options, version in (([], "2.1"), (["--rmq-version=2.2"], "2.2")):
        assert cli.main([*command.split(), *options]) == 2
        assert f"got {version}; expected" in capsys.readouterr().err


def test_a_folder_with_only_a_topology_is_imported(tmp_path: Path) -> None:
    (tmp_path / "topology.json").write_bytes((shipped.compose_folder() / "reference/topology.json").read_bytes())
    files = config.load_configuration(config._resolve_settings(config=str(tmp_path)), three_nodes())
    config.validate_files(files)
    assert files.imported is not None and files.imported.origin == tmp_path / "topology.json"
