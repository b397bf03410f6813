"""Applies ``--rmq-resume`` to a session: finds the tests that have a verdict already."""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Sequence

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.plugin.stash import RUN, is_dry_run
from pytest_rmqha.results.model import StackIdentity
from pytest_rmqha.results.runs import identity, resume
from pytest_rmqha.results.runs.digests import (
    compute_code_digests,
    compute_config_digest,
    compute_keyed_code_digests,
    compute_keyed_digests,
)
from pytest_rmqha.results.runs.resume import Resumed

RESUMED: pytest.StashKey[Resumed] = pytest.StashKey()
MAX_NAMED_TESTS = 5
ALL_PENDING = "a session that selects every test without a verdict in that run"
SAME_SELECTION = "use the same paths, -k, -m and --rmq-shard as that run"


def load_settled(config: pytest.Config, inputs: Inputs) -> Resumed:
    """Return the verdicts of the earlier run, if any, and record the digests that a later run will compare."""
    settings = inputs.settings
    earlier = config.stash[RUN].earlier
    resumed = config.stash[RESUMED] = Resumed(run="")  # without an earlier run, nothing is settled
    if earlier is None and is_dry_run(config):  # no manifest is written, so nothing reads the digests
        return resumed

    digest = _compute_input_digest(inputs, is_exact=False)
    keyed = compute_keyed_digests(inputs.files, _compute_input_digest(inputs, is_exact=True))
    # sys.modules holds only the last of several conftest files.
    modules = [*sys.modules.values(), *config.pluginmanager.get_plugins()]
    code = compute_code_digests(modules, config.rootpath)
    keyed_code = compute_keyed_code_digests(modules, config.rootpath)
    keyed = {key: {**digests, **keyed_code} for key, digests in keyed.items()}
    images = identity.requested_images(settings, inputs.topology)
    facts = config.stash[RUN].facts
    facts |= {"config_digest": digest, "keyed_digests": keyed, "code_sha256": code, "images_asked": images}

    if earlier is not None:
        resumed = resume.resume(earlier, settings, digest, code, images, keyed)
        facts["settled_on"] = identity.inherited_stack(earlier)
    config.stash[RESUMED] = resumed
    return resumed


def _compute_input_digest(inputs: Inputs, *, is_exact: bool) -> str:
    """Return the digest of the tested files, with an upgrade's new files and a rollout's readable deployed ones."""
    settings = inputs.settings
    digest = compute_config_digest(settings, inputs.files, is_exact=is_exact)
    further_files = []
    if inputs.new_config and settings.upgrade_steps:
        further_files.append(inputs.new_config.files)
    if settings.rollout and inputs.deployed.files:  # the rollout itself reports unusable files
        further_files.append(inputs.deployed.files)
    for files in further_files:
        further_digest = compute_config_digest(settings, files, is_exact=is_exact)
        digest = hashlib.sha256(f"{digest} {further_digest}".encode()).hexdigest()
    return digest


def refuse_another_stack(config: pytest.Config) -> None:
    """Raise UserInputError if the stack that has just started differs from that of the earlier run."""
    earlier = config.stash[RUN].earlier
    facts = config.stash[RUN].facts
    if earlier is None:
        return
    try:
        resume.check_same_stack(earlier, StackIdentity.model_validate(facts))
    except UserInputError:
        # No test ran on the refused stack, so a later run must not be compared with it.
        for key in identity.STACK_FIELDS:
            facts.pop(key, None)  # type: ignore[misc]  # the keys are not literals
        raise


def is_requested(config: pytest.Config) -> bool:
    return config.stash[RUN].earlier is not None


def refuse_empty_selection(config: pytest.Config) -> None:
    """Raise UserInputError for a resuming session without scenarios, whose success would hide the earlier result."""
    earlier = config.stash[RUN].earlier
    assert earlier is not None
    remedy = f"{SAME_SELECTION}, or run without {resume.OPTION}"
    raise UserInputError(resume.OPTION, f"{earlier.run}, and no scenario is selected", ALL_PENDING, remedy)


def has_failed(config: pytest.Config) -> bool:
    """Return whether the earlier run has a failure, which fails this session too."""
    return RESUMED in config.stash and bool(config.stash[RESUMED].failed)


def refuse_partial_selection(resumed: Resumed, selected: Sequence[CollectedTest]) -> None:
    """Raise UserInputError if this session omits a test that the earlier run left without a verdict."""
    if omitted := sorted(resumed.pending - {test.nodeid for test in selected}):
        got = f"{resumed.run}, without {format_list(omitted, MAX_NAMED_TESTS)}"
        raise UserInputError(resume.OPTION, got, ALL_PENDING, SAME_SELECTION)


def format_earlier_problems(config: pytest.Config) -> list[str]:
    """Return the summary's lines about the failures and losses of the earlier run."""
    return config.stash[RESUMED].lines() if RESUMED in config.stash else []
