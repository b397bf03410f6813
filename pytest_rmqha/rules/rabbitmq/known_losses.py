"""Rules for the losses that RabbitMQ itself is known for. They are races, which the gate avoids to be repeatable.

No edit repairs them, so the user must move on, or accept them in the agreement.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.definitions.definitions import is_mirroring_policy, iter_policies
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring, is_instruction, keeps_one_copy
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import MIRROR_ALL, compose_project
from pytest_rmqha.rules.engine.entries import list_defined
from pytest_rmqha.rules.engine.examples import Example, policy_json, queue_json, text_file
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import (
    BROKERS,
    is_users_file,
    locate_brokers,
    make_place,
    once_per_deployment,
)
from pytest_rmqha.rules.haproxy.check_needs import find_export_of_users

MIRRORED_QUEUES = "definitions.mirrored-queues"
FAULTY_RELEASE = "deployment.release-loses-messages"
RACES = (
    "mirrored queues can lose confirmed messages through races in RabbitMQ 3.x, when a link between brokers fails, "
    "when a leader is isolated, or when stopped brokers start together"
)
MISSED_MIRRORS = "on this series, they can also stay without mirrors after the brokers have started together"
ACCEPT = "Until then, you can accept the loss with the deviation that the plan drafts for the agreement."


def _can_mirror(context: Context) -> bool:
    series = context.stack.series
    files = context.stack.configuration
    has_peers = files is None or len(files.brokers) > 1
    return has_peers and series is not None and Series(series.name).has_mirrors


def _describe_races(context: Context) -> str:
    series = context.stack.series
    misses_mirrors = series is not None and releases.MIRRORS_MISS_BOOTING_BROKERS.is_in(series.name)
    return f"{RACES}; {MISSED_MIRRORS}" if misses_mirrors else RACES


def _fills_gap_in_folder(file: ConfigFile, context: Context) -> bool:
    """Return whether this is a reference file that stands in for one which the user's folder lacks."""
    files = context.stack.configuration
    return files is not None and files.own is not None and not is_users_file(file, files)


@finder_rule(
    id=MIRRORED_QUEUES,
    title="Mirrored queues can lose confirmed messages",
    harm=Severity.LOSS,
    pattern=r'.*"ha-mode"',
    claims={Certainty.DEFECT: always},
    message=RACES,
    fix=(
        'Move to new queues with "x-queue-type": "quorum", and remove the policy. Delete an old queue only when its '
        f"publishers have moved and its consumers have emptied it. {ACCEPT}"
    ),
    example=Example(
        before=policy_json({"ha-mode": "all", "ha-sync-mode": "automatic"}),
        after=queue_json({"x-queue-type": "quorum"}),
    ),
)
def find_mirroring_policies(context: Context) -> Iterator[Place]:
    if not _can_mirror(context):
        return
    for policy in list_defined(context, "policies", "parameters"):
        if "ha-mode" not in policy.settings or policy.settings.get("ha-params") == 1:
            continue
        has_classic_queue = any(declared.queue.type == "classic" for declared in policy.list_queues(context))
        if _fills_gap_in_folder(policy.file, context):
            depends_on = "your own definitions, which the folder lacks"
        elif context.stack.queues and not has_classic_queue:
            depends_on = "whether an application declares a classic queue that the policy matches"
        else:
            depends_on = ""
        yield policy.place("ha-mode", _describe_races(context), depends_on=depends_on)


@finder_rule(
    id="deployment.mirrors-queues",
    part_of=MIRRORED_QUEUES,
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message=RACES,
    example=Example(before=compose_project() | text_file("setup.sh", MIRROR_ALL), after=compose_project()),
)
@once_per_deployment
def find_mirroring_commands(files: Configuration, context: Context) -> Iterator[Place]:
    """Yield the commands and the settings that give queues a mirroring policy."""
    if not _can_mirror(context):
        return
    detail = _describe_races(context)
    for line in files.deployment.setup_commands:
        if "ha-mode" in line.text and not keeps_one_copy(line):
            place = make_place(line, f"policy in {line.file.name}", detail)
            yield replace(place, depends_on=_find_doubt(line, context))
    for setting in context.settings.with_prefix("default_policies."):
        if setting.key.endswith(".ha_mode"):
            yield replace(Place.at_setting(setting, detail), subject=BROKERS)


def _find_doubt(command: SourceLine, context: Context) -> str:
    """Return what keeps the files from showing that the command's policy is in effect, or an empty string."""
    if is_instruction(command):
        return "whether someone has followed these instructions"
    export = find_export_of_users(context.stack)
    if export and not any(is_mirroring_policy(defined.policy) for defined in iter_policies(export)):
        return f"whether someone runs this command again, because {export.origin.name} has no such policy"
    return ""


@finder_rule(
    id=FAULTY_RELEASE,
    title="This release of RabbitMQ can lose messages of quorum queues",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message="a quorum queue can lose confirmed messages when its isolated leader returns",
    fix=(
        f"Upgrade RabbitMQ to {releases.RAFT_LOG_FIX} or later. If your brokers already run such a release, state it "
        f"with --version. {ACCEPT}"
    ),
    source="rabbitmq-server pull request 13326",
    example=Example(
        before=compose_project(),
        after={name: text.replace("3.13", "4.1") for name, text in compose_project().items()},
    ),
)
def find_faulty_release(context: Context) -> Iterator[Place]:
    """The reference stack has this defect too, so that its agreement must accept it like any other."""
    files = context.stack.configuration
    series = context.stack.series
    if files is None or series is None or context.files is not context.stack.members[0]:
        return
    release = series.release or series.version
    is_fixed = releases.parse_release(release) >= releases.parse_release(releases.RAFT_LOG_FIX)
    has_quorum_queue = any(declared.queue.type == "quorum" for declared in context.stack.queues)
    # Without mirrors, only quorum queues keep a message through a fault, whoever declares them.
    if is_fixed or len(files.brokers) < 2 or (declares_mirroring(files) and not has_quorum_queue):
        return

    if context.stack.queues and not has_quorum_queue:
        depends_on = "whether an application declares a quorum queue"
    elif series.is_assumed:
        depends_on = "the release of your brokers, which is not stated"
    elif releases.RAFT_LOG_FIX.startswith(f"{release}."):
        depends_on = f"the patch release of {release}, which is not stated"
    else:
        depends_on = ""
    detail = (
        f"on RabbitMQ {release}, a quorum queue can lose confirmed messages when its isolated leader returns; "
        f"{releases.RAFT_LOG_FIX} fixes that"
    )
    place = make_place(locate_brokers(files), BROKERS, detail)
    yield replace(place, text=f"RabbitMQ {release}", depends_on=depends_on)
