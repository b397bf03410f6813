"""A member's files are checked with its variables, mounts, host names and generated certificates."""

from __future__ import annotations

import io
import ssl
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker.errors
import pytest

from pytest_rmqha.backends.containers.members.certificate import generate_pem
from pytest_rmqha.backends.containers.members.member_setup import generate_certificates
from pytest_rmqha.backends.containers.preflight.preflight import preflight
from pytest_rmqha.deployment.files.certificates import find_missing_certificates
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.compose.topology_file import list_read_only_mounts
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology

pytestmark = pytest.mark.usefixtures("engine_grants_open_files")
TLS = "listen mq\n  bind :5671 ssl crt /etc/haproxy/tls/mq.pem\n  server a mq1:5672\n"
VARIABLE = "listen mq\n  bind :5671 ssl crt /tls/${NAME}.pem\n  bind :5673 ssl crt /tls/${OTHER}.pem\n"
HOSTS = (("ldap", "192.0.2.50"),)
MOUNTS = (("/srv/tls", "/etc/haproxy/tls"),)


def haproxy(text: str = TLS) -> ConfigFile:
    return ConfigFile("haproxy.cfg", Path("/mine/haproxy.cfg"), "/etc/haproxy/haproxy.cfg", text.encode(), 0o644)


class Container:
    """A fake container. ``has`` lists the paths in its image."""

    def __init__(self, paths: set[str], **created: Any) -> None:
        self.has, self.created, self.put = paths, created, list[str]()

    def get_archive(self, path: str) -> tuple[Iterator[bytes], None]:
        if path not in self.has:
            raise docker.errors.NotFound(path)
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            archive.addfile(tarfile.TarInfo(Path(path).name))
        return iter([buffer.getvalue()]), None

    def put_archive(self, _: str, content: bytes) -> bool:
        with tarfile.open(fileobj=io.BytesIO(content)) as archive:
            self.put += [f"/{name}" for name in archive.getnames()]
        return True

    def start(self) -> None: ...
    def wait(self, timeout: float) -> None: ...
    def remove(self, **_: Any) -> None: ...
    def logs(self) -> bytes:
        return b""


class Docker:
    """An engine that makes containers and runs nothing."""

    def __init__(self, *paths: str) -> None:
        self.has, self.containers, self.made = {*paths}, self, list[Container]()

    def create(self, image: str, **options: Any) -> Container:
        self.made.append(Container(self.has, image=image, **options))
        return self.made[-1]


def check_balancer(engine: Docker, **balancer_fields: Any) -> tuple[Container, list[str]]:
    """Run the check. Return the balancer's container and the findings about certificates."""
    topology = Topology(
        "t",
        (BrokerSpec("mq1", "mq1.example.org", "192.0.2.1", environment=(("RABBITMQ_NODENAME", "rabbit@one"),)),),
        (BalancerSpec("lb1", "edge", "192.0.2.11", **balancer_fields),),
        "192.0.2.100",
        "192.0.2.0/24",
        "192.0.2.254",
        "stack",
    )
    files = {"mq1": [], "lb1": [haproxy()]}
    findings = preflight(topology, {"broker": "b", "balancer": "l"}, files, {}, "3.10", engine)
    return engine.made[1], [finding.place for finding in findings if "generates a certificate" in finding.text]


def test_preflight_container_has_the_members_variables_mounts_and_hosts() -> None:
    container, _ = check_balancer(
        Docker(), environment=(("PORT", "5670"), ("ADDRESS", "x")), mounts=(("/srv/a", "/a"),), hosts=HOSTS
    )

    environment = container.created["environment"]
    assert (environment["PORT"], environment["ADDRESS"], container.created["hostname"]) == ("5670", "x", "edge")
    assert [(mount["Source"], mount["Target"], mount["ReadOnly"]) for mount in container.created["mounts"]] == [
        ("/srv/a", "/a", True)
    ]
    assert environment["RMQHA_HOSTS"].splitlines() == [
        "127.0.0.1 localhost",
        "192.0.2.1 mq1.example.org one mq1",
        "192.0.2.11 edge lb1",
        "192.0.2.50 ldap",
    ]


def test_missing_certificate_is_generated_and_reported_with_its_line() -> None:
    container, certificate_findings = check_balancer(Docker())
    assert (container.put[-1], certificate_findings) == ("/etc/haproxy/tls/mq.pem", ["/mine/haproxy.cfg:2"])


def test_a_certificate_of_the_image_or_of_a_mount_is_left_alone() -> None:
    for container, certificate_findings in (
        check_balancer(Docker("/etc/haproxy/tls/mq.pem")),
        check_balancer(Docker(), mounts=MOUNTS),
    ):
        assert (certificate_findings, "/etc/haproxy/tls/mq.pem" in container.put) == ([], False)


def test_run_installs_the_same_certificates_as_the_check() -> None:
    installed: list[Any] = []
    generate_certificates(BalancerSpec("lb1", "lb1", "192.0.2.11"), [haproxy()], lambda _: False, installed.extend)
    assert [(file.path, file.content) for file in installed] == [("/etc/haproxy/tls/mq.pem", generate_pem())]


def test_generated_file_has_a_certificate_and_its_key(tmp_path: Path) -> None:
    (tmp_path / "made.pem").write_bytes(generate_pem())
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(tmp_path / "made.pem")


def test_certificates_are_named_by_haproxy_and_by_brokers_as_files_and_folders() -> None:
    text = "global\n  crt-base /tls\nlisten a\n  bind :1 ssl crt a.pem\n  bind :2 ssl crt /certs/ ca-file @system-ca\n"
    conf = "ssl_options.certfile = /etc/rabbitmq/mq.pem\nmanagement.ssl.keyfile = /etc/rabbitmq/mq.key\n"
    broker = ConfigFile("rabbitmq.conf", Path("c"), "/etc/rabbitmq/rabbitmq.conf", conf.encode(), 0o644)
    supplied = ConfigFile("mq.key", Path("k"), "/etc/rabbitmq/mq.key", b"", 0o644)

    assert [missing.place for missing in find_missing_certificates([haproxy(text)])] == [
        "/tls/a.pem",
        "/certs/rmqha.pem",
    ]
    assert [missing.place for missing in find_missing_certificates([haproxy(VARIABLE)], (), {"NAME": "mq"})] == [
        "/tls/mq.pem"
    ]
    assert [(missing.place, missing.line) for missing in find_missing_certificates([broker, supplied])] == [
        ("/etc/rabbitmq/mq.pem", 1)
    ]


def test_host_paths_that_a_member_reads_are_known() -> None:
    body = {
        "volumes": [
            {"type": "bind", "source": "/srv/tls", "target": "/tls", "read_only": True},
            {"type": "volume", "source": "data", "target": "/data"},
        ],
        "secrets": [{"source": "key", "target": "key"}],
        "configs": [{"source": "ca", "target": "/etc/ca.pem"}],
    }
    config = {"services": {"lb1": body}, "secrets": {"key": {"file": "/srv/k"}}, "configs": {"ca": {"file": "/srv/ca"}}}
    assert {*list_read_only_mounts(config, "lb1")} == {
        ("/srv/tls", "/tls"),
        ("/srv/k", "/run/secrets/key"),
        ("/srv/ca", "/etc/ca.pem"),
    }


@pytest.fixture(autouse=True)
def suppress_other_findings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Suppress the findings that the empty output of the fake containers would cause."""
    monkeypatch.setattr("pytest_rmqha.backends.containers.preflight.preflight.check_stack", lambda *_: [])


@pytest.mark.parametrize("folder", ["/certs.d/", "/certs.d", "/tls/example.org/"])
def test_a_folder_with_a_dot_in_its_name_gets_a_certificate_inside(folder: str) -> None:
    (certificate,) = find_missing_certificates([haproxy(f"listen a\n  bind :1 ssl crt {folder}\n")])

    assert certificate.place == str(Path(folder) / "rmqha.pem")


def test_missing_crt_list_entry_is_reported_with_its_line() -> None:
    cfg = haproxy("global\n  crt-base /tls\nlisten a\n  bind :1 ssl crt-list /list\n")
    listed = ConfigFile("list", Path("list"), "/list", b"# ours\na.pem mq.org\nb.pem\n@store/c\n/other/mq\n", 0o644)
    supplied = ConfigFile("b.pem", Path("b.pem"), "/tls/b.pem", b"", 0o644)

    places = [(missing.finding.place, missing.place) for missing in find_missing_certificates([cfg, listed, supplied])]

    assert places == [("list:2", "/tls/a.pem"), ("list:5", "/other/mq")]
