"""The rule for the kernel setting without which a standby HAProxy cannot bind the VIP."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.broker_routes import list_names
from pytest_rmqha.formats.config_file import SourceLine, get_member
from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.haproxy.parser import split_words
from pytest_rmqha.formats.sysctl import NONLOCAL_BIND, find_nonlocal_bind
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import Example, FileTexts, text_file
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import make_place, once_per_deployment

_NOTIFY = re.compile(r"^[ \t]*notify(?:_master)?\s", re.MULTILINE)
"""Matches ``notify_master``, whose script may start HAProxy only once its host has the VIP."""
_STARTS_HAPROXY = re.compile(r"\b(?:re)?start\W+haproxy|\bhaproxy\W+(?:(?:re)?start\b|(?:\w+ -)*f\s)")
"""Matches in ``systemctl start haproxy``, ``service haproxy restart`` and ``haproxy -D -f FILE``."""


def _balancers_with(value: int) -> FileTexts:
    files = text_file("haproxy.cfg", "listen amqp", "  bind 198.18.0.100:5672", "  server rmq1 198.18.0.11:5672 check")
    for host in ("lb1", "lb2"):
        instance = ("vrrp_instance mq {", "  virtual_ipaddress {", "    198.18.0.100", "  }", "}")
        files |= text_file(f"{host}/keepalived.conf", *instance)
    return files | text_file("sysctl.conf", f"{NONLOCAL_BIND} = {value}") | text_file("rmqha.yaml", 'version: "3.13"')


@finder_rule(
    id="deployment.standby-cannot-bind",
    title="HAProxy cannot start on the standby",
    pattern=r".*ip_nonlocal_bind",
    all_sections=True,
    rank=FIRST,
    symptoms=[Symptom.HAPROXY],
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always},
    source="ip-sysctl in the documentation of Linux",
    message="HAProxy does not start if it binds an address that its host does not have",
    fix=(
        f"Set {NONLOCAL_BIND} = 1 in the sysctl files of each balancer. On a running one, also run "
        "'sysctl --system', and start HAProxy if it has stopped."
    ),
    example=Example(before=_balancers_with(0), after=_balancers_with(1)),
)
@once_per_deployment
def find_unbindable_vips(files: Configuration, _: Context) -> Iterator[Place]:
    """Without any sysctl file, the copy assumes the setting, and says so."""
    if len(files.balancers) < 2:
        return
    for name in files.balancers:
        sysctl_files = files.deployment.sysctl_files.get(name, ())
        value, line = find_nonlocal_bind(sysctl_files) or ("0", None)
        bind = _find_bind_of_vip(files, name) if sysctl_files and value == "0" else None
        if bind is None or _may_start_haproxy_as_holder(files, name):
            continue
        if line:
            detail = f"HAProxy binds the VIP ({bind.file.where(bind.number)}), so it cannot start on the standby"
            yield make_place(line, name, detail)
            # HAProxy's own error names this line, which thereby gets the remedy.
            yield replace(make_place(bind, name, detail), at_most=Certainty.SUSPECT)
        else:
            detail = f"no sysctl file in the folder sets {NONLOCAL_BIND}, without which the standby cannot bind the VIP"
            yield make_place(bind, name, detail, unread="any further sysctl file of the host")


def _find_bind_of_vip(files: Configuration, balancer: str) -> SourceLine | None:
    """With ``transparent``, a socket can be bound to any address."""
    member = get_member(files.members[balancer])
    vips = {files.topology.vip, *files.other_vips} - {member.address}
    addresses_by_name = dict(list_names(files.topology))
    for bind in read_binds(member, member.environment):
        text = bind.file.lines[bind.line - 1].strip()
        if addresses_by_name.get(bind.host, bind.host) in vips and "transparent" not in split_words(text):
            return SourceLine(bind.file, bind.line, text)
    return None


def _may_start_haproxy_as_holder(files: Configuration, balancer: str) -> bool:
    texts = [file.bare_text for file in files.members[balancer] if not file.name.endswith(".cfg")]
    return any(map(_NOTIFY.search, texts)) and any(map(_STARTS_HAPROXY.search, texts))
