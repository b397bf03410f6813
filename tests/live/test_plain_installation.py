"""A copy of server files runs with the settings that the same files give on a plain installation of each series.

The plain installation is the image's own broker, started without its entrypoint, its variables or anything in its
/etc/rabbitmq. A series whose image is missing is skipped; ``official/README.md`` says how to build the imitations.
"""

from __future__ import annotations

import contextlib
import json

import docker
import pytest
from imitation import management

from pytest_rmqha.backends.clients.management import Rejected
from pytest_rmqha.backends.containers.docker.archives import FileToPut, pack_files
from pytest_rmqha.backends.containers.images.store import is_present
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import UnsupportedSetting
from pytest_rmqha.execution.lifecycle import open_stack, read_settings
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.settings.image_spec import image_specs

FILES = {
    "rabbitmq.conf": "loopback_users.guest = true\nlog.console = false\nlog.file.level = info\n",
    "conf.d/05-site.conf": "heartbeat = 17\n",
    "advanced.config": "[{kernel, [{net_ticktime, 23}]}].\n",
    "enabled_plugins": "[rabbitmq_management].\n",
}
START_PLAINLY = """
rm -rf /etc/rabbitmq && mv /plain /etc/rabbitmq
exec setpriv --reuid rabbitmq --regid rabbitmq --clear-groups \
  env -i HOME=/var/lib/rabbitmq LANG=C.UTF-8 PATH=/usr/lib/rabbitmq/bin:$PATH rabbitmq-server
"""
# The order of a map's keys differs from one Erlang VM to the next.
PRINT_SETTINGS = """
Ordered = fun
  Ordered(Map) when is_map(Map) -> Ordered(lists:sort(maps:to_list(Map)));
  Ordered(Tuple) when is_tuple(Tuple) -> list_to_tuple(Ordered(tuple_to_list(Tuple)));
  Ordered([Head | Tail]) -> [Ordered(Head) | Ordered(Tail)];
  Ordered(Other) -> Other
end,
[io:format("~s.~w = ~w~n", [App, Key, Ordered(Value)])
  || {App, _, _} <- application:which_applications(), {Key, Value} <- application:get_all_env(App)],
ok.
"""


def find_image(series):
    for tag in (image_specs(series, {})[0].tag, management(series)):
        if is_present(tag):
            return tag
    return pytest.skip(f"no image of RabbitMQ {series}")


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@contextlib.contextmanager
def start_copy(tmp_path, series, files, overrides=""):
    folder = tmp_path / "servers"
    write_files(folder / "mq1/etc/rabbitmq", files)
    (folder / "rmqha.yaml").write_text(f'version: "{series}"\nroles: {{mq1: broker}}\n{overrides}')
    settings = read_settings(deployment=folder, image=find_image(series), disks="off", reports=tmp_path / "reports")
    with open_stack(settings) as opened:
        yield opened.managed.nodes[0]


def parse_settings(output):
    return dict(line.split(" = ", 1) for line in output.splitlines() if " = " in line)


def read_plain_settings(image):
    container = docker.from_env().containers.create(
        image,
        entrypoint=["sh", "-ec", START_PLAINLY],
        hostname="mq1",
        extra_hosts={"mq1": "127.0.0.1"},
        network_mode="none",
        ulimits=[docker.types.Ulimit(name="nofile", soft=4096, hard=4096)],
    )
    try:
        container.put_archive(
            "/", pack_files([FileToPut(f"/plain/{name}", text.encode()) for name, text in FILES.items()])
        )
        container.start()
        await_match(container.logs, lambda log: b"completed with" in log, what="the boot", within=seconds(120), every=1)
        return parse_settings(container.exec_run(["rabbitmqctl", "eval", PRINT_SETTINGS]).output.decode())
    finally:
        container.remove(force=True, v=True)


@pytest.mark.parametrize("series", SERIES)
def test_copy_has_the_settings_of_a_plain_installation(tmp_path, series):
    with start_copy(tmp_path, series, FILES) as node:
        copied = parse_settings(node.run("rabbitmqctl", "eval", PRINT_SETTINGS))
    plain = read_plain_settings(find_image(series))

    assert plain["rabbit.heartbeat"] == "17"
    assert plain["kernel.net_ticktime"] == "23"
    differences = {
        key: (plain.get(key), copied.get(key)) for key in plain | copied if plain.get(key) != copied.get(key)
    }
    substituted = {"rabbit.permit_deprecated_features"} if series == "4.3" else set()
    assert differences.keys() == substituted, differences


def test_debians_build_refuses_transient_queues_like_upstream(tmp_path):
    with start_copy(tmp_path, "4.3", FILES) as node, pytest.raises(Rejected, match="transient_nonexcl_queues"):
        node.api.put_queue("/", "replies", {}, durable=False)


def test_copy_of_debian_servers_permits_transient_queues(tmp_path):
    with start_copy(tmp_path, "4.3", FILES, "build: debian\n") as node:
        node.api.put_queue("/", "replies", {}, durable=False)

        assert node.api.queue("/", "replies")["durable"] is False


def test_run_stops_if_the_files_override_upstreams_default(tmp_path):
    files = FILES | {"advanced.config": "[{rabbit, [{permit_deprecated_features, #{global_qos => true}}]}].\n"}

    with pytest.raises(UnsupportedSetting, match="permits transient queues"), start_copy(tmp_path, "4.3", files):
        pass


def test_run_stops_if_the_log_level_hides_errors(tmp_path):
    files = FILES | {"rabbitmq.conf": "log.console = true\nlog.console.level = critical\n"}

    with (
        pytest.raises(UnsupportedSetting, match="did not reach the console") as stop,
        start_copy(tmp_path, "4.2", files),
    ):
        pass

    assert "log.console.level = critical" in [location.text for location in stop.value.locations]


def test_folder_mounted_on_the_settings_does_not_silence_the_log(tmp_path):
    service = {"image": "rabbitmq:4.2-management", "hostname": "mq1", "volumes": ["./rabbitmq:/etc/rabbitmq"]}
    files = {
        "compose.yaml": json.dumps({"services": {"mq1": service}}),
        "rmqha.yaml": "roles: {mq1: broker}\n",
        "rabbitmq/rabbitmq.conf": "heartbeat = 17\n",
        "rabbitmq/enabled_plugins": FILES["enabled_plugins"],
    }
    write_files(tmp_path / "project", files)
    settings = read_settings(deployment=tmp_path / "project", image=find_image("4.2"), disks="off", reports=tmp_path)

    with open_stack(settings) as opened:
        assert "Server startup complete" in opened.managed.nodes[0].read_whole_log()
