"""The promise that a change of HAProxy's configuration can be deployed while clients are connected."""

import pytest

from pytest_rmqha.testing import BALANCER_FAILOVER, Symptom, check_vip_stays, judge, scenario

from ..balancers.reload import reload_haproxy, require_reload

pytestmark = pytest.mark.rmq_requires("two_nodes", "proxy_amqp", "haproxy", "quorum")


@scenario(
    "G23",
    title="a reload of HAProxy loses no messages and leaves the VIP in place",
    situation="HAProxy reloaded",
    runs_with="balancers",
    observes=[reload_haproxy],
)
def test_reload_of_haproxy_loses_no_messages_and_keeps_the_vip(request, rmq_observe, rmq_note):
    """HAProxy's master gets SIGUSR2 under load. The VIP must stay, and clients must be served without a long pause.
    A setting that cuts the established sessions is a known risk."""
    reload = require_reload(request.node, rmq_observe(reload_haproxy))

    rmq_note(*reload.list_risks(), *reload.untried)
    if vip_checks := check_vip_stays(reload.holders, reload.vip_moves):
        judge(*vip_checks)
    rmq_observe.verify_service(reload.history, situation=BALANCER_FAILOVER, symptoms=[Symptom.RELOAD])
