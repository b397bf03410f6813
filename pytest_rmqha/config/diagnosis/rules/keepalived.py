"""Diagnosis rules for keepalived, and for its check and notify scripts.

A rule that decorates a function reports a matching line only if the function returns True. The *partners* of a VRRP
instance are its counterparts on the other balancers.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS, NOTIFY_SCRIPTS, rule
from pytest_rmqha.config.keepalived.vrrp import PASSWORD_LENGTH, VrrpInstance, normalise_address
from pytest_rmqha.model.expectations.problems import Symptom

MAX_DETECTION_TIME = 10.0
"""Seconds: the default ``failover`` objective for a balancer."""
DEFAULT_PRIORITY = 100
DEFAULT_ADVERT_INTERVAL = "1"
MAX_ROUTER_ID_DIGITS = 3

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
_CONNECTS = (
    r"/dev/tcp/"  # </dev/tcp/localhost/5672
    r"|\b(?:nc|ncat|netcat)\s(?:.*\s)?-\w*z"  # nc -z localhost 5672
    r"|\b(?:telnet|nmap)\s"  # telnet localhost 5672
    r"|\bcheck_tcp\b(?!.*\s-e)"  # check_tcp -p 5672, without an expected reply
    r"|\bcreate_connection\(|\.connect(?:_ex)?\("  # Python's sockets
)
"""Matches commands that open a TCP connection."""
_FATAL_SIGNAL = (
    r"(?![^;&|]*"  # not followed, within this command,
    r"\s-(?:s\s*|-signal[\s=])?"  # by -, -s or --signal
    r"(?:SIG)?(?:0|HUP|1|USR2|12)\b)"  # and a signal that HAProxy survives
)
"""Matches unless the rest of the command names a harmless signal, such as ``-0``, ``-HUP`` or ``-s USR2``."""
_STOPS_HAPROXY = (
    rf"\b(?:(?:pkill|killall|kill)\b{_FATAL_SIGNAL}"  # pkill -9
    r"|(?:systemctl|docker|podman)\s(?:[^;&|]*\s)?(?:stop|kill|mask)\b)"  # or systemctl stop,
    r"[^;&|]*\bhaproxy(?![\w-])"  # applied to haproxy, but not to haproxy-exporter
    r"|(?:\bservice\s+|/init\.d/)haproxy\s+stop\b"  # service haproxy stop
)
"""Matches ``pkill haproxy``, ``systemctl stop haproxy`` and ``service haproxy stop``."""
_SENDS_A_REQUEST = re.compile(r"\b(?:curl|wget|socat)\b|\b(?:nc|ncat|netcat)\b(?!.*\s-\w*z)")  # curl URL, not nc -z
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
_SLOW_ADVERTS = r"\s*advert_int\s+(?!0*1(\.0*)?(\s|$))0*[1-9]"  # advert_int above 1
_UNQUOTED_WORD = re.compile(r"""[^\s"']+""")  # each of the three words in: script "/bin/sh check.sh"
_KEYWORD_END = re.compile(r"[\s{]")  # a space, or the brace in unicast_peer{
_REDUNDANT_ZEROS = re.compile(r"^0+|\.0*$")  # all but the 1 in 01.0


@rule(
    id="keepalived.drops-vip-traffic",
    pattern=r"\s*(vrrp_strict|strict_mode|no_accept)\b",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="the VIP's holder drops the packets that clients send to it",
    fix="Remove this line, or add accept to the instance.",
)
def drops_vip_traffic(line: str, context: Context) -> bool:
    return any(instance.no_accept_line and instance.no_accept_line.text == line for instance in context.instances)


@rule(
    id="keepalived.script-not-executable",
    pattern=r"\s*script\s",
    symptoms=[Symptom.TAKE_OVER],
    message="the script is not executable, so keepalived ignores the check",
    fix="Make the script executable.",
)
def is_not_executable(line: str, context: Context) -> bool:
    words = _UNQUOTED_WORD.findall(line)
    if len(words) < 2:
        return False
    program = words[1]  # a script that is passed to a shell need not be executable
    return any(file.target == program and not file.is_executable for file in context.files)


@rule(
    id="keepalived.weighted-check-ignored",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER],
    message="keepalived ignores a weighted check in a sync group or at priority 255",
    fix="Remove the weight.",
)
def disables_a_check(line: str, context: Context) -> bool:
    for instance in context.instances:
        if any(check.line.text == line for check in instance.tracked.ignored.values()):
            return True
    return False


@rule(
    id="keepalived.unknown-check",
    pattern=_TRACKED_NAME,
    symptoms=[Symptom.TAKE_OVER],
    message="no earlier vrrp_script has this name, so keepalived ignores it",
    fix="Define a vrrp_script with this name above the instance.",
)
def tracks_an_unknown_check(line: str, context: Context) -> bool:
    for instance in context.instances:
        if any(tracking_line.text == line for tracking_line in instance.tracked.unknown.values()):
            return True
    return False


@rule(
    id="keepalived.small-weight",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER],
    message="the weight must be larger than the difference between the two priorities",
    fix="Remove the weight, or make it larger than the gap.",
)
def is_too_small(line: str, context: Context) -> bool:
    """Return whether the weight fails to bridge the gap between the priorities. An unknown gap is suspect too."""
    weighted = _find_weighted_instances(line, context)
    instances = [instance for instance in weighted if _can_lose_by_weight(instance, context)]
    if not instances:
        return False

    pairs = _pair_with_partners(instances, context)
    gaps = [abs(_read_priority(pair.local) - _read_priority(pair.peer)) for pair in pairs]
    weight = _WEIGHT_VALUE.search(line)
    if not gaps or weight is None:
        return True
    return abs(int(weight[1])) <= max(gaps)


@rule(
    id="keepalived.weight-with-nopreempt",
    pattern=_WEIGHT,
    symptoms=[Symptom.TAKE_OVER],
    message="with nopreempt, a weighted check never moves the VIP",
    fix="Remove the weight, so that a failed check releases the VIP.",
)
def has_no_effect(line: str, context: Context) -> bool:
    instances = _find_weighted_instances(line, context)
    return any(instance.keeps_the_vip(_list_partners(instance, context)) for instance in instances)


def _find_weighted_instances(line: str, context: Context) -> Iterator[VrrpInstance]:
    """Yield the instances that track a check whose weight this line sets."""
    for instance in context.instances:
        if any(weight.line.text == line for weight in instance.tracked.weights.values()):
            yield instance


class _InstancePair(NamedTuple):
    """An instance of this balancer, and its partner on the balancer at ``peer_address``."""

    local: VrrpInstance
    peer: VrrpInstance
    peer_address: str


def _pair_with_partners(instances: Iterable[VrrpInstance], context: Context) -> list[_InstancePair]:
    pairs = []
    for instance in instances:
        for partner in context.find_partners(instance):
            pairs.append(_InstancePair(instance, partner.instance, normalise_address(partner.address)))
    return pairs


def _list_partners(instance: VrrpInstance, context: Context) -> list[VrrpInstance]:
    return [partner.instance for partner in context.find_partners(instance)]


def _can_lose_by_weight(instance: VrrpInstance, context: Context) -> bool:
    """Return whether a larger weight would help. A lower-priority instance with nopreempt has no VIP to lose."""
    partners = _list_partners(instance, context)
    if instance.never_preempts and any(_read_priority(partner) > _read_priority(instance) for partner in partners):
        return False
    return not instance.keeps_the_vip(partners)


def _read_priority(instance: VrrpInstance) -> int:
    value = instance.get_value("priority")
    return int(value) if value.isdecimal() else DEFAULT_PRIORITY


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
    pattern=f".*(?:{_FINDS_A_PROCESS})",
    symptoms=[Symptom.TAKE_OVER],
    message="only looks for a process, so it passes on a frozen HAProxy",
    fix="Request HAProxy's monitor-uri, for example with curl --max-time 1.",
)
@rule(
    id="keepalived.process-only-command",
    pattern=rf"\s*script\s.*(?:{_FINDS_A_PROCESS})",
    symptoms=[Symptom.TAKE_OVER],
    message="only looks for a process, so it passes on a frozen HAProxy",
    fix="Request HAProxy's monitor-uri, for example with curl --max-time 1.",
)
def only_finds_a_process(line: str, context: Context) -> bool:
    """Return whether the check can pass without a request to HAProxy, in this line or elsewhere in the script."""
    sends_request = _depends_on_request(line) or _script_sends_request(line, context)
    return not sends_request


def _depends_on_request(line: str) -> bool:
    """Return whether the line fails unless HAProxy answers, as ``pidof haproxy && curl URL || exit 1`` does."""
    has_alternative = "||" in _OR_EXIT.sub("", line)  # "curl ... || pidof haproxy" passes without an answer
    if has_alternative:
        return False
    return bool(_SENDS_A_REQUEST.search(line))


def _script_sends_request(line: str, context: Context) -> bool:
    """Return whether the script that contains this line sends a request, apart from where it looks for a process."""
    for text in _list_script_lines(line, context):
        if re.search(_FINDS_A_PROCESS, text):
            continue
        if _SENDS_A_REQUEST.search(text):
            return True
    return False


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
    lines = (line, *_list_script_lines(line, context))
    return not any(_SENDS_A_REQUEST.search(text) or _READS_A_REPLY.search(text) for text in lines)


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
    pattern=r"\s*(interval|fall|timeout)\s",
    symptoms=[Symptom.TAKE_OVER],
    message="a failed HAProxy is noticed only after fall times interval, plus timeout",
    fix="Use interval 1, fall 2 and timeout 2.",
)
def detects_failure_late(line: str, context: Context) -> bool:
    if not context.detection_times:
        return False
    fastest = min(context.detection_times, key=lambda check: check.seconds)
    return line in fastest.lines and fastest.seconds > MAX_DETECTION_TIME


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
    addresses = _parse_addresses(line)
    without_partner = [instance for instance in context.instances if not context.find_partners(instance)]
    return len(context.stack.balancers) > 1 and any(instance.vips & addresses for instance in without_partner)


def _parse_addresses(line: str) -> set[str]:
    """Return the line's words as normalised addresses. A rule gets the heading of an address block with its content."""
    return {normalise_address(word) for word in line.split()}


@rule(
    id="keepalived.peer-mismatch",
    pattern=r"\s*(virtual_router_id|auth_type|auth_pass|unicast_src_ip|unicast_peer|virtual_ipaddress)\b",
    symptoms=[Symptom.ONE_HOLDER, Symptom.HELD_ONCE, Symptom.RETURN],
    message="is inconsistent with the other balancer",
    fix="Use the same router id, authentication and VIP on both, each with the other as its peer.",
)
def differs_between_balancers(line: str, context: Context) -> bool:
    """Return whether the line's setting conflicts with a partner's, or cannot be compared with one."""
    keyword = _KEYWORD_END.split(line.strip())[0]
    instances = [instance for instance in context.instances if _has_line(instance, keyword, line)]
    if not instances:  # the line could not be attributed, so it may concern any instance
        instances = list(context.instances)
    pairs = _pair_with_partners(instances, context)

    match keyword:
        case "unicast_src_ip":  # copied unchanged from the other balancer
            return any(pair.local.source == pair.peer_address for pair in pairs)
        case "unicast_peer":
            return _omits_a_peer(pairs, own_address=context.member.address)
        case "virtual_ipaddress":
            return any(pair.local.advertised != pair.peer.advertised for pair in pairs)
        case _:  # virtual_router_id, auth_type or auth_pass
            return not _values_agree(keyword, pairs)


def _values_agree(keyword: str, pairs: list[_InstancePair]) -> bool:
    """Return whether the setting is known to be the same on both sides. That takes a partner and a value."""
    local_values = [_normalise_id_or_auth(pair.local.get_value(keyword)) for pair in pairs]
    peer_values = [_normalise_id_or_auth(pair.peer.get_value(keyword)) for pair in pairs]
    is_set = any(local_values)
    return is_set and local_values == peer_values


def _has_line(instance: VrrpInstance, keyword: str, line: str) -> bool:
    """Return whether the line, which starts with ``keyword``, belongs to the instance."""
    address_blocks = {"unicast_peer": instance.peers, "virtual_ipaddress": instance.advertised}
    if keyword in address_blocks:
        addresses = address_blocks[keyword]
        return bool(addresses) and addresses <= _parse_addresses(line)
    return keyword in instance.values and instance.values[keyword].line.text == line


def _omits_a_peer(pairs: list[_InstancePair], own_address: str) -> bool:
    """Return whether ``unicast_peer`` may lack a partner's address. An unknown partner or address is suspect."""
    if not pairs:
        return True
    for pair in pairs:
        source = pair.peer.expected_source(pair.peer_address, taken_addresses=[own_address])
        if not source or source not in pair.local.peers:
            return True
    return False


def _normalise_id_or_auth(value: str) -> str:
    """Return a router id, an authentication type or a password in the form in which it is compared."""
    looks_like_router_id = value.isdecimal() and len(value) <= MAX_ROUTER_ID_DIGITS
    if looks_like_router_id:
        return str(int(value))  # 051 is 51
    return value[:PASSWORD_LENGTH]  # keepalived ignores the rest of a password; PASS and AH are shorter


@rule(
    id="keepalived.advert-mismatch",
    pattern=r"\s*advert_int\b",
    symptoms=[Symptom.HELD_ONCE],
    message="VRRP version 2 ignores a peer with a different interval",
    fix="Set advert_int 1 on both balancers.",
)
def advertises_differently(line: str, context: Context) -> bool:
    """Return whether the interval differs from a peer's. The side with the default of 1 is not the suspect."""
    instances = [instance for instance in context.instances if _has_line(instance, "advert_int", line)]
    for pair in _pair_with_partners(instances, context):
        if pair.local.version != "2":
            continue
        interval = _read_advert_interval(pair.local)
        if interval != DEFAULT_ADVERT_INTERVAL and interval != _read_advert_interval(pair.peer):
            return True
    return False


def _read_advert_interval(instance: VrrpInstance) -> str:
    return _REDUNDANT_ZEROS.sub("", instance.get_value("advert_int", default=DEFAULT_ADVERT_INTERVAL))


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
    return any(instance.ignores_nopreempt for instance in context.instances)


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
