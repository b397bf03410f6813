"""The edits correct their defects on every host, and change nothing else."""

import base64
import codecs
import difflib
import json
import re
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.formats.editing.lines import append_lines
from pytest_rmqha.formats.keepalived.announcements import read_garp_refresh
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.stack_check import check_stack, match_configuration
from tests.mutation.run_mutants import CASES
from tests.support.inputs.fix_folders import (
    EXAMPLES,
    PRINTED,
    RULES_BY_ID,
    TYPICAL_PAIR,
    apply_rules,
    copy_example,
    open_workspace,
    read_folder,
    replace_text,
)

SHORT_POLL = "raft.adaptive_failure_detector.poll_interval = 1000\n"
RULE_BY_CASE = {
    "R01": "rabbitmq.partitions-ignored",
    "R04": "rabbitmq.partition-strategy",
    "R08": "rabbitmq.heartbeat-off",
    "R11": "rabbitmq.high-disk-limit",
    "R12": "rabbitmq.short-table-wait",
    "R13a": "rabbitmq.unknown-peer",
    "R15": "definitions.no-mirroring-policy",
    "R22": "rabbitmq.expects-proxy-protocol",
    "R22a": "haproxy.sends-proxy-protocol",
    "R23": "definitions.guest-user",
    "R25": "rabbitmq.removed-queue-version",
    "O10": "rabbitmq.force-boot",
    "P01": "definitions.single-copy",
    "P02": "definitions.no-automatic-sync",
    "P04": "definitions.promotes-unsynchronised",
    "P09": "definitions.policy-in-another-vhost",
    "P10": "definitions.mirroring-removed",
    "P19": "definitions.small-quorum",
    "P23": "definitions.not-durable",
    "P25a": "definitions.no-permissions",
    "P26": "definitions.drops-messages",
    "H01": "haproxy.unchecked-amqp-server",
    "H02": "haproxy.connect-only-check",
    "H02b": "haproxy.read-only-check",
    "H03": "haproxy.slow-check",
    "H04": "haproxy.no-shutdown-sessions",
    "H05": "haproxy.short-idle-timeout",
    "H11": "haproxy.checks-another-port",
    "H12": "haproxy.http-mode",
    "H17": "haproxy.retries-off",
    "H20": "haproxy.bind-misses-vip",
    "H23": "haproxy.address-in-heading",
    "K01": "keepalived.auth-mismatch",
    "K03": "keepalived.peer-mismatch",
    "K05": "keepalived.advert-mismatch",
    "K06": "keepalived.slow-takeover",
    "K08": "keepalived.master-cancels-nopreempt",
    "K08b": "keepalived.delayed-preemption",
    "K09": "keepalived.no-tracked-check",
    "K10": "keepalived.weight-with-nopreempt",
    "K12": "keepalived.script-not-executable",
    "K13": "keepalived.no-script-user",
    "K15": "keepalived.process-only-script",
    "K20": "keepalived.wrong-unicast-peer",
    "K25": "keepalived.notify-script-stops-haproxy",
    "advanced-heartbeat": "rabbitmq.heartbeat-off",
    "few-connections": "haproxy.low-maxconn",
    "loopback-broker": "rabbitmq.listener-address",
    "quorum-loaded-alone": "definitions.declared-before-clustering",
    "vip-of-one": "keepalived.vip-without-backup",
}
RESTORED = {"R01", "R04", "R08", "R12", "R13a", "R22a", "P04", "P10", "P23", "H01", "K01", "K03", "K05", "K06", "K08"}
"""The mutants whose edit gives back the very files that they were made from."""
FIVE_HOSTS = EXAMPLES / "five-hosts"
HOWTO_RULES = (
    "haproxy.address-in-heading",
    "haproxy.short-idle-timeout",
    "haproxy.connect-only-check",
    "haproxy.no-shutdown-sessions",
    "keepalived.auth-mismatch",
    "keepalived.process-only-command",
    "keepalived.preemption",
    "rabbitmq.no-peers",
    "rabbitmq.no-partition-strategy",
    "definitions.no-automatic-sync",
    "definitions.policy-misses-queue",
)


def list_warnings(files, series):
    return {finding.text for finding in check_stack(files.topology, files.members, series, files.imported)}


def find_instance(workspace, balancer, name):
    vrrp = read_vrrp(workspace.files.members[balancer], balancer)
    return next(instance for instance in vrrp.instances if instance.name == name)


@pytest.mark.slow
@pytest.mark.parametrize(("case_id", "rule_id"), RULE_BY_CASE.items())
def test_edit_removes_the_defect_of_a_mutant_and_adds_no_warning(case_id, rule_id, tmp_path):
    case = CASES[case_id]
    workspace = open_workspace(tmp_path / "copy", "--config", case.write(tmp_path / "stack"), "--version", case.series)

    (applied,) = apply_rules(workspace, rule_id, series=case.series)

    assert match_configuration([applied.rule], workspace.files, Series(case.series)) == []
    assert list_warnings(workspace.files, case.series) <= list_warnings(applied.files_before, case.series)
    if case_id in RESTORED:
        assert read_folder(workspace.folder) == read_folder(case.without_mistake(tmp_path / "sound"))


def test_nopreempt_edit_sets_the_state_and_removes_the_weight_on_both(tmp_path):
    workspace = open_workspace(tmp_path, "--config", PRINTED)

    apply_rules(workspace, "keepalived.preemption")

    for balancer in ("lb1", "lb2"):
        rabbitmq = find_instance(workspace, balancer, "rabbitmq")
        gateway = find_instance(workspace, balancer, "gateway")
        assert rabbitmq.never_preempts
        assert rabbitmq.tracked.weights == {}
        assert "nopreempt" not in gateway.values
        assert gateway.tracked.weights["check_nginx"].value == 2


def test_weight_that_another_service_shares_is_overridden_and_not_removed(tmp_path):
    folder = copy_example(PRINTED, tmp_path)
    for balancer in ("lb1", "lb2"):
        replace_text(folder / balancer / "keepalived.conf", "        check_nginx\n", "        check_haproxy\n")
    workspace = open_workspace(tmp_path / "copy", "--config", folder)

    apply_rules(workspace, "keepalived.preemption")

    assert find_instance(workspace, "lb1", "rabbitmq").tracked.weights["check_haproxy"].value == 0
    assert find_instance(workspace, "lb1", "gateway").tracked.weights["check_haproxy"].value == 2


def test_check_of_another_service_is_neither_blamed_nor_edited(tmp_path):
    workspace = open_workspace(tmp_path, "--config", PRINTED)
    rule = RULES_BY_ID["keepalived.process-only-command"]

    matches = match_configuration([rule], workspace.files, Series("3.10"))
    apply_rules(workspace, rule.id)

    assert [match.text for match in matches] == ['script "/usr/bin/killall -0 haproxy"'] * 2
    assert '"/usr/bin/killall -0 nginx"' in (workspace.folder / "lb2/keepalived.conf").read_text()
    assert (workspace.folder / "haproxy.cfg").read_text().count("monitor-uri /alive") == 1


def test_long_garp_refresh_is_shortened_in_its_own_line(tmp_path):
    original = EXAMPLES / "own-files"
    folder = copy_example(original, tmp_path)
    for balancer in ("lb1", "lb2"):
        replace_text(folder / balancer / "keepalived.conf", "garp_master_refresh 5", "garp_master_refresh 30")
    workspace = open_workspace(tmp_path / "copy", "--config", folder)

    apply_rules(workspace, "keepalived.slow-garp-refresh")

    assert read_folder(workspace.folder) == read_folder(original)


def test_global_garp_refresh_that_another_service_shares_is_overridden(tmp_path):
    folder = copy_example(PRINTED, tmp_path)
    for balancer in ("lb1", "lb2"):
        path = folder / balancer / "keepalived.conf"
        path.write_text("global_defs {\n    vrrp_garp_master_refresh 30\n}\n" + path.read_text())
    workspace = open_workspace(tmp_path / "copy", "--config", folder)

    apply_rules(workspace, "keepalived.auth-mismatch", "keepalived.slow-garp-refresh")

    for balancer in ("lb1", "lb2"):
        assert read_garp_refresh(find_instance(workspace, balancer, "rabbitmq")) == 5
        assert read_garp_refresh(find_instance(workspace, balancer, "gateway")) == 30


def test_default_of_haproxy_is_overridden_for_amqp_only(tmp_path):
    workspace = open_workspace(tmp_path, "--config", PRINTED)

    apply_rules(workspace, "haproxy.short-idle-timeout")

    sections = (workspace.folder / "haproxy.cfg").read_text().split("\n\n")
    assert [section.splitlines()[0] for section in sections if "3m" in section] == [
        "frontend rabbitmq",
        "backend rabbitmq_brokers",
    ]
    assert "timeout client 1m" in sections[1]


def edit_howto(tmp_path, changes, rule_id):
    """Apply one rule to the how-to's files with these replacements, and return the copy."""
    folder = copy_example(PRINTED, tmp_path)
    for name, old, new in changes:
        replace_text(folder / name, old, new)
    workspace = open_workspace(tmp_path / "copy", "--config", folder)
    apply_rules(workspace, rule_id)
    return workspace


LB1 = "lb1/keepalived.conf"
LB2 = "lb2/keepalived.conf"
ALSO_TRACK_NGINX = ("        check_haproxy\n", "        check_haproxy\n        check_nginx\n")


@pytest.mark.parametrize(
    ("rule_id", "changes", "reason"),
    [
        ("keepalived.preemption", [(LB1, *ALSO_TRACK_NGINX)], "weight of check_nginx"),
        ("keepalived.peer-mismatch", [(LB2, "id 111", "id 112"), (LB2, "id 101", "id 111")], "has the router id 111"),
        (
            "haproxy.bind-misses-vip",
            [("haproxy.cfg", "46:5672", "43:5672"), ("haproxy.cfg", "46:15672", "44:5672")],
            "another bind line",
        ),
    ],
)
def test_edit_that_would_affect_something_else_is_refused(rule_id, changes, reason, tmp_path):
    with pytest.raises(NotEditable, match=reason):
        edit_howto(tmp_path, changes, rule_id)


def test_weight_of_a_check_that_is_not_haproxys_stays(tmp_path):
    changes = [(LB1, "priority 199", "priority 100"), (LB2, *ALSO_TRACK_NGINX)]

    workspace = edit_howto(tmp_path, changes, "keepalived.small-weight")

    assert find_instance(workspace, "lb2", "rabbitmq").tracked.weights.keys() == {"check_nginx"}


def test_peers_of_another_service_stay(tmp_path):
    gateway = "priority 200\n    advert_int 1\n    unicast_src_ip 198.18.40.43\n    unicast_peer {\n        198.18."

    workspace = edit_howto(tmp_path, [(LB1, f"{gateway}40.44", f"{gateway}41.44")], "keepalived.wrong-unicast-peer")

    assert workspace.revision == {}


def test_password_is_copied_without_the_rest_of_its_line(tmp_path):
    workspace = edit_howto(tmp_path, [(LB1, "hrsystem\n    }", "hrsystem }")], "keepalived.auth-mismatch")

    assert (workspace.folder / LB2).read_text().count("        auth_pass hrsystem\n    }") == 2


def test_notify_script_keeps_stopping_other_services(tmp_path):
    folder = CASES["K25"].write(tmp_path / "stack")
    replace_text(folder / "notify.sh", "pkill -TERM -x haproxy", "systemctl stop pgbouncer; systemctl stop haproxy")
    workspace = open_workspace(tmp_path / "copy", "--config", folder)

    apply_rules(workspace, "keepalived.notify-script-stops-haproxy")

    assert "*) systemctl stop pgbouncer; true ;;" in (workspace.folder / "notify.sh").read_text()


def test_many_queues_are_spread_over_policies_with_short_patterns(tmp_path):
    queue = '{"name": "tenant.%d", "vhost": "hrsystem", "durable": true, "auto_delete": false}, '
    queues = "".join(queue % number for number in range(120))

    workspace = edit_howto(
        tmp_path, [("definitions.json", '"queues": [', f'"queues": [{queues}')], "definitions.policy-misses-queue"
    )

    policies = json.loads((workspace.folder / "definitions.json").read_text())["policies"]
    assert [policy["pattern"].count("|") + 1 for policy in policies[1:]] == [50, 50, 21]


def test_timeouts_are_not_stretched_to_fit_an_overlong_heartbeat(tmp_path):
    folder = copy_example(FIVE_HOSTS, tmp_path)
    replace_text(folder / "rabbitmq.conf", "heartbeat = 20", "heartbeat = 580")

    assert apply_rules(open_workspace(tmp_path / "copy", folder), "haproxy.short-idle-timeout") == [None]


def test_names_of_other_brokers_are_not_replaced_by_those_of_the_test_stack(tmp_path):
    folder = CASES["R13a"].write(tmp_path / "stack")
    replace_text(folder / "rabbitmq.conf", "rabbit@rqm3", "rabbit@production-c")
    workspace = open_workspace(tmp_path / "copy", "--config", folder)

    with pytest.raises(NotEditable, match="production-c"):
        apply_rules(workspace, "rabbitmq.unknown-peer")

    assert read_folder(workspace.folder) == read_folder(folder)


def test_reference_file_that_fills_a_gap_is_never_edited(tmp_path):
    folder = tmp_path / "stack"
    folder.mkdir()
    (folder / "definitions.json").write_bytes((PRINTED / "definitions.json").read_bytes())
    workspace = open_workspace(tmp_path / "copy", "--config", folder)
    reference_file = next(file for file in workspace.files.members["lb1"] if file.name == "haproxy.cfg")

    with pytest.raises(NotEditable, match="not a file of your folder"):
        workspace.apply([append_lines(reference_file, ["# edited"])])

    assert workspace.revision == {}


def test_value_from_a_variable_is_not_overwritten(tmp_path):
    folder = CASES["R08"].write(tmp_path / "stack")
    replace_text(folder / "rabbitmq.conf", "heartbeat = 0", "frame_max = 0\nheartbeat = $(frame_max)")

    with pytest.raises(NotEditable, match="not written in the usual way"):
        apply_rules(open_workspace(tmp_path / "copy", "--config", folder), "rabbitmq.heartbeat-off")


@pytest.mark.parametrize(
    "terms", ["[{rabbit, []}].", "[{rabbit, [\n  {heartbeat, 9} % ours\n]}].", "[{rabbit, [\n]}]."]
)
def test_setting_is_added_to_erlang_terms(terms, tmp_path):
    folder = copy_example(PRINTED, tmp_path)
    (folder / "rabbitmq.conf").unlink()
    (folder / "rabbitmq.config").write_text(terms + "\n")
    workspace = open_workspace(tmp_path / "copy", "--config", folder)

    apply_rules(workspace, "rabbitmq.no-partition-strategy")

    broker = read_settings(workspace.files.members["rmq1"])
    assert broker.get_value("cluster_partition_handling") == "pause_minority"
    assert broker.unparsed == ()


def test_mirroring_policy_keeps_the_keys_of_the_policy_that_it_supersedes(tmp_path):
    workspace = open_workspace(tmp_path / "copy", "--config", CASES["R15"].write(tmp_path / "stack"))

    apply_rules(workspace, "definitions.no-mirroring-policy")

    old, new = json.loads((workspace.folder / "definitions.json").read_text())["policies"]
    assert new["definition"].items() > old["definition"].items()
    assert new["priority"] > old["priority"]
    assert re.search(new["pattern"], "ha.orders") and not re.search(new["pattern"], "ha.orders2")


def test_ttl_of_a_retry_queue_is_not_raised(tmp_path):
    folder = CASES["P26"].write(tmp_path / "stack")
    replace_text(
        folder / "definitions.json", '"message-ttl": 3000,', '"message-ttl": 3000, "dead-letter-exchange": "",'
    )

    assert apply_rules(open_workspace(tmp_path / "copy", "--config", folder), "definitions.drops-messages") == [None]


def test_classic_queue_on_rabbitmq_4_is_drafted_as_a_quorum_queue(tmp_path):
    workspace = open_workspace(tmp_path, "--config", PRINTED, "--version", "4.0")

    (draft,) = apply_rules(workspace, "definitions.classic-queue", series="4.0")

    queues = json.loads((workspace.folder / "definitions.json").read_text())["queues"]
    assert [queue["arguments"] for queue in queues] == [{}, {"x-queue-type": "quorum"}]
    assert draft.edit.question


def test_only_decisions_change_queues_users_or_passwords():
    decisions = {rule.id for rule in ALL_RULES if rule.edit and rule.edit.question}

    assert decisions >= {
        "definitions.classic-queue",
        "definitions.drops-messages",
        "definitions.guest-user",
        "definitions.mirroring-removed",
        "definitions.no-permissions",
        "definitions.not-durable",
        "definitions.small-quorum",
        "haproxy.open-stats-page",
        "haproxy.read-only-check",
        "rabbitmq.remote-guest",
    }


STYLES = st.fixed_dictionaries(
    {
        "newline": st.sampled_from([b"\n", b"\r\n"]),
        "indent": st.sampled_from([b"    ", b"\t", b"  "]),
        "comment": st.sampled_from([b"", b"  # note", " # r\xe9sum\xe9".encode("latin-1"), " # 注释".encode()]),
        "has_final_newline": st.booleans(),
        "has_bom": st.booleans(),
    }
)


def restyle(name, content, style):
    """Write a file as someone else would have saved it."""
    is_json = name.endswith(".json")
    lines = [re.sub(rb"    ", style["indent"], line) for line in content.splitlines()]
    if not is_json:
        lines = [line + style["comment"] if line else line for line in lines]
    start = codecs.BOM_UTF8 if style["has_bom"] and is_json else b""
    return start + style["newline"].join(lines) + (style["newline"] if style["has_final_newline"] else b"")


def read_meaning(name, content):
    """Return a file without its style."""
    if name.endswith(".json"):
        return json.loads(content)
    statements = (line.partition(b"#")[0].split() for line in content.splitlines())
    return [words for words in statements if words]


@pytest.mark.slow
@settings(derandomize=True, max_examples=8, deadline=None, database=None)
@given(STYLES, st.lists(st.sampled_from(HOWTO_RULES), min_size=4, max_size=7, unique=True))
def test_edits_preserve_style_are_independent_of_it_and_are_idempotent(style, rule_ids):
    with tempfile.TemporaryDirectory() as scratch:
        folder = copy_example(PRINTED, Path(scratch))
        for name, (content, _) in read_folder(folder).items():
            (folder / name).write_bytes(restyle(name, content, style))
        plain = open_workspace(Path(scratch, "plain"), "--config", PRINTED)
        styled = open_workspace(Path(scratch, "styled"), "--config", folder)

        apply_rules(plain, *rule_ids)
        apply_rules(styled, *rule_ids)

        assert apply_rules(styled, *rule_ids) == [None] * len(rule_ids)
        assert styled.revision.keys() == plain.revision.keys() != set()
        for name, state in styled.revision.items():
            before = styled.originals[name].content
            assert read_meaning(name, state.content) == read_meaning(name, plain.revision[name].content)
            assert set(re.findall(rb"\r?\n", state.content)) == {style["newline"]}
            assert state.content.startswith(codecs.BOM_UTF8) == before.startswith(codecs.BOM_UTF8)
            assert state.content.count(b"# ") >= before.count(b"# ")
            assert count_changed_lines(before, state.content) == 0


def count_changed_lines(before, after):
    """Count the original lines that are not in the edited file, apart from those that edits are meant to change."""
    relevant_line = re.compile(rb"auth_pass|killall|weight|state MASTER|default-server|listen |ha-mode")
    old_lines = before.splitlines()
    opcodes = difflib.SequenceMatcher(None, old_lines, after.splitlines()).get_opcodes()
    changed = [line for kind, start, end, _, _ in opcodes if kind != "equal" for line in old_lines[start:end]]
    return sum(not relevant_line.search(line) for line in changed)


def test_classic_queue_that_rejects_to_a_dead_letter_exchange_is_not_made_a_quorum_queue(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    replace_text(folder / "definitions.json", '"x-queue-type": "quorum"', '"x-overflow": "reject-publish-dlx"')

    with pytest.raises(NotEditable, match="reject-publish-dlx"):
        apply_rules(open_workspace(tmp_path / "copy", folder), "definitions.classic-queue", series="4.3")


def test_writing_check_gets_its_user_and_its_timing_where_the_files_have_neither(tmp_path):
    workspace = open_workspace(tmp_path, TYPICAL_PAIR)

    apply_rules(workspace, "haproxy.read-only-check", series="4.3")

    (user,) = json.loads((workspace.folder / "definitions.json").read_text())["users"]
    haproxy = (workspace.folder / "haproxy.cfg").read_text()
    assert base64.b64encode(f"{user['name']}:{user['password']}".encode()).decode() in haproxy
    assert haproxy.count(":5672 check inter 1s rise 2 fall 2\n") == 3
    assert haproxy.count("timeout check 2s") == 1


def test_writing_check_does_not_replace_the_password_of_an_existing_user(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    definitions = json.loads((folder / "definitions.json").read_text())
    definitions["users"] = [{"name": "balancer-check", "password": "example-only", "tags": "policymaker"}]
    (folder / "definitions.json").write_text(json.dumps(definitions))

    with pytest.raises(NotEditable, match="already create the user balancer-check"):
        apply_rules(open_workspace(tmp_path / "copy", folder), "haproxy.read-only-check", series="4.3")


def list_matching_rules(workspace):
    matches = match_configuration(ALL_RULES, workspace.files, Series("4.3"))
    return {match.rule.id for match in matches}


def test_draft_of_the_writing_check_shortens_elections(tmp_path):
    """With fall 4 alone, an election of 10.3 s took every broker out of service (RabbitMQ 4.3.6)."""
    workspace = open_workspace(tmp_path, TYPICAL_PAIR)

    apply_rules(workspace, "haproxy.read-only-check", series="4.3")

    assert (workspace.folder / "rabbitmq.conf").read_text().count(SHORT_POLL) == 1
    assert "haproxy.check-fails-during-election" not in list_matching_rules(workspace)


def test_writing_check_is_drafted_once_erlang_terms_have_the_advised_poll_interval(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    (folder / "advanced.config").write_text("[{aten, [{poll_interval, 5000}]}].\n")
    with pytest.raises(NotEditable, match=re.escape("{aten, [{poll_interval, 1000}]}")):
        apply_rules(open_workspace(tmp_path / "slow", folder), "haproxy.read-only-check", series="4.3")

    replace_text(folder / "advanced.config", "5000", "1000")
    workspace = open_workspace(tmp_path / "short", folder)
    apply_rules(workspace, "haproxy.read-only-check", series="4.3")

    assert "balancer-check" in (workspace.folder / "haproxy.cfg").read_text()
    assert SHORT_POLL not in (workspace.folder / "rabbitmq.conf").read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fall", "poll_interval", "is_suspect"),
    [(2, 5000, True), (4, 5000, True), (5, 5000, False), (2, 2000, True), (4, 2000, False), (2, 1000, False)],
)
def test_writing_check_is_a_suspect_if_an_election_can_outlast_it(tmp_path, fall, poll_interval, is_suspect):
    folder = copy_example(EXAMPLES / "five-hosts", tmp_path)
    replace_text(folder / "haproxy.cfg", "fall 2", f"fall {fall}")
    replace_text(folder / "rabbitmq.conf", SHORT_POLL, SHORT_POLL.replace("1000", str(poll_interval)))

    rules = list_matching_rules(open_workspace(tmp_path / "copy", folder))

    assert ("haproxy.check-fails-during-election" in rules) == is_suspect


def test_poll_interval_that_is_already_shorter_is_kept(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    config = (folder / "rabbitmq.conf").read_text() + SHORT_POLL.replace("1000", "500")
    (folder / "rabbitmq.conf").write_text(config)
    workspace = open_workspace(tmp_path / "copy", folder)

    apply_rules(workspace, "haproxy.read-only-check", series="4.3")

    assert (workspace.folder / "rabbitmq.conf").read_text() == config
