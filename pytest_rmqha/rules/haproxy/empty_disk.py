"""The diagnosis rule for a health check that admits a broker which has lost its cluster."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.objectives import USUAL_BROKERS
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import SERVER_LINE, Example, haproxy_cfg
from pytest_rmqha.rules.engine.rule import Certainty, Match, Place, finder_rule
from pytest_rmqha.rules.haproxy.edits import check_membership
from pytest_rmqha.rules.rabbitmq.empty_disk import explain_no_rejoin, is_guarded, list_broker_backends

_MEMBER_LOGIN = "http-check send hdr Authorization 'Basic Y2x1c3Rlci1tZW1iZXI6UEFTU1dPUkQ='"  # cluster-member:PASSWORD


def _cannot_rejoin(match: Match) -> bool:
    """Return whether the failure is expected. With two brokers, its promise cannot be tested."""
    stack = match.context.stack
    return len(stack.brokers) >= USUAL_BROKERS and bool(explain_no_rejoin(stack))


@finder_rule(
    id="haproxy.no-membership-check",
    title="HAProxy accepts a broker that has returned with an empty disk",
    pattern=r"\s*(tcp-check|http-check|option\s+httpchk)\s",
    symptoms=[Symptom.SECOND_CLUSTER],
    harm=Severity.RISK,
    claims={Certainty.RISK: _cannot_rejoin},
    depends_on="whether a broker ever returns with an empty disk",
    message="its health check passes on a broker that has started as a cluster of one",
    fix=("Make the check log in as a user that no file creates (see 'Health checks' in the manual)."),
    edit=check_membership,
    example=Example(
        before=haproxy_cfg(),
        after=haproxy_cfg("option httpchk GET /api/whoami", _MEMBER_LOGIN, server=f"{SERVER_LINE} port 15672"),
    ),
)
def find_unguarded_backends(context: Context) -> Iterator[Place]:
    if context.haproxy is None:
        return
    for backend in list_broker_backends(context):
        if not is_guarded(backend, context):
            heading = backend.lines[0]
            yield Place(file=context.haproxy, number=heading.number, text=" ".join(heading.words))
