"""A pytest plugin that plants the defect of one pass below the scenarios, and stores what each promise made of it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.applications.output import OutputLedger
from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.client import sabotage
from pytest_rmqha.execution import scenario
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.session.markers import MARKS, read
from pytest_rmqha.session.stash import CHOSEN, LEFT_OUT
from scripts.audit.findings import DROP, PASSES, UNPROVEN, Finding, PassResult, judge_drop, judge_skip


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--audit-defect", choices=PASSES, required=True)
    parser.addoption("--audit-result", type=Path, required=True, help="tests that this file settles are not repeated")
    parser.addoption("--audit-after", type=Path, action="append", default=[], help="the result of an earlier stage")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Audit(config), "rmqha-audit")


class Audit:
    def __init__(self, config: pytest.Config) -> None:
        self.drops, self.file = config.getoption("audit_defect") == DROP, config.getoption("audit_result")
        earlier = PassResult.read(self.file).findings
        self.result = PassResult({nodeid: one for nodeid, one in earlier.items() if one.state != UNPROVEN})
        self.settled = {nodeid for file in config.getoption("audit_after") for nodeid in PassResult.read(file).findings}
        self.settled |= self.result.findings.keys()
        self.stages: dict[str, list[Stage]] = {}
        self.faults: dict[Chaos, list[str]] = {}

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        items[:] = [item for item in items if read(item)[0].kind == PROMISE and item.nodeid not in self.settled]

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        stash = session.config.stash
        self.result.findings |= {
            one.nodeid: Finding(one.stash[MARKS].ids, UNPROVEN, "not reached") for one in stash[CHOSEN]
        }
        self.result.deselected = {one.nodeid: (one.ids, one.reason) for one in stash[LEFT_OUT] if one.kind == PROMISE}
        self.result.write(self.file)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[Any]:
        with pytest.MonkeyPatch.context() as patch:
            self._watch_leases(patch, item)
            self._watch_faults(patch)
            if self.drops:
                _drop_in_applications(patch)
            return (yield)

    def pytest_rmqha_scenario_ended(self, record: ScenarioRecord) -> None:
        stages = self.stages.get(record.nodeid) or self.stages.get(record.measured.play, [])
        faults = [title for stage in stages for title in self.faults.get(stage.chaos, [])]
        has_workload = any(one.applications or any(load.batches for load in one.workloads) for one in stages)
        finding = judge_drop(record, has_workload, faults) if self.drops else judge_skip(record, faults)
        self.result.findings[record.nodeid] = finding
        self.result.write(self.file)

    def _watch_leases(self, patch: pytest.MonkeyPatch, item: pytest.Item) -> None:
        lease = scenario.lease

        @contextlib.contextmanager
        def watched(stack: Any, name: str, *arguments: Any) -> Iterator[Stage]:
            if self.drops:  # for each lease, because a rebuild replaces the client
                stack.client.write_file(str(sabotage.PLACE), "lose-one-per-stream")
            with lease(stack, name, *arguments) as stage:
                for key in (name, item.nodeid):
                    self.stages.setdefault(key, []).append(stage)
                yield stage

        patch.setattr(scenario, "lease", watched)

    def _watch_faults(self, patch: pytest.MonkeyPatch) -> None:
        enter = Chaos._enter

        def watched(chaos: Chaos, fault: Fault) -> None:
            self.faults.setdefault(chaos, []).append(fault.title)
            enter(chaos, fault if self.drops else replace(fault, inject=lambda: None))

        patch.setattr(Chaos, "_enter", watched)


def _drop_in_applications(patch: pytest.MonkeyPatch) -> None:
    """An application is its own load client. Its fifth message is never recorded as received."""
    count_receipts = OutputLedger._count_receipts

    def losing(ledger: OutputLedger, name: str) -> dict[str, int]:
        first = zip(range(5), ledger._sent, strict=False)
        return {} if (4, name) in first else count_receipts(ledger, name)

    patch.setattr(OutputLedger, "_count_receipts", losing)
