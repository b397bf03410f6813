"""``rmqha fix`` edits a setting or a definition where the resource states it."""

import difflib

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import NotEditable, decode
from pytest_rmqha.importers.kubernetes.resources.embedded import extract_file
from pytest_rmqha.importers.kubernetes.resources.values import Value
from tests.support.inputs.file_variants import QUICK
from tests.support.inputs.fix_folders import apply_rules, open_workspace
from tests.support.inputs.kubernetes_folders import copy_resources

OLD_IMAGE = ("rabbitmq:4.3-management", "rabbitmq:3.13-management")
SETTINGS = "    additionalConfig: |\n      heartbeat = 20\n      net_ticktime = 10\n      default_queue_type = quorum\n"
CLASSIC = [OLD_IMAGE, ("  type: quorum\n", ""), ("      default_queue_type = quorum\n", "")]
LIMITS = "  definition:\n    max-length: 1000\n    overflow: reject-publish\n"
LINES = st.lists(st.sampled_from(["a = 1", "b = 2", "  # note", "", "c: {d}"]), max_size=5)


def list_changes(tmp_path, folder, rule):
    """Apply a rule, require that a second pass changes nothing, and return the changed lines."""
    workspace = open_workspace(tmp_path / "scratch", folder)
    apply_rules(workspace, rule, series="3.13")
    assert apply_rules(workspace, rule, series="3.13") == [None]
    [(name, state)] = workspace.revision.items()
    lines = difflib.ndiff((folder / name).read_text().splitlines(), state.content.decode().splitlines())
    return [line for line in lines if line[0] in "+-"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("example", "replacements", "rule", "changes"),
    [
        (
            "statefulset",
            [("heartbeat = 20", "heartbeat = 0  # off")],
            "rabbitmq.heartbeat-off",
            ["-     heartbeat = 0  # off", "+     heartbeat = 20  # off"],
        ),
        ("operator", [("      net_ticktime = 10\n", "")], "rabbitmq.default-ticktime", ["+       net_ticktime = 10"]),
        (
            "operator",
            [(f"  rabbitmq:\n{SETTINGS}", "")],
            "rabbitmq.default-ticktime",
            ["+   rabbitmq:", "+     additionalConfig: |", "+       net_ticktime = 10"],
        ),
        (
            "operator",
            [OLD_IMAGE, (SETTINGS, "    advancedConfig: |\n      [{rabbit, [{cluster_partition_handling, ignore}]}].")],
            "rabbitmq.partitions-ignored",
            [
                "-       [{rabbit, [{cluster_partition_handling, ignore}]}].",
                "+       [{rabbit, [{cluster_partition_handling, pause_minority}]}].",
            ],
        ),
        (
            "operator",
            [*CLASSIC, (LIMITS, "  definition:\n    ha-mode: all\n    ha-sync-mode: manual  # slow\n")],
            "definitions.manual-sync",
            ["-     ha-sync-mode: manual  # slow", "+     ha-sync-mode: automatic  # slow"],
        ),
        (
            "operator",
            [*CLASSIC, (LIMITS, "  definition: {ha-mode: all}\n")],
            "definitions.no-automatic-sync",
            ["-   definition: {ha-mode: all}", "+   definition: {ha-sync-mode: automatic, ha-mode: all}"],
        ),
        (
            "operator",
            [*CLASSIC, ("  name: invoices\n  vhost: shop\n  durable: true\n", "  name: invoices\n  vhost: shop\n")],
            "definitions.not-durable",
            ["+   durable: true"],
        ),
    ],
)
def test_edit_changes_only_its_lines_of_the_resource(tmp_path, example, replacements, rule, changes):
    assert list_changes(tmp_path, copy_resources(tmp_path, example, *replacements), rule) == changes


def test_new_policy_becomes_a_resource(tmp_path):
    changes = list_changes(tmp_path, copy_resources(tmp_path, "operator", *CLASSIC), "definitions.no-mirroring-policy")

    policy = yaml.safe_load("\n".join(line.removeprefix("+ ") for line in changes))
    assert (policy["kind"], policy["metadata"]) == (
        "Policy",
        {"name": "orders-shop-mirrored", "namespace": "messaging"},
    )
    assert policy["spec"]["rabbitmqClusterReference"] == {"name": "orders"}
    assert policy["spec"]["definition"].items() >= {"ha-mode": "all", "max-length": 1000}.items()


@pytest.mark.parametrize(
    ("value", "reason"),
    [('"heartbeat = 0\\n"', "not a block of text"), ("&shared |\n      heartbeat = 0", "shared through a YAML anchor")],
)
def test_value_without_lines_of_its_own_is_not_edited(tmp_path, value, reason):
    folder = copy_resources(tmp_path, "operator", (SETTINGS, f"    additionalConfig: {value}\n"))
    with pytest.raises(NotEditable, match=reason):
        apply_rules(open_workspace(tmp_path / "scratch", folder), "rabbitmq.heartbeat-off")


@QUICK
@given(old=LINES, new=LINES, newline=st.sampled_from(["\n", "\r\n"]), encoding=st.sampled_from(["utf-8", "utf-16"]))
def test_rewritten_block_holds_the_new_text_and_nothing_else_changes(tmp_path_factory, old, new, newline, encoding):
    old_lines = ["first", *old, "last"]
    new_text = "".join(f"{line}\n" for line in ["first", *new, "end"])
    text = newline.join(["before: 1", "file: |", *(f"   {line}" for line in old_lines), "after: 2"])
    file = ConfigFile("a.yaml", tmp_path_factory.getbasetemp() / "a.yaml", "", text.encode(encoding), 0o644)
    value = Value(file, yaml.compose(file.text), 1)["file"]

    content = decode(file.content).apply(extract_file(value, "/a.conf").write_back(new_text.encode()))

    assert yaml.safe_load(content.decode(encoding)) == {"before": 1, "file": new_text, "after": 2}
    assert content.decode(encoding).count("\n") == content.decode(encoding).count(newline)
