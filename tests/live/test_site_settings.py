"""A sound stack on production settings passes on real containers, and each adaptation is listed."""

from tests.support.live_runs import ROOT, run_suites

SETTINGS = """
default_queue_type = quorum
proxy_protocol = true
credential_validator.validation_backend = rabbit_credential_validator_password_regexp
credential_validator.regexp = ^(?=.*[A-Z])(?=.*[!%&*+]).{12,}$
default_limits.vhosts.1.pattern = ^rmq
default_limits.vhosts.1.max_connections = 2
default_policies.operator.cap.vhost_pattern = ^rmq
default_policies.operator.cap.max_length = 5
vhost_max = 2
"""


def test_sound_stack_passes_with_its_adaptations_listed(tmp_path):
    reference, folder = ROOT / "compose/lines/4.3", tmp_path / "stack"
    folder.mkdir()
    (folder / "rabbitmq.conf").write_text((reference / "rabbitmq.conf").read_text() + SETTINGS)
    haproxy = (reference / "haproxy.cfg").read_text().replace(":5672 check", ":5672 check send-proxy-v2")
    (folder / "haproxy.cfg").write_text(haproxy.replace("connect port 5672", "connect port 5672 send-proxy"))

    scenarios = "connections_through_the_vip or each_durable_queue_outlives or killing_every_broker_at_once"
    records = run_suites(tmp_path, "--rmq-version=4.3", f"--rmq-config={folder}", "-k", scenarios)

    assert {name: record["outcome"] for name, record in records.items()} == dict.fromkeys(("G4", "G6", "B7"), "passed")
    listed = " ".join(note["text"] for note in records["G4"]["notes"])
    assert all(word in listed for word in ("queue type", "PROXY", "password hash", "defaults", "limit")), listed
