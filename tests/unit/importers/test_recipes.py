"""A script or a playbook gets the fixed recipe for its kind, which repeats nothing from the user's files."""

import pytest

from pytest_rmqha.base.text.advice import NewFile, advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import User, write_files

SINGLE_BROKER = "services: {bus: {image: 'rabbitmq:4.1-management'}}"
WRITE_SETTINGS = "- template: {src: rabbitmq.conf.j2, dest: /etc/rabbitmq/rabbitmq.conf}\n"
TASKS = "roles/rabbitmq/tasks/main.yml"
ANSIBLE_PROJECT = {
    "site.yml": "- {hosts: mq, roles: [rabbitmq]}",
    "roles/rabbitmq/defaults/main.yml": "strategy: pause_minority",
    "roles/rabbitmq/templates/rabbitmq.conf.j2": "cluster_partition_handling = {{ strategy }}",
    TASKS: WRITE_SETTINGS,
}
JOIN = "docker exec mq2 rabbitmqctl join_cluster rabbit@mq1\n"
LOOP_SCRIPT = """\
image=rabbitmq:4.1-management
for n in $(seq 1 2); do
  docker run -d --name mq$n -h mq$n -e LDAP_BIND_PW=violet7 \\
    -v "$(pwd)/rabbitmq.conf":/etc/rabbitmq/rabbitmq.conf $image
done
"""
MAKEFILE = """\
TAG ?= 4.1
up: mq1 mq2
\tdocker run -d --name edge -v $(PWD)/edge.cfg:/usr/local/etc/haproxy/haproxy.cfg haproxy:3.0
mq%:
\t@docker run -d --name $@ -h mq$* rabbitmq:$(TAG)
"""
TUTORIAL = """\
$ docker run -d --name mq1 -h mq1 rabbitmq:4.1-management
$ docker run -d --name mq1 -h mq1 -e RABBITMQ_ERLANG_COOKIE=violet7 rabbitmq:4.1-management
$ docker run -d --name mq2 -h mq2 -e RABBITMQ_ERLANG_COOKIE=violet7 rabbitmq:4.1-management
"""
HAPROXY = "listen amqp\n  bind :5672\n  server mq1 mq1:5672 check\n  server mq2 mq2:5672 check\n"


def refuse(folder, files):
    """Return the error with which these files are refused."""
    write_files(folder, files)
    with pytest.raises(UserInputError) as refusal:
        load_deployment(folder)
    return refusal.value


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({TASKS: f"- set_fact: {{strategy: ignore}}\n{WRITE_SETTINGS}"}, id="fact"),
        pytest.param({TASKS: f"- include_vars: Debian.yml\n{WRITE_SETTINGS}"}, id="included-variables"),
        pytest.param({TASKS: WRITE_SETTINGS.replace("src: rabbitmq", "src: missing")}, id="missing-template"),
        pytest.param({"site.yml": "- {hosts: mq, roles: [rabbitmq], vars: {admin_pw: violet7}}"}, id="password"),
        pytest.param({"hosts": "127.0.0.1 localhost\n198.18.0.1 mq1\n"}, id="hosts-file"),
    ],
)
def test_recipe_for_ansible_does_not_depend_on_the_project(tmp_path, changes):
    plain_error = refuse(tmp_path, ANSIBLE_PROJECT)

    error = refuse(tmp_path, changes)

    assert str(error) == str(plain_error)
    assert "rmqha collect --inventory" in str(error.advice[0])
    assert "ansible-playbook" in str(error.advice[1])
    assert "Use -e for the variables that your plays" in str(error)


def test_playbook_of_the_recipe_is_not_taken_for_one_of_the_user(tmp_path):
    first_error = refuse(tmp_path, ANSIBLE_PROJECT)
    playbook, _ = first_error.advice[1].steps

    assert str(refuse(tmp_path, {playbook.file: playbook.text})) == str(first_error)


@pytest.mark.parametrize(
    "task",
    [
        "- template: src=bus.j2 dest=/etc/rabbitmq/rabbitmq.config",
        "- ansible.builtin.copy:\n    content: heartbeat = 5\n    dest: /etc/rabbitmq/conf.d/10-bus.conf",
        "- template: {src: edge.j2, dest: '{{ folder }}/haproxy.cfg'}",
    ],
)
def test_task_that_writes_the_settings_is_named(tmp_path, task):
    error = refuse(tmp_path, {"compose.yaml": SINGLE_BROKER, TASKS: task})

    assert f"files that Ansible puts on the servers ({TASKS})" in error.got


@pytest.mark.parametrize(
    "files",
    [
        pytest.param({TASKS: "- copy: {src: ca.pem, dest: /etc/rabbitmq/ssl/ca.pem}"}, id="certificate"),
        pytest.param({TASKS: f"# {WRITE_SETTINGS}"}, id="comment"),
        pytest.param({"roles/web/templates/keepalived.conf.j2": ""}, id="keepalived"),
        pytest.param({"README.md": "docker run -d rabbitmq:4.1"}, id="single-container"),
    ],
)
def test_files_that_describe_no_cluster_do_not_prevent_a_plan(tmp_path, files):
    write_files(tmp_path, {"compose.yaml": SINGLE_BROKER, **files})

    assert [broker.service for broker in load_deployment(tmp_path).topology.brokers] == ["bus"]


def describe_brokers(*, variables="", mounts=""):
    """Return what the user writes into the outline for each of two brokers."""
    common = {"IMAGE": "rabbitmq:4.1-management", "VARIABLES": variables, "MOUNTS": mounts}
    return [{"HOSTNAME": name, "NAME": name, **common} for name in ("mq1", "mq2")]


PROXY = {
    "HOSTNAME": "edge",
    "NAME": "edge",
    "IMAGE": "haproxy:3.0",
    "VARIABLES": "",
    "MOUNTS": "./edge.cfg:/usr/local/etc/haproxy/haproxy.cfg",
}


def fill_in_outline(outline, containers):
    heading, _, service_outline = outline.partition("\n")
    services = []
    for container in containers:
        service = service_outline
        for word, value in container.items():
            service = service.replace(word, value)
        services.append(service)
    return "\n".join([heading, *services])


@pytest.mark.parametrize(
    ("files", "containers"),
    [
        pytest.param(
            {"up.sh": LOOP_SCRIPT + JOIN, "rabbitmq.conf": "cluster_partition_handling = autoheal\n"},
            describe_brokers(mounts="./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"),
            id="script",
        ),
        pytest.param(
            {"Makefile": f"{MAKEFILE}\t{JOIN}", "edge.cfg": HAPROXY}, [*describe_brokers(), PROXY], id="makefile"
        ),
        pytest.param(
            {"README.md": TUTORIAL + JOIN}, describe_brokers(variables="RABBITMQ_ERLANG_COOKIE=violet7"), id="readme"
        ),
    ],
)
def test_compose_outline_for_docker_run_leads_to_a_plan(tmp_path, monkeypatch, files, containers):
    monkeypatch.chdir(tmp_path)
    error = refuse(tmp_path, files)
    assert "violet7" not in str(error)
    assert "One more problem" not in str(error)
    outline, verify = error.advice[0].steps
    user = User(tmp_path, monkeypatch)

    user.follow(advise(NewFile(outline.file, fill_in_outline(outline.text, containers)), verify))

    deployment = user.plan()
    assert [member.service for member in deployment.topology.members] == [service["NAME"] for service in containers]
    assert not [text for text in deployment.assumptions if "NOT TESTED" in text]


@pytest.mark.parametrize(
    "line", ["", "cp /vagrant/settings /etc/rabbitmq/", "apt-get install -y haproxy", "# docker run rabbitmq"]
)
def test_script_that_installs_the_brokers_gets_only_the_advice_to_collect(tmp_path, line):
    script = f"apt-get install -y rabbitmq-server\n{line}\nrabbitmqctl join_cluster rabbit@mq1\n"

    [advice] = refuse(tmp_path, {"node.sh": script}).advice

    assert "rmqha collect HOST..." in str(advice)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("install.sh", "helm install bus bitnami/rabbitmq --set ldap.bindpw=violet7 --values missing.yaml"),
        ("install.sh", "helm upgrade --install bus \\\n  oci://registry.invalid/charts/rabbitmq"),
        ("install.sh", 'CHART="bitnami/rabbitmq"\nsudo helm install bus "$CHART"'),
        ("install.sh", 'REPOSITORY=bitnami\nhelm install bus "${REPOSITORY}/rabbitmq"'),
        ("Makefile", "CHART ?= stable/rabbitmq-ha\ninstall:\n\t@helm install bus $(CHART)"),
        ("README.md", "$ helm install bus bitnami/rabbitmq"),
    ],
)
def test_command_that_installs_a_public_chart_gets_the_recipe_for_helm(tmp_path, name, text):
    message = str(refuse(tmp_path, {name: text}))

    assert f"got a command that installs a public Helm chart ({name})" in message
    assert "helm template rabbitmq CHART OPTIONS >" in message


@pytest.mark.parametrize(
    "text",
    [
        "# helm install bus bitnami/rabbitmq",
        "helm install operator bitnami/rabbitmq-cluster-operator",
        "helm install db bitnami/postgresql\ndocker pull bitnami/rabbitmq",
        "IMAGE=bitnami/rabbitmq\nhelm install db bitnami/postgresql",
        "helm install bus charts/rabbitmq",
    ],
)
def test_other_helm_command_is_not_taken_for_a_public_chart(tmp_path, text):
    error = refuse(tmp_path, {"install.sh": text, "charts/rabbitmq/notes.txt": ""})

    assert error.got.startswith("nothing recognisable")


def test_each_script_that_installs_a_public_chart_is_named(tmp_path):
    scripts = {f"{name}.sh": f"helm install bus bitnami/rabbitmq -f {name}.yaml" for name in ("live", "test")}

    [advice] = refuse(tmp_path, scripts).advice

    assert advice.when.startswith("to test the release in live.sh, test.sh")


def test_choice_among_single_brokers_says_how_to_test_their_cluster(tmp_path):
    error = refuse(tmp_path, {"compose-first.yml": SINGLE_BROKER, "compose-other.yml": SINGLE_BROKER})

    assert "write a Compose file with a service for each server" in str(error)


@pytest.mark.parametrize(("variables", "is_announced"), [("{RABBITMQ_NODENAME: $$NODE}", True), ("{}", False)])
def test_problem_that_remains_after_the_advice_is_announced(tmp_path, variables, is_announced):
    service = f"{{image: 'rabbitmq:4.1-management', deploy: {{mode: global}}, environment: {variables}}}"

    message = str(refuse(tmp_path, {"compose.yaml": f"services: {{bus: {service}}}"}))

    assert ("One more problem remains after these steps: node name" in message) is is_announced
    assert "rmqha-advice-" not in message
