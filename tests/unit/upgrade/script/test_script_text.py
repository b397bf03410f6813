"""The rendered upgrade.sh passes ShellCheck, keeps names as text, and holds no secrets."""

import json
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from pytest_rmqha.upgrade.script.rendering import render_script, set_result
from tests.support.upgrade_scripts import ScriptedCluster, make_plan
from tests.support.upgrades import define_queue, load_files, write_cluster

EXAMPLE = Path(__file__).parents[4] / "examples/upgrade/mirrored"
AWKWARD = 'it\'s "订单" $(touch ran) `touch ran` \\1 & *\ntouch ran\nEND'


@pytest.fixture
def awkward_plan(tmp_path):
    """Return a plan for servers that replaces a queue, and leaves a user and a file to the operator."""
    old = write_cluster(tmp_path / "old", queues=[define_queue(AWKWARD)])
    new = write_cluster(
        tmp_path / "new",
        "heartbeat = 20\n",
        queues=[define_queue(AWKWARD, arguments={"x-queue-type": "quorum"})],
        users=[{"name": AWKWARD, "password": "swordfish", "tags": []}],
    )
    return make_plan(load_files(old), load_files(new))


def run_shellcheck(plan):
    if not shutil.which("shellcheck"):
        pytest.skip("requires ShellCheck (scripts/shellcheck.sh)")
    script = set_result(render_script(plan), refusal="", warning="")
    command = ["shellcheck", "--norc", "--format=gcc", "-"]
    return subprocess.run(command, input=script, capture_output=True, encoding="utf-8", timeout=120)


@pytest.mark.slow
def test_script_for_compose_passes_shellcheck():
    plan = make_plan(load_files(EXAMPLE))

    result = run_shellcheck(plan)

    assert plan.is_compose_project
    assert result.returncode == 0, result.stdout


@pytest.mark.slow
def test_script_for_servers_with_corrections_passes_shellcheck(awkward_plan):
    result = run_shellcheck(awkward_plan)

    assert result.returncode == 0, result.stdout


def test_names_are_not_interpreted_by_the_shell(tmp_path, awkward_plan):
    cluster = ScriptedCluster(tmp_path, awkward_plan)
    cluster.script = set_result(cluster.script, refusal=AWKWARD, warning=AWKWARD)

    result = cluster.run('printf %s "$REPLACED_QUEUES" >queues.json')

    assert (result.returncode, result.stderr) == (0, "")
    assert not (tmp_path / "ran").exists()
    (replacement,) = json.loads((tmp_path / "queues.json").read_text())
    assert replacement["name"] == AWKWARD


def test_words_input_and_exit_code_pass_through_ssh(cluster):
    words = [AWKWARD, "", "''", "~", "a\\'b"]
    cluster.write("login", 'echo "$2" >host; exec sh -c "$3"')
    cluster.write("program", r"printf '%s\0' " + '"$@" "$(cat)" >words; exit 7')
    call = shlex.join(["run_on_host", "mq2", "sh", "program", *words])

    cluster.run(f"SSH=(sh login)\nSUDO=\necho input | {call} || echo $? >code")

    assert (cluster.folder / "words").read_text(encoding="utf-8").split("\0") == [*words, "input", ""]
    assert cluster.read("host") == ["mq2"]
    assert cluster.read("code") == ["7"]


def test_entries_with_secrets_are_named_but_not_copied(tmp_path, deployed):
    upstream = {"uri": "amqp://app:swordfish@198.18.0.1"}
    corrected = write_cluster(
        tmp_path,
        "default_pass = swordfish\n",
        users=[{"name": "app", "password": "swordfish", "tags": []}],
        parameters=[{"component": "federation-upstream", "vhost": "shop", "name": "east", "value": upstream}],
        global_parameters=[{"name": "token", "value": "swordfish"}],
    )

    script = render_script(make_plan(deployed, load_files(corrected)))

    assert "swordfish" not in script
    assert "set user app" in script
    assert "set federation-upstream parameter east" in script
