"""Takes the feature flags and the metadata store from rmqha.yaml and servers.yaml."""

from dataclasses import replace

import pytest

from pytest_rmqha.backends.common.files import load_configuration, resolve_store
from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.cluster_state import refuse_unknown_flags
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.servers.collect.collect import write_folder
from tests.support.inputs.collected_servers import read_fake_servers
from tests.support.run_settings import make_settings

COLLECTED = {"quorum_queue": True, "stream_filtering": False}


@pytest.fixture
def load(tmp_path):
    def load_with(text):
        write_folder(read_fake_servers(enabled=["quorum_queue"], disabled=["stream_filtering", "khepri_db"]), tmp_path)
        (tmp_path / "rmqha.yaml").write_text(text)
        return load_deployment(tmp_path)

    return load_with


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "store", "flags"),
    [
        ("version: 4.2", "mnesia", {}),
        ("version: 4.3", "mnesia", {}),
        ("version: 3.13\nstore: Khepri", "khepri", {"khepri_db": True}),
        ("version: 4.1\nfeature_flags: {khepri_db: enabled}", "khepri", {}),
        ("feature_flags: {stream_filtering: True}", "mnesia", {"stream_filtering": True}),
        ("feature_flags: {rabbitmq_4.0.0: disabled}", "mnesia", {"rabbitmq_4.0.0": False}),
    ],
)
def test_stated_values_override_collected_ones(load, text, store, flags):
    deployment = load(text)
    assert deployment.store == store
    assert deployment.feature_flags == COLLECTED | flags


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("store: raft", "yaml:1: store: got 'raft'; expected mnesia or khepri"),
        ("feature_flags: [a]", "got a list"),
        ("feature_flags: {a: }", "got nothing; expected true, false, enabled or disabled"),
        ("feature_flags: {a:true}", "a space after the colon"),
        ("store: mnesia\nfeature_flags: {khepri_db: true}", "yaml:1: got mnesia.*enabled in rmqha.yaml:2"),
        ("version: 3.12\nstore: khepri", "store in rmqha.yaml:2: got khepri with RabbitMQ 3.12"),
        ("version: 4.3\nfeature_flags: {khepri_db: false}", "khepri_db in rmqha.yaml:2: got mnesia"),
    ],
)
def test_bad_and_contradictory_values_are_refused(load, text, message):
    with pytest.raises(UserInputError, match=message):
        load(text)


def test_compose_file_takes_the_stated_values(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {mq: {image: 'rabbitmq:3.13-management'}}")
    (tmp_path / "rmqha.yaml").write_text("store: khepri")
    assert load_deployment(tmp_path / "compose.yaml").feature_flags == {"khepri_db": True}


def test_store_follows_the_series_and_the_store_of_the_options(load, tmp_path):
    topology = load("store: khepri").topology

    def resolve(**options):
        return resolve_store(make_settings(deployment=str(tmp_path), **options), topology)

    assert load_configuration(resolve(version="3.13"), topology).deployment.feature_flags["khepri_db"]
    assert resolve(version="4.1").store == "khepri"
    assert resolve(version="4.1", store="mnesia").store == "mnesia"
    with pytest.raises(UserInputError, match="the only metadata store"):
        resolve(version="3.12")


@pytest.mark.parametrize("upgrade_first", [False, True])
def test_only_ordinary_runs_substitute_the_flags(load, upgrade_first):
    settings = replace(make_settings(version="3.13"), upgrade_first=upgrade_first)
    substitutions = describe_as_run(load("version: 3.13"), settings).substitutions
    sentence = "The copy enables feature flags that the servers have not: stream_filtering."
    assert (sentence in substitutions) != upgrade_first


def test_collected_feature_flag_is_accepted(tmp_path):
    write_folder(read_fake_servers(enabled=["of_my_plugin", "of_another"], disabled=["khepri_db"]), tmp_path)
    (tmp_path / "rmqha.yaml").write_text("feature_flags: {of_my_plugin: false, of_anoter: false}")

    with pytest.raises(UserInputError, match=r"got of_anoter.*write of_another"):
        refuse_unknown_flags(load_deployment(tmp_path))
