"""Decides whether a test applies to the stack, the options and the profile, and gives the reason if it does not."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.alarm_checks import find_alarm_checks
from pytest_rmqha.model.releases import REFERENCE
from pytest_rmqha.plan.empty_disk import gate_tests_empty_disk
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.capabilities import Lack, explain_missing, explain_unsupported
from pytest_rmqha.plan.selection.tests import SEVERAL, Marks
from pytest_rmqha.results.model import WITHHELD, Reason
from pytest_rmqha.results.runs.records import NOT_CHOSEN, ONLY_SCHEDULES, Deselected, requires_profile
from pytest_rmqha.results.verdict.untested import SINGLE_BROKER
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import Trait
from pytest_rmqha.settings.options import PROFILES
from pytest_rmqha.settings.settings import Settings

Objection = Reason | str
"""Why a test must not run. A plain string is short for a ``Reason`` with the code "not_applicable"."""
NO_OBJECTION = ""
NOT_HIGHLY_AVAILABLE = f"the topology {SINGLE_BROKER} has one broker by design, so high availability is not tested"


def explain_deselection(
    marks: Marks, inputs: Inputs, user_capabilities: Mapping[str, Lack], profile: str | None = None
) -> Objection:
    """Return why the test is deselected, or ``NO_OBJECTION`` if it runs. ``profile`` replaces that of the settings."""
    settings = inputs.settings
    if reason := _check_schedules(marks, settings):
        return reason
    if not marks.is_upgrade:
        settings = inputs.gate_settings
    elif settings.upgrade_first and not marks.has(Trait.REHEARSAL):
        return "upgrades the stack itself, so it runs only with rmqha verify --upgrade-to"
    if profile is not None:
        settings = replace(settings, profile=profile)
    if reason := _explain_inapplicable(marks, settings, inputs, user_capabilities):
        return reason
    if (settings.campaign or settings.replay) and not marks.schedule_option:
        return ONLY_SCHEDULES
    return NO_OBJECTION


def explain_unmet_requirements(marks: Marks, inputs: Inputs, user_capabilities: Mapping[str, Lack]) -> str:
    """Return why ``rmq_requires`` keeps a plain test from running, or ``NO_OBJECTION``."""
    objection = (
        _check_schedules(marks, inputs.settings)
        or _check_options(marks, inputs)
        or _check_stack(marks, inputs.settings, inputs.files, user_capabilities)
    )
    return objection if isinstance(objection, str) else objection.text


def _explain_inapplicable(
    marks: Marks, settings: Settings, inputs: Inputs, user_capabilities: Mapping[str, Lack]
) -> Objection:
    """Return the first objection that one of the checks has."""
    if marks.has(Trait.REDUNDANCY) and settings.subject == SINGLE_BROKER:
        return NOT_HIGHLY_AVAILABLE
    return (
        _check_options(marks, inputs)
        or _check_consent(marks, settings)
        or _check_profile(marks, settings, inputs.files, user_capabilities)
        or _check_stack(marks, settings, inputs.files, user_capabilities)
    )


def _check_stack(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Objection:
    """Check what the test requires of the stack, in any profile."""
    return (
        _check_reference(marks, settings)
        or _check_proxied_services(marks, files)
        or _check_variant(marks, settings)
        or _check_backend(marks, settings)
        or explain_missing(marks.requires, files.topology, settings.series, user_capabilities)
        or _check_mirroring(marks, files)
    )


def _check_schedules(marks: Marks, settings: Settings) -> Objection:
    if "campaign" in marks.requires and settings.campaign is None:
        return "requires --rmq-campaign"
    if "replay" in marks.requires and settings.replay is None:
        return "requires --rmq-replay"
    return NO_OBJECTION


def _check_options(marks: Marks, inputs: Inputs) -> Objection:
    settings = inputs.settings
    if marks.is_upgrade and settings.upgrade_to is None:
        return "requires --rmq-upgrade-to"
    if "deployed" in marks.requires and not (inputs.deployed.files and inputs.deployed.files.definitions):
        return "requires --rmq-config-base, with definitions among the deployed files"
    if "rollout" in marks.requires:
        if not settings.rollout:
            return "requires --rmq-rollout"
        if inputs.rollout.is_empty:
            return "requires a change: the tested files equal the deployed ones"
        if reason := inputs.rollout.obstacle:
            return f"the rollout is not tested: {reason}"
    if "disks" in marks.requires and settings.disks == "off":
        return "requires disks, which --rmq-disks=off turns off"
    if "app" in marks.requires and settings.app is None:
        return "requires --rmq-app"
    return NO_OBJECTION


def _check_consent(marks: Marks, settings: Settings) -> Objection:
    if settings.allow_clients and marks.on_servers == SEVERAL:
        return Reason("strikes several members at once, which --allow-clients rules out", WITHHELD)
    if "reboots" in marks.requires and settings.no_reboot:
        return Reason("reboots the hosts, which --no-reboot rules out", WITHHELD)
    return NO_OBJECTION


def _check_profile(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Objection:
    """Check the profile. On a stack that is not disposable, ``rmq_on_servers`` takes its place."""
    if not is_disposable(settings):
        return NO_OBJECTION if marks.on_servers else _check_backend(marks, settings)
    if marks.has(Trait.ALARM_CHECKS) and find_alarm_checks(files.topology, files.members):
        return NO_OBJECTION
    if marks.has(Trait.EMPTY_DISK) and gate_tests_empty_disk(files, settings):
        return NO_OBJECTION
    if PROFILES.index(marks.profile) > PROFILES.index(settings.profile):
        suits_stack = not _check_stack(marks, settings, files, user_capabilities)
        return replace(requires_profile(marks.profile), suits_stack=suits_stack)
    return NO_OBJECTION


def _check_reference(marks: Marks, settings: Settings) -> Objection:
    if settings.is_reference:
        return NO_OBJECTION
    if marks.kind == catalogue.DEMONSTRATION:
        return Reason("demonstrations run only on the reference stack", "demonstration")
    if "reference" in marks.requires:
        return "requires the reference configuration (its logging or recovery settings)"
    return NO_OBJECTION


def _check_proxied_services(marks: Marks, files: Configuration) -> Objection:
    if not files.topology.balancers:
        return NO_OBJECTION
    has_vip = bool(files.topology.vip)
    needs_amqp = "proxy_amqp" in marks.requires or (has_vip and "vip_amqp" in marks.requires)
    needs_management = has_vip and "vip_management" in marks.requires

    missing = []
    if needs_amqp and files.services.amqp_at_vip is None:
        missing.append("AMQP")
    if needs_management and files.services.management_at_vip is None:
        missing.append("the management API")
    if not missing:
        return NO_OBJECTION
    entry = "the VIP" if has_vip else "the proxy"
    return f"requires {' and '.join(missing)} behind {entry}, which no haproxy.cfg provides"


def _check_variant(marks: Marks, settings: Settings) -> Objection:
    if not marks.variant:
        return NO_OBJECTION
    if not settings.is_reference:
        return f"variant {marks.variant} applies only to the reference configuration"
    if settings.series.configured_like != REFERENCE and _replaces_broker_files(marks.variant):
        return f"variant {marks.variant} requires the broker configuration of RabbitMQ {REFERENCE}"
    return NO_OBJECTION


def _replaces_broker_files(variant: str) -> bool:
    return any(shipped.variant_folder(variant).glob("rabbitmq*"))


def _check_backend(marks: Marks, settings: Settings) -> Objection:
    return explain_unsupported(marks.capabilities, get_backend(settings).CAPABILITIES)


def _check_mirroring(marks: Marks, files: Configuration) -> Objection:
    if "mirroring_policy" in marks.requires and not declares_mirroring(files):
        return "requires a policy that mirrors queues, and this stack has none"
    return NO_OBJECTION


def refine_reason(test: Deselected, marks: Marks, inputs: Inputs, user_capabilities: Mapping[str, Lack]) -> Deselected:
    """Prefer a reason from the stack or profile to the less informative "deselected on the command line"."""
    if test.code != NOT_CHOSEN.code:
        return test
    reason = explain_deselection(marks, inputs, user_capabilities)
    return Deselected.because(reason, test.nodeid, test.ids, test.kind) if reason else test
