"""Every candidate in a folder is considered and cross-checked, and the advice of each error leads to a plan."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common import listing
from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import User

IMAGE = "rabbitmq:4.1-management"
CONF = ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"]
PEERS = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@{host}\n" for n, host in enumerate("abc", 1))
LB = {"image": "haproxy:2.8", "volumes": ["./lb.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
NGINX = {"image": "nginx", "volumes": ["./nginx.conf:/etc/nginx/nginx.conf"]}


def compose(names="", more=None, **body):
    return yaml.dump({"services": {**{n: {"image": IMAGE, "hostname": n, **body} for n in names}, **(more or {})}})


def backend(*hosts, port=5672):
    return f"listen p{port}\n  bind :{port}\n" + "".join(
        f"  server s{n} {host}:{port}\n" for n, host in enumerate(hosts)
    )


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def plan(path):
    return [member.service for member in load_deployment(path).topology.members]


def refuse(path):
    with pytest.raises(UserInputError) as caught:
        load_deployment(path)
    return str(caught.value)


def follow_commands(message):
    return [plan(Path(shlex.split(line)[0])) for line in re.findall(r"rmqha verify (.*)", message)]


def follow_first_advice(folder, monkeypatch):
    with pytest.raises(UserInputError) as caught:
        load_deployment(folder)
    User(folder, monkeypatch).follow(caught.value.advice[0])


def follow_key(folder, message, key):
    (folder / "rmqha.yaml").write_text(re.search(rf"'({key}: .*?)'", message)[1])
    return load_deployment(folder)


JOINS = {"environment": {"CLUSTER_WITH": "a"}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"compose.yaml": compose("x"), "my cluster.yaml": compose("abc")}, ["a b c", "x"]),
        ({"compose.yaml": compose("x"), ".ci/a/b/c/d/compose.yaml": compose("abc")}, ["a b c", "x"]),
        ({"compose.yaml": compose("a"), "compose.ha.yaml": compose("bc", **JOINS)}, ["a b c", "a"]),
        ({"compose.yaml": compose("ab"), "compose.lb.yaml": compose("", {"lb": LB})}, ["a b lb", "a b"]),
        (
            {"compose.yaml": compose("ab"), "compose.new.yaml": compose("", {"a": {"image": "rabbitmq:4.1"}})},
            ["a b"] * 2,
        ),
        (
            {"compose.yml": compose("a"), "compose.override.yml": compose("b"), "big.yml": compose("xyz")},
            ["x y z", "a b"],
        ),
    ],
)
def test_each_candidate_has_a_command_that_plans_it(tmp_path, files, expected):
    message = refuse(write(tmp_path, {"lb.cfg": backend("a", "b"), **files}))
    assert follow_commands(message) == [names.split() for names in expected]
    assert [member.service for member in follow_key(tmp_path, message, "compose").topology.members] == expected[
        0
    ].split()


@pytest.mark.parametrize(
    "files",
    [
        {".ci/trio/compose.yaml": compose("abc"), "kube/rabbit.yaml": "kind: RabbitmqCluster\n"},
        {"compose.yaml": compose("abc"), ".devcontainer/compose.yaml": compose("x")},
        {"compose.yaml": compose("abc"), "compose.graphs.yaml": compose("", {"graphs": {"image": "grafana"}})},
        {"compose.yaml": compose("abc"), "compose.ports.yaml": compose("", {"a": {"ports": ["5672:5672"]}})},
        {"mq-1.yml": compose("a"), "mq-2.yml": compose("b", **JOINS), "mq-3.yml": compose("c", **JOINS)},
        {"x/all.yml": "include: [one.yml]\n" + compose("bc"), "x/one.yml": compose("a")},
    ],
)
def test_obvious_project_is_chosen(tmp_path, files):
    assert plan(write(tmp_path, files)) == ["a", "b", "c"]


def test_the_plan_names_the_projects_that_were_not_chosen(tmp_path):
    write(tmp_path, {"compose.yaml": compose("abc"), "dev/compose.yaml": compose("x")})
    assert "Not tested: dev/compose.yaml: 1 broker (x)" in " ".join(load_deployment(tmp_path).assumptions)


def test_ignored_files_are_no_candidates_but_are_read(tmp_path, monkeypatch):
    for name in ("GIT_DIR", "GIT_INDEX_FILE"):
        monkeypatch.delenv(name, raising=False)
    files = {".gitignore": "build\n.env\n", "build/compose.yaml": compose("wxyz"), "mq/.env": "TAG=3.12"}
    write(tmp_path, {**files, "mq/compose.yaml": compose("abc", image="rabbitmq:${TAG}")})
    assert len(follow_commands(refuse(tmp_path))) == 2
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    assert load_deployment(tmp_path).version == "3.12"
    assert plan(tmp_path / "build") == list("wxyz")
    (tmp_path / "mq/compose.yaml").unlink()
    assert plan(tmp_path) == list("wxyz")


def test_incomplete_search_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr(listing, "MAX_ENTRIES", 2)
    write(tmp_path, {"a/compose.yaml": compose("ab"), "b/1": "", "b/2": "", "b/3": ""})
    assert "a search that stopped" in refuse(tmp_path)
    write(tmp_path, {"compose.yaml": compose("ab")})
    assert "search for other Compose files stopped" in " ".join(load_deployment(tmp_path).assumptions)


@pytest.mark.parametrize(
    "marker", [{"out/x/manifest.json": '{"format": 3}'}, {"out/x/timeline.jsonl": ""}], ids=["complete", "killed"]
)
def test_reports_are_never_read(tmp_path, marker):
    write(tmp_path, {"compose.yaml": compose("ab", volumes=["./out:/extra"]), "out/manifest.json": '{"format": 3}'})
    write(tmp_path, {**marker, "out/x/configuration/compose.yaml": compose("xyz")})
    own_files = ["compose.yaml", "out/manifest.json"]
    assert list(listing.list_folder(tmp_path).files) == own_files
    assert list(listing.list_near_top(tmp_path)) == [tmp_path / name for name in own_files]
    assert [file.target for file in load_deployment(tmp_path).services["a"].files] == ["/extra/manifest.json"]


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"up.sh": "docker exec b rabbitmqctl join_cluster rabbit@a\n"}, "form a cluster (up.sh)"),
        ({"roles/rabbitmq.conf.j2": PEERS}, "files that Ansible puts on the servers"),
    ],
)
def test_single_broker_beside_a_described_cluster_is_refused(tmp_path, files, named):
    assert plan(write(tmp_path, {"compose.yaml": compose("a")})) == ["a"]
    message = refuse(write(tmp_path, files))
    assert named in message and follow_commands(message.partition("to test only one broker")[2]) == [["a"]]


def test_added_broker_inherits_from_all_compose_files(tmp_path, monkeypatch):
    override = yaml.dump({"services": {"a": {"volumes": CONF}}})
    write(tmp_path, {"compose.yaml": compose("a"), "compose.override.yaml": override, "rabbitmq.conf": PEERS})

    follow_first_advice(tmp_path, monkeypatch)

    services = load_deployment(tmp_path).services
    assert [[file.name for file in services[name].files] for name in "abc"] == [["rabbitmq.conf"]] * 3


@pytest.mark.parametrize(
    ("constraints", "is_planned"),
    [
        (["node.hostname == vm1", "node.hostname == vm2"], True),
        (["node.labels.mq1==true", "node.labels.mq2==true"], True),
        (["node.labels.mq == true", "node.labels.mq == true"], False),
        (["node.role == worker", "node.role == manager"], False),
        (["node.hostname != vm1", "node.hostname != vm2"], False),
    ],
)
def test_global_service_is_one_broker_only_if_it_is_pinned(tmp_path, constraints, is_planned):
    services = {}
    for name, constraint in zip("ab", constraints, strict=True):
        services[name] = {"image": IMAGE, "deploy": {"mode": "global", "placement": {"constraints": [constraint]}}}
    write(tmp_path, {"compose.yaml": compose(more=services)})

    if is_planned:
        assert plan(tmp_path) == ["a", "b"]
    else:
        assert "a service that Swarm replicates" in refuse(tmp_path)


def test_brokers_in_a_profile_are_not_overlooked(tmp_path, monkeypatch):
    write(tmp_path, {"compose.yaml": compose("bc", {"a": {"image": IMAGE}}, profiles=["ha"])})
    monkeypatch.setenv("COMPOSE_PROFILES", re.search(r"COMPOSE_PROFILES=(\w+)", refuse(tmp_path))[1])
    assert plan(tmp_path) == ["a", "b", "c"]


def test_the_advice_for_one_file_per_server_gives_the_cluster(tmp_path, monkeypatch):
    hosts = ["b:198.18.7.12", "c:198.18.7.13"]
    write(tmp_path, {"compose.yaml": compose("a", volumes=CONF, extra_hosts=hosts), "rabbitmq.conf": PEERS})
    message = refuse(tmp_path)
    assert re.search(r"got b \(\S+rabbitmq.conf:2\), c \(\S+rabbitmq.conf:3\)", message)
    follow_first_advice(tmp_path, monkeypatch)
    assert [broker.address for broker in load_deployment(tmp_path).topology.brokers][1:] == [
        "198.18.7.12",
        "198.18.7.13",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    "files",
    [
        {"compose.yaml": compose("ab", volumes=CONF), "rabbitmq.conf": PEERS},
        {"compose.yaml": compose("ab", environment={"CLUSTER_WITH": "c"})},
        {"compose.yaml": compose("ab", environment={"TO": "c"}, command="rabbitmq-server & x join_cluster r@$$TO")},
        {"compose.yaml": compose("ab", {"lb": LB}), "lb.cfg": backend("a", "b", "c")},
        {"compose.yaml": compose("ab", {"lb": LB}), "lb.cfg": backend("a", "b") + backend("c", port=15672)},
        {"compose.yaml": compose("ab", {"lb": NGINX}), "nginx.conf": "stream { server a:5672; server c:5672; }"},
    ],
)
def test_a_host_that_is_no_member_is_named(tmp_path, files):
    message = refuse(write(tmp_path, files))
    assert "got c (" in message
    assert "is not run, so nothing answers there" in " ".join(follow_key(tmp_path, message, "roles").assumptions)


def test_servers_of_a_cluster_are_combined(tmp_path):
    write(tmp_path, {"one/compose.yaml": compose("a"), "two/compose.yaml": compose("b", **JOINS)})
    assert sorted(plan(tmp_path)) == ["a", "b"]
    write(tmp_path, {"all.yaml": "include: [one/compose.yaml, two/compose.yaml]"})
    assert sorted(plan(tmp_path / "all.yaml")) == sorted(plan(tmp_path)) == ["a", "b"]


def test_servers_that_reach_each_other_by_published_ports_need_no_common_network(tmp_path):
    body = {"ports": [25672], "extra_hosts": ["a:198.18.7.1", "b:198.18.7.2"]}
    joins = {"command": "rabbitmqctl join_cluster rabbit@a", "extra_hosts": body["extra_hosts"]}
    write(tmp_path, {"vm1.yml": compose("a", networks=["x"], **body), "vm2.yml": compose("b", **body, **JOINS)})
    write(tmp_path, {"vm0.yml": compose("c", networks=["x", "default"], **joins)})
    assert plan(tmp_path / "vm1.yml") == ["c", "a", "b"]


def test_advice_states_the_missing_role_and_addresses(tmp_path):
    write(tmp_path, {"compose.yaml": compose("ab", {"c": {"image": "ours"}}, image="ours", volumes=CONF)})
    assert len(follow_key(tmp_path, refuse(write(tmp_path, {"rabbitmq.conf": PEERS})), "roles").topology.brokers) == 3
    addresses = ["198.18.7.1", "198.18.7.2"]
    write(tmp_path, {"compose.yaml": compose("ab", {"lb": LB}), "lb.cfg": backend(*addresses), "rmqha.yaml": ""})
    assert [broker.address for broker in follow_key(tmp_path, refuse(tmp_path), "hosts").topology.brokers] == addresses


def test_keys_without_effect_and_other_problems_are_reported_together(tmp_path):
    keys = "roles: {lbb: proxy}\nhosts: {z: {address: 198.18.7.1}}\nvip: 198.18.7.9\nentry_port: 5675\n"
    services = compose("ab", {"lb": LB}, volumes=["./1.sh:/1.sh", "./2.sh:/2.sh"])
    message = refuse(write(tmp_path, {"compose.yaml": services, "lb.cfg": backend("a", "c"), "rmqha.yaml": keys}))
    for line, key in enumerate(("roles", "hosts", "vip", "entry_port"), 1):
        assert f"{key} in rmqha.yaml:{line}" in message
    assert all(text in message for text in ("/1.sh of service a", "/2.sh of service b", "got c (lb.cfg)", "write lb"))


def test_a_named_file_must_agree_with_the_compose_key(tmp_path):
    write(tmp_path, {"a.yml": compose("a"), "b.yml": compose("b"), "c.yml": compose("c")})
    write(tmp_path, {"rmqha.yaml": "compose: [a.yml, b.yml]"})
    assert plan(tmp_path / "a.yml") == ["a", "b"]
    assert "compose in rmqha.yaml:1" in refuse(tmp_path / "c.yml")


def test_project_files_replace_missing_mount_sources(tmp_path):
    services = compose("abc", {"lb": LB}, image="rabbitmq:${TAG}", volumes=[f"/absent/mq/{CONF[0][2:]}"])
    files = {"rabbitmq.conf": PEERS, "lb.cfg.dist": backend("a"), "example.env": "TAG=3.12"}
    deployment = load_deployment(write(tmp_path, {"compose.yaml": services, **files}))
    assert deployment.version == "3.12" and deployment.services["lb"].files[0].origin.name == "lb.cfg.dist"
    assert "a, b, c: rabbitmq.conf stands in for /absent/mq/rabbitmq.conf, which is missing." in deployment.assumptions


def test_a_proxy_without_its_file_is_not_left_out(tmp_path):
    assert "nginx.conf of service lb" in refuse(write(tmp_path, {"compose.yaml": compose("ab", {"lb": NGINX})}))


def test_role_is_detected_despite_a_wrong_command_or_a_misleading_name(tmp_path):
    more = {
        "b": {"image": IMAGE, "command": "rabbitmqctl start_app", "ports": [5672]},
        "lb": {"image": "rabbit-haproxy"},
    }
    deployment = load_deployment(
        write(tmp_path, {"compose.yaml": compose("a", more), "mq/Dockerfile": f"FROM {IMAGE}"})
    )
    assert [broker.service for broker in deployment.topology.brokers] == ["a", "b"]


def test_the_encoding_of_an_env_file_is_named(tmp_path):
    write(tmp_path, {"compose.yaml": compose("ab")})
    (tmp_path / ".env").write_text("TAG=4.1\n", encoding="utf-16")
    assert "got UTF-16 text; expected UTF-8" in refuse(tmp_path)


@pytest.mark.parametrize(
    "variable",
    ["CLUSTER_URL=amqp://u:p4ss@word@a:5672", "PEER_URI=amqp://u:pw@upstream", "CLUSTER_EMAIL=ops@example.com"],
)
def test_url_or_mail_address_names_no_peer(tmp_path, variable):
    assert plan(write(tmp_path, {"compose.yaml": compose("abc", environment=[variable])})) == [*"abc"]


def test_cluster_with_quoted_keys_is_offered(tmp_path):
    files = {"compose.yaml": compose("a"), "cluster.yml": compose("abc").replace("services:", '"services":')}

    assert follow_commands(refuse(write(tmp_path, files))) == [[*"abc"], ["a"]]


def test_files_for_two_versions_are_not_one_cluster(tmp_path):
    files = {"compose-3.yml": compose("a", image="rabbitmq:3.13"), "compose-4.yml": compose("b")}

    assert follow_commands(refuse(write(tmp_path, files))) == [["a"], ["b"]]


def test_reason_for_unreadable_candidates_is_given_once(tmp_path):
    unset = compose("a", domainname="${ZONE_OF_TEST:?}")
    files = {"east/compose.yaml": unset, "west/compose.yaml": unset, "north/compose.yaml": "services: [rabbit"}

    message = refuse(write(tmp_path, files))

    assert message.count("no value for the variable ZONE_OF_TEST") == 1
    assert "east/compose.yaml, west/compose.yaml: got no value" in message
    assert "expected a readable Compose file" in message


@pytest.mark.parametrize("password", ["orchard", "orchard-7"])
def test_password_that_names_a_folder_leaves_paths_intact(tmp_path, monkeypatch, password):
    monkeypatch.chdir(tmp_path)
    project = compose("abc", environment={"RABBITMQ_DEFAULT_PASS": password})
    write(tmp_path, {f"{password}/compose.yaml": project, "small/compose.yaml": compose("x")})

    message = refuse(tmp_path)

    assert "***" not in message
    assert follow_commands(message) == [["a", "b", "c"], ["x"]]
    assert clean(f"{tmp_path / password}: {password} is refused") == f"{tmp_path / password}: *** is refused"
    assert password not in clean(f"default_pass = {password}/compose.yaml")


SPARE = {"spare": {"image": IMAGE, "hostname": "spare"}}
TWO_PEERS = "".join(PEERS.splitlines(keepends=True)[:2])
JOIN_A = ["sh", "-c", "rabbitmq-server -detached; rabbitmqctl join_cluster rabbit@a"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "project",
    [
        compose("ab", SPARE, ports=["5672"]),
        compose("ab", {"spare": {"image": "rabbitmq:4.1"}}),
        compose("ab", SPARE, volumes=["/var/lib/rabbitmq"]),
        compose("ab", SPARE, volumes=CONF),
        compose("ab", {**SPARE, "lb": LB}),
        compose("b", {**SPARE, "a": {"image": IMAGE}}, command=JOIN_A),
    ],
    ids=["ports", "image", "volume", "discovery", "proxy", "script"],
)
def test_role_of_a_spare_container_is_asked(tmp_path, project):
    message = refuse(
        write(tmp_path, {"compose.yaml": project, "rabbitmq.conf": TWO_PEERS, "lb.cfg": backend("a", "b")})
    )

    assert message.startswith("role of spare:")
    assert {broker.service for broker in follow_key(tmp_path, message, "roles").topology.brokers} == {"a", "b"}
    (tmp_path / "rmqha.yaml").write_text("roles: {spare: broker}")
    assert "spare" in plan(tmp_path)


@pytest.mark.parametrize(
    "project",
    [
        compose("bc", {"a": {"image": IMAGE, "ports": ["5672"]}}),
        compose("ab", {"c": {"image": IMAGE}, "lb": LB}, ports=["15672"]),
        compose("bc", {"a": {"image": IMAGE}}, command=[word.replace("@a", "@$$SEED") for word in JOIN_A]),
    ],
    ids=["only one is published", "the proxy names it", "the seed is unknown"],
)
def test_unequal_brokers_need_no_stated_role(tmp_path, project):
    write(tmp_path, {"compose.yaml": project, "lb.cfg": backend("a", "b", "c")})

    assert len(load_deployment(tmp_path).topology.brokers) == 3
