"""The plan states what the hosts, containers and pods of a deployment show, and claims nothing about unread files."""

import json
from datetime import date
from pathlib import Path

import pytest

from pytest_rmqha.agreement.baseline import build_baseline
from pytest_rmqha.agreement.harms import check_harms, list_conditions, select_harms
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.short_paths import shorten_path
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.known_failures import FailureKey, KnownFailure
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plan.output.outlook import format_unread
from pytest_rmqha.report.locales.translator import CHINESE
from pytest_rmqha.results.known.defects import Defects
from pytest_rmqha.results.known.entries import Entries, Standing
from pytest_rmqha.rules.capacity.judging import describe_limits
from pytest_rmqha.rules.capacity.stack import read_client_limits
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.deployment_examples import DATA_VOLUME, HOSTNAME, compose_project, stateful_set
from pytest_rmqha.rules.engine.examples import LOAD_DEFINITIONS, haproxy_cfg, rabbitmq_conf
from pytest_rmqha.rules.engine.rule import Certainty
from pytest_rmqha.rules.engine.stack_check import match_configuration
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.rabbitmq.known_losses import FAULTY_RELEASE
from tests.mutation.shapes import SHAPES

RULES = [rule for rule in ALL_RULES if rule.program == "deployment"]
DEFECT = {"defect"}
RISK = {"risk"}
NOTHING = set()
OFFICIAL = "rabbitmq:3.13-management"
BITNAMI = "bitnami/rabbitmq:3.13"
PRIVATE = "acme/rabbitmq:3.13"
BITNAMI_NAME = "environment: {RABBITMQ_NODE_NAME: rabbit@SERVICE}"
SETTINGS = "volumes: [./etc:/etc/rabbitmq]"
MIRROR = """rabbitmqctl set_policy ha . '{"ha-mode": "all"}'"""


def load(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return Configuration.of_deployment(load_deployment(folder))


def find(folder, files, rule_id, series="3.13"):
    return [finding for finding in list_findings(load(folder, files), Series(series)) if finding.rule == rule_id]


def find_kinds(folder, files, name, series="3.13"):
    return {finding.kind for finding in find(folder, files, f"deployment.{name}", series)}


def project_with_image(image, *keys):
    return {"compose.yaml": compose_project(*keys)["compose.yaml"].replace(OFFICIAL, image)}


def definitions(**sections):
    return {"etc/rabbitmq.conf": LOAD_DEFINITIONS, "etc/definitions.json": json.dumps(sections)}


@pytest.mark.slow
@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.id)
def test_rule_reports_its_example_only_before_the_correction(rule, tmp_path):
    example = rule.example

    finding, *_ = find(tmp_path / "before", example.before, rule.id, example.series)

    assert finding.kind == ("defect" if rule.can_claim(Certainty.DEFECT) else "risk")
    assert Path(finding.file).is_file() and finding.line and finding.subject
    assert clean(finding.text) == finding.text
    later_series = "4.1" if rule.id == FAULTY_RELEASE else example.series  # its correction is an upgrade
    assert find(tmp_path / "after", example.after, rule.id, later_series) == []


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.id)
def test_sound_shape_has_no_defect_of_the_deployment(shape, tmp_path):
    findings = list_findings(load(shape.write(tmp_path), {}), Series(shape.series))

    assert {finding.rule for finding in findings if finding.kind == "defect"}.isdisjoint(rule.id for rule in RULES)


@pytest.mark.parametrize(
    ("image", "keys", "kinds"),
    [
        (OFFICIAL, ["volumes: [/var/lib/rabbitmq]"], DEFECT),
        (OFFICIAL, ["tmpfs: [/var/lib/rabbitmq/mnesia]", DATA_VOLUME], DEFECT),
        (OFFICIAL, ["volumes: [./SERVICE:/data]"], DEFECT),
        (OFFICIAL, ["volumes: [./SERVICE:/var/lib]"], DEFECT),
        (OFFICIAL, ["volumes: [./SERVICE:/var/lib/rabbitmq/mnesia/]"], NOTHING),
        (OFFICIAL, ["volumes: [./SERVICE:/data]", "environment: {RABBITMQ_MNESIA_BASE: /data}"], NOTHING),
        (BITNAMI, [BITNAMI_NAME, DATA_VOLUME], DEFECT),
        (BITNAMI, [BITNAMI_NAME, "volumes: [./SERVICE:/bitnami]"], NOTHING),
        (PRIVATE, ["volumes: [./SERVICE:/data]"], RISK),
        (PRIVATE, [], DEFECT),
    ],
)
def test_data_is_kept_only_in_a_lasting_mount_at_the_images_path(tmp_path, image, keys, kinds):
    assert find_kinds(tmp_path, project_with_image(image, *keys), "data-not-kept") == kinds


@pytest.mark.parametrize(
    ("key", "kinds"),
    [
        ("container_name: SERVICE", DEFECT),
        ("environment: {RABBITMQ_NODENAME: SERVICE}", DEFECT),
        ("environment: {RABBITMQ_NODENAME: rabbit@SERVICE}", NOTHING),
    ],
)
def test_node_name_lasts_only_if_it_states_its_host(tmp_path, key, kinds):
    assert find_kinds(tmp_path, compose_project(key), "changing-node-name") == kinds


@pytest.mark.parametrize(
    ("files", "series", "kinds"),
    [
        ({"setup.sh": MIRROR}, "3.13", NOTHING),
        ({"setup.sh": MIRROR}, "4.2", RISK),
        ({"setup.sh": f"# {MIRROR}"}, "3.13", RISK),
        ({"setup.sh": MIRROR.replace('"all"', '"exactly", "ha-params": 1')}, "3.13", RISK),
        ({"README.md": MIRROR}, "3.13", RISK),
        ({"etc/rabbitmq.conf": "default_queue_type = quorum"}, "4.2", NOTHING),
        ({"etc/rabbitmq.conf": "default_queue_type = classic"}, "4.2", RISK),
        (definitions(vhosts=[{"name": "/", "metadata": {"default_queue_type": "quorum"}}]), "4.2", NOTHING),
        (definitions(policies=[{"name": "ha", "definition": {"ha-mode": "all"}}]), "3.13", NOTHING),
        (definitions(policies=[{"name": "ha", "definition": {"ha-mode": "all"}}]), "4.2", RISK),
        (definitions(queues=[{"name": "orders", "vhost": "/"}]), "4.2", NOTHING),
    ],
)
def test_missing_replication_heeds_scripts_defaults_and_the_series(tmp_path, files, series, kinds):
    assert find_kinds(tmp_path, compose_project(SETTINGS) | files, "no-replication", series) == kinds


def test_two_brokers_are_only_a_risk_if_a_skipped_script_may_mirror(tmp_path):
    files = compose_project(brokers=["rmq1", "rmq2"]) | {"setup.sh": MIRROR}

    assert find_kinds(tmp_path, files, "too-few-brokers") == RISK
    assert find_kinds(tmp_path, files, "too-few-brokers", "4.3") == DEFECT


@pytest.mark.parametrize(("volume", "kinds"), [("", DEFECT), (", SERVICE:/var/lib/rabbitmq", RISK)])
def test_brokers_without_a_cookie_cannot_join(tmp_path, volume, kinds):
    files = compose_project(f"volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf{volume}]")
    files |= rabbitmq_conf("cluster_formation.classic_config.nodes.1 = rabbit@rmq1")

    assert find_kinds(tmp_path, files, "different-cookies") == kinds


@pytest.mark.parametrize(
    ("files", "unread"),
    [
        (project_with_image(PRIVATE), f"the image {PRIVATE}"),
        (compose_project("volumes: [settings:/etc/rabbitmq]"), "the volume at /etc/rabbitmq"),
        (compose_project("command: sh -c 'cp /a /etc/rabbitmq/; rabbitmq-server'"), "writes to /etc/rabbitmq"),
    ],
)
def test_missing_setting_is_only_a_risk_if_something_was_not_read(tmp_path, files, unread):
    (proven,) = find(tmp_path / "read", compose_project(), "rabbitmq.partition-strategy")
    (doubted,) = find(tmp_path / "unread", files, "rabbitmq.partition-strategy")

    assert (proven.kind, doubted.kind, doubted.promise) == ("defect", "risk", "")
    assert proven.place.endswith("compose.yaml:2")
    assert f"{unread}, which was not read" in doubted.depends_on
    assert doubted.depends_on in str(doubted)
    assert unread in format_unread(load(tmp_path / "unread", {}))[0]
    assert format_unread(load(tmp_path / "read", {})) == []


@pytest.mark.parametrize(
    "script",
    [
        "cat > /etc/rabbitmq/rabbitmq.conf <<END\ncluster_partition_handling = pause_minority\nEND",
        "cp /config/site /etc/rabbitmq/conf.d/site.conf",
        "echo cluster_partition_handling = pause_minority >> /etc/rabbitmq/rabbitmq.conf",
        "echo $$SETTINGS >> /etc/rabbitmq/rabbitmq.conf",
    ],
)
def test_no_setting_is_called_missing_from_a_file_that_a_script_writes(tmp_path, script):
    command = json.dumps(["sh", "-c", f"{script}\nexec rabbitmq-server"])

    assert find(tmp_path, compose_project(f"entrypoint: {command}"), "rabbitmq.partition-strategy") == []
    assert "has not read the configuration that a script writes" in format_unread(load(tmp_path, {}))[0]


def test_script_that_appends_another_setting_leaves_the_risk(tmp_path):
    command = json.dumps(["sh", "-c", "echo 'log.console = true' >> /etc/rabbitmq/rabbitmq.conf; rabbitmq-server"])

    [finding] = find(tmp_path, compose_project(f"entrypoint: {command}"), "rabbitmq.partition-strategy")

    assert finding.kind == "risk"


def test_known_defect_is_not_repaired_by_a_script_that_was_not_read(tmp_path):
    command = json.dumps(["sh", "-c", "cp /config/site /etc/rabbitmq/conf.d/site.conf; rabbitmq-server"])
    files = load(tmp_path, compose_project(f"entrypoint: {command}"))
    key = FailureKey(rule="rabbitmq.partition-strategy", subject="brokers")
    entry = KnownFailure(key=key, owner="ops", reason="planned", expires="2030-01-01")
    series = Series("3.13")

    baseline = build_baseline(files, series, list_findings(files, series), AgreementTerms(), date(2027, 1, 1))

    assert Defects(baseline, Entries(baseline)).judge_unused(entry) is Standing.UNCHECKED


def test_gaps_that_a_copy_hides_fail_the_run_or_are_conditions_in_both_languages(tmp_path):
    files = load(tmp_path, compose_project())
    findings = list_findings(files, Series("4.2"))

    verdicts = check_harms(select_harms(findings, AgreementTerms(), date.min), files)
    (condition,) = list_conditions(findings, files, AgreementTerms(), date.min)

    subjects = {verdict.defect: verdict.subjects.failed for verdict in verdicts}
    assert subjects["deployment.data-not-kept"] == subjects["deployment.changing-node-name"] == ("rmq1", "rmq2", "rmq3")
    assert condition.text == "Queues are not replicated by default"
    assert CHINESE.note(condition.text) != condition.text


def test_stale_server_name_is_said_to_break_the_real_proxy(tmp_path):
    project = compose_project(HOSTNAME, proxies=["lb"])
    known_servers = ["server a rmq1:5672", "server b rmq2:5672"]

    with pytest.raises(UserInputError, match=r"real proxy cannot reach these servers either: write rmq3 in"):
        load(tmp_path, project | haproxy_cfg(*known_servers, server="server c old:5672"))
    assert len(load(tmp_path, project | haproxy_cfg(*known_servers, server="server c rmq3:5672")).brokers) == 3


def test_folder_that_is_named_like_a_secret_can_be_followed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    files = load(tmp_path / "burrow-7", compose_project("environment: {RABBITMQ_ERLANG_COOKIE: burrow-7}"))

    assert clean(f"{shorten_path(files.own)} has burrow-7") == "./burrow-7 has ***"


def test_client_limit_names_its_file_relative_to_the_folder(tmp_path):
    files = load(tmp_path, compose_project(proxies=["lb"]) | haproxy_cfg("maxconn 50"))

    assert "set by haproxy.cfg:3 " in describe_limits(read_client_limits(files))


@pytest.mark.parametrize(
    ("commands", "kinds"),
    [
        ("rabbitmqctl stop_app && rabbitmqctl -n rabbit@SERVICE reset", DEFECT),
        ("test -f /joined || rabbitmqctl reset", NOTHING),
        ("rm -rf /var/lib/rabbitmq/mnesia/old.pid", NOTHING),
    ],
)
def test_only_an_unconditional_erasure_in_the_command_is_a_defect(tmp_path, commands, kinds):
    files = compose_project(f"command: sh -c 'rabbitmq-server & {commands}; wait'")

    assert find_kinds(tmp_path, files, "data-erased-at-start") == kinds


@pytest.mark.parametrize(("pattern", "kinds"), [("^ha-", RISK), ("^", NOTHING), ("^(?!amq)", NOTHING)])
def test_policy_for_a_prefix_is_a_risk_while_no_queue_is_declared(tmp_path, pattern, kinds):
    policy = {"name": "ha", "vhost": "/", "pattern": pattern, "definition": {"ha-mode": "all"}}

    assert find_kinds(tmp_path, compose_project(SETTINGS) | definitions(policies=[policy]), "narrow-mirroring") == kinds


@pytest.mark.parametrize(("command", "is_reported"), [("sh /join.sh", True), ("rabbitmq-server", False)])
def test_reset_counts_only_in_a_script_that_the_service_starts(tmp_path, command, is_reported):
    project = compose_project("volumes: [./join.sh:/join.sh]", f"command: {command}")
    files = load(tmp_path, project | {"join.sh": "rabbitmq-server &\nrabbitmqctl reset\nwait\n"})
    rules = [rule for rule in ALL_RULES if rule.id == "rabbitmq.reset-at-start"]

    assert bool(match_configuration(rules, files, Series("3.13"))) == is_reported


@pytest.mark.parametrize(
    ("image", "command", "line", "kinds"),
    [
        (OFFICIAL, "/join.sh", "rabbitmqctl reset || true", DEFECT),
        (OFFICIAL, "/join.sh", "echo joining; rabbitmqctl reset", DEFECT),
        (OFFICIAL, "/join.sh", "echo 'if this fails, try rabbitmqctl reset' >&2", NOTHING),
        (OFFICIAL, "/join.sh", "rabbitmqctl join_cluster rabbit@rmq1 || rabbitmqctl reset", RISK),
        (OFFICIAL, "test -f /joined || /join.sh", "rabbitmqctl reset", NOTHING),
        (PRIVATE, "/start", "rabbitmqctl reset", RISK),
    ],
)
def test_reset_is_a_defect_only_if_every_start_reaches_it(tmp_path, image, command, line, kinds):
    start = f"command: sh -c 'rabbitmq-server & {command}; wait'"
    files = project_with_image(image, "volumes: [./join.sh:/join.sh]", start) | {"join.sh": f"#!/bin/sh\n{line}\n"}

    assert {finding.kind for finding in find(tmp_path, files, "rabbitmq.reset-at-start")} == kinds


@pytest.mark.parametrize(("command", "kinds"), [("touch", DEFECT), ("echo >", DEFECT), ("rm -f", NOTHING)])
def test_boot_is_forced_only_by_creating_the_marker(tmp_path, command, kinds):
    files = compose_project(SETTINGS) | {"etc/rabbitmq-env.conf": f"{command} /data/force_load\n"}

    assert {finding.kind for finding in find(tmp_path, files, "rabbitmq.force-boot")} == kinds


PAIR_WITH_QUORUM_QUEUE = compose_project(SETTINGS, brokers=["rmq1", "rmq2"]) | definitions(
    policies=[{"name": "ha", "vhost": "/", "pattern": ".", "definition": {"ha-mode": "all"}}],
    queues=[{"name": "cache", "vhost": "/", "arguments": {"x-queue-type": "quorum"}}],
)


@pytest.mark.parametrize(
    ("files", "name", "promise"),
    [
        (compose_project(proxies=["lb"]) | haproxy_cfg(), "single-proxy", "G13"),
        (compose_project(brokers=["rmq1", "rmq2"]), "too-few-brokers", "G14"),
        (PAIR_WITH_QUORUM_QUEUE, "too-few-brokers", ""),  # an agreement may list the queue as lossy
    ],
)
def test_missing_redundancy_names_its_promise(tmp_path, files, name, promise):
    (finding,) = find(tmp_path, files, f"deployment.{name}")

    assert (finding.kind, finding.promise) == ("defect", promise)


def built_project(*steps):
    project = compose_project()["compose.yaml"].replace(f"image: {OFFICIAL}", "build: .")
    return {"compose.yaml": project, "Dockerfile": "\n".join([f"FROM {OFFICIAL}", *steps])}


@pytest.mark.parametrize(
    ("step", "kinds"),
    [
        ("COPY start.sh /", RISK),
        ("COPY --chmod=555 start.sh /", NOTHING),
        ("COPY start.sh /\nRUN chmod +x /start.sh", NOTHING),
    ],
)
def test_built_script_is_executable_only_after_chmod(tmp_path, step, kinds):
    files = built_project(step, 'ENTRYPOINT ["/start.sh"]') | {"start.sh": "#!/bin/sh\nexec rabbitmq-server\n"}

    assert find_kinds(tmp_path, files, "script-not-executable") == kinds


@pytest.mark.parametrize(("series", "lacks_mnesia"), [("4.2", False), ("4.3", True)])
def test_built_in_delay_plugin_needs_mnesia(tmp_path, series, lacks_mnesia):
    files = built_project("RUN rabbitmq-plugins enable --offline rabbitmq_mqtt rabbitmq_delayed_message_exchange")

    (finding,) = find(tmp_path, files, "deployment.delayed-messages", series)

    assert ("Mnesia" in finding.text) is lacks_mnesia


@pytest.mark.parametrize(("name", "app"), [("web", "web"), ("{{ name }}", "rmq")])
def test_service_of_other_pods_or_of_a_template_is_not_misnamed(tmp_path, name, app):
    spec = json.dumps({"clusterIP": "None", "selector": {"app": app}})
    service = f"apiVersion: v1\nkind: Service\nmetadata:\n  name: {name}\nspec: {spec}\n"

    assert find_kinds(tmp_path, stateful_set() | {"service.yaml": service}, "misnamed-service") == NOTHING


@pytest.mark.parametrize(
    ("image", "setting", "kind"),
    [(OFFICIAL, "", "defect"), (PRIVATE, "", "risk"), (PRIVATE, "heartbeat = 60", "defect")],
)
def test_idle_timeout_is_a_defect_only_if_the_heartbeat_is_known(tmp_path, image, setting, kind):
    project = compose_project(SETTINGS, proxies=["lb"])["compose.yaml"].replace(OFFICIAL, image)
    files = {"compose.yaml": project, "etc/rabbitmq.conf": setting} | haproxy_cfg("timeout client 30s")

    (finding,) = find(tmp_path, files, "haproxy.short-idle-timeout")

    assert finding.kind == kind


WATERMARK = "environment: {RABBITMQ_VM_MEMORY_HIGH_WATERMARK: '0.6'}"


def watermark_build(*instructions):
    return project_with_image("our-mq", "build: .", WATERMARK) | {"Dockerfile": "\n".join(instructions)}


@pytest.mark.parametrize(
    ("files", "kinds"),
    [
        (compose_project(WATERMARK), DEFECT),
        (compose_project(WATERMARK, "command: sh -c 'sleep 5; rabbitmq-server'"), DEFECT),
        (compose_project("env_file: mq.env") | {"mq.env": "RABBITMQ_DEFAULT_PASS_FILE=/run/secrets/mq\n"}, DEFECT),
        (watermark_build(f"FROM {OFFICIAL}"), DEFECT),
        (project_with_image(PRIVATE, WATERMARK), RISK),
        (compose_project(WATERMARK, "entrypoint: sh -c 'sleep 5; docker-entrypoint.sh rabbitmq-server'"), RISK),
        (compose_project(WATERMARK, "volumes: [./a.sh:/usr/local/bin/docker-entrypoint.sh]") | {"a.sh": ""}, RISK),
        (compose_project(WATERMARK, "entrypoint: rabbitmq-server"), NOTHING),
        (watermark_build(f"FROM {OFFICIAL}", 'ENTRYPOINT ["rabbitmq-server"]'), NOTHING),
        (watermark_build("FROM debian:12", "RUN apt-get install rabbitmq-server", "CMD rabbitmq-server"), NOTHING),
        (compose_project("environment: {RABBITMQ_SSL_VERIFY: '', RABBITMQ_SSL_PORT: 5671}"), NOTHING),
        (project_with_image(BITNAMI, BITNAMI_NAME.replace("}", ", RABBITMQ_VM_MEMORY_HIGH_WATERMARK: 60%}")), NOTHING),
        (project_with_image(BITNAMI, BITNAMI_NAME.replace("}", ", RABBITMQ_SSL_FAIL_IF_NO_PEER_CERT: no}")), NOTHING),
    ],
)
def test_removed_variable_is_a_defect_only_with_the_official_entrypoint(tmp_path, files, kinds):
    assert find_kinds(tmp_path, files, "removed-variable") == kinds


def test_removed_variable_is_sound_with_an_image_that_still_reads_it(tmp_path):
    files = project_with_image("rabbitmq:3.8-management", WATERMARK)

    assert find_kinds(tmp_path, files, "removed-variable", series="3.8") == NOTHING


def test_volume_that_is_borrowed_through_another_service_keeps_the_data(tmp_path):
    files = compose_project("volumes_from: [middle]", brokers=["rmq1"])
    files["compose.yaml"] += "  middle: {image: busybox, volumes_from: [store, rmq1]}\n"
    files["compose.yaml"] += "  store: {image: busybox, volumes: [data:/var/lib/rabbitmq]}\n"
    files["rmqha.yaml"] = "roles: {store: ignore}\n"

    assert find_kinds(tmp_path, files, "data-not-kept") == NOTHING
