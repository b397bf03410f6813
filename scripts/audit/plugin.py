"""A pytest plugin that plants the defect of one pass in the harness, and records which promises detect it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.client import sabotage
from pytest_rmqha.execution import scenario
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.plugin.markers import read
from pytest_rmqha.plugin.stash import RUN, list_scenario_tests
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.scenarios.catalogue import PROMISE
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.applications.output import OutputLedger
from scripts.audit.findings import DROP, PASSES, UNPROVEN, Finding, PassResult, judge_drop, judge_skip

LOST_MESSAGE_INDEX = 4


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--audit-defect", choices=PASSES, required=True)
    parser.addoption("--audit-result", type=Path, required=True, help="tests that this file settles are not repeated")
    parser.addoption("--audit-after", type=Path, action="append", default=[], help="the result of an earlier stage")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Audit(config), "rmqha-audit")


class Audit:
    """Runs the promises that neither an earlier stage nor an earlier attempt has settled."""

    def __init__(self, config: pytest.Config) -> None:
        self.drops = config.getoption("audit_defect") == DROP
        self.file = config.getoption("audit_result")
        self.stages: dict[str, list[Stage]] = {}  # by node id and by experiment name
        self.faults: dict[Chaos, list[str]] = {}

        self.result = PassResult()
        for nodeid, finding in PassResult.read(self.file).findings.items():
            if finding.state != UNPROVEN:
                self.result.findings[nodeid] = finding

        self.settled = set(self.result.findings)
        for file in config.getoption("audit_after"):
            self.settled.update(PassResult.read(file).findings)

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        promises = [item for item in items if read(item)[0].kind == PROMISE]
        # Unless they are reported as deselected, --rmq-scenario refuses their ids as unknown.
        config.hook.pytest_deselected(items=[item for item in promises if item.nodeid in self.settled])
        items[:] = [item for item in promises if item.nodeid not in self.settled]

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        for test in list_scenario_tests(session.config):
            self.result.findings[test.nodeid] = Finding(ids=test.marks.ids, state=UNPROVEN, detail="not reached")
        self._record_deselected(session.config)

    def _record_deselected(self, config: pytest.Config) -> None:
        promises = [test for test in config.stash[RUN].deselected if test.kind == PROMISE]
        self.result.deselected = {test.nodeid: (test.ids, test.reason) for test in promises}
        self.result.write(self.file)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[Any]:
        with pytest.MonkeyPatch.context() as patch:
            self._watch_leases(patch, item)
            self._watch_faults(patch)
            if self.drops:
                _drop_in_applications(patch)
            result = yield

        # A promise may find only on the running stack that it does not apply. A later stage can then still run it.
        if any(test.nodeid == item.nodeid for test in item.config.stash[RUN].deselected):
            del self.result.findings[item.nodeid]
            self._record_deselected(item.config)
        return result

    def pytest_rmqha_scenario_ended(self, record: ScenarioRecord) -> None:
        stages = self.stages.get(record.nodeid) or self.stages.get(record.measured.experiment, [])
        faults: list[str] = []
        for stage in stages:
            faults += self.faults.get(stage.chaos, [])

        if self.drops:
            has_workload = any(_has_workload(stage) for stage in stages)
            finding = judge_drop(record, has_workload, faults)
        else:
            finding = judge_skip(record, faults)
        self.result.findings[record.nodeid] = finding
        self.result.write(self.file)

    def _watch_leases(self, patch: pytest.MonkeyPatch, item: pytest.Item) -> None:
        """Record each leased stage. In the drop pass, also make the load client lose messages."""
        lease = scenario.lease

        @contextlib.contextmanager
        def watched(stack: Any, name: str, *arguments: Any) -> Iterator[Stage]:
            if self.drops:  # for each lease, because a rebuild replaces the client
                stack.client.write_file(str(sabotage.PLACE), "lose-one-per-stream")
                item.addfinalizer(lambda: stack.client.write_file(str(sabotage.PLACE), ""))  # the stack may be kept
            with lease(stack, name, *arguments) as stage:
                for key in (name, item.nodeid):
                    self.stages.setdefault(key, []).append(stage)
                yield stage

        patch.setattr(scenario, "lease", watched)

    def _watch_faults(self, patch: pytest.MonkeyPatch) -> None:
        """Record the title of each fault. In the skip pass, also leave out its injection."""
        enter = Chaos._inject_and_confirm

        def watched(chaos: Chaos, fault: Fault) -> None:
            self.faults.setdefault(chaos, []).append(fault.title)
            if not self.drops:
                fault = replace(fault, inject=lambda: None)
            enter(chaos, fault)

        patch.setattr(Chaos, "_inject_and_confirm", watched)


def _has_workload(stage: Stage) -> bool:
    return bool(stage.applications) or any(workload.batches for workload in stage.workloads)


def _drop_in_applications(patch: pytest.MonkeyPatch) -> None:
    """Hide the receipt of one message of each application, because applications do not use the load client."""
    count_receipts = OutputLedger._count_receipts

    def count_with_loss(ledger: OutputLedger, name: str) -> dict[str, int]:
        lost_messages = islice(ledger._sent, LOST_MESSAGE_INDEX, LOST_MESSAGE_INDEX + 1)
        if name in lost_messages:
            return {}
        return count_receipts(ledger, name)

    patch.setattr(OutputLedger, "_count_receipts", count_with_loss)
