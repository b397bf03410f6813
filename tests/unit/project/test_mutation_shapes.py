"""The shapes of the benchmark: what they cover, that they are planned as sound, and how their runs are recorded."""

import json
import os
import re

import pytest

from pytest_rmqha.deployment.shipped import reference_agreement
from tests.mutation import counted_gates, judging, run_mutants, shape_runs, shapes, table
from tests.mutation.shapes import SHAPES, build_files
from tests.plugin.bad_input import machine
from tests.support.manifests import manifest, scenario


def has(*patterns):
    def matches(shape):
        text = "\n".join(f"{name}\n{text}" for name, text in build_files(shape).items())
        return all(re.search(pattern, text, re.MULTILINE) for pattern in patterns)

    return matches


def list_hosts_with(file, shape):
    return {name.partition("/")[0] for name in build_files(shape) if name.endswith(f"/{file}")}


VALUES = {
    "three": lambda shape: len(list_hosts_with("rabbitmq.conf", shape)) == 3,
    "five, with queues on three of them": has(r"nodes\.5 =", "initial_cluster_size = 3"),
    "a VIP on two balancers": lambda shape: len(list_hosts_with("keepalived.conf", shape)) == 2,
    "a VIP on three": lambda shape: len(list_hosts_with("keepalived.conf", shape)) == 3,
    "two VIPs": has(f"{shapes.AMQP_VIP} dev", f"{shapes.MANAGEMENT_VIP} dev"),
    "proxies without a VIP": lambda shape: has("listen 5672;")(shape) and not shape.keepalived,
    "proxies on loopback": has("bind 127.0.0.1:5672"),
    "a list of brokers": lambda shape: not has("haproxy|nginx")(shape),
    "separate": lambda shape: list_hosts_with("haproxy.cfg", shape) - list_hosts_with("rabbitmq.conf", shape),
    "shared by broker and balancer": has("^hare1/etc/haproxy", "^hare1/etc/rabbitmq"),
    "HAProxy": has("haproxy.cfg$"),
    "nginx": has("^nginx.conf$"),
    "`roundrobin`": has(r"balance roundrobin\s+option tcp-check"),
    "`leastconn` with weights": has("balance leastconn", ":5672 check .*weight"),
    "`source`": has("balance source"),
    "a stick table": has("stick-table", "stick on"),
    "`backup` servers": has(":5672 check backup"),
    "quick": has("^ +interval 1$", "^ +rise 2$"),
    "slow to rise": has("^ +rise 10$"),
    "management servers without any": has("server .*:15672$"),
    "plain": lambda shape: not has("ssl")(shape),
    "TLS at the proxy": has("bind .* ssl crt"),
    "TLS at the brokers, with long node names": has("listeners.ssl", "listeners.tcp = none", "USE_LONGNAME=true"),
    "mirrored, on 3.10": has("ha-mode", "rabbitmq:3.10"),
    "quorum, on 4.3": has('"quorum"', 'version: "4.3"'),
    "files from servers": has("/etc/hostname$"),
    "Compose": has("^compose.yaml$"),
}


def list_documented_values():
    _, _, rest = run_mutants.PAGE.read_text().partition("| dimension | values |\n|---|---|\n")
    rows, _, _ = rest.partition("\n\n")
    values = []
    for row in rows.splitlines():
        values += row.split("|")[2].strip().split("; ")
    return values


def test_shapes_have_every_documented_value():
    covered = [value for value, is_in in VALUES.items() if any(is_in(shape) for shape in SHAPES)]

    assert covered == list_documented_values()


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.id)
def test_shape_is_planned_without_a_defect(shape, tmp_path):
    shapes.main([str(tmp_path)])
    words = ["verify", shape.id, "--plan", "--json"]

    words.append(f"--agreement={reference_agreement()}")
    process = machine.run("rmqha", words, tmp_path, os.environ, machine.keep_interpreter)

    assert process.code == 0, process.err
    plan = json.loads(process.out)
    assert plan["series"] == shape.series
    assert [host["address"] for host in plan["hosts"]] == list(shape.addresses.values())
    assert [finding for finding in plan["defects"] if finding["kind"] != "risk" and not finding["is_accepted"]] == []
    assert plan["findings"] + plan["obstacles"] + plan["ignored"] == []


@pytest.mark.parametrize(
    ("outcome", "promises", "exit_code", "cells"),
    [
        ("passed", ["N1"], 0, "| SAFE | 0 s |  |  |"),
        ("failed", ["N1"], 1, "| NOT SAFE | 0 s | N1 |  |"),
        ("undecided", ["N1"], 1, "| UNDECIDED | 0 s |  | N1 |"),
        ("passed", ["N1", "N2"], 1, "| INCOMPLETE | 0 s |  |  |"),
    ],
)
def test_shape_runs_without_a_control_and_passes_only_if_safe(
    outcome, promises, exit_code, cells, tmp_path, monkeypatch
):
    def run_gate(command, folder, output):
        assert command[3:] == ["verify", "five-listed", "--budget-scale=1", f"--agreement={reference_agreement()}"]
        run = folder / "reports" / "run"
        run.mkdir(parents=True)
        (run / "manifest.json").write_text(json.dumps(manifest("run", scenario("a::b", outcome), promises=promises)))
        return exit_code

    page = tmp_path / "README.md"
    page.write_text(f"{table.BEGIN}\n{table.END}\n")
    monkeypatch.setattr(run_mutants, "PAGE", page)
    monkeypatch.setattr(run_mutants, "RESULTS", tmp_path / "results.json")
    monkeypatch.setattr(run_mutants, "run", lambda change, **_: pytest.fail(f"{change.id} was run"))
    monkeypatch.setattr(counted_gates, "RESULTS", tmp_path / "gate_results.json")
    monkeypatch.setattr(shape_runs, "execute", run_gate)

    assert run_mutants.main(["five-listed", "--evidence", str(tmp_path)]) == exit_code

    assert cells in re.sub(r"\| \d+ s \|", "| 0 s |", page.read_text())
    assert (tmp_path / "five-listed" / "output.txt").is_file()
    [gate] = counted_gates.load_gates()
    assert (gate.stack, gate.has_passed) == ("five-listed", exit_code == 0)


def test_shapes_option_selects_only_the_shapes(capsys):
    run_mutants.main(["--shapes", "--list"])

    assert [line.split()[0] for line in capsys.readouterr().out.splitlines()] == [shape.id for shape in SHAPES]


def test_run_without_a_manifest_has_no_verdict():
    assert judging.judge_sound("five-listed", None, "ERROR: no engine").outcome == judging.NO_VERDICT


def test_counted_gate_gets_no_options_from_the_environment(monkeypatch, tmp_path):
    monkeypatch.setenv("PYTEST_ADDOPTS", "--rmq-budget-scale=3")
    monkeypatch.setenv("RMQ_BUDGET_SCALE", "3")
    monkeypatch.setenv("DOCKER_CONTEXT", "benchmark")
    log = tmp_path / "output.txt"

    with log.open("w") as output:
        shape_runs.execute(["sh", "-c", "echo $PYTEST_ADDOPTS $RMQ_BUDGET_SCALE $DOCKER_CONTEXT"], tmp_path, output)

    assert log.read_text() == "benchmark\n"
