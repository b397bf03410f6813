"""Renders upgrade.sh, and runs it against the brokers that fake_cluster.sh imitates."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from pytest_rmqha.model.releases import KHEPRI
from pytest_rmqha.model.releases.series import KHEPRI_FLAG, Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade, select_broker_steps
from pytest_rmqha.stack.features import FeatureFlag
from pytest_rmqha.upgrade.corrections import plan_corrections
from pytest_rmqha.upgrade.script.plan import Installation, ScriptPlan
from pytest_rmqha.upgrade.script.rendering import assign, render_script, set_result
from pytest_rmqha.upgrade.sources import Sources
from tests.support.upgrades import ORDERS

BROKERS = ("mq1", "mq2", "mq3")
ERLANG = "27.3"
FAKE_FUNCTIONS = Path(__file__).with_name("fake_cluster.sh")
FORBIDDEN_PROGRAM = '#!/bin/sh\necho "$0 was run" >>"${0%/*}/../violations"\nexit 1\n'


def make_plan(deployed, tested=None, *, start="3.13", store="mnesia", target="4.3"):
    tested = tested or deployed
    steps = plan_upgrade(Series(start, store), [Waypoint(target)])
    installations = {step: Installation(f"{step.after.name}.5", ERLANG, tested) for step in select_broker_steps(steps)}
    return ScriptPlan(
        steps=steps,
        installations=installations,
        deployed=deployed,
        tested=tested,
        corrections=plan_corrections(Sources(deployed), Sources(tested), {ORDERS: "classic"}),
        original_version=f"{start}.5",
        flags=[FeatureFlag(KHEPRI_FLAG, is_enabled=store == KHEPRI, is_experimental=False)],
        mirroring=[],
    )


class ScriptedCluster:
    """Three running brokers in the state from which the plan starts. The real ssh and docker are hidden."""

    def __init__(self, folder, plan):
        self.folder = folder
        self.plan = plan
        self.script = set_result(render_script(plan), refusal="", warning="")
        (folder / "bin").mkdir()
        for program in ("ssh", "docker", "sudo"):
            self.write(f"bin/{program}", FORBIDDEN_PROGRAM)
            (folder / "bin" / program).chmod(0o755)
        self.write("store", plan.steps[0].before.store)
        for broker in BROKERS:
            self.write(f"{broker}.state", "running")
            self.write(f"{broker}.version", f"{plan.original_version} {ERLANG}")

    def write(self, name, text):
        (self.folder / name).write_text(f"{text}\n", encoding="utf-8")

    def read(self, name):
        file = self.folder / name
        return file.read_text(encoding="utf-8").splitlines() if file.exists() else []

    def upgrade(self, settings="", *, answers="yes\n", arguments=("--confirm", "shop")):
        """Run the script with the fake site functions, and with these further settings."""
        versions = [assign(name, value) for name, value in self.plan.rehearsed_versions.items()]
        return self.run("\n".join([FAKE_FUNCTIONS.read_text(), *versions, settings]), arguments, answers)

    def run(self, settings, arguments=(), answers=""):
        self.write("upgrade.sh", self.script)
        self.write("settings.sh", settings)
        result = subprocess.run(
            ["bash", "upgrade.sh", "--settings", "settings.sh", *arguments],
            cwd=self.folder,
            env={"PATH": f"{self.folder / 'bin'}:{os.environ['PATH']}"},
            input=answers,
            capture_output=True,
            encoding="utf-8",
            timeout=120,
        )
        assert self.read("violations") == []
        return result
