"""Diagnosis rules for keepalived, and for its check and notify scripts."""

from __future__ import annotations

import re

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS, NOTIFY_SCRIPTS, rule
from pytest_rmqha.config.keepalived.vrrp import VrrpInstance, normalise_address
from pytest_rmqha.config.source.config_file import get_member
from pytest_rmqha.expectations.problems import Symptom

MAX_DETECTION_TIME = 10.0
"""Seconds: the default ``failover`` objective for a balancer."""
_FINDS_A_PROCESS = (
    r"\b(?:(?:kill|killall|pkill)\s(?:.*\s)?(?:-0|-s\s*0|--signal[\s=]0)\b|(?:pidof|pgrep)\b|ps\s+(?:-\w|a?u?x)"
    r"|systemctl\s(?:.*\s)?(?:is-active|status)\b|(?:service\s+|/init\.d/)\S+\s+status\b|(?:ss|netstat|lsof)\s+-|test\s+-[edfsS]\s)"
    r"|\[\s+-[edfsS]\s"
)
"""Commands that look for a process, socket or file, all of which a frozen program still has."""
_CONNECTS = (
    r"/dev/tcp/|\b(?:nc|ncat|netcat)\s(?:.*\s)?-\w*z|\b(?:telnet|nmap)\s|\bcheck_tcp\b(?!.*\s-e)"
    r"|\bcreate_connection\(|\.connect(?:_ex)?\("
)
_FATAL_SIGNAL = r"(?![^;&|]*\s-(?:s\s*|-signal[\s=])?(?:SIG)?(?:0|HUP|1|USR2|12)\b)"
_STOPS_HAPROXY = (
    rf"\b(?:(?:pkill|killall|kill)\b{_FATAL_SIGNAL}|(?:systemctl|docker|podman)\s(?:[^;&|]*\s)?(?:stop|kill|mask)\b)"
    r"[^;&|]*\bhaproxy(?![\w-])|(?:\bservice\s+|/init\.d/)haproxy\s+stop\b"
)
_SENDS_A_REQUEST = re.compile(r"\b(?:curl|wget|socat)\b|\b(?:nc|ncat|netcat)\b(?!.*\s-\w*z)")
_READS_A_REPLY = re.compile(r"\bread\b|<&\s*\d|\brecv\w*\(")
_WEIGHT = r"(\s*|.*\s)weight\s+[+-]?0*[1-9]"
_SLOW_ADVERTS = r"\s*advert_int\s+(?!0*1(\.0*)?(\s|$))0*[1-9]"


@rule(
    id="keepalived.drops-vip-traffic",
    pattern=r"\s*(vrrp_strict|strict_mode|no_accept)\b",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="the VIP's holder drops the packets that clients send to it",
    fix="Remove this line, or add accept to the instance.",
)
def drops_vip_traffic(line: str, context: Context) -> bool:
    return any(one.no_accept_line is not None and one.no_accept_line.text == line for one in context.instances)


@rule(
    id="keepalived.script-not-executable",
    pattern=r"\s*script\s",
    symptoms=[Symptom.TAKE_OVER],
    message="the script is not executable, so keepalived ignores the check",
    fix="Make the script executable.",
)
def is_not_executable(line: str, context: Context) -> bool:
    program = re.findall(r"""[^\s"']+""", line)[1:2]  # a script that is passed to a shell need not be executable
    return any([file.target] == program and not file.mode & 0o100 for file in context.own)


@rule(
    id="keepalived.weighted-check-ignored",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER],
    message="keepalived ignores a weighted check in a sync group or at priority 255",
    fix="Remove the weight.",
)
def disables_a_check(line: str, context: Context) -> bool:
    return any(at.text == line for one in context.instances for at, _ in one.tracked.left_out.values())


@rule(
    id="keepalived.unknown-check",
    pattern=r"\s*(track_\w+\s*\{\s*)?\"?[A-Za-z][\w-]*\"?(\s+weight\b.*)?\s*\}?\s*$",
    symptoms=[Symptom.TAKE_OVER],
    message="no earlier vrrp_script has this name, so keepalived ignores it",
    fix="Define a vrrp_script with this name above the instance.",
)
def tracks_an_unknown_check(line: str, context: Context) -> bool:
    return any(at.text == line for one in context.instances for at in one.tracked.unknown.values())


@rule(
    id="keepalived.small-weight",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER],
    message="the weight must be larger than the difference between the two priorities",
    fix="Remove the weight, or make it larger than the gap.",
)
def is_too_small(line: str, context: Context) -> bool:
    found = re.search(r"weight\s+([+-]?\d+)", line)
    tracking = [one for one in _weighted_by(line, context) if _can_lose_by_weight(one, context)]
    gaps = [abs(_priority(one) - _priority(other)) for one in tracking for other, _ in context.partners(one)]
    return bool(tracking) and (not gaps or found is None or abs(int(found[1])) <= max(gaps))


@rule(
    id="keepalived.weight-with-nopreempt",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER],
    message="with nopreempt, a weighted check never moves the VIP",
    fix="Remove the weight, so that a failed check releases the VIP.",
)
def has_no_effect(line: str, context: Context) -> bool:
    return any(one.keeps_the_vip([other for other, _ in context.partners(one)]) for one in _weighted_by(line, context))


def _weighted_by(line: str, context: Context) -> list[VrrpInstance]:
    return [one for one in context.instances if any(at.text == line for at, _ in one.tracked.weights.values())]


def _can_lose_by_weight(instance: VrrpInstance, context: Context) -> bool:
    """Return whether a larger weight would help. A lower-priority instance with nopreempt has no VIP to lose."""
    partners = [other for other, _ in context.partners(instance)]
    is_second = instance.never_preempts and any(_priority(other) > _priority(instance) for other in partners)
    return not is_second and not instance.keeps_the_vip(partners)


def _priority(instance: VrrpInstance) -> int:
    value = instance.values.get("priority", (None, ""))[1]
    return int(value) if value.isdecimal() else 100


rule(
    id="keepalived.no-tracked-check",
    required=r".*\btrack_script\b",
    setting="track_script",
    unless=r"\s*track_(process|file)\b",
    symptoms=[Symptom.TAKE_OVER],
    message="the VIP does not move when HAProxy fails",
    fix="Track a vrrp_script that sends a request to HAProxy.",
)
rule(
    id="keepalived.tracks-process-only",
    pattern=r"\s*track_process\b",
    unless=r".*\btrack_script\b",
    symptoms=[Symptom.TAKE_OVER],
    message="passes on a frozen HAProxy",
    fix="Track a vrrp_script that sends a request to HAProxy.",
)
rule(
    id="keepalived.no-script-user",
    required=r".*\b(script_user|user)\b",
    setting="script_user or user",
    only_if=r".*\benable_script_security\b",
    symptoms=[Symptom.TAKE_OVER],
    message="enable_script_security disables a check that has no user to run as",
    fix="Set script_user in global_defs.",
)


@rule(
    id="keepalived.process-only-script",
    file=CHECK_SCRIPTS,
    pattern=f".*{_FINDS_A_PROCESS}",
    symptoms=[Symptom.TAKE_OVER],
    message="only looks for a process, so it passes on a frozen HAProxy",
    fix="Request HAProxy's monitor-uri, for example with curl --max-time 1.",
)
@rule(
    id="keepalived.process-only-command",
    pattern=rf"\s*script\s.*{_FINDS_A_PROCESS}",
    symptoms=[Symptom.TAKE_OVER],
    message="only looks for a process, so it passes on a frozen HAProxy",
    fix="Request HAProxy's monitor-uri, for example with curl --max-time 1.",
)
def only_finds_a_process(line: str, context: Context) -> bool:
    """Return False if HAProxy must also answer a request, in the same line or elsewhere in the script."""
    others = [text for text in _script_lines(line, context) if not re.search(_FINDS_A_PROCESS, text)]
    also_requests = _SENDS_A_REQUEST.search(line) and "||" not in re.sub(r"\|\|\s*exit\b", "", line)
    return not also_requests and not any(map(_SENDS_A_REQUEST.search, others))


@rule(
    id="keepalived.connect-only-script",
    file=CHECK_SCRIPTS,
    pattern=f".*(?:{_CONNECTS})",
    symptoms=[Symptom.TAKE_OVER],
    message="passes on a frozen HAProxy, whose port still accepts connections",
    fix="Request HAProxy's monitor-uri, for example with curl --max-time 1.",
)
@rule(
    id="keepalived.connect-only-command",
    pattern=rf"\s*script\s.*(?:{_CONNECTS})",
    symptoms=[Symptom.TAKE_OVER],
    message="passes on a frozen HAProxy, whose port still accepts connections",
    fix="Request HAProxy's monitor-uri, for example with curl --max-time 1.",
)
def only_connects(line: str, context: Context) -> bool:
    lines = (line, *_script_lines(line, context))
    return not any(_SENDS_A_REQUEST.search(text) or _READS_A_REPLY.search(text) for text in lines)


def _script_lines(line: str, context: Context) -> list[str]:
    """Return all lines of the scripts that contain this line."""
    scripts = [[text for _, text in file.bare_lines] for file in context.own if file.is_script]
    return [text for script in scripts if line in script for text in script]


@rule(
    id="keepalived.slow-check",
    pattern=r"\s*(interval|fall|timeout)\s",
    symptoms=[Symptom.TAKE_OVER],
    message="a failed HAProxy is noticed only after fall times interval, plus timeout",
    fix="Use interval 1, fall 2 and timeout 2.",
)
def detects_failure_late(line: str, context: Context) -> bool:
    lines, seconds = min(context.detection_times, key=lambda one: one[1], default=(frozenset(), 0.0))
    return line in lines and seconds > MAX_DETECTION_TIME


rule(
    id="keepalived.slow-takeover",
    pattern=_SLOW_ADVERTS,
    rank=2,
    symptoms=[Symptom.TAKE_OVER, Symptom.STALL],
    message="the backup takes over only after three of these intervals",
    fix="Set advert_int 1 on both balancers.",
)


@rule(
    id="keepalived.vip-without-backup",
    pattern=r"\s*virtual_ipaddress\b",
    rank=2,
    symptoms=[Symptom.TAKE_OVER],
    message="no other balancer has this address",
    fix="Configure the same VIP on both balancers.",
)
def has_no_backup(line: str, context: Context) -> bool:
    listed = {normalise_address(word) for word in line.split()}
    alone = (one for one in context.instances if not context.partners(one))
    return len(context.stack.balancers) > 1 and any(one.vips & listed for one in alone)


@rule(
    id="keepalived.peer-mismatch",
    pattern=r"\s*(virtual_router_id|auth_type|auth_pass|unicast_src_ip|unicast_peer|virtual_ipaddress)\b",
    symptoms=[Symptom.ONE_HOLDER, Symptom.HELD_ONCE, Symptom.RETURN],
    message="is inconsistent with the other balancer",
    fix="Use the same router id, authentication and VIP on both, each with the other as its peer.",
)
def differs_between_balancers(line: str, context: Context) -> bool:
    key = re.split(r"[\s{]", line.strip())[0]
    words = {normalise_address(word) for word in line.split()}  # the heading of a block comes with its addresses

    def has_line(one: VrrpInstance) -> bool:
        block = {"unicast_peer": one.peers, "virtual_ipaddress": one.advertised}.get(key)
        if block is not None:
            return bool(block) and block <= words
        return key in one.values and one.values[key][0].text == line

    instances = [one for one in context.instances if has_line(one)] or context.instances
    pairs = [(one, other, files) for one in instances for other, files in context.partners(one)]
    if key == "unicast_src_ip":
        return any(one.source == normalise_address(files.address) for one, _, files in pairs)
    if key == "unicast_peer":
        own = [get_member(context.own).address]
        sources = [(one, other.expected_source(normalise_address(files.address), own)) for one, other, files in pairs]
        return not pairs or any(not address or address not in one.peers for one, address in sources)
    if key == "virtual_ipaddress":
        return any(one.advertised != other.advertised for one, other, _ in pairs)
    values = [[_normalise(one.values.get(key, (None, ""))[1]) for one in pair[:2]] for pair in pairs]
    return not any(map(any, values)) or any(first != second for first, second in values)


def _normalise(value: str) -> str:
    """Return the value as keepalived compares it: ``051`` is 51, and only 8 characters of a password count."""
    return str(int(value)) if value.isdecimal() and len(value) < 4 else value[:8]


@rule(
    id="keepalived.advert-mismatch",
    pattern=r"\s*advert_int\b",
    symptoms=[Symptom.HELD_ONCE],
    message="VRRP version 2 ignores a peer with a different interval",
    fix="Set advert_int 1 on both balancers.",
)
def advertises_differently(line: str, context: Context) -> bool:
    def interval(one: VrrpInstance) -> str:
        return re.sub(r"^0+|\.0*$", "", one.values.get("advert_int", (None, "1"))[1])

    own = [one for one in context.instances if "advert_int" in one.values and one.values["advert_int"][0].text == line]
    pairs = [(one, other) for one in own for other, _ in context.partners(one)]
    return any(one.version == "2" and interval(one) not in ("1", interval(other)) for one, other in pairs)


rule(
    id="keepalived.no-garp-refresh",
    required=r".*garp_master_refresh\b",
    setting="garp_master_refresh",
    symptoms=[Symptom.ONE_HOLDER],
    message="after a split brain, clients may keep the wrong balancer in their ARP cache",
    fix="Add garp_master_refresh 5 to the instance.",
)
rule(
    id="keepalived.garp-refresh-off",
    pattern=r".*garp_master_refresh\s+0+\s*$",
    symptoms=[Symptom.ONE_HOLDER],
    message="0 means never, so after a split brain clients may keep the wrong balancer in their ARP cache",
    fix="Set garp_master_refresh 5.",
)
rule(
    id="keepalived.slow-release",
    pattern=_SLOW_ADVERTS,
    symptoms=[Symptom.ONE_HOLDER],
    message="after a split brain, both balancers can keep the VIP for this long",
    fix="Set advert_int 1 on both balancers.",
)


@rule(
    id="keepalived.master-cancels-nopreempt",
    pattern=r"\s*state\s+MASTER",
    symptoms=[Symptom.RETURN],
    message="cancels nopreempt",
    fix="Use state BACKUP on both balancers.",
)
def cancels_nopreempt(_: str, context: Context) -> bool:
    return any("nopreempt" in one.values and not one.never_preempts for one in context.instances)


rule(
    id="keepalived.delayed-preemption",
    pattern=r"\s*preempt_delay\b",
    unless=r"\s*nopreempt\b",
    symptoms=[Symptom.RETURN],
    message="taking the VIP back later still disconnects clients",
    fix="Replace it with nopreempt, and use state BACKUP on both balancers.",
)
rule(
    id="keepalived.preemption",
    required=r".*\b(nopreempt|preempt_delay)\b",
    setting="nopreempt or preempt_delay",
    symptoms=[Symptom.RETURN],
    message="a returning balancer takes the VIP back, which disconnects clients",
    fix="Add nopreempt, and use state BACKUP on both balancers.",
)
rule(
    id="keepalived.notify-script-stops-haproxy",
    file=NOTIFY_SCRIPTS,
    pattern=f".*(?:{_STOPS_HAPROXY})",
    symptoms=[Symptom.HAPROXY],
    message="stops HAProxy, and a balancer without HAProxy cannot take the VIP",
    fix="Keep HAProxy running on both balancers.",
)
rule(
    id="keepalived.notify-command-stops-haproxy",
    pattern=rf"\s*notify(?!_stop)\w*\s.*(?:{_STOPS_HAPROXY})",
    symptoms=[Symptom.HAPROXY],
    message="stops HAProxy, and a balancer without HAProxy cannot take the VIP",
    fix="Keep HAProxy running on both balancers.",
)
