"""A copy of servers supplies their operating system, answers for what it lacks, and supplies no defect away."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha.results.model import FAILED, PASSED, UNDECIDED
from pytest_rmqha.results.runs.manifest import read_manifest

EXAMPLE = Path(__file__).parents[2] / "examples" / "five-hosts"
RMQHA = Path(sys.executable).with_name("rmqha")
REQUEST = "curl -fs -o /dev/null --max-time 0.5 http://127.0.0.1:8405/alive"
TRACKED = "    track_script {\n        haproxy\n    }\n"


@pytest.fixture
def folder(tmp_path):
    return shutil.copytree(EXAMPLE, tmp_path / "stack")


def write_check(folder, *lines):
    (folder / "check_haproxy.sh").write_text("\n".join(["#!/bin/bash", *lines, ""]))


def replace_in_keepalived(folder, old, new):
    for file in folder.glob("*/keepalived.conf"):
        text = file.read_text()
        assert old in text
        file.write_text(text.replace(old, new))


def verify(folder, *options, scenarios="G6,V4"):
    reports = folder.parent / "reports"
    shutil.rmtree(reports, ignore_errors=True)
    command = [RMQHA, "verify", folder, f"--scenario={scenarios}", f"--reports={reports}", *options]
    subprocess.run(command, cwd=folder.parent, timeout=600, check=False)
    [run] = {file.parent.resolve() for file in reports.glob("*/manifest.json")}
    return read_manifest(run, asked_by="the test")


def get_outcomes(manifest):
    return {name: record.outcome for record in manifest.scenarios for name in record.ids}


def list_notes(manifest):
    return "\n".join(note.text for record in manifest.scenarios for note in record.notes)


def test_keepalived_that_its_check_stops_is_started_again(folder):
    write_check(folder, "systemctl is-active --quiet haproxy || service keepalived stop")

    manifest = verify(folder)

    assert get_outcomes(manifest) == {"G6": PASSED, "V4": PASSED}
    assert "your own script stops keepalived" in list_notes(manifest)


def test_check_that_stops_keepalived_on_every_balancer_fails_with_its_line(folder):
    write_check(folder, "nc -z mq1 5672 || nc -z mq2 5672 || nc -z mq3 5672 || systemctl stop keepalived")

    manifest = verify(folder, scenarios="B7")

    [record] = manifest.scenarios
    assert record.outcome == FAILED
    assert record.measured.needed_repair
    assert [(location.line, location.rule) for location in record.exception.locations] == [
        (2, "keepalived.script-stops-keepalived")
    ]


def test_restart_of_a_frozen_haproxy_hangs_so_the_vip_moves(folder):
    write_check(folder, f"{REQUEST} || systemctl restart haproxy")

    manifest = verify(folder, scenarios="G7")

    assert get_outcomes(manifest) == {"G7": PASSED}
    assert "restarted first" not in list_notes(manifest)


def test_check_that_replaces_a_frozen_haproxy_passes_without_a_move(folder):
    write_check(folder, f"{REQUEST} || {{ pkill -KILL -x haproxy; systemctl restart haproxy; }}")

    manifest = verify(folder, scenarios="G7")

    assert get_outcomes(manifest) == {"G7": PASSED}
    assert "which something on the host restarted first" in list_notes(manifest)


def test_missing_program_is_a_gap_that_the_advice_fills(folder):
    write_check(folder, "set -o pipefail", "pidof haproxy | jq . >/dev/null")

    manifest = verify(folder)

    assert get_outcomes(manifest) == {"G6": PASSED, "V4": UNDECIDED}
    tag, base = re.search(r"image (\S+) FROM (\S+)", manifest.missing_parts[0].location.fix).groups()
    dockerfile = f"FROM {base}\nRUN apt-get -o Acquire::Check-Valid-Until=false update && apt-get install -y jq\n"
    subprocess.run(["docker", "build", "-t", tag, "-"], input=dockerfile, text=True, timeout=300, check=True)
    try:
        repaired = verify(folder, f"--balancer-image={tag}")
    finally:
        subprocess.run(["docker", "rmi", tag], timeout=60, check=True)
    assert get_outcomes(repaired) == {"G6": PASSED, "V4": PASSED}
    assert not repaired.missing_parts


def test_check_that_cannot_pass_ends_the_start_early(folder):
    write_check(folder, "exit 1")

    manifest = verify(folder)

    [record] = manifest.scenarios
    assert record.outcome == FAILED
    assert "keepalived stays in the FAULT state" in record.exception.message
    assert not manifest.missing_parts


def test_check_that_is_not_tracked_fails(folder):  # K09
    replace_in_keepalived(folder, TRACKED, "")

    assert get_outcomes(verify(folder, scenarios="V4")) == {"V4": FAILED}


def test_script_that_is_not_executable_is_a_gap(folder):  # K12
    (folder / "check_haproxy.sh").chmod(0o644)

    manifest = verify(folder, scenarios="V4")

    assert get_outcomes(manifest) == {"V4": UNDECIDED}
    assert "chmod +x" in manifest.missing_parts[0].location.fix


def test_assumed_script_user_is_a_known_risk(folder):  # K13
    replace_in_keepalived(folder, "    script_user root\n", "")

    manifest = verify(folder, scenarios="V4")

    assert get_outcomes(manifest) == {"V4": PASSED}
    assert "getent passwd keepalived_script" in list_notes(manifest)


def test_check_of_another_process_fails(folder):  # K15
    write_check(folder, "exec killall -0 keepalived")

    assert get_outcomes(verify(folder, scenarios="V4")) == {"V4": FAILED}
