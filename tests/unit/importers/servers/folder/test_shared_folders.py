"""A folder of shared files, and the folders of separate environments, are told from hosts by what they hold."""

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from tests.support.inputs.server_folders import (
    BROKERS,
    DISCOVERY,
    HOSTS,
    NET,
    make_haproxy,
    make_keepalived,
    write_and_load,
)

HAPROXY = "etc/haproxy/haproxy.cfg"
KEEPALIVED = "etc/keepalived/keepalived.conf"
RABBITMQ = "etc/rabbitmq/rabbitmq.conf"
NOTIFY = "etc/keepalived/notify.sh"
BALANCER_FILES = {
    HAPROXY: make_haproxy(),
    KEEPALIVED: make_keepalived(more=f"notify /{NOTIFY}"),
    NOTIFY: "#!/bin/sh\n",
}


def make_balancers(shared_names, folder="gemeinsam", hosts=("east", "west")):
    files = {}
    for name, text in BALANCER_FILES.items():
        for root in [folder] if name in shared_names else hosts:
            files[f"{root}/{name}"] = text
    return files


def move(files, folder):
    return {f"{folder}/{name}": text for name, text in files.items()}


def get_texts(deployment, service):
    return {file.target.removeprefix("/"): file.text for file in deployment.services[service].files}


@pytest.mark.parametrize("folder", ["gemeinsam", "共通", "zajednicki"])
@pytest.mark.parametrize("shared_names", [[HAPROXY, NOTIFY], [KEEPALIVED], [NOTIFY]], ids=str)
def test_folder_that_completes_the_balancers_is_shared(tmp_path, shared_names, folder):
    deployment = write_and_load(tmp_path, make_balancers(shared_names, folder))

    assert [balancer.hostname for balancer in deployment.topology.balancers] == ["east", "west"]
    for host in ("east", "west"):
        assert BALANCER_FILES.items() <= get_texts(deployment, host).items()
    assert any(text.startswith(f"{folder} is no host") for text in deployment.assumptions)


def test_folder_that_completes_the_brokers_is_shared(tmp_path):
    own_files = {f"{name}/etc/rabbitmq/conf.d/tags.conf": f"node_tags.rack = {name}\n" for name in BROKERS}

    deployment = write_and_load(tmp_path, {f"base/{RABBITMQ}": DISCOVERY, **own_files})

    assert [broker.hostname for broker in deployment.topology.brokers] == list(BROKERS)
    texts = get_texts(deployment, "mq2")
    assert (texts[RABBITMQ], texts["etc/rabbitmq/conf.d/tags.conf"]) == (DISCOVERY, "node_tags.rack = mq2\n")


def test_file_of_a_host_overrides_the_shared_one(tmp_path):
    own_text = make_haproxy() + "# west\n"
    files = {**make_balancers([HAPROXY]), f"west/{HAPROXY}": own_text}
    with pytest.raises(UserInputError, match="keepalived on a host without"):  # east may be the shared folder, too
        write_and_load(tmp_path, files)

    deployment = write_and_load(tmp_path, {**files, "east/etc/hostname": "east"})

    assert get_texts(deployment, "east")[HAPROXY] == make_haproxy()
    assert get_texts(deployment, "west")[HAPROXY] == own_text


def test_each_role_reads_its_own_shared_folder(tmp_path):
    files = {
        **move(make_balancers([HAPROXY]), "edge"),
        "edge/gemeinsam/etc/hosts": f"{HOSTS}# balancers\n",
        f"queues/{RABBITMQ}": DISCOVERY,
        "queues/etc/hosts": f"{HOSTS}# brokers\n",
    }

    deployment = write_and_load(tmp_path, files)

    last_words = {host.name: host.hosts_file.split()[-1] for host in deployment.topology.hosts}
    assert last_words == {**dict.fromkeys(BROKERS, "brokers"), "east": "balancers", "west": "balancers"}


@pytest.mark.parametrize(
    ("folder", "hosts", "sign"),
    [
        ("north", ("east", "west"), {"north/etc/hostname": "north\n"}),
        ("north", ("east", "west"), {"hosts": f"{NET}.7 north.example.org\n"}),
        ("north", ("east", "west"), {"rmqha.yaml": "roles: {north: balancer}\n"}),
        ("lb3", ("lb1", "lb2"), {}),
    ],
    ids=["hostname", "hosts-file", "stated", "numbered"],
)
def test_host_lends_no_file_to_its_neighbours(tmp_path, folder, hosts, sign):
    with pytest.raises(UserInputError, match=r"keepalived on a host without a haproxy\.cfg"):
        write_and_load(tmp_path, {**make_balancers([HAPROXY], folder, hosts), **sign})


def test_balancer_without_keepalived_remains_a_host(tmp_path):
    deployment = write_and_load(tmp_path, {**make_balancers([]), f"north/{HAPROXY}": make_haproxy()})

    assert [balancer.hostname for balancer in deployment.topology.balancers] == ["east", "north", "west"]


def test_refusal_of_several_environments_names_the_cluster_first(tmp_path):
    cluster = {**make_balancers([HAPROXY]), f"queues/{RABBITMQ}": DISCOVERY, "rmqha.yaml": "version: '4.2'\n"}

    with pytest.raises(UserInputError, match="separate brokers in wirk, abnahme") as caught:
        write_and_load(tmp_path, {**move(cluster, "wirk"), f"abnahme/solo/{RABBITMQ}": "heartbeat = 5\n"})

    [command] = caught.value.advice[0].steps
    assert "rename" not in str(caught.value)
    assert len(load_deployment(command.path).topology.balancers) == 2


@pytest.mark.parametrize(("other_host", "settings"), [("mq3", "heartbeat = 5\n"), ("misnamed", DISCOVERY)])
def test_sites_of_one_cluster_are_no_environments(tmp_path, other_host, settings):
    files = {
        f"site-a/mq1/{RABBITMQ}": DISCOVERY,
        f"site-a/mq2/{RABBITMQ}": DISCOVERY,
        f"site-b/{other_host}/{RABBITMQ}": settings,
        f"site-b/{other_host}/{KEEPALIVED}": make_keepalived(),
    }

    with pytest.raises(UserInputError, match=r"^proxy: got keepalived on a host without"):
        write_and_load(tmp_path, files)


@pytest.mark.parametrize("script", ["scripts/notify.sh", "bin/notify.sh", "bin/notify"])
def test_files_beside_a_main_file_in_the_common_folder_of_a_role_are_found(tmp_path, script):
    target = f"etc/keepalived/scripts/{script.partition('/')[2]}"
    files = {
        "lb/common/haproxy.cfg": make_haproxy(),
        f"lb/common/{script}": "#!/bin/sh\n",
        **{f"lb/{host}/keepalived.conf": make_keepalived(more=f"notify /{target}") for host in ("east", "west")},
        "lb/common/conf.d/10-logging.conf": "# for keepalived\n",
        "broker/common/rabbitmq.conf": DISCOVERY,
        "broker/common/conf.d/10-logging.conf": "log.console = true\n",
        **{f"broker/{name}/rabbitmq-env.conf": f"NODENAME=rabbit@{name}\n" for name in BROKERS},
    }

    deployment = write_and_load(tmp_path, files)

    assert get_texts(deployment, "west")[target] == "#!/bin/sh\n"
    assert get_texts(deployment, "mq2")["etc/rabbitmq/conf.d/10-logging.conf"] == "log.console = true\n"


@pytest.mark.parametrize(("script", "target"), [("stubs/logger", "usr/bin/logger"), ("old/notify", "opt/notify")])
def test_script_without_a_suffix_replaces_no_program_and_is_no_old_copy(tmp_path, script, target):
    files = {HAPROXY: make_haproxy(), script: "#!/bin/sh\n"}
    files |= {f"{host}/{KEEPALIVED}": make_keepalived(more=f"notify /{target}") for host in ("east", "west")}

    assert target not in get_texts(write_and_load(tmp_path, files), "west")
