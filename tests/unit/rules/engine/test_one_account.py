"""The plan and a run name the same lines, and each path opens from the folder that the user has named."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.text.short_paths import join_copies, shorten_paths
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.report.ci.annotations import Checkout
from pytest_rmqha.report.locales.translator import CHINESE
from pytest_rmqha.results.verdict.causes import group_by_cause
from pytest_rmqha.rules.capacity.judging import describe_limits
from pytest_rmqha.rules.capacity.stack import read_client_limits
from pytest_rmqha.rules.catalogue import RULES, RULES_BY_ID
from pytest_rmqha.rules.engine.stack_check import list_searched_members
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.engine.suspects import find_suspects

EXAMPLES = Path(__file__).resolve().parents[4] / "examples"
STACKS = [
    "five-hosts",
    "howto-2016",
    "own-files",
    "typical-pair",
    *(f"{path.parent.name}/{path.name}" for path in sorted(EXAMPLES.glob("foreign/*/"))),
    *(f"{path.parent.name}/{path.name}" for path in sorted(EXAMPLES.glob("kubernetes/*/"))),
]
SERIES = Series("3.13")


def load(folder: Path) -> Configuration:
    return Configuration.of_deployment(load_deployment(folder))


def diagnose_every_symptom(files: Configuration) -> list[Location]:
    facts = TopologyFacts.of_topology(files.topology, files)
    return find_suspects(RULES, list_searched_members(files), SERIES, facts=facts)


def check_account(folder: Path) -> list[Location]:
    """Assert the properties for one folder, and return the run's locations."""
    files = load(folder)
    findings = list_findings(files, SERIES)
    locations = diagnose_every_symptom(files)

    for finding in findings:
        assert (folder / finding.file).exists(), finding
    for location in locations:
        path = folder / location.file
        assert path == folder or (path.is_file() and not Path(location.file).is_absolute()), location
        rule = RULES_BY_ID[location.rule]
        is_missing = location.text == rule.absence or location.text.endswith(" is not set")
        if location.line and not is_missing:
            line = path.read_text().splitlines()[location.line - 1]
            assert location.text.split()[0] in line, location

    facts = TopologyFacts.of_topology(files.topology, files)
    for finding in findings:
        if finding.kind and finding.rule and (symptoms := RULES_BY_ID[finding.rule].symptoms):
            suspects = find_suspects(symptoms[:1], list_searched_members(files), SERIES, facts=facts)
            positions = {shorten_paths(suspect.position, folder) for suspect in suspects}
            assert shorten_paths(finding.place, folder) in positions, finding
    return locations


@pytest.mark.parametrize("name", STACKS)
def test_run_has_the_lines_of_the_plan_and_each_opens(name: str) -> None:
    check_account(EXAMPLES / name)


@pytest.mark.parametrize("name", ["howto-2016", "typical-pair"])
def test_cause_in_a_plan_has_the_remedy_of_its_rule_and_no_effects(name: str) -> None:
    causes = group_by_cause(list_findings(load(EXAMPLES / name), SERIES))

    assert causes
    for cause in causes:
        rule = RULES_BY_ID[cause.rule]
        remedies = {location.fix for location in cause.locations}
        assert cause.fix in remedies
        assert remedies <= {rule.fix, *rule.fix_variants.values()}
        assert set(cause.positions) == {finding.place for finding in cause.findings}
        assert cause.effects == ()


def write_servers(folder: Path, definitions: object) -> Path:
    """Write two balancers with deeply nested files, three brokers, and an export of one line."""
    peers = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@mq{n}\n" for n in (1, 2, 3))
    servers = "".join(f"    server mq{n} 198.18.0.2{n}:5672 check\n" for n in (1, 2, 3))
    texts = {"mq1/rabbitmq/backup/definitions.json": json.dumps(definitions)}
    for n in (1, 2, 3):
        texts[f"mq{n}/rabbitmq/rabbitmq.conf"] = f"cluster_formation.peer_discovery_backend = classic_config\n{peers}"
    for n in (1, 2):
        texts[f"lb{n}/haproxy/haproxy.cfg"] = f"defaults\n    mode tcp\nlisten amqp\n    bind :5672\n{servers}"
        texts[f"lb{n}/keepalived/keepalived.conf"] = "include /etc/keepalived/conf.d/*.conf\n"
        texts[f"lb{n}/keepalived/conf.d/bus.conf"] = (
            f"vrrp_instance bus {{\n interface eth0\n virtual_router_id 5\n priority {n}00\n"
            " virtual_ipaddress {\n  198.18.0.5/24\n }\n}\n"
        )
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def test_nested_files_and_an_export_of_one_line_are_located(tmp_path: Path) -> None:
    arguments = {"x-queue-type": "quorum", "x-quorum-initial-group-size": 2}
    queues = [{"name": name, "vhost": "/", "durable": True, "arguments": arguments} for name in ("a", "b")]
    mirroring = {"ha-mode": "all", "ha-promote-on-failure": "always"}
    policy = {"name": "ha", "vhost": "/", "pattern": "^c", "definition": mirroring}
    definitions = {"rabbit_version": "3.13.7", "vhosts": [{"name": "/"}], "queues": queues, "policies": [policy]}

    locations = check_account(write_servers(tmp_path / "site", definitions))

    def select(rule: str) -> list[tuple[str, str]]:
        return [(location.position, location.subject) for location in locations if location.rule == rule]

    export = "mq1/rabbitmq/backup/definitions.json:1"
    assert select("definitions.small-quorum") == [(export, "queue a in vhost /"), (export, "queue b in vhost /")]
    assert select("keepalived.no-garp-refresh") == [(f"lb{n}/keepalived/conf.d/bus.conf:1", "") for n in (1, 2)]
    assert select("haproxy.no-redispatch") == [(f"lb{n}/haproxy/haproxy.cfg:3", "") for n in (1, 2)]
    assert {location.subject for location in locations if "promote-on-failure" in location.text} == {
        "policy ha in vhost /"
    }


def test_client_limit_and_untested_ports_are_named_like_causes(tmp_path: Path) -> None:
    folder = write_servers(tmp_path / "site", {"rabbit_version": "3.13.7", "vhosts": [{"name": "/"}]})
    for path in folder.glob("lb*/haproxy/haproxy.cfg"):
        other_port = "listen web\n    bind :3000\n    server web 198.18.0.30:3000\n"
        path.write_text(f"global\n    maxconn 500\n{path.read_text()}{other_port}")

    files = load(folder)

    assert "set by lb1/haproxy/haproxy.cfg:2 (also lb2) (maxconn 500)" in describe_limits(read_client_limits(files))
    assert files.find_services(greets_ports=False).others[0] == "port 3000 (lb1/haproxy/haproxy.cfg:11)"


@pytest.mark.parametrize(
    ("positions", "joined"),
    [
        (["a/etc/x.cfg:3", "b/etc/x.cfg:3", "c/etc/x.cfg:3"], ["a/etc/x.cfg:3 (also b, c)"]),
        (["hosts/a/x.cfg:3", "hosts/b/x.cfg:3", "hosts/a/x.cfg:3"], ["hosts/a/x.cfg:3 (also b)"]),
        (["a/x.cfg:3", "b/x.cfg:4", "x.cfg:3"], ["a/x.cfg:3", "b/x.cfg:4", "x.cfg:3"]),
        (["a/c/x.cfg:3", "b/c/x.cfg:3", "a/d/x.cfg:3"], ["a/c/x.cfg:3 (also b)", "a/d/x.cfg:3"]),
    ],
)
def test_copies_of_a_line_are_named_once(positions: list[str], joined: list[str]) -> None:
    assert join_copies(positions) == joined


def test_copies_are_named_in_the_language_of_the_report() -> None:
    assert CHINESE.join_copies(["a/{x}.cfg:3", "b/{x}.cfg:3"]) == ["a/{x}.cfg:3（另见 b）"]


def test_annotation_lands_in_a_subfolder_that_has_the_name_of_the_folder(tmp_path: Path) -> None:
    (tmp_path / "lb/lb").mkdir(parents=True)
    for name in ("lb/haproxy.cfg", "lb/lb/haproxy.cfg"):
        (tmp_path / name).write_text("")

    checkout = Checkout(str(tmp_path / "lb"), tmp_path)

    assert checkout.find("haproxy.cfg") == "lb/haproxy.cfg"
    assert checkout.find("lb/haproxy.cfg") == "lb/lb/haproxy.cfg"
