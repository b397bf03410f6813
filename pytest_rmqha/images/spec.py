"""The images of a run as data: names carry a digest of everything that goes in, so that a stale one is never taken."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.metadata import files, version
from pathlib import Path

from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.expectations.line import LINES, newest_of

TOXIPROXY = "2.12.0"
TOXIPROXY_MODULE = f"github.com/Shopify/toxiproxy/v2/cmd/server@v{TOXIPROXY}"
TOXIPROXY_IMAGE = f"ghcr.io/shopify/toxiproxy:{TOXIPROXY}"
ROLES = ("broker", "balancer", "toxiproxy", "client")
EXPIRED = ("forky",)


@dataclass(frozen=True)
class Packages:
    """The Debian suite whose packages carry a RabbitMQ line (haproxy and keepalived of the same suite)."""

    suite: str
    haproxy: str


PACKAGED: Mapping[str, Packages] = {
    "3.8": Packages("bullseye", "2.2"),
    "3.10": Packages("bookworm", "2.6"),
    "4.0": Packages("trixie", "3.0"),
    "4.3": Packages("forky", "3.2"),
}
"""Lines that images are built of. Of any other one the official image is taken."""


@dataclass(frozen=True)
class ImageSpec:
    """One image. ``override``: somebody's own, taken as it is. ``context``: file in the build -> content.

    ``version``: how the version of its main program begins; None where anything will do. ``line``: the RabbitMQ line that it
    was asked for; empty where it serves all.
    """

    role: str
    tag: str
    suite: str
    context: Mapping[str, bytes]
    override: str | None = None
    version: str | None = None
    line: str = ""

    @property
    def is_official(self) -> bool:
        """RabbitMQ's own makers': pulled, because no package carries its line."""
        return self.override is None and not self.context

    @property
    def base(self) -> str | None:
        return None if self.role == "toxiproxy" else f"debian:{self.suite}-slim"

    @property
    def own_base(self) -> str:
        """What a base that was made from packages is called."""
        return f"rmqha/base:{self.suite}"

    @property
    def apt_options(self) -> str:
        """forky's release file has expired on mirrors that stand still."""
        return "-o Acquire::Check-Valid-Until=false" if self.suite in EXPIRED else ""


def packages_near(line: str) -> Packages:
    """Those of the line, or of the nearest older one that has any."""
    near = newest_of(PACKAGED, line) if line in LINES else None
    if near is None:
        raise UserInputError("RabbitMQ line", line, ", ".join(LINES), "choose one of them")
    return PACKAGED[near]


def official(line: str) -> str:
    """The variant with management: the harness looks through it."""
    return f"rabbitmq:{line}-management"


def _digest(context: Mapping[str, bytes], *arguments: str) -> str:
    summed = hashlib.sha256("\0".join(arguments).encode())
    for name in sorted(context):
        summed.update(name.encode() + b"\0" + hashlib.sha256(context[name]).digest())
    return summed.hexdigest()[:12]


def _folder(role: str) -> dict[str, bytes]:
    folder = shipped.compose_folder() / "images" / role
    return {p.name: p.read_bytes() for p in sorted(folder.iterdir()) if p.is_file()}


def _client_context() -> dict[str, bytes]:
    """The client program, and pika as it is installed here: nothing is downloaded for it."""
    context = _folder("client")
    here = Path(__file__).parent.parent / "client"
    context.update({f"client/{p.name}": p.read_bytes() for p in sorted(here.glob("*.py"))})
    library = {
        f"site/{file.as_posix()}": Path(str(file.locate())).read_bytes()
        for file in files("pika") or []
        if file.parts[0] == "pika" and file.suffix == ".py"
    }
    if not library:
        raise ToolFailed("pika is installed here without a list of its files: install it with pip, then try again")
    return context | library


def wanted(version_line: str, overrides: Mapping[str, str]) -> tuple[ImageSpec, ...]:
    """The four images of a line; ``overrides``: role -> image to take instead, exactly that."""
    unknown = sorted(set(overrides) - set(ROLES))
    if unknown:
        raise UserInputError("image for a role", ", ".join(unknown), ", ".join(ROLES), "name one of these roles")
    of_line = packages_near(version_line)
    names = {
        "broker": version_line,
        "balancer": of_line.suite,
        "toxiproxy": TOXIPROXY,
        "client": f"pika{version('pika')}",
    }
    versions = {"broker": f"{version_line}.", "balancer": f"{of_line.haproxy}.", "toxiproxy": TOXIPROXY}
    specs = []
    for role in ROLES:
        suite = of_line.suite if role in ("broker", "balancer") else "bookworm"
        own = overrides.get(role)
        of_a_line = version_line if role in ("broker", "balancer") else ""
        if own:
            specs.append(ImageSpec(role, own, suite, {}, own, line=of_a_line))
            continue
        if role == "broker" and version_line not in PACKAGED:
            specs.append(ImageSpec(role, official(version_line), suite, {}, None, versions[role], of_a_line))
            continue
        context = _client_context() if role == "client" else _folder(role)
        digest = _digest(context, role, TOXIPROXY if role == "toxiproxy" else suite)
        tag = f"rmqha/{role}:{names[role]}-{digest}"
        specs.append(ImageSpec(role, tag, suite, context, None, versions.get(role), of_a_line))
    return tuple(specs)
