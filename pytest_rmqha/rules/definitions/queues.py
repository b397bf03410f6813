"""Diagnosis rules for definitions under which a queue does not survive the loss of its broker."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, NamedTuple

from pytest_rmqha.deployment.copy.site_settings import RECONCILIATION_KEY
from pytest_rmqha.deployment.origin import find_boot_definitions, find_imported_definitions
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.definitions.declared_queues import UNNAMED
from pytest_rmqha.formats.definitions.definitions import (
    CLASSIC_QUEUE_TARGETS,
    Entry,
    find_entry_line,
    get_queue_type,
    is_mirroring_policy,
    matches_queue,
    parse_lenient_json,
    read_definitions,
)
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules.definitions import edits
from pytest_rmqha.rules.definitions.edits import (
    MIN_MIRRORED_COPIES,
    MIN_QUORUM_MEMBERS,
)
from pytest_rmqha.rules.definitions.replication import (
    IGNORED_TYPE,
    REPLICATED_QUEUE_TYPES,
    STATE_TYPE,
    find_ignored_type,
    list_classic_settings,
)
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import (
    DefinedEntry,
    find_policy_doubt,
    list_default_policies,
    list_defined,
    quote_member,
)
from pytest_rmqha.rules.engine.examples import (
    LOAD_DEFINITIONS,
    Example,
    FileTexts,
    definitions_json,
    policy_json,
    queue_json,
    rabbitmq_conf,
)
from pytest_rmqha.rules.engine.rule import (
    WHOLE_FILE,
    Certainty,
    Match,
    Place,
    Prediction,
    always,
    finder_rule,
    lacks_line,
    rule,
    suspect_unless,
)
from pytest_rmqha.rules.engine.subjects import name_entry
from pytest_rmqha.rules.engine.values import measure_too_low
from pytest_rmqha.rules.rabbitmq.edits import SIZE_HINT, await_all_brokers, await_brokers_of_mirrors

GROUP_SIZE = "x-quorum-initial-group-size"
MAX_SHOWN = 4

# These two expressions are applied to the text of a policy's pattern, which is itself a regular expression.
_PRIVATE_QUEUES = (
    r"\(?"
    r"(?:amq\\\.|(?:\.\*)?_fanout_|reply_)"  # the text "amq\.", ".*_fanout_" or "reply_"
    r"(?:\.\*)?\)?"  # optionally followed by ".*"
)
"""Matches a pattern for the queues of a single client: ``amq.*``, and OpenStack's reply and fanout queues."""
_MATCHES_ALL = re.compile(
    r"\^?"  # an optional "^"
    rf"(?:\(\?!\(?{_PRIVATE_QUEUES}(?:\|{_PRIVATE_QUEUES})*\)?\))?"  # an optional "(?!PRIVATE|PRIVATE)"
    r"(?:\.[*+]\$?)?"  # an optional ".*", ".+" or ".*$"
)
r"""Matches a policy pattern that excludes at most such queues: ``.*`` or ``^(?!amq\.).*``."""
_AUTOMATIC_SYNC = r'.*"ha-sync-mode":\s*"automatic"'


def _has_declared_queues(match: Match) -> bool:
    return bool(match.context.stack.queues)


_SYNCHRONISES_BY_HAND = "synchronises mirrors only by hand, so a broker that returns lacks the earlier messages"
_ONE_COPY_FAILS = Prediction("G3", confirmed_on=("3.10",), when=_has_declared_queues)
_MANUAL_SYNC_FAILS = Prediction("G4", confirmed_on=("3.10",), when=_has_declared_queues)


def _list_policies(context: Context) -> list[DefinedEntry]:
    """Return the policies, the operator policies and the default ones."""
    defined = list_defined(context, "policies", "parameters")
    policies = [entry for entry in defined if entry.entry.get("component") in (None, "operator_policy")]
    return [*policies, *list_default_policies(context)]


def _is_overridden(policy: DefinedEntry, key: str, context: Context) -> bool:
    """Return whether all of its queues get another value from a policy that the broker merges with this one."""
    own_value = policy.settings.get(key)
    values = [declared.queue.effective_policy.get(key) for declared in policy.list_queues(context)]
    return bool(values) and own_value not in values


def _place_policy_key(policy: DefinedEntry, key: str, effect: str, context: Context) -> Place:
    """Return the place of a mirroring key. It is a risk if queues are declared, and none surely gets the policy."""
    doubts = [find_policy_doubt(declared, context) for declared in policy.list_queues(context)]
    doubt = min(doubts, default="the queues that applications declare" if context.stack.queues else "")
    is_in_force = "ha-mode" in policy.settings and len(context.stack.brokers) > 1
    reaches_queues = policy.entry.get("apply-to", "all") in CLASSIC_QUEUE_TARGETS
    return policy.place(
        key, f"{policy.subject} {effect}", at_most=suspect_unless(is_in_force and reaches_queues), depends_on=doubt
    )


@finder_rule(
    id="definitions.promotes-unsynchronised",
    title="A mirror that lacks messages can become the leader",
    harm=Severity.LOSS,
    pattern=r'.*"ha-promote-on-(failure|shutdown)":\s*"always"',
    needs="has_mirrors",
    symptoms=[Symptom.LOSS, Symptom.FAILOVER_LOSS],
    claims={Certainty.RISK: always},
    depends_on="whether the leader stops before a mirror has caught up",
    message="a mirror that lacks messages can become the leader",
    fix=f'Set it to "when-synced". {remedies.SET_POLICY}',
    edit=edits.promote_when_synchronised,
    example=Example(
        before=policy_json({"ha-promote-on-failure": "always"}),
        after=policy_json({"ha-promote-on-failure": "when-synced"}),
    ),
)
def find_unsynchronised_promotion(context: Context) -> Iterator[Place]:
    for policy in list_defined(context, "policies"):
        for key, value in policy.settings.items():
            if key.startswith("ha-promote-on-") and value == "always":
                yield _place_policy_key(policy, key, "lets a mirror that lacks messages become the leader", context)


rule(
    id="definitions.no-promotable-mirror",
    part_of="definitions.no-automatic-sync",
    pattern=r'.*"ha-promote-on-(failure|shutdown)":\s*"when-synced"',
    only_if=lacks_line(_AUTOMATIC_SYNC),
    needs="has_mirrors",
    rank=3,
    symptoms=[Symptom.STALL, Symptom.NO_LEADER],
    harm=Severity.OUTAGE,
    message="without a synchronised mirror, the queue has no leader",
    edit=edits.synchronise_automatically,
    example=Example(
        before=policy_json({"ha-promote-on-failure": "when-synced"}),
        after=policy_json({"ha-promote-on-failure": "when-synced", "ha-sync-mode": "automatic"}),
    ),
)


@finder_rule(
    id="definitions.manual-sync",
    part_of="definitions.no-automatic-sync",
    harm=Severity.LOSS,
    pattern=r'.*"ha-sync-mode":\s*"manual"',
    needs="has_mirrors",
    symptoms=[Symptom.SYNCHRONISED],
    claims={Certainty.DEFECT: always},
    predicts=_MANUAL_SYNC_FAILS,
    message="mirrors are only synchronised by hand",
    edit=edits.synchronise_automatically,
    example=Example(before=policy_json({"ha-sync-mode": "manual"}), after=policy_json({"ha-sync-mode": "automatic"})),
)
def find_manual_synchronisation(context: Context) -> Iterator[Place]:
    for policy in _list_policies(context):
        if policy.settings.get("ha-sync-mode") == "manual" and not _is_overridden(policy, "ha-sync-mode", context):
            yield _place_policy_key(policy, "ha-sync-mode", _SYNCHRONISES_BY_HAND, context)


@finder_rule(
    id="definitions.no-automatic-sync",
    title="A mirror that returns does not catch up",
    harm=Severity.LOSS,
    pattern=r'.*"ha-(sync-)?mode"',
    needs="has_mirrors",
    symptoms=[Symptom.SYNCHRONISED],
    claims={Certainty.DEFECT: always},
    predicts=_MANUAL_SYNC_FAILS,
    message="by default mirrors are only synchronised by hand",
    fix=f'Set "ha-sync-mode": "automatic" in the policy. {remedies.SET_MIRRORING_POLICY}',
    edit=edits.synchronise_automatically,
    example=Example(
        before=policy_json({"ha-mode": "all"}),
        after=policy_json({"ha-mode": "all", "ha-sync-mode": "automatic"}),
    ),
)
def find_policies_without_sync_mode(context: Context) -> Iterator[Place]:
    for policy in _list_policies(context):
        lacks_mode = "ha-mode" in policy.settings and "ha-sync-mode" not in policy.settings
        if lacks_mode and not _is_overridden(policy, "ha-sync-mode", context):
            place = _place_policy_key(policy, "ha-mode", f"has no ha-sync-mode and {_SYNCHRONISES_BY_HAND}", context)
            yield replace(place, text='"ha-sync-mode": "automatic" is not set')


@finder_rule(
    id="definitions.small-quorum",
    title="A quorum queue has too few members",
    harm=Severity.LOSS,
    pattern=r'.*"x-quorum-initial-group-size"',
    symptoms=[Symptom.REPLICAS],
    predicts=Prediction("G3", confirmed_on=("3.10",)),
    message="a quorum queue needs three members to survive the loss of one",
    fix=(
        "Set it to at least 3, or remove it. An existing queue does not grow from that: run 'rabbitmq-queues "
        "add_member -p VHOST QUEUE NODE' until it has three members. It keeps its old argument and refuses a "
        "declaration that differs, so let your clients declare it passively."
    ),
    edit=edits.enlarge_quorum,
    values=measure_too_low,
    example=Example(
        before=queue_json({"x-quorum-initial-group-size": 1}),
        after=queue_json({"x-quorum-initial-group-size": 3}),
    ),
)
def find_small_groups(context: Context) -> Iterator[Place]:
    required = min(MIN_QUORUM_MEMBERS, len(context.stack.brokers))
    may_grow = any(broker.get_value(RECONCILIATION_KEY) == "true" for broker in context.stack.brokers)
    for queue in list_defined(context, "queues"):
        size = queue.settings.get(GROUP_SIZE, MIN_QUORUM_MEMBERS)
        if isinstance(size, int) and size >= MIN_QUORUM_MEMBERS:
            continue
        is_quorum = any(declared.queue.type == "quorum" for declared in queue.list_queues(context))
        yield queue.place(
            GROUP_SIZE,
            f"{queue.subject} has a group size of {size}, and needs three members to survive the loss of one",
            at_most=suspect_unless(is_quorum and isinstance(size, int) and 0 < size < required),
            depends_on="whether membership reconciliation enlarges it" if may_grow else "",
        )


def _count_awaited_brokers(context: Context) -> int:
    hint = context.settings.get_value(SIZE_HINT)
    return int(hint) if hint and hint.isdecimal() else 1  # apply_defs in rabbit_definitions.erl


def _stays_too_small(match: Match) -> bool:
    may_grow = match.context.settings.get_value(RECONCILIATION_KEY) == "true"
    return _count_awaited_brokers(match.context) < MIN_QUORUM_MEMBERS and not may_grow


def _advise_waiting(context: Context) -> str:
    series = context.stack.series
    if series is not None and releases.CLUSTER_SIZE_HINT.is_missing_from(series.name):
        return "import the queues after the cluster has formed"  # an unknown setting would prevent the boot
    if remedies.has_only_terms(context.settings):
        term = f"{{cluster_formation, [{{target_cluster_size_hint, {len(context.stack.brokers)}}}]}}"
        return f"set {term} to wait for all brokers"
    return f"set {SIZE_HINT} = {len(context.stack.brokers)} to wait for all brokers"


@finder_rule(
    id="definitions.declared-before-clustering",
    title="Queues are declared before the cluster has formed",
    harm=Severity.LOSS,
    pattern=r'.*"x-queue-type"',
    symptoms=[Symptom.REPLICAS],
    claims={Certainty.WARNING: always},
    source="rabbit_definitions.erl",
    predicts=Prediction("G3", confirmed_on=("3.10",), when=_stays_too_small),
    message="the first broker declares this queue before the others have joined",
    fix=f"Set cluster_formation.target_cluster_size_hint to the number of brokers. {remedies.ADD_REPLICAS}",
    fix_variants={
        remedies.NO_SIZE_HINT: (
            "Take the queues out of the definitions that are loaded at boot, and import them after the cluster has "
            f"formed. {remedies.ADD_REPLICAS}"
        ),
        remedies.ERLANG_TERMS: (
            "Add {target_cluster_size_hint, N} to {cluster_formation, [...]} in the list of rabbit, where N is the "
            f"number of brokers. {remedies.ADD_REPLICAS}"
        ),
    },
    edit=await_all_brokers,
    example=Example(
        before=queue_json({"x-queue-type": "quorum"}),
        after=queue_json({"x-queue-type": "quorum"}) | rabbitmq_conf(LOAD_DEFINITIONS, f"{SIZE_HINT} = 3"),
    ),
)
def find_queues_declared_alone(context: Context) -> Iterator[Place]:
    """Yield the quorum queues and streams that are declared before the other brokers join, and so get one replica."""
    broker_count = len(context.stack.brokers)
    if _count_awaited_brokers(context) >= broker_count:
        return

    for file in find_boot_definitions(context.files):
        queues = read_definitions(file).get("queues", [])
        replicated = [queue for queue in queues if get_queue_type(queue) in REPLICATED_QUEUE_TYPES]
        names = format_list([queue.get("name", UNNAMED) for queue in replicated], MAX_SHOWN)
        effect = (
            "declared by the first broker before the others join, and so left with a single replica; "
            f"{_advise_waiting(context)}"
        )
        for index, queue in enumerate(replicated):
            affected = queue.get("name", UNNAMED) if index > 0 else names
            yield Place(
                file=file,
                number=find_entry_line(file, "queues", queue, "x-queue-type"),
                text=quote_member("x-queue-type", get_queue_type(queue)),
                detail=f"{affected}: {effect}",
                is_duplicate=index > 0,
                subject=name_entry("queue", queue),
            )


@finder_rule(
    id="definitions.mirrored-during-boot",
    part_of="definitions.declared-before-clustering",
    harm=Severity.LOSS,
    pattern=r'.*"ha-mode"',
    symptoms=[Symptom.REPLICAS],
    needs="has_mirrors",
    rank=2,  # after the defects of the policy itself
    message="the first broker declares the queues of this policy, and a broker that is still booting may get no mirror",
    edit=await_brokers_of_mirrors,
    example=Example(
        before=policy_json({"ha-mode": "all"}),
        after=policy_json({"ha-mode": "all"}) | rabbitmq_conf(LOAD_DEFINITIONS, f"{SIZE_HINT} = 3"),
    ),
)
def find_queues_mirrored_during_boot(context: Context) -> Iterator[Place]:
    """Yield each policy that asks for a mirror on every broker, if a booting broker declares one of its queues.

    That is a race, so it is only a suspect. With another ``ha-mode``, the policy itself may explain too few mirrors.
    """
    series = context.stack.series
    if series is None or not releases.MIRRORS_MISS_BOOTING_BROKERS.is_in(series.name):
        return
    if _count_awaited_brokers(context) >= len(context.stack.brokers):
        return

    for file in find_boot_definitions(context.files):
        definitions = read_definitions(file)
        queues = [queue for queue in definitions.get("queues", []) if get_queue_type(queue) in (None, "classic")]
        for policy in definitions.get("policies", []):
            mirrors_everywhere = is_mirroring_policy(policy) and policy["definition"]["ha-mode"] == "all"
            if mirrors_everywhere and any(matches_queue(policy, queue) for queue in queues):
                number = find_entry_line(file, "policies", policy, "ha-mode")
                yield Place(file=file, number=number, text=quote_member("ha-mode", "all"))


def _refuses_mirroring_keys(match: Match) -> bool:
    """Return whether the files prove the harm. A cluster that was upgraded from 3.x can keep such keys until 4.3."""
    series = match.context.stack.series
    is_loaded_at_boot = match.file in find_boot_definitions(match.context.files)
    return is_loaded_at_boot or (series is not None and releases.MNESIA_REMOVED.is_in(series.name))


@finder_rule(
    id="definitions.mirroring-removed",
    title="A policy relies on mirroring, which RabbitMQ 4 lacks",
    source="RabbitMQ 4.0 release notes",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: _refuses_mirroring_keys, Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="whether applications still use classic queues",
    message="mirroring was removed in 4.0",
    fix=f"Use quorum queues, and remove the ha-* keys, or the whole policy if it has no others. {remedies.REDECLARE}",
    edit=edits.remove_mirroring,
    example=Example(
        before=policy_json({"ha-mode": "all", "max-length": 5000}),
        after=policy_json({"max-length": 5000}),
        series="4.0",
    ),
)
def find_mirroring_keys(context: Context) -> Iterator[Place]:
    """Yield the first mirroring key of each policy and operator policy, on a release series without mirroring."""
    series = context.stack.series
    if series is None or not releases.MIRRORS_REMOVED.is_in(series.name):
        return
    for policy in list_defined(context, "policies", "parameters"):
        keys = sorted(key for key in policy.settings if key.startswith("ha-"))
        if not keys:
            continue
        is_loaded_at_boot = policy.file in find_boot_definitions(context.files)
        refusal = "a broker refuses to import this file"
        if is_loaded_at_boot:
            refusal = f"RabbitMQ {series.name} does not boot with this file"
        detail = (
            f"policy {policy.entry.get('name', '')} sets {', '.join(keys)}, but mirroring was removed in 4.0: "
            f"classic queues are not replicated, and {refusal}"
        )
        yield replace(policy.place(keys[0], detail), harm=Severity.NO_START if is_loaded_at_boot else None)


@finder_rule(
    id="definitions.single-copy",
    title="A mirroring policy keeps only one copy",
    harm=Severity.LOSS,
    pattern=r'.*"ha-(mode|params)"',
    needs="has_mirrors",
    rank=1,
    symptoms=[Symptom.LOSS, Symptom.REPLICAS, Symptom.FAILOVER_LOSS],
    claims={Certainty.DEFECT: always},
    predicts=_ONE_COPY_FAILS,
    message="can leave a queue without a mirror",
    fix=f'Use "ha-mode": "all", or "exactly" with at least 2 replicas. {remedies.SET_MIRRORING_POLICY}',
    edit=edits.keep_two_copies,
    example=Example(
        before=policy_json({"ha-mode": "exactly", "ha-params": 1}),
        after=policy_json({"ha-mode": "exactly", "ha-params": 2}),
    ),
)
def find_policies_with_one_copy(context: Context) -> Iterator[Place]:
    """Yield the policies that ask for one copy. A longer list of nodes is a suspect, since a name may be wrong."""
    for policy in _list_policies(context):
        queues = policy.list_queues(context)
        is_merged = any(declared.policy and declared.operator_policy for declared in queues)
        if is_merged and not any(declared.may_lack_mirror for declared in queues):
            continue
        mode = policy.settings.get("ha-mode", "all")
        if mode not in ("all", "exactly"):
            yield policy.place("ha-mode", at_most=Certainty.SUSPECT)
        parameter = policy.settings.get("ha-params", MIN_MIRRORED_COPIES)
        copies = len(parameter) if isinstance(parameter, list) else parameter
        if mode != "all" and copies == 1:
            yield _place_policy_key(policy, "ha-params", "keeps one copy of each queue, and no mirror", context)
        elif not isinstance(parameter, int) or parameter < MIN_MIRRORED_COPIES:
            yield policy.place("ha-params", at_most=Certainty.SUSPECT)


@finder_rule(
    id="definitions.unmirrored-queue",
    title="A queue without a mirror goes down with its broker",
    harm=Severity.LOSS,
    needs="has_mirrors",
    predicts=_ONE_COPY_FAILS,
    message="a classic queue that no policy mirrors has one copy",
    fix=(
        'Give the queue a policy in its vhost with "ha-mode": "all" and "ha-sync-mode": "automatic", or add these keys '
        f"to the policy that already applies to it. {remedies.SET_MIRRORING_POLICY}"
    ),
    edit=edits.mirror_queues,
    example=Example(before=queue_json({}), after=policy_json({"ha-mode": "all"})),
)
def find_unmirrored_queues(context: Context) -> Iterator[Place]:
    """Yield each queue with one copy. A run names those that it has seen to suffer."""
    if len(context.stack.brokers) < MIN_MIRRORED_COPIES:
        return
    for defined in list_defined(context, "queues"):
        for declared in defined.list_queues(context):
            queue = declared.queue
            if queue.type != "classic" or not declared.may_lack_mirror or find_ignored_type(declared.entry):
                continue
            cause = "no policy in the definitions mirrors it"
            if not declared.is_settled:
                cause = "a policy without mirroring may apply to it"
            elif queue.policy:
                cause = f"its policy {queue.policy} gives it no mirror"
            doubt = find_policy_doubt(declared, context) or _find_type_doubt(defined, context)
            yield defined.place("name", _describe_one_copy(defined, cause, is_certain=not doubt), depends_on=doubt)


def _find_type_doubt(queue: DefinedEntry, context: Context) -> str:
    """Return what may give the queue a default type that the files do not show, or an empty string."""
    unread = max(get_member(files).unread_settings for files in context.stack.members)
    return f"whether {unread} sets default_queue_type" if unread and not get_queue_type(queue.entry) else ""


def _describe_one_copy(queue: DefinedEntry, cause: str, *, is_certain: bool = True) -> str:
    verb = "has" if is_certain else "may have"
    return f"{queue.subject} {verb} one copy, which is lost with its broker: {cause}"


@finder_rule(
    id="definitions.no-mirroring-policy",
    part_of="definitions.unmirrored-queue",
    harm=Severity.LOSS,
    pattern=r'.*"ha-mode"',
    needs="has_mirrors",
    symptoms=[Symptom.POLICY],
    message="without a mirroring policy, a classic queue has one copy",
    edit=edits.mirror_queues,
    example=Example(before=queue_json({}), after=policy_json({"ha-mode": "all"})),
)
def find_missing_policy(context: Context) -> Iterator[Place]:
    """Yield the member's definitions if no file of the stack has a mirroring policy."""
    has_policy = any(is_mirroring_policy(policy) for policy in context.stack.definitions.policies)
    if context.definition_files and not has_policy:
        yield Place(file=context.definition_files[0], number=WHOLE_FILE, text="ha-mode is not set")


@finder_rule(
    id="definitions.classic-queue",
    title="A classic queue has only one copy",
    harm=Severity.LOSS,
    pattern=r'.*"x-queue-type"',
    rank=1,
    symptoms=[Symptom.POLICY],
    predicts=_ONE_COPY_FAILS,
    message="RabbitMQ 4 keeps a classic queue on one broker",
    fix=(
        'Declare the queue with "x-queue-type": "quorum", with reject-publish in place of any reject-publish-dlx, and '
        "without auto_delete and the other settings that 'rmqha verify --plan -v' lists as unsupported. "
        f"{remedies.REDECLARE}"
    ),
    edit=edits.use_quorum_queues,
    example=Example(before=queue_json({}), after=queue_json({"x-queue-type": "quorum"}), series="4.0"),
)
def find_classic_queues(context: Context) -> Iterator[Place]:
    series = context.stack.series
    if series is None or not releases.MIRRORS_REMOVED.is_in(series.name):
        return
    for queue in list_defined(context, "queues"):
        classic = [declared.queue for declared in queue.list_queues(context) if declared.queue.type == "classic"]
        if classic and not find_ignored_type(queue.entry):
            doubt = _find_type_doubt(queue, context)
            detail = _describe_one_copy(queue, "RabbitMQ 4 does not replicate classic queues", is_certain=not doubt)
            detail += _describe_unsupported(classic[0])
            yield queue.place("name", detail, at_most=suspect_unless(len(context.stack.brokers) > 1), depends_on=doubt)


def _build_typed_queue(arguments: dict[str, object]) -> FileTexts:
    queue = {"vhost": "/", "name": "orders", "durable": True, "type": "quorum", "arguments": arguments}
    return definitions_json(queues=[queue])


@finder_rule(
    id=IGNORED_TYPE,
    title="An import ignores the type of a queue",
    source="rabbit_definitions.erl",
    harm=Severity.LOSS,
    pattern=r'.*"type"',
    rank=1,
    symptoms=[Symptom.POLICY],
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    message='an import reads the type of a queue from its arguments, and never from "type"',
    fix=STATE_TYPE,
    edit=edits.state_queue_types,
    example=Example(before=_build_typed_queue({}), after=_build_typed_queue({"x-queue-type": "quorum"})),
)
def find_ignored_types(context: Context) -> Iterator[Place]:
    series = context.stack.series
    lacks_mirrors = series is not None and releases.MIRRORS_REMOVED.is_in(series.name)
    for defined in list_defined(context, "queues"):
        meant_type = find_ignored_type(defined.entry)
        for declared in defined.list_queues(context):
            if not meant_type or declared.queue.type != "classic":
                continue
            cause = f'an import ignores "type": "{meant_type}", and declares a classic queue'
            doubt = _find_type_doubt(defined, context)
            if len(context.stack.brokers) > 1 and (lacks_mirrors or declared.may_lack_mirror):
                if not lacks_mirrors:
                    doubt = find_policy_doubt(declared, context) or doubt
                yield defined.place("type", _describe_one_copy(defined, cause, is_certain=not doubt), depends_on=doubt)
            elif not doubt:
                yield defined.place("type", f"{defined.subject}: {cause}", at_most=Certainty.WARNING)


def _describe_unsupported(queue: Queue) -> str:
    """Return a clause with the settings that a quorum queue cannot take over, or "" if there are none."""
    settings = list_classic_settings(queue)
    if queue.setting("overflow") == "reject-publish-dlx":
        settings.append("reject-publish-dlx (use reject-publish)")
    return f"; unsupported in a quorum queue: {', '.join(settings)}" if settings else ""


def _is_in_another_vhost(policy: Entry, context: Context) -> bool:
    """Return whether a mirroring policy seems misplaced: it would match a queue in a vhost that has no such policy."""
    definitions = context.stack.definitions
    if not context.stack.unmirrored or not is_mirroring_policy(policy):
        return False
    mirrored_vhosts = {str(other.get("vhost")) for other in definitions.policies if is_mirroring_policy(other)}
    for declared in context.stack.unmirrored:
        vhost = declared.entry.get("vhost")
        moved_policy = {**policy, "vhost": vhost}
        if str(vhost) not in mirrored_vhosts and matches_queue(moved_policy, declared.entry):
            return True
    return False


@finder_rule(
    id="definitions.policy-in-another-vhost",
    part_of="definitions.unmirrored-queue",
    harm=Severity.LOSS,
    needs="has_mirrors",
    symptoms=[Symptom.POLICY],
    message="a policy applies only to its own vhost, and the queue is in another",
    edit=edits.mirror_queues,
    example=Example(before=policy_json({"ha-mode": "all"}, vhost="other"), after=policy_json({"ha-mode": "all"})),
)
def find_policies_in_another_vhost(context: Context) -> Iterator[Place]:
    """Yield each such line once, with all of its policies: an export may have only one line."""
    imported = find_imported_definitions(context.files)
    subjects_by_place: dict[Place, list[str]] = {}
    for policy in list_defined(context, "policies"):
        if policy.file in imported and "vhost" in policy.entry and _is_in_another_vhost(policy.entry, context):
            subjects_by_place.setdefault(replace(policy.place("vhost"), subject=""), []).append(policy.subject)
    for place, subjects in subjects_by_place.items():
        yield replace(place, subject=format_list(subjects))


@rule(
    id="definitions.policy-misses-queue",
    part_of="definitions.unmirrored-queue",
    harm=Severity.LOSS,
    pattern=r'.*"(pattern|apply-to)"',
    needs="has_mirrors",
    rank=1,
    symptoms=[Symptom.REPLICAS, Symptom.POLICY],
    message="leaves a queue without a mirroring policy",
    edit=edits.mirror_queues,
    example=Example(
        before=policy_json({"ha-mode": "all"}, pattern="^ha-"),
        after=policy_json({"ha-mode": "all"}, pattern="^orders"),
    ),
)
def misses_a_queue(text: str, context: Context) -> bool:
    """Return whether a mirroring policy misses a queue, or another policy takes precedence over it."""
    key, value = _parse_key_and_value(text)
    policies = [policy for policy in context.stack.definitions.policies if policy.get(key) == value]
    unmirrored = context.stack.unmirrored
    if value is not None and not policies:  # an operator policy, which has no effect on mirroring
        return False
    if key == "apply-to":
        may_have_unmirrored = unmirrored is None or bool(unmirrored)
        return may_have_unmirrored and value not in CLASSIC_QUEUE_TARGETS
    if unmirrored is None:  # no queues are defined, so clients may declare any name
        return not _MATCHES_ALL.fullmatch(str(value))

    return any(_leave_unmirrored(policies, declared.entry, declared.policy) for declared in unmirrored)


def _leave_unmirrored(policies: list[Entry], queue: Entry, effective_policy: Entry) -> bool:
    """Return whether these policies are the reason why the queue has no mirror."""
    if effective_policy:  # it has the highest priority, and does not mirror
        return effective_policy in policies

    mirroring = [policy for policy in policies if is_mirroring_policy(policy)]
    if not mirroring:
        return False
    return not any(matches_queue(policy, queue) for policy in mirroring)


@finder_rule(
    id="definitions.not-durable",
    title="A transient queue or exchange is lost in a restart",
    harm=Severity.LOSS,
    pattern=r'.*"durable"\s*:\s*false',
    symptoms=[Symptom.LOST_DECLARATIONS],
    claims={Certainty.WARNING: always},
    source="rabbitmq.com/docs/queues",
    predicts=Prediction("G11", confirmed_on=("3.10",)),
    message="is deleted when its broker stops",
    fix=(
        f"Declare it as durable. {remedies.REDECLARE} Replace an exchange in the same way, while its publishers are "
        "stopped."
    ),
    edit=edits.make_durable,
    example=Example(before=queue_json({}, durable=False), after=queue_json({})),
)
def find_transient_entries(context: Context) -> Iterator[Place]:
    """Yield the transient queues and exchanges. Only a queue that is meant to outlive its consumers gets a warning."""
    for defined in list_defined(context, "queues", "exchanges"):
        entry = defined.entry
        if entry.get("durable") is not False:
            continue
        if defined.section == "queues" and entry.get("auto_delete") is not True:
            detail = (
                f"queue {entry.get('name', UNNAMED)} is not durable, so its messages are lost when its broker stops"
            )
            yield defined.place("durable", detail)
        else:
            yield defined.place("durable", at_most=Certainty.SUSPECT)


class _JsonMember(NamedTuple):
    key: str
    value: Any


def _parse_key_and_value(text: str) -> _JsonMember:
    """Parse text such as ``"ha-params": 2``. The value is None for a list or an object."""
    try:
        [(key, value)] = parse_lenient_json("{" + text + "}").items()
    except ValueError:
        return _JsonMember(text.strip('" :'), None)
    return _JsonMember(key, value)
