"""Diagnosis rules for the takeover of the VIP: keepalived's checks, their weights, and its timers.

The *partners* of a VRRP instance are its counterparts on the other balancers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats.keepalived.fragile_commands import list_checks_that_need_bash
from pytest_rmqha.formats.keepalived.vrrp import SCRIPT_ACCOUNT, VrrpInstance, is_off_in_newer_versions
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    CHECK_COMMAND,
    SCRIPT_PATH,
    VIP,
    Example,
    FileTexts,
    block,
    check_script,
    keepalived_conf,
    on_both_balancers,
)
from pytest_rmqha.rules.engine.rule import (
    CHECK_SCRIPTS,
    WHOLE_FILE,
    Certainty,
    Match,
    Place,
    Prediction,
    always,
    finder_rule,
    lacks_line,
    rule,
)
from pytest_rmqha.rules.engine.searched_lines import find_address_block
from pytest_rmqha.rules.engine.values import measure_keepalived_checks, measure_too_high, measure_too_low
from pytest_rmqha.rules.haproxy import certainty
from pytest_rmqha.rules.keepalived import edits, evidence
from pytest_rmqha.rules.keepalived.instance_inventory import take_inventory
from pytest_rmqha.rules.keepalived.tracked_checks import (
    SENDS_A_REQUEST,
    ScriptCheck,
    decides_on_haproxy,
    get_system,
    list_checks,
)
from pytest_rmqha.rules.preflight.vrrp import KEEPALIVED_MANUAL

MAX_DETECTION_TIME = 10.0
"""Seconds: the default ``failover`` objective for a balancer."""

_FINDS_A_PROCESS = (
    r"\b(?:(?:kill|killall|pkill)\s(?:.*\s)?(?:-0|-s\s*0|--signal[\s=]0)\b"  # killall -0 haproxy
    r"|(?:pidof|pgrep)\b"  # pidof haproxy
    r"|ps\s+(?:-\w|a?u?x)"  # ps aux
    r"|systemctl\s(?:.*\s)?(?:is-active|status)\b"  # systemctl is-active haproxy
    r"|(?:service\s+|/init\.d/)\S+\s+status\b"  # service haproxy status
    r"|(?:ss|netstat|lsof)\s+-"  # ss -ltn
    r"|test\s+-[edfsS]\s)"  # test -f /run/haproxy.pid
    r"|\[\s+-[edfsS]\s"  # [ -S /run/haproxy.sock ]
)
"""Matches commands that look for a process, socket or file, all of which a frozen program still has."""
_NAMES_ANOTHER_PROCESS = (
    r"(?!.*(?i:haproxy|hapee))"  # neither edition of HAProxy is mentioned
    r".*\b(?:killall|pkill|pidof|pgrep)\s+(?:-[0qx]\s+)*[a-z][\w-]*(?:[\s\"';]|$)"  # killall -0 nginx
)
"""Matches only a plain name, because a pattern, a variable or a PID file may stand for HAProxy."""
_CONNECTS = (
    r"/dev/tcp/"  # </dev/tcp/localhost/5672
    r"|\b(?:nc|ncat|netcat)\s(?:.*\s)?-\w*z"  # nc -z localhost 5672
    r"|\b(?:telnet|nmap)\s"  # telnet localhost 5672
    r"|\bcheck_tcp\b(?!.*\s-e)"  # check_tcp -p 5672, without an expected reply
    r"|\bcreate_connection\(|\.connect(?:_ex)?\("  # Python's sockets
)
"""Matches commands that open a TCP connection."""
_READS_A_REPLY = re.compile(r"\bread\b|<&\s*\d|\brecv\w*\(")  # read reply, head <&3, sock.recv(8)
_OR_EXIT = re.compile(r"\|\|\s*exit\b")  # || exit 1

_TRACKED_NAME = (
    r"\s*(track_\w+\s*\{\s*)?"  # the start of a one-line block, if any
    r"\"?[A-Za-z][\w-]*\"?"  # the name of the check
    r"(\s+weight\b.*)?\s*\}?\s*$"  # its weight and the end of the block, if any
)
"""Matches ``chk_haproxy`` on a line of its own, and ``track_script { chk_haproxy weight 2 }``."""
_WEIGHT = r"(\s*|.*\s)weight\s+[+-]?0*[1-9]"  # weight -20, but not weight 0
_WEIGHT_VALUE = re.compile(r"weight\s+([+-]?\d+)")  # captures -20
SLOW_ADVERTS = r"\s*advert_int\s+(?!0*1(\.0*)?(\s|$))0*[1-9][\d.]*(\s|$)"  # advert_int above 1, without a unit
_LONG_DOWN_TIMER = r"\s*(vrrp_)?down_timer_adverts\s+(?!0*[1-3](?!\d))\d"  # down_timer_adverts above 3
_UNQUOTED_WORD = re.compile(r"""[^\s"']+""")  # each of the three words in: script "/bin/sh check.sh"


@finder_rule(
    id="keepalived.drops-vip-traffic",
    title="The VIP's holder drops the clients' packets",
    pattern=r"\s*(vrrp_strict|strict_mode|no_accept)\b",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.drops_client_traffic, Certainty.WARNING: always},
    message="the VIP's holder drops the packets that clients send to it",
    fix="Remove no_accept, or add strict_mode off to the instance.",
    edit=edits.accept_traffic,
    example=Example(before=keepalived_conf("no_accept"), after=keepalived_conf()),
)
def find_dropped_traffic(context: Context) -> Iterator[Place]:
    for instance in context.instances:
        if line := instance.no_accept_line:
            keyword = line.text.split()[0]
            place = Place.at_line(line, f"{keyword} makes {instance.name} drop packets that clients send to its VIPs")
            if is_off_in_newer_versions(line):
                place = replace(place, depends_on="whether keepalived is older than 2.3.0, and so ignores the value")
            yield place


@rule(
    id="keepalived.script-not-executable",
    title="keepalived's check script is not executable",
    pattern=r"\s*script\s",
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.keeps_its_file_mode},
    depends_on="whether the file has the same mode on the hosts",
    message="the script is not executable, so keepalived ignores the check",
    fix="Make the script executable.",
    edit=edits.make_executable,
    example=Example(
        before=check_script(CHECK_COMMAND),
        after=check_script(CHECK_COMMAND) | keepalived_conf(check=f'script "/bin/sh {SCRIPT_PATH}"'),
    ),
)
def is_not_executable(line: str, context: Context) -> bool:
    words = _UNQUOTED_WORD.findall(line)
    if len(words) < 2:
        return False
    program = words[1]  # a script that is passed to a shell need not be executable
    return any(file.target == program and not file.is_executable for file in context.files)


@finder_rule(
    id="keepalived.weighted-check-ignored",
    title="keepalived ignores a weighted check",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.leaves_no_effective_check, Certainty.WARNING: always},
    message="keepalived ignores a weighted check in a sync group or at priority 255",
    fix="Remove the weight.",
    edit=edits.remove_weights,
    example=Example(
        before=keepalived_conf("priority 255", track="chk weight -20"),
        after=keepalived_conf("priority 255"),
    ),
)
def find_ignored_checks(context: Context) -> Iterator[Place]:
    for instance in context.instances:
        for check, (line, reason) in instance.tracked.ignored.items():
            yield Place.at_line(line, _describe_ignored_check(check, reason))


@finder_rule(
    id="keepalived.unknown-check",
    title="keepalived tracks a check that is not defined",
    pattern=_TRACKED_NAME,
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.leaves_no_effective_check, Certainty.WARNING: always},
    message="no earlier vrrp_script has this name, so keepalived ignores it",
    fix="Define a vrrp_script with this name above the instance.",
    example=Example(before=keepalived_conf(track="chek"), after=keepalived_conf(track="chk")),
)
def find_unknown_checks(context: Context) -> Iterator[Place]:
    for instance in context.instances:
        for check, line in instance.tracked.unknown.items():
            yield Place.at_line(line, _describe_ignored_check(check, "it is not defined earlier"))


def _describe_ignored_check(check: str, reason: str) -> str:
    return f"keepalived ignores the check {check} because {reason}; a frozen HAProxy keeps the VIP"


@rule(
    id="keepalived.small-weight",
    title="A check's weight is too small to move the VIP",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    harm=Severity.OUTAGE,
    claims={
        Certainty.DEFECT: evidence.never_yields_by_weight,
        Certainty.RISK: evidence.outranks_partners_after_failure,
    },
    depends_on="whether the check releases the VIP in another way",
    message="the weight must be larger than the difference between the two priorities",
    fix="Remove the weight, or make it larger than the gap.",
    edit=edits.remove_weights,
    values=measure_too_low,
    example=Example(
        before=keepalived_conf("priority 150", track="chk weight -20"),
        after=keepalived_conf("priority 150", track="chk weight -60"),
    ),
)
def is_too_small(line: str, context: Context) -> bool:
    """Return whether the weight fails to bridge the gap between the priorities. An unknown gap is suspect too."""
    weighted = _find_weighted_instances(line, context)
    instances = [instance for instance in weighted if _can_lose_by_weight(instance, context)]
    if not instances:
        return False

    gaps = []
    for instance in instances:
        priority = instance.priority
        gaps += [abs(priority - partner.priority) for partner in _list_partners(instance, context)]
    weight = _WEIGHT_VALUE.search(line)
    if not gaps or weight is None:
        return True
    return abs(int(weight[1])) <= max(gaps)


@finder_rule(
    id="keepalived.weight-with-nopreempt",
    title="With nopreempt, a weighted check cannot move the VIP",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    source=KEEPALIVED_MANUAL,
    predicts=Prediction("V4", confirmed_on=("3.10",), when=certainty.keeps_vip_without_haproxy),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.relies_on_weights, Certainty.WARNING: always},
    message="with nopreempt, a weighted check never moves the VIP",
    fix="Remove the weight, provided that the check passes whenever HAProxy works, and that the standby runs HAProxy.",
    edit=edits.remove_weights,
    example=Example(
        before=on_both_balancers("nopreempt", track="chk weight -60"),
        after=on_both_balancers("nopreempt"),
    ),
)
def find_weights_without_effect(context: Context) -> Iterator[Place]:
    for instance in context.instances:
        if not instance.keeps_the_vip(_list_partners(instance, context)):
            continue
        for check, (line, weight) in instance.tracked.weights.items():
            if weight:
                problem = f"weight {weight} of {check} cannot move the VIP because {instance.name} uses nopreempt"
                yield Place.at_line(line, f"{problem}; {_advise_on_weight(check, instance, context)}")


def _advise_on_weight(name: str, instance: VrrpInstance, context: Context) -> str:
    """Without its weight, a check that fails on a sound balancer keeps the VIP away from it for good."""
    inventory = take_inventory(instance, context)
    for check in inventory.checks:
        if check.name == name and check.may_always_fail:
            return "make sure that the check can pass, and only then remove the weight"
        if check.name == name and not (check.only_observes and check.has_only_known_settings):
            return "this check may fail on a sound balancer, so track a further one that has no weight"
    if any(command.may_control_haproxy for command in inventory.notify_commands):
        return "make sure that the standby runs HAProxy, and only then remove the weight"
    return "remove the weight so that a failed check releases the VIP"


def _find_weighted_instances(line: str, context: Context) -> Iterator[VrrpInstance]:
    """Yield the instances that track a check whose weight this line sets."""
    for instance in context.instances:
        if any(weight.line.text == line for weight in instance.tracked.weights.values()):
            yield instance


def _list_partners(instance: VrrpInstance, context: Context) -> list[VrrpInstance]:
    return [partner.instance for partner in context.find_partners(instance)]


def _can_lose_by_weight(instance: VrrpInstance, context: Context) -> bool:
    """Return whether a larger weight would help. A lower-priority instance with nopreempt has no VIP to lose."""
    partners = _list_partners(instance, context)
    if instance.never_preempts and any(partner.priority > instance.priority for partner in partners):
        return False
    return not instance.keeps_the_vip(partners)


rule(
    id="keepalived.no-tracked-check",
    title="The VIP stays on a balancer whose HAProxy has failed",
    required=r".*\btrack_script\b",
    setting="track_script",
    only_if=lacks_line(r"\s*track_(process|file)\b"),
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    predicts=Prediction("V4", confirmed_on=("3.10",), when=certainty.keeps_vip_without_haproxy),
    harm=Severity.OUTAGE,
    message="the VIP does not move when HAProxy fails",
    fix="Track a vrrp_script that sends a request to HAProxy.",
    edit=edits.ask_haproxy,
    example=Example(before=keepalived_conf(track=""), after=keepalived_conf(track="chk")),
)


def _with_second_instance(*lines: str) -> FileTexts:
    second = block("vrrp_instance two", block("virtual_ipaddress", "198.18.0.8"), *lines)
    return {name: f"{text}{second}\n" for name, text in keepalived_conf().items()}


@finder_rule(
    id="keepalived.instance-without-check",
    title="One VRRP instance does not check HAProxy",
    pattern=r"\s*vrrp_instance\b",
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.serves_only_rabbitmq_unchecked, Certainty.RISK: evidence.accepts_amqp_unchecked},
    depends_on="whether AMQP clients use this VIP",
    message="this instance tracks no check, so its VIP does not move when HAProxy fails",
    fix="Track the check of HAProxy in this instance too.",
    example=Example(before=_with_second_instance(), after=_with_second_instance(block("track_script", "chk"))),
)
def find_instances_without_check(context: Context) -> Iterator[Place]:
    """Yield each instance without a check, if another has one. ``no-tracked-check`` reports a file without any."""
    if not any(instance.tracked.names for instance in context.instances):
        return
    for instance in context.instances:
        if instance.is_complete and not instance.tracked.names and not instance.tracked.is_in_sync_group:
            yield Place.at_line(instance.line)


rule(
    id="keepalived.tracks-process-only",
    title="keepalived tracks only HAProxy's process",
    pattern=r"\s*track_process\b",
    only_if=lacks_line(r".*\btrack_script\b"),
    symptoms=[Symptom.TAKE_OVER, Symptom.FROZEN_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: certainty.keeps_vip_with_frozen_haproxy},
    message="passes on a frozen HAProxy",
    fix="Track a vrrp_script that sends a request to HAProxy.",
    edit=edits.ask_haproxy,
    example=Example(
        before=keepalived_conf(block("track_process", "haproxy"), track=""),
        after=keepalived_conf(block("track_process", "haproxy"), track="chk"),
    ),
)


def _has_script_account(context: Context) -> bool | None:
    facts = context.stack.facts
    return facts.script_accounts.get(context.member.address) if facts else None


def _lacks_script_account(match: Match) -> bool:
    return _has_script_account(match.context) is False


@finder_rule(
    id="keepalived.no-script-user",
    title="keepalived disables a check that has no user",
    pattern=r".*\b(script_user|user)\b",
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _lacks_script_account, Certainty.RISK: always, Certainty.WARNING: always},
    message="enable_script_security disables a check that has no user to run as",
    fix="Set script_user in global_defs.",
    edit=edits.set_script_user,
    example=Example(
        before=keepalived_conf(global_defs="enable_script_security"),
        after=keepalived_conf(global_defs="enable_script_security\nscript_user root"),
    ),
)
def find_missing_script_user(context: Context) -> Iterator[Place]:
    vrrp = context.vrrp
    if vrrp is None or vrrp.script_security_line is None or vrrp.has_script_user:
        return
    has_account = _has_script_account(context)
    if has_account:
        return
    detail = f"enable_script_security is set without script_user, so scripts run as {SCRIPT_ACCOUNT} or not at all"
    if has_account is None:
        detail += "; in a folder of server files, HOST/etc/passwd can show that the host has that user"
    else:
        detail += ", and the host has no such user"
    yield Place(
        file=vrrp.script_security_line.file,
        number=WHOLE_FILE,
        text="script_user or user is not set",
        detail=detail,
        related_line=vrrp.script_security_line.number,
    )


@rule(
    id="keepalived.checks-another-process",
    part_of="keepalived.process-only-command",
    files=["keepalived.conf", CHECK_SCRIPTS],
    pattern=_NAMES_ANOTHER_PROCESS,
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    harm=Severity.OUTAGE,
    message="checks another process, so it passes even if HAProxy has exited",
    edit=edits.ask_haproxy,
    example=Example(before=check_script("killall -0 nginx"), after=check_script(CHECK_COMMAND)),
)
def finds_only_other_processes(line: str, context: Context) -> bool:
    """Return whether the line is one of a tracked check, and nothing that is tracked may look at HAProxy."""
    if any("track_process" in statement.inner_blocks for statement in context.keepalived.statements):
        return False
    tracked = [check for check in list_checks(context) if check.tracked_by]
    return any(line in check.lines for check in tracked) and all(map(_ignores_haproxy, tracked))


def _ignores_haproxy(check: ScriptCheck) -> bool:
    any_probe = f"{_FINDS_A_PROCESS}|{_CONNECTS}|{SENDS_A_REQUEST.pattern}"
    probes = [text for text in check.lines if re.search(any_probe, text)]
    has_one_command_each = all(len(re.findall(any_probe, text)) == 1 for text in probes)
    return bool(probes) and has_one_command_each and all(re.match(_NAMES_ANOTHER_PROCESS, text) for text in probes)


@rule(
    id="keepalived.process-only-script",
    part_of="keepalived.process-only-command",
    files=[CHECK_SCRIPTS],
    pattern=f".*(?:{_FINDS_A_PROCESS})",
    symptoms=[Symptom.TAKE_OVER, Symptom.FROZEN_PROXY],
    predicts=Prediction("G7", confirmed_on=("3.10",), when=certainty.keeps_vip_with_frozen_haproxy),
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.sends_no_known_request},
    depends_on="whether another command of the checks waits for HAProxy's reply",
    message="only looks for a process, so it passes on a frozen HAProxy",
    edit=edits.ask_haproxy,
    example=Example(
        before=check_script("killall -0 haproxy"),
        after=check_script(f"killall -0 haproxy && {CHECK_COMMAND}"),
    ),
)
@rule(
    id="keepalived.process-only-command",
    title="The VIP stays on a balancer whose HAProxy hangs",
    pattern=rf"\s*script\s.*(?:{_FINDS_A_PROCESS})",
    symptoms=[Symptom.TAKE_OVER, Symptom.FROZEN_PROXY],
    predicts=Prediction("G7", confirmed_on=("3.10", "4.3"), when=certainty.keeps_vip_with_frozen_haproxy),
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.sends_no_known_request},
    depends_on="whether another command of the checks waits for HAProxy's reply",
    message="only looks for a process, so it passes on a frozen HAProxy",
    fix=(
        "Give HAProxy a frontend on 127.0.0.1 with 'mode http' and a monitor-uri, and once that answers, let the "
        "check request it with '/usr/bin/curl -fs --max-time 1'."
    ),
    edit=edits.ask_haproxy,
    example=Example(before=keepalived_conf(check='script "/usr/bin/[ -f /run/haproxy.pid ]"'), after=keepalived_conf()),
)
def only_finds_a_process(line: str, context: Context) -> bool:
    """Return whether the check can pass without a request to HAProxy, in this line or elsewhere in the script."""
    sends_request = _depends_on_request(line) or _script_sends_request(line, context)
    return not sends_request and decides_on_haproxy(line, context)


def _depends_on_request(line: str) -> bool:
    """Return whether the line fails unless HAProxy answers, as ``pidof haproxy && curl URL || exit 1`` does."""
    has_alternative = "||" in _OR_EXIT.sub("", line)  # "curl ... || pidof haproxy" passes without an answer
    if has_alternative:
        return False
    return bool(SENDS_A_REQUEST.search(line))


def _script_sends_request(line: str, context: Context) -> bool:
    """Return whether the script that contains this line sends a request, apart from where it looks for a process."""
    for text in _list_script_lines(line, context):
        if re.search(_FINDS_A_PROCESS, text):
            continue
        if SENDS_A_REQUEST.search(text):
            return True
    return False


@rule(
    id="keepalived.connect-only-script",
    part_of="keepalived.process-only-command",
    files=[CHECK_SCRIPTS],
    pattern=f".*(?:{_CONNECTS})",
    symptoms=[Symptom.TAKE_OVER, Symptom.FROZEN_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.awaits_no_reply, Certainty.RISK: evidence.sends_no_known_request},
    depends_on="whether another command of the checks waits for HAProxy's reply",
    message="passes on a frozen HAProxy, whose port still accepts connections",
    edit=edits.ask_haproxy,
    example=Example(
        before=check_script("nc -z localhost 5672"),
        after=check_script("nc -z localhost 5672", CHECK_COMMAND),
    ),
)
@rule(
    id="keepalived.connect-only-command",
    part_of="keepalived.process-only-command",
    pattern=rf"\s*script\s.*(?:{_CONNECTS})",
    symptoms=[Symptom.TAKE_OVER, Symptom.FROZEN_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.awaits_no_reply, Certainty.RISK: evidence.sends_no_known_request},
    depends_on="whether another command of the checks waits for HAProxy's reply",
    message="passes on a frozen HAProxy, whose port still accepts connections",
    edit=edits.ask_haproxy,
    example=Example(before=keepalived_conf(check='script "nc -z localhost 5672"'), after=keepalived_conf()),
)
def only_connects(line: str, context: Context) -> bool:
    failing = list_checks_that_need_bash(context.keepalived.statements)
    if get_system(context).has_bash_as_sh is False and any(check.line.text == line for check in failing):
        return False
    lines = (line, *_list_script_lines(line, context))
    awaits_reply = any(SENDS_A_REQUEST.search(text) or _READS_A_REPLY.search(text) for text in lines)
    return not awaits_reply and decides_on_haproxy(line, context)


def _list_script_lines(line: str, context: Context) -> list[str]:
    """Return all lines of the scripts that contain this line."""
    lines = []
    for file in context.files:
        if file.is_script:
            script = [text for _, text in file.bare_lines]
            if line in script:
                lines += script
    return lines


@rule(
    id="keepalived.slow-check",
    title="keepalived is slow to notice a failed HAProxy",
    pattern=r"\s*(interval|fall|timeout)\s",
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.notices_dead_haproxy_late, Certainty.RISK: evidence.concerns_tested_check},
    depends_on="whether the check fails at once, or hangs",
    message="a failed HAProxy is noticed only after fall times interval, plus timeout",
    fix="Use interval 1, fall 2 and timeout 2.",
    edit=edits.check_more_often,
    values=measure_keepalived_checks,
    example=Example(
        before=keepalived_conf(check="script /bin/true\ninterval 30"),
        after=keepalived_conf(check="script /bin/true\ninterval 1"),
    ),
)
def detects_failure_late(line: str, context: Context) -> bool:
    if not context.detection_times:
        return False
    fastest = min(context.detection_times, key=lambda check: check.seconds)
    return line in fastest.lines and fastest.seconds > MAX_DETECTION_TIME


rule(
    id="keepalived.slow-takeover",
    title="The standby is slow to take over the VIP",
    pattern=f"{SLOW_ADVERTS}|{_LONG_DOWN_TIMER}",
    rank=2,
    symptoms=[Symptom.TAKE_OVER, Symptom.STALL, Symptom.SILENT_HOLDER],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.takes_over_late, Certainty.RISK: evidence.may_take_over_late},
    depends_on="how quickly the clients reconnect",
    message="the backup takes over only after it has missed down_timer_adverts (by default three) advertisements",
    fix=f"Set advert_int 1 on every balancer, and down_timer_adverts to 3 at most. {remedies.CHANGE_BALANCERS_AT_ONCE}",
    edit=edits.advertise_every_second,
    values=measure_too_high,
    example=Example(before=on_both_balancers("advert_int 10"), after=on_both_balancers("advert_int 1")),
)


@rule(
    id="keepalived.slow-takeover-after-check",
    part_of="keepalived.slow-takeover",
    pattern=f"{SLOW_ADVERTS}|{_LONG_DOWN_TIMER}",
    rank=1,  # before the rule above, which a failure of HAProxy rules out for the same line
    symptoms=[Symptom.TAKE_OVER],
    harm=Severity.OUTAGE,
    message="before it takes over, the backup waits for a time that grows with this value",
    edit=edits.advertise_every_second,
    example=Example(
        before=on_both_balancers("advert_int 10", track="chk weight -60"),
        after=on_both_balancers("advert_int 1", track="chk weight -60"),
    ),
)
def delays_takeover_after_check(_: str, context: Context) -> bool:
    """Return whether the standby's timer matters although the holder's keepalived runs.

    A check without a weight makes the holder resign. In VRRP version 2, the standby then waits for less than a second.
    """
    for instance in context.instances:
        has_weight = any(weight.value for weight in instance.tracked.weights.values())
        if has_weight or instance.version != "2":
            return True
    return False


def _leaves_vip_alone(match: Match) -> bool:
    """Return whether a VIP has one balancer only. Two pairs of balancers may well have a VIP each."""
    context = match.context
    facts = context.stack.facts
    has_one_holder = facts is not None and len(_name_holders(facts.vip, context)) == 1
    has_no_partner = not any(context.find_partners(instance) for instance in context.instances)
    return has_one_holder or has_no_partner


@finder_rule(
    id="keepalived.vip-without-backup",
    title="A VIP has no standby",
    pattern=r"\s*virtual_ipaddress\b",
    rank=2,
    symptoms=[Symptom.TAKE_OVER],
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _leaves_vip_alone, Certainty.WARNING: always},
    message="no other balancer has this address",
    fix="Configure the same VIP on every balancer.",
    edit=edits.correct_vip,
    example=Example(before=keepalived_conf(vips="198.18.0.8"), after=keepalived_conf(vips=VIP)),
)
def find_unshared_vips(context: Context) -> Iterator[Place]:
    """Yield the addresses of a balancer that lacks the tested VIP, and those that no other balancer has.

    Only the former is certainly a defect: a balancer may have a further address of its own.
    """
    stack = context.stack
    tested_vip = stack.facts.vip if stack.facts else ""
    lacks_tested_vip = bool(tested_vip) and _lacks_vip(tested_vip, context)

    for instance in context.instances:
        addresses = find_address_block(instance, "virtual_ipaddress", context)
        if lacks_tested_vip and instance is context.instances[0]:
            yield Place.at_line(addresses, _describe_unshared_vip(tested_vip, context))
        elif len(stack.balancers) > 1 and instance.vips and not context.find_partners(instance):
            yield Place.at_line(addresses, at_most=Certainty.SUSPECT)


def _describe_unshared_vip(vip: str, context: Context) -> str:
    """Name both sides if this balancer has an unshared VIP of its own, because either may be the mistyped one."""
    stack = context.stack
    name = stack.get_balancer_name(context.files)
    own_vips = []
    for instance in context.instances:
        if not context.find_partners(instance):
            own_vips += sorted(instance.vips)
    holders = _name_holders(vip, context)
    if not own_vips or not holders:
        return f"no instance lists the VIP {vip}, so {name} never takes it over"
    return (
        f"the balancers disagree on the VIP: it is {', '.join(own_vips)} on {name}, but {vip} on {', '.join(holders)}, "
        "so neither takes over from the other; give them the one that the clients use"
    )


def _name_holders(vip: str, context: Context) -> list[str]:
    names = []
    for balancer in context.stack.balancers:
        if any(vip in instance.vips for instance in balancer.vrrp.instances):
            names.append(context.stack.get_balancer_name(balancer.files))
    return names


def _lacks_vip(vip: str, context: Context) -> bool:
    if context.vrrp is None or context.vrrp.unparsed:  # an unparsed line may list the VIP
        return False
    return not any(vip in instance.vips for instance in context.instances)
