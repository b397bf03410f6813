"""What a copy and its clients get for production settings, and when the control stops a run."""

from __future__ import annotations

import ssl
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.backends.clients.management import NoAnswer, Rejected
from pytest_rmqha.backends.containers.members import adaptation, member_files
from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.backends.containers.startup import control
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.client.amqp import tls
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import NoVerdict, StackNotUp, ToolFailed, UnsupportedSetting
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.loader import load_deployment
from tests.support.compositions import ENGINE, IMAGES
from tests.support.inputs.configurations import make_configuration
from tests.support.inputs.production_settings import DNS, MQ1, MQ2, TLS, TOPOLOGY, make_members
from tests.support.member_files import make_config_file

AUTHORISATION = "auth_backends.1.authz = ldap\n"


class Engine(dict):
    def put(self, service, files):
        self.update({(service, file.path): file.content for file in files})

    def holds(self, service, path):
        return (service, path) in self

    def read(self, service, path):
        if not self.holds(service, path):
            raise ToolFailed("not a file")
        return self[service, path]


class Wire:
    """A load client that the brokers at ``refusing`` turn away."""

    def __init__(self, refusing=()):
        self.refusing, self.host, self.fetched = refusing, "", []
        self.error = ToolFailed("access to vhost refused")

    def ask(self, verb, **arguments):
        if verb == "open":
            self.host = arguments["host"]
        if verb == "declare" and self.host in self.refusing:
            raise self.error
        if verb == "get":
            self.fetched.append((self.host, arguments["queue"]))
        return {"found": 1, "streams": {"p": {"confirmed": 1, "delivered": 0}}}


class Broker:
    def __init__(self, spec, api):
        self.service = spec.service
        self.address = spec.address
        self.api = api
        self.log = f"[error] {control.LOG_PROBE}"
        self.answer = "ok"

    def __str__(self):
        return self.service

    def evaluate(self, _):
        return self.answer

    def read_whole_log(self):
        return self.log


def make_stack(rabbitmq="", refusing=(), files=None):
    configuration = make_configuration(TOPOLOGY, files or make_members(rabbitmq))
    api = MagicMock(queue=lambda _, name: {"type": name}, get=lambda *_: ["/", "orders"])
    return MagicMock(
        configuration=configuration,
        tested=SimpleNamespace(configuration=configuration),
        topology=TOPOLOGY,
        config_files=configuration.members,
        services=configuration.services,
        nodes=[Broker(spec, api) for spec in TOPOLOGY.brokers],
        images={"broker": "broker:1"},
        engine=Engine(),
        wire=Wire(refusing),
        timeline=Timeline(),
        changes_release=False,
        api=api,
    )


def shake_hands(server):
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    client, accepted = tls.create_unverified_context().wrap_bio(back, there), server.wrap_bio(there, back, True)
    for side in (client, accepted) * 3:
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    return accepted.getpeercert()["subject"]


def test_copy_trusts_the_clients_certificate_and_keeps_its_own_cas(tmp_path, monkeypatch):
    monkeypatch.setattr(tls, "_presented", [tmp_path / "none"])
    files = make_members(TLS)
    files["mq1"].append(ConfigFile("ca.pem", tmp_path, "/ca.pem", b"# their CAs", 0o644))
    stack = make_stack(files=files)
    stack.engine.update({("mq1", file.target): file.content for file in files["mq1"]})

    for _ in range(2):
        adaptation.equip_clients(stack)
        adaptation.adapt_member(stack, "mq1")

    trusted = stack.engine["mq1", "/ca.pem"]
    assert trusted.startswith(b"# their CAs\n") and trusted.count(b"BEGIN") == 1
    assert member_files.find_changed_files(stack, "mq1") == []
    (tmp_path / "client.pem").write_bytes(stack.engine["rmqha-client", tls.CERTIFICATE_FILE])
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.verify_mode = ssl.CERT_REQUIRED
    server.load_cert_chain(tmp_path / "client.pem")
    server.load_verify_locations(cadata=trusted.decode())
    assert shake_hands(server) == ((("commonName", "rmqha"),),)
    tls.present_certificate(None)
    with pytest.raises(ssl.SSLError):
        shake_hands(server)


def test_ca_file_that_cannot_be_extended_is_named():
    with pytest.raises(UnsupportedSetting, match=r"rabbitmq\.conf:2: ssl_options\.cacertfile"):
        adaptation.adapt_member(make_stack(TLS), "mq1")


def test_limit_is_raised_in_the_copy():
    stack = make_stack("vhost_max = 2\n")
    adaptation.adapt_member(stack, "mq1")
    assert stack.engine["mq1", adaptation.OVERRIDES_FILE].splitlines()[1:] == [b"vhost_max = 12"]


def test_only_the_balancers_host_answers_for_its_name_servers():
    files = make_members(haproxy=DNS.format("198.18.9.9:53") + " server a mq1.plant.test:5672\n")
    source = {"services": {name: {} for name in files}}
    hosts = Composition(ENGINE, make_configuration(TOPOLOGY, files), source, IMAGES, {}).hosts

    assert [hosts.find(name).replaced_nameservers for name in ("lb", "mq1")] == [(("198.18.9.9", 53),), ()]
    assert f"{MQ1} mq1 mq1.plant.test" in hosts.find("lb").hosts_file


def test_control_uses_each_queue_type_on_each_broker_and_leaves_nothing():
    stack = make_stack("vhost_max = 2\n")
    control.run_control(stack)

    assert stack.wire.fetched == [(host, kind) for host in (MQ1, MQ2) for kind in ("classic", "quorum")]
    assert not stack.timeline.events
    stack.api.delete_vhost.assert_called_once_with(control.VHOST)


def test_refused_queue_stops_the_run_with_the_reason_and_the_line():
    stack, refusal = make_stack("cluster_queue_limit = 9\n"), Rejected("PUT: 400", 400)
    refusal.reason = "queue limit is reached"
    stack.api.put_queue.side_effect = refusal
    with pytest.raises(UnsupportedSetting, match=r"classic queue for the run: queue limit is reached; see .*conf:1"):
        control.run_control(stack)


def test_one_silent_log_stops_the_run_with_its_level(monkeypatch):
    monkeypatch.setattr(control, "WITHIN", control.seconds(0))
    stack = make_stack("log.console.level = critical\n")
    stack.nodes[1].log = "Starting broker... completed with 3 plugins."
    with pytest.raises(UnsupportedSetting, match=r"logged on mq2 did not reach the console.*conf:1"):
        control.run_control(stack)


def test_debians_default_on_one_broker_stops_the_run():
    stack = make_stack()
    stack.images = {"broker": "rmqha/broker:4.3-0"}
    stack.nodes[0].answer = "false"
    stack.nodes[1].answer = "true"
    with pytest.raises(UnsupportedSetting, match="mq2 runs Debian's build and permits transient queues"):
        control.run_control(stack)


def test_queue_of_another_type_stops_the_run():
    stack = make_stack("default_queue_type = quorum\n")
    stack.api.queue = lambda *_: {"type": "quorum"}
    with pytest.raises(UnsupportedSetting, match=r"declared a classic queue and got a quorum queue; see .*conf:1"):
        control.run_control(stack)


def test_setting_that_blocks_clients_on_every_broker_stops_the_run():
    with pytest.raises(UnsupportedSetting, match=r"access to vhost refused.*conf:1"):
        control.run_control(make_stack(AUTHORISATION, refusing=(MQ1, MQ2)))


@pytest.mark.parametrize("refusing", [(MQ1, MQ2), (MQ2,)])
def test_frame_size_that_the_client_refuses_stops_the_run_at_its_line(refusing):
    stack = make_stack("channel_max = 64\nframe_max = 4096\n", refusing)
    stack.wire.error = ToolFailed("ValueError Min AMQP 0.9.1 Frame Size is 8192, but got 4096")

    with pytest.raises(UnsupportedSetting, match=r"but got 4096.*From RabbitMQ 4\.1") as stop:
        control.run_control(stack)

    assert [location.line for location in stop.value.locations] == [2]


@pytest.mark.parametrize(("rabbitmq", "lines"), [("heartbeat = 9\nchannel_max_per_node = 0\n", [2]), ("", [])])
def test_unknown_refusal_on_every_broker_stops_the_run_with_its_reason(rabbitmq, lines):
    with pytest.raises(UnsupportedSetting, match="access to vhost refused") as stop:
        control.run_control(make_stack(rabbitmq, refusing=(MQ1, MQ2)))

    assert [location.line for location in stop.value.locations] == lines


def test_time_out_is_explained_by_the_brokers_log():
    stack = make_stack("channel_max = 64\nmax_message_size = 16\n", refusing=(MQ1, MQ2))
    stack.wire.error = NoVerdict("timed out")
    for node in stack.nodes:
        node.log += (
            f"\nChannel error on connection <0.1.0> (vhost: '{control.VHOST}', user: 'load'), channel 1:\n"
            "operation basic.publish caused a channel exception precondition_failed: message size 256 is larger than 16"
        )

    with pytest.raises(UnsupportedSetting, match="message size 256 is larger") as stop:
        control.run_control(stack)

    assert [location.line for location in stop.value.locations] == [2]


def test_unexplained_time_out_is_left_to_the_scenarios():
    stack = make_stack("channel_max = 64\n", refusing=(MQ1, MQ2))
    stack.wire.error = NoVerdict("timed out")
    control.run_control(stack)
    assert "timed out" in stack.timeline.events[-1].text


def test_refusal_on_one_broker_is_left_to_the_scenarios():
    stack = make_stack(AUTHORISATION, refusing=(MQ2,))
    control.run_control(stack)
    assert "access to vhost refused" in stack.timeline.events[-1].text


def test_silent_broker_is_left_to_the_scenarios():
    stack = make_stack("vhost_max = 2\n")
    stack.api.put_vhost.side_effect = NoAnswer("timed out")
    control.run_control(stack)
    assert "timed out" in stack.timeline.events[-1].text


def test_raised_limit_does_not_hide_that_the_users_vhosts_exceed_it():
    with pytest.raises(StackNotUp, match=r"2 vhosts, but vhost_max allows 1; see .*conf:1"):
        control.run_control(make_stack("vhost_max = 1\n"))


def test_limit_in_erlang_terms_without_room_stops_the_run():
    files = make_members()
    files["mq1"].append(make_config_file("advanced.config", "[{rabbit, [{vhost_max, 3}]}]."))
    with pytest.raises(UnsupportedSetting, match=r"no room.*advanced\.config:1"):
        control.run_control(make_stack(files=files))


@pytest.mark.parametrize(
    ("line", "override"),
    [
        ("management.disable_stats = true", b"management.disable_stats = false"),
        ("management_agent.disable_metrics_collector = true", b"management_agent.disable_metrics_collector = false"),
        (
            "deprecated_features.permit.management_metrics_collection = false",
            b"deprecated_features.permit.management_metrics_collection = true",
        ),
    ],
)
def test_statistics_are_turned_on_and_the_line_is_named(line, override):
    stack = make_stack(f"heartbeat = 9\n{line}\n")
    adaptation.adapt_member(stack, "mq1")

    assert stack.engine["mq1", adaptation.OVERRIDES_FILE].splitlines()[1:] == [override]
    assert [note.names for note in stack.configuration.site.notes] == [("mine/rabbitmq.conf:2",)]


def test_statistics_that_an_image_turns_off_are_turned_on():
    stack = make_stack()
    stack.engine["mq1", "/etc/rabbitmq/conf.d/20-management_agent.disable_metrics_collector.conf"] = b""

    for broker in ("mq1", "mq2"):
        adaptation.adapt_member(stack, broker)

    assert b"disable_metrics_collector = false" in stack.engine["mq1", adaptation.OVERRIDES_FILE]
    assert not stack.engine.holds("mq2", adaptation.OVERRIDES_FILE)


def test_statistics_in_erlang_terms_are_turned_on_in_that_file():
    terms = (
        "[{rabbitmq_management, [{disable_management_stats, %s}]},\n"
        " {rabbitmq_management_agent, [{ disable_metrics_collector,\n %s }]}]."
    )
    files = make_members()
    files["mq1"].append(make_config_file("advanced.config", terms % ("true", "true")))
    stack = make_stack(files=files)
    stack.engine.update({("mq1", file.target): file.content for file in files["mq1"]})

    adaptation.adapt_member(stack, "mq1")

    assert stack.engine["mq1", "/etc/rabbitmq/advanced.config"].decode() == terms % ("false", "false")
    assert member_files.find_changed_files(stack, "mq1") == []
    assert stack.configuration.site.notes[0].names == ("mine/advanced.config:1", "mine/advanced.config:2")


def test_statistics_that_advanced_config_turns_on_again_need_no_adaptation():
    files = make_members("management.disable_stats = true\n", second="")
    terms = "[{rabbitmq_management, [{disable_management_stats, false}]}]."
    files["mq1"].append(make_config_file("advanced.config", terms))

    assert make_stack(files=files).configuration.site.notes == []


def test_plan_names_the_line_that_turns_statistics_off(tmp_path):
    (tmp_path / "rabbitmq.conf").write_text("management.disable_stats = true\n")
    (tmp_path / "rmqha.yaml").write_text("roles: {mq1: broker}")

    [line] = Configuration.of_deployment(load_deployment(tmp_path)).origin()

    assert "turns the management statistics on" in line and "rabbitmq.conf:1" in line
