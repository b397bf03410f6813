"""Selects the Docker engine for the SDK and for every docker subprocess.

The order is that of the docker CLI: DOCKER_HOST, DOCKER_CONTEXT, the current context, the default socket. The SDK's own
selection is not used because it differs between its versions and between its client classes.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import ssl
from dataclasses import dataclass, field
from functools import cache, partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import docker
from docker.tls import TLSConfig
from docker.utils import kwargs_from_env
from requests.adapters import HTTPAdapter
from urllib3.connection import HTTPSConnection
from urllib3.util.ssl_ import create_urllib3_context, resolve_cert_reqs

from pytest_rmqha.errors import UserInputError

DEFAULT_HOST = "unix:///var/run/docker.sock"
HOSTS = "unix:///PATH, tcp://HOST:PORT or ssh://USER@HOST"
SSH_TUNNEL = (
    "forward the engine's socket (ssh -NL $HOME/engine.sock:/var/run/docker.sock USER@HOST), "
    "and set DOCKER_HOST=unix://$HOME/engine.sock"
)

SUPPORTED_ADDRESS = re.compile(r"(?:unix|tcp|ssh|https?|npipe|http\+unix)://.")
"""Matches the start of ``tcp://engine:2376``."""
ADDRESS_WITHOUT_SECRET = re.compile(r"(http\+)?unix://.*|ssh://[^:?]+@[^@?]+")
"""Matches ``unix:///run/user@1/docker.sock`` and ``ssh://deploy@engine``, in which "@" follows no password."""
CREDENTIALS = re.compile(r"^(\w+://)?.*@")
"""Matches ``tcp://user:password@``, and captures the scheme."""
QUERY = re.compile(r"\?.*")
"""Matches ``?token=abc``."""


class _EngineConnection(HTTPSConnection):
    """Verifies the engine's chain and name as the docker CLI does, without the strict rules of Python 3.13.

    Those refuse a CA without ``keyUsage``, such as the one that Docker-in-Docker generates before 28.1.
    """

    def connect(self) -> None:
        if self.ca_certs:
            self.ssl_context = create_urllib3_context(cert_reqs=resolve_cert_reqs(self.cert_reqs))
            self.ssl_context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        super().connect()


class _EngineAdapter(HTTPAdapter):
    """Gives each connection a TLS context of its own. Threads cannot safely load certificates into a shared one."""

    def cert_verify(self, conn: Any, url: Any, verify: Any, cert: Any) -> None:
        super().cert_verify(conn, url, verify, cert)  # type: ignore[no-untyped-call]
        conn.ConnectionCls = _EngineConnection


class _EngineTLS(TLSConfig):
    """Passes the engine's CA with each request. Otherwise requests would replace it with REQUESTS_CA_BUNDLE."""

    def configure_client(self, client: Any) -> None:
        super().configure_client(client)
        client.request = partial(client.request, verify=client.verify)
        client.mount("https://", _EngineAdapter())


@dataclass(frozen=True)
class Endpoint:
    """The address of an engine. ``context`` is empty if DOCKER_HOST selected it."""

    host: str = field(repr=False)
    context: str = ""
    tls: TLSConfig | None = None

    def __str__(self) -> str:
        return f"{self.redacted_host} ({self.source})"

    @property
    def source(self) -> str:
        return f"docker context {self.context}" if self.context else "environment DOCKER_HOST"

    @property
    def is_custom_context(self) -> bool:
        return self.context not in ("", "default")

    @property
    def redacted_host(self) -> str:
        """The address without credentials or a query. An SSH user name is kept."""
        if ADDRESS_WITHOUT_SECRET.fullmatch(self.host):
            return self.host
        without_credentials = CREDENTIALS.sub(r"\1***@", self.host)
        return QUERY.sub("?***", without_credentials)

    def validate(self) -> None:
        """Raise UserInputError if the SDK cannot use this address."""
        alternative = "set DOCKER_CONTEXT=default" if self.context else "unset it"
        remedy = f"correct it, or {alternative} for the local engine"
        if not SUPPORTED_ADDRESS.match(self.host):
            raise UserInputError(self.source, self.redacted_host, HOSTS, remedy)
        if self.redacted_host != self.host:
            raise UserInputError(self.source, self.redacted_host, f"{HOSTS}, without credentials or a query", remedy)
        if self.host.startswith("ssh://") and find_spec("paramiko") is None:
            raise UserInputError(
                self.source,
                f"{self.host}, but the Python package paramiko is not installed",
                "paramiko, which the Docker SDK needs for SSH",
                f"run pip install 'docker[ssh]', or {SSH_TUNNEL}",
            )

    def sdk_arguments(self) -> dict[str, Any]:
        """Return the keyword arguments that connect an SDK client to this engine."""
        self.validate()
        tls = self.tls if self.is_custom_context else kwargs_from_env().get("tls")
        if tls:
            tls = _EngineTLS(client_cert=tls.cert, ca_cert=tls.ca_cert, verify=tls.verify)
        return {"base_url": self.host, "tls": tls}


def resolve() -> Endpoint:
    """Return the selected engine. A context is read once, so ``docker context use`` does not affect a run."""
    host = os.environ.get("DOCKER_HOST")
    if host:
        return Endpoint(host)
    folder = os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker")  # noqa: PTH111 - Path raises without a home
    return _read_context(Path(folder), os.environ.get("DOCKER_CONTEXT", ""))


def connect(timeout: float) -> docker.DockerClient:
    """Return an SDK client for the selected engine. ``timeout`` bounds each call, in seconds."""
    engine = resolve()
    client = docker.DockerClient(timeout=max(1, int(timeout)), **engine.sdk_arguments())
    if engine.host.startswith("unix://"):
        client.api.trust_env = False  # no proxy applies, and each call would search the environment for one
    return client


def cli_environment() -> dict[str, str]:
    """Return the environment in which the docker CLI uses the selected engine."""
    endpoint = resolve()
    inherited = {name: value for name, value in os.environ.items() if name not in ("DOCKER_HOST", "DOCKER_CONTEXT")}
    if endpoint.context:
        return {**inherited, "DOCKER_CONTEXT": endpoint.context}
    return {**inherited, "DOCKER_HOST": endpoint.host}


def describe() -> str:
    """Return the line of output that names the selected engine."""
    return f"docker engine: {resolve()}"


@cache
def _read_context(folder: Path, name: str) -> Endpoint:
    name = name or _read_current_context(folder)
    if name == "default":
        return Endpoint(DEFAULT_HOST, name)
    key = hashlib.sha256(name.encode()).hexdigest()  # the CLI names a context's folders so
    try:
        metadata = json.loads((folder / "contexts/meta" / key / "meta.json").read_bytes())
        stored = metadata["Endpoints"]["docker"]
        host = str(stored["Host"])
        tls = _read_tls(folder / "contexts/tls" / key / "docker", verify=not stored.get("SkipTLSVerify"))
    except (OSError, ValueError, KeyError, TypeError):
        raise UserInputError(
            "docker context",
            f"{name}, which is missing or unreadable in {folder}",
            "a context that 'docker context ls' lists",
            "select one with DOCKER_CONTEXT or 'docker context use'",
        ) from None
    return Endpoint(host, name, tls)


def _read_current_context(folder: Path) -> str:
    try:
        config = json.loads((folder / "config.json").read_bytes())
        return str(config["currentContext"] or "default")
    except (OSError, ValueError, KeyError, TypeError):  # the CLI also ignores a file that it cannot read
        return "default"


def _read_tls(folder: Path, *, verify: bool) -> TLSConfig | None:
    files = {file.stem: str(file) for file in folder.glob("*.pem")}
    if verify and not files:
        return None
    client_cert = (files["cert"], files["key"]) if "cert" in files else None
    return TLSConfig(client_cert=client_cert, ca_cert=files.get("ca"), verify=verify)
