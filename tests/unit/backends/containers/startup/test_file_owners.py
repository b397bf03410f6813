"""A broker can read its files and write its data, whichever user its container has."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.members import member_files
from pytest_rmqha.deployment.copy.site_settings import SiteSettings
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.formats.config_file import ConfigFile
from tests.support.compositions import make_composition
from tests.support.inputs.service_copies import make_service_copy
from tests.support.inputs.topologies import make_topology

CONF, COOKIE, DATA = "/etc/rabbitmq/rabbitmq.conf", "/var/lib/rabbitmq/.erlang.cookie", "/var/lib/rabbitmq"


def list_owners(user):
    copied = []
    engine = SimpleNamespace(
        container=lambda _: SimpleNamespace(attrs={"Config": {"User": user}}),
        read=lambda *_: b"root:x:0:0::/:/bin/sh\nrabbitmq:x:999:998::/:/bin/sh\n",
        holds=lambda *_: False,
        put=lambda _, files: copied.extend(files),
    )
    deployment = SimpleNamespace(services={"rmq1": Service(volumes=(DATA,))}, needs_cookie=True)
    stack = SimpleNamespace(engine=engine, topology=make_topology(1), secrets=Secrets(), changes_release=False)
    stack.images = {"broker": "broker:1"}
    stack.composition = make_composition(stack.topology)
    stack.configuration = SimpleNamespace(deployment=deployment, site=SiteSettings())
    stack.config_files = {"rmq1": []}
    stack.upkeep = None
    member_files.copy_broker_files(
        stack, "rmq1", [ConfigFile("rabbitmq.conf", Path("rabbitmq.conf"), CONF, b"", 0o600)]
    )
    return {file.path: (file.uid, file.gid) for file in copied if not file.path.startswith("/run/")}


@pytest.mark.parametrize(
    ("user", "owner"),
    [("1000:1001", (1000, 1001)), ("1000", (1000, 0)), ("rabbitmq", (999, 998)), ("rabbitmq:rabbitmq", (999, 998))],
)
def test_files_and_volumes_belong_to_the_containers_user(user, owner):
    assert list_owners(user) == dict.fromkeys((CONF, COOKIE, f"{DATA}/"), owner)


@pytest.mark.parametrize("user", ["", "root", "0:0"])
def test_a_broker_that_starts_as_root_gets_only_the_cookie(user):
    assert list_owners(user) == {CONF: (0, 0), COOKIE: (999, 998)}


def test_our_own_broker_image_starts_as_root_on_the_engines_platform():
    composition = make_composition(
        make_topology(2), {name: {"user": "1000", "platform": "linux/s390x"} for name in ("rmq1", "rmq2")}
    )
    composition.service_images["rmq2"] = "official"

    services = composition.render()["services"]

    assert [services[name].keys() & {"user", "platform"} for name in ("rmq1", "rmq2")] == [set(), {"user"}]


def test_a_dropped_platform_is_listed(tmp_path):
    _, notes = make_service_copy(tmp_path, {"platform": "linux/amd64"})

    assert notes == "app: the copy runs on the engine's own platform, whether or not that is linux/amd64."
