"""What governs who holds the VIP, and when it moves: the part of ``measures`` that is about keepalived. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.diagnosis.rule import Rule
from pytest_rmqha.config.diagnosis.rules import harm_to_the_vip
from pytest_rmqha.config.diagnosis.rules.measures_of_wholeness import MUST_FIT

_WEIGHT = r"(\s*|.*\s)weight\s+[+-]?0*[1-9]"
_ONE_NAME = r"\s*(track_\w+\s*\{\s*)?\"?[A-Za-z][\w-]*\"?(\s+weight\b.*)?\s*\}?\s*$"
_NOPREEMPT = r"\s*nopreempt\b"
_SLOW_ADVERTS = r"\s*advert_int\s+(?!0*1(\.0*)?(\s|$))0*[1-9]"
_FINDS_A_PROCESS = rf".*{harm_to_the_vip.FINDS_A_PROCESS.pattern}"
_CONNECTS = rf".*(?:{harm_to_the_vip.CONNECTS.pattern})"

SLOW_TAKE_OVER = Rule("keepalived.conf", _SLOW_ADVERTS, "three of them pass before anybody takes over")

OF_THE_VIP: Mapping[str, tuple[Rule, ...]] = {
    "take-over": (
        Rule(
            "keepalived.conf",
            r"\s*script\s",
            "that file is not executable, and keepalived leaves the check out",
            harms=harm_to_the_vip.is_not_executable,
        ),
        Rule(
            "keepalived.conf",
            _WEIGHT,
            "with a weight keepalived leaves the check out, for the sync group or the priority of 255",
            harms=harm_to_the_vip.leaves_a_check_out,
        ),
        Rule(
            "keepalived.conf",
            _ONE_NAME,
            "no vrrp_script before it has that name, and keepalived leaves it out",
            harms=harm_to_the_vip.tracks_an_unknown_check,
        ),
        Rule(
            "keepalived.conf",
            _WEIGHT,
            "must be larger than the gap between the priorities",
            harms=harm_to_the_vip.is_outweighed,
        ),
        Rule(
            "keepalived.conf",
            _WEIGHT,
            "no weight moves the VIP beside nopreempt, and without one a failed check does",
            harms=harm_to_the_vip.moves_nothing,
        ),
        Rule("keepalived.conf", "", "no check is tracked", r".*\btrack_script\b", without=r"\s*track_(process|file)\b"),
        Rule("keepalived.conf", r"\s*track_process\b", "passes on a frozen haproxy", without=r".*\btrack_script\b"),
        Rule(
            "keepalived.conf",
            "",
            "script security without a script user drops the check",
            r".*\b(script_user|user)\b",
            given=r".*\benable_script_security\b",
        ),
        Rule(
            "*.sh",
            _FINDS_A_PROCESS,
            "passes on a frozen haproxy, or asks for another program",
            harms=harm_to_the_vip.only_finds_a_process,
        ),
        Rule(
            "keepalived.conf",
            rf"\s*script\s{_FINDS_A_PROCESS}",
            "passes on a frozen haproxy, or asks for another program",
            harms=harm_to_the_vip.only_finds_a_process,
        ),
        *(
            Rule(
                file,
                before + _CONNECTS,
                "passes on a frozen haproxy, whose port still accepts",
                harms=harm_to_the_vip.only_connects,
            )
            for file, before in (("*.sh", ""), ("keepalived.conf", r"\s*script\s"))
        ),
        Rule(
            "keepalived.conf",
            r"\s*(interval|fall|timeout)\s",
            "so seldom haproxy is looked at: fall times interval, and the last look's timeout",
            harms=harm_to_the_vip.looks_seldom,
        ),
        SLOW_TAKE_OVER,
        Rule(
            "keepalived.conf",
            r"\s*virtual_ipaddress\b",
            "no other balancer has that address",
            harms=harm_to_the_vip.has_no_heir,
        ),
    ),
    "one holder": (
        MUST_FIT,
        Rule(
            "keepalived.conf",
            "",
            "after a split clients may keep the wrong one's address",
            r".*garp_master_refresh\b",
        ),
        Rule(
            "keepalived.conf",
            r".*garp_master_refresh\s+0+\s*$",
            "0 is never: after a split clients may keep the wrong one's address",
        ),
        Rule("keepalived.conf", _SLOW_ADVERTS, "so long until one hears the other and lets go"),
    ),
    "return": (
        Rule("keepalived.conf", r"\s*state\s+MASTER", "cancels nopreempt", harms=harm_to_the_vip.cancels_nopreempt),
        Rule(
            "keepalived.conf",
            r"\s*preempt_delay\b",
            "takes the VIP back that much later: it interrupts, too",
            without=_NOPREEMPT,
        ),
        Rule("keepalived.conf", "", "takes the VIP back as soon as it is up", r".*\b(nopreempt|preempt_delay)\b"),
    ),
}
