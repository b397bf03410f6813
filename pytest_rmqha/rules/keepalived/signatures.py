"""The diagnosis rule for balancers that cannot verify each other's signed advertisements."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.keepalived.hmac import BLOCK, Hmac, explain_rejection, read_hmac
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import Example, block, keepalived_conf, on_both_balancers
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.preflight.vrrp import KEEPALIVED_MANUAL


def _build_block(key_number: int) -> str:
    return block(BLOCK, f"key {key_number} file:/etc/keepalived/vrrp.key", f"active_key {key_number}")


@finder_rule(
    id="keepalived.hmac-mismatch",
    part_of="keepalived.auth-mismatch",
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    pattern=rf"\s*({BLOCK}|active_key|key)\b",
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    message="a balancer drops the advertisements that it cannot verify, and takes the VIP as well",
    example=Example(
        before=keepalived_conf(_build_block(1)) | keepalived_conf(_build_block(2), on="lb2"),
        after=on_both_balancers(_build_block(1)),
    ),
)
def find_unverifiable_advertisements(context: Context) -> Iterator[Place]:
    """Yield each instance that drops the advertisements of a partner. The copy's keepalived cannot show this."""
    for instance in context.instances:
        own = _read_hmac(instance, context)
        for partner in context.find_partners(instance):
            if not instance.vips or not instance.is_complete or not partner.instance.is_complete:
                continue
            reason = explain_rejection(_read_hmac(partner.instance, _find_context(partner.name, context)), own)
            if reason:
                detail = f"{instance.name} drops the advertisements of {partner.name}, because {reason} ({BLOCK})"
                yield Place.at_line(own.line if own else instance.line, f"{detail}; both can then hold the VIP")


def _read_hmac(instance: VrrpInstance, context: Context) -> Hmac | None:
    return read_hmac(context.keepalived.statements, instance.name, is_strict=instance.is_strict)


def _find_context(name: str, context: Context) -> Context:
    stack = context.stack
    files = next(balancer.files for balancer in stack.balancers if stack.get_balancer_name(balancer.files) == name)
    return Context(stack, files)
