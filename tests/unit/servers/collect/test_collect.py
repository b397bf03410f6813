"""Reads three fake brokers into a folder, and compares them with it."""

import contextlib
import json

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.collected import read_collected, read_transient_queues
from pytest_rmqha.importers.collected_model import Collected, SshAccess
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.servers.collect import collect, drift
from pytest_rmqha.servers.ssh import remote_files
from pytest_rmqha.servers.ssh.remote_files import RemoteFile
from pytest_rmqha.servers.ssh.ssh import SshConnection
from tests.support.doubles.fake_servers import BROKERS, encode, format_facts, make_broker
from tests.support.inputs.collected_servers import CONF, FILES, read_fake_servers


@pytest.fixture
def folder(tmp_path):
    collect.write_folder(read_fake_servers(), tmp_path / "stack")
    return tmp_path / "stack"


def test_folder_loads_without_an_edit_and_is_private(folder):
    assert {broker.service: broker.address for broker in load_deployment(folder).topology.brokers} == BROKERS
    assert (folder / f"mq2{CONF}").read_text() == FILES[CONF]
    assert {path.stat().st_mode & 0o777 for path in folder.rglob("*") if path.is_file()} == {0o600}
    with pytest.raises(UserInputError, match="not empty"):
        collect.write_folder(read_fake_servers(), folder)


@pytest.mark.parametrize("path", ["/etc/../../x", "../x", "x", "/etc/a\nb"])
def test_path_that_could_leave_the_folder_is_refused(path):
    with pytest.raises(UserInputError, match=r"mq1: .* is not a plain absolute path"):
        read_fake_servers({path: "text"})


def test_doubled_slash_stays_in_the_hosts_folder():
    assert (
        read_fake_servers({"//etc/hosts": "# other\n" + FILES["/etc/hosts"]})
        .files["mq1/etc/hosts"]
        .content.startswith(b"# other")
    )


def test_binary_and_unused_files_are_left_out():
    reading = read_fake_servers({"/etc/rabbitmq/keys.p12": None, "/srv/unused.txt": "text"})
    assert reading.files.keys() == read_fake_servers().files.keys()
    assert reading.record.substitutes == ["mq1/etc/rabbitmq/keys.p12 is a binary file, and stayed on its server."]


def test_file_edited_after_the_start_gets_a_warning():
    assert read_fake_servers().warnings == []
    assert f"mq1{CONF} was changed after rabbitmq had started" in str(read_fake_servers(changed=1100).warnings)


def test_each_kind_of_drift_is_listed_without_content(folder):
    assert [*collect.list_drift(read_fake_servers(), folder)] == []
    (folder / "mq2/old.conf").touch()
    (folder / f"mq3{CONF}").unlink()
    reading = read_fake_servers({CONF: FILES[CONF] + "default_pass = hunter2\n"}, enabled=["quorum_queue"])

    assert [*collect.list_drift(reading, folder)] == [
        "servers.yaml: feature_flags differs",
        "mq2/old.conf: only in the folder",
        f"mq1{CONF}: differs, first at line 4",
        f"mq3{CONF}: only on the servers",
    ]


@pytest.mark.parametrize(
    ("stored", "live", "differs"),
    [
        ("rabbit@mq1.example.org", "rabbit@mq2", False),
        ("rabbit@mq1", "orders", True),
        ("orders", "rabbit@mq1", True),
        ("rabbit@elsewhere", "rabbit@mq1", True),
    ],
)
def test_default_names_of_an_unnamed_cluster_are_no_drift(tmp_path, stored, live, differs):
    collect.write_folder(read_fake_servers(cluster=stored), tmp_path)
    assert [*collect.list_drift(read_fake_servers(cluster=live), tmp_path)] == [
        "servers.yaml: cluster differs"
    ] * differs


@pytest.mark.parametrize(("members", "drift"), [([], []), (["rabbit@mq1"], ["servers.yaml: members differs"])])
def test_members_are_compared_if_the_folder_has_any(tmp_path, members, drift):
    stored = read_fake_servers()
    stored.record = stored.record.model_copy(update={"members": members})
    collect.write_folder(stored, tmp_path)
    assert [*collect.list_drift(read_fake_servers(), tmp_path)] == drift


def test_record_has_every_field_of_the_access():
    access = SshAccess(ssh="mq", user="ops", port=2222, identity="/keys/id", jump="gate")
    host = read_fake_servers(access=access).record.hosts["mq1"]
    assert host.model_dump(include={*SshAccess.model_fields}) == access.model_dump()


def test_export_omits_what_a_run_or_a_connected_client_declared():
    def queue(name, vhost="/", **more):
        return {"name": name, "vhost": vhost, "durable": True, "auto_delete": False, **more}

    export = {
        "vhosts": [{"name": "rmqha.g4"}, {"name": "/"}],
        "users": [{"name": "rmqha-admin"}, {"name": "rmqha-fan"}],
        "permissions": [{"user": "rmqha-load", "vhost": "/"}],
        "queues": [
            queue("z"),
            queue("a"),
            queue("q", "rmqha.g4"),
            queue("t", durable=False),
            queue("d", auto_delete=True),
        ],
        "bindings": [{"vhost": "/", "source": "amq.topic", "destination": name} for name in "at"],
    }
    definitions = json.loads(read_fake_servers(export=export).files["definitions.json"].content)

    assert {key: [entry.get("name") or entry["destination"] for entry in definitions[key]] for key in export} == {
        "vhosts": ["/"],
        "users": ["rmqha-fan"],
        "permissions": [],
        "queues": ["a", "z"],
        "bindings": ["a"],
    }


@pytest.mark.parametrize(("address", "count"), [(BROKERS["mq1"], 0), ("198.18.71.11", 1)])
def test_proxy_on_another_network_than_the_peers_gets_a_warning(address, count):
    broker = make_broker("mq1").survey
    broker.addresses["198.18.71.11"] = "eth1"
    files = {"edge1/etc/haproxy/haproxy.cfg": RemoteFile(f"  server a {address}:5672 check".encode())}
    reading = collect.CollectedFolder(read_fake_servers().record, files)

    collect._add_warnings(reading, [], [broker], BROKERS)

    assert len(reading.warnings) == count
    assert reading.is_testable == (count == 0)


def test_only_small_folders_are_followed(tmp_path):
    for name, count in {"conf.d": 3, "include": 150}.items():
        (tmp_path / name).mkdir()
        for number in range(count):
            (tmp_path / name / str(number)).touch()
    paths = [str(tmp_path / name) for name in ("conf.d", "include", "include/0")]

    with contextlib.closing(SshConnection(None, as_root=False)) as local:
        assert sorted(local.must(remote_files.LIST_SCRIPT, *paths).splitlines()) == [
            *(f"{paths[0]}/{n}" for n in range(3)),
            paths[2],
        ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer", "features", "warnings"),
    [('["ram_node_type"]', ("ram_node_type",), 0), ("[]", (), 0), ('"unsupported"', (), 0), ("{badrpc", (), 1)],
)
def test_deprecated_features_are_recorded_and_are_no_drift(tmp_path, folder, answer, features, warnings):
    host = make_broker("mq1").survey
    host.ssh.answers = {"rabbit_deprecated_features": f'<<"{encode(answer)}">>'}
    reading = read_fake_servers()
    collect.add_deprecated_features(reading, [host])
    collect.write_folder(reading, tmp_path / "new")

    assert load_deployment(tmp_path / "new").deprecated_features == features
    assert len(reading.warnings) == warnings
    assert not host.ssh.changes
    assert [*collect.list_drift(reading, folder)] == []
    assert [*collect.list_drift(read_fake_servers(), tmp_path / "new")] == []


def define_transient(name, **properties):
    return {"name": name, "vhost": "/", "durable": False, "auto_delete": False, "arguments": {}, **properties}


def test_transient_queues_are_recorded_and_are_no_drift(tmp_path, folder):
    queues = [define_transient("null", arguments={"x-expires": 60000}), define_transient("two\nlines")]
    reading = read_fake_servers(export={"queues": queues})
    collect.write_folder(reading, tmp_path / "new")

    assert [queue.entry for _, queue in read_transient_queues(tmp_path / "new")] == queues
    assert read_transient_queues(folder) == []
    assert [*collect.list_drift(read_fake_servers(export={"queues": []}), tmp_path / "new")] == []


def test_record_of_many_transient_queues_is_limited_but_has_each_kind(tmp_path):
    queues = [define_transient(f"reply.{number}") for number in range(5000)]
    reading = read_fake_servers(export={"queues": [*queues, define_transient("rare", auto_delete=True)]})
    collect.write_folder(reading, tmp_path)

    names = [queue.name for _, queue in read_transient_queues(tmp_path)]

    assert len(names) == collect.MAX_TRANSIENT_QUEUES
    assert "rare" in names
    assert "only 50 of the 5001 transient queues" in str(reading.warnings)


def test_recorded_arguments_that_are_no_json_object_are_refused(folder):
    with (folder / "servers.yaml").open("a") as record:
        record.write("transient_queues:\n- {vhost: /, name: replies, arguments: lazy}\n")

    with pytest.raises(UserInputError, match=r"yaml:\d+: arguments: got .lazy.; expected a JSON object"):
        load_deployment(folder)


@pytest.mark.parametrize(
    ("failure", "sizes"),
    [({}, (3, 0)), ({"du -": ""}, (None, None)), ({"df -": ""}, (None, None)), ({"data_dir": "{bad"}, (None, None))],
)
def test_disk_usage_is_recorded_or_unknown_and_is_no_drift(tmp_path, failure, sizes):
    host = make_broker("mq1").survey
    host.ssh.answers = {
        "data_dir": format_facts(["/data/my node", "/wal"]),
        "du -": "1025\t/data/my node\n1024\t/wal\n2049\ttotal\n",
        "df -": "Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/sda1 9000 8000 1000 89% /data\n",
        **failure,
    }
    reading = read_fake_servers()
    collect.add_disk_usage(reading, [host])
    collect.write_folder(reading, tmp_path)

    recorded = read_collected(tmp_path).hosts["mq1"]
    assert (recorded.data_mib, recorded.free_mib) == sizes
    assert len(reading.warnings) == len(failure)
    assert not host.ssh.changes
    assert [*drift.compare_records(reading.record, read_fake_servers().record)] == []


@pytest.mark.parametrize(("stored", "differs"), [("25", False), ("25.2.3", False), ("25.2", True), ("24", True)])
def test_erlang_version_of_an_older_folder_is_compared_by_its_first_number(stored, differs):
    def make_record(erlang):
        return Collected(cluster="a", hosts={"mq1": {"ssh": "mq1", "address": "", "versions": {"erlang": erlang}}})

    assert any(drift.compare_records(make_record(stored), make_record("25.2.3"))) == differs


def test_vhost_that_is_named_like_a_runs_is_not_omitted_in_silence():
    [warning] = [text for text in read_fake_servers(vhosts=["/", "rmqha.x"]).warnings if "rmqha.x" in text]

    assert "definitions.json lacks it" in warning
