"""The session's one stack: brought up for the first scenario that asks for it, and taken down or kept at the end."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence

import pytest

from pytest_rmqha.adapters import allure
from pytest_rmqha.config.diagnosis.suspects import SEE, see
from pytest_rmqha.config.lint.consistency import across
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.findings import UNCHECKED, Finding, refused_in
from pytest_rmqha.errors import BudgetSpent, HarnessError, InvariantNotUpheld, NoVerdict, StackNotUp, UserInputError
from pytest_rmqha.runs.manifest import REFUSED
from pytest_rmqha.runs.records import NOT_UP, Run
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.session import failure_evidence, live, resumed_run
from pytest_rmqha.session.clean_stop import CLEAN_STOP
from pytest_rmqha.session.leasing import add_diagnosis
from pytest_rmqha.session.overload import CpuMonitor, explain_overload
from pytest_rmqha.session.stash import CONFIGURATION, RUN
from pytest_rmqha.session.status import LoadRates
from pytest_rmqha.stack import kept, variants, versions
from pytest_rmqha.stack.from_settings import checked, configuration, facts_of, facts_of_files, make_stack, stand_up
from pytest_rmqha.stack.stack import Stack
from pytest_rmqha.timeline import Journal
from pytest_rmqha.topology import Topology
from pytest_rmqha.waiting import shortened

MOST = 2

STACK: pytest.StashKey[Stack] = pytest.StashKey()
"""Of the session, once the stack is in steady state."""


@pytest.fixture(scope="session")
def rmq_stack(request: pytest.FixtureRequest, rmq_settings: Settings, rmq_topology: Topology) -> Iterator[Stack]:
    """The real stack in steady state; taken down at the end of the session, whatever ended it."""
    run = request.config.stash[RUN]
    try:
        files = request.config.stash.get(CONFIGURATION, None) or configuration(rmq_settings, rmq_topology)
        stack = make_stack(rmq_settings, files, run.name, run.folder, lambda text: print(f"rmqha: {text}"))
    except UserInputError as error:
        pytest.exit(f"{error}", returncode=pytest.ExitCode.USAGE_ERROR)
    interrupts = request.config.stash.get(CLEAN_STOP, None)
    if interrupts is not None:
        interrupts.defers = True
    began, cpu = time.monotonic(), CpuMonitor(files.queue_count)
    allure_folder = request.config.getoption("allure_report_dir", None)
    allure.write_categories(allure_folder)
    journal = Journal(stack.timeline, run.folder)
    try:
        live.follow(request.config, stack.timeline)
        rates = LoadRates()
        stack.load_client.on_load = rates.counted
        live.rates_from(request.config, rates)
        run.facts |= facts_of_files(stack)
        run.facts["preflight"] = checked(stack, rmq_settings)
        stand_up(stack, rmq_settings)
        run.facts["bring_up_seconds"] = round(time.monotonic() - began, 1)
        run.facts |= {**facts_of(stack), "stack": (programs := versions.of_the_stack(stack))}
        resumed_run.refuse_another_stack(request.config)
        allure.write_environment(allure_folder, programs)
        request.config.stash[STACK] = stack
        yield stack
    except UserInputError as error:
        run.facts[REFUSED] = refused_in(error)
        failure_evidence.of_bring_up(stack, run.folder, error)
        pytest.exit(f"{error}", returncode=pytest.ExitCode.USAGE_ERROR)
    except HarnessError as error:
        failure_evidence.of_bring_up(stack, run.folder, error)
        # A program that exits ends bring-up at once, however busy the machine is.
        timed_out = isinstance(error, StackNotUp) and isinstance(error.__context__, BudgetSpent)
        if timed_out and (overload := cpu.describe_overload()):
            raise NoVerdict(explain_overload(overload, error)) from error
        if isinstance(error, StackNotUp) and not rmq_settings.is_reference:
            found = doubts(stack.topology, stack.config_files, rmq_settings.version, stack.imported)
            diagnosis = stack.diagnose(error.measures, error.hosts)
            found = [finding for finding in found if finding.file not in diagnosis.cleared]
            raise judged(error, found, diagnosis.places, diagnosis.evidence) from error
        if isinstance(error, StackNotUp):
            add_diagnosis(stack, error)
        raise
    except BaseException as error:
        if STACK not in request.config.stash:
            failure_evidence.of_bring_up(stack, run.folder, error)
        raise
    finally:
        if interrupts is not None:
            interrupts.forget_deadline()
        journal.become(run.folder / "timeline.jsonl")
        is_up, failed = STACK in request.config.stash, request.session.testsfailed > 0
        leave_or_keep(stack, rmq_settings, run, is_up=is_up, failed=failed)
        if interrupts is not None:
            interrupts.defers = False
            interrupts.check()  # what came while the stack was taken down: now it is


def leave_or_keep(stack: Stack, settings: Settings, run: Run, *, is_up: bool, failed: bool) -> None:
    """A reused stack stays, also one that was refused; a stack of ours that was never up is not kept: nobody could get in."""
    if settings.reuse and not is_up:
        stack.disconnect()
    elif is_up and (settings.reuse or settings.keep == "always" or (settings.keep == "on-failure" and failed)):
        # One that is too broken for it is kept as it is: attach looks at its files.
        with contextlib.suppress(HarnessError):
            variants.enter(stack, None)
        run.facts["kept"] = kept.keep(stack)
    else:
        stack.down()


def judged(
    error: StackNotUp, findings: Sequence[Finding], suspects: Sequence[str] = (), evidence: Sequence[str] = ()
) -> InvariantNotUpheld:
    """What was seen, then the lines to look at; the whole error stands below.

    First those that govern what was seen, in the words of the preflight where it had doubts about them. Its other doubts come
    last: they may be about anything.
    """
    first, _, named = str(error).partition("\n")[0].partition(SEE)
    seen = "; ".join((shortened(first.removeprefix("waited in vain for "), 190), *evidence))
    suspects = [one for one in suspects if f"{one.partition(': ')[0]}: " not in named]
    sure = [finding for finding in findings if any(_is_at(finding, one) for one in suspects)][:MOST]
    others = sorted((finding for finding in findings if finding not in sure), key=lambda one: one.severity == UNCHECKED)
    places = [*map(_told, sure), *([named] if named else [])]
    places += [one for one in suspects if not any(_is_at(finding, one) for finding in sure)]
    places += map(_told, others[: MOST - len(sure)])
    return InvariantNotUpheld(f"{NOT_UP}: {seen}{see(places)}\n{error}")


def _told(finding: Finding) -> str:
    return f"{finding.place.rpartition('/config/')[2]}: {finding.text}"


def _is_at(finding: Finding, suspect: str) -> bool:
    """``suspect``: ``FOLDER/FILE:LINE: TEXT``."""
    return f"/{finding.place}".endswith(f"/{suspect.partition(': ')[0]}")


def doubts(
    topology: Topology, files: Mapping[str, list[ConfigFile]], version: str, imported: ConfigFile | None
) -> list[Finding]:
    """What the preflight says of these files (member -> its own) without asking a program."""
    brokers = {broker.service: files[broker.service] for broker in topology.brokers}
    balancers = {balancer.service: files[balancer.service] for balancer in topology.balancers}
    addresses = {b.service: b.address for b in topology.balancers}
    hosts = {b.service: b.hostname for b in topology.balancers}
    by_hand = topology.is_joined_by_hand
    return across(brokers, balancers, addresses, version, hosts, imported=imported, by_hand=by_hand)
